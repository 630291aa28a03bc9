//! The bindings of both drafts, each for asynchronous and for blocking hosts. They only convert
//! types: [`Operations`] does the work.

use wasmtime::component::HasData;

use crate::operations::Operations;

struct HasOperations;

impl HasData for HasOperations {
    type Data<'a> = Operations<'a>;
}

/// What both drafts have in common. `$wait` is a macro that completes a future, and `$extra` are
/// the draft's own methods of `bucket`.
macro_rules! common {
    ($wait:ident $(, $async:tt)?; $($extra:tt)*) => {
        use wasmtime::component::{Linker, Resource};

        use self::wasi::keyvalue::{atomics, batch, store};
        use crate::bindings::HasOperations;
        use crate::buckets::Bucket;
        use crate::operations::{CallError, CallResult, Operations};
        use crate::{Error, WasiKeyValueView};

        /// A trap, or what the component gets.
        type Answer<T, E = store::Error> = wasmtime::Result<Result<T, E>>;

        pub(crate) fn add_to_linker<T: WasiKeyValueView + 'static>(linker: &mut Linker<T>) -> wasmtime::Result<()> {
            Imports::add_to_linker::<T, HasOperations>(linker, |data| Operations(data.keyvalue()))
        }

        fn answer<T>(result: CallResult<T>, operations: &mut Operations<'_>) -> Answer<T> {
            if let Err(CallError::Store(error)) = &result {
                operations.0.ctx.last_error = Some(error.to_string());
            }
            match result {
                Ok(value) => Ok(Ok(value)),
                Err(CallError::Store(Error::NoSuchStore)) => Ok(Err(store::Error::NoSuchStore)),
                Err(CallError::Store(Error::AccessDenied)) => Ok(Err(store::Error::AccessDenied)),
                Err(CallError::Store(Error::Other(text))) => Ok(Err(store::Error::Other(text))),
                Err(CallError::Handle(error)) => Err(error.into()),
            }
        }

        impl store::Host for Operations<'_> {
            $($async)? fn open(&mut self, identifier: String) -> Answer<Resource<Bucket>> {
                answer(self.open_bucket(&identifier), self)
            }
        }

        impl store::HostBucket for Operations<'_> {
            $($async)? fn get(&mut self, bucket: Resource<Bucket>, key: String) -> Answer<Option<Vec<u8>>> {
                answer($wait!(self.get_value(bucket, &key)), self)
            }

            $($async)? fn set(&mut self, bucket: Resource<Bucket>, key: String, value: Vec<u8>) -> Answer<()> {
                answer($wait!(self.set_value(bucket, &key, value)), self)
            }

            $($async)? fn delete(&mut self, bucket: Resource<Bucket>, key: String) -> Answer<()> {
                answer($wait!(self.delete_key(bucket, &key)), self)
            }

            $($async)? fn exists(&mut self, bucket: Resource<Bucket>, key: String) -> Answer<bool> {
                answer($wait!(self.has_key(bucket, &key)), self)
            }

            $($async)? fn drop(&mut self, bucket: Resource<Bucket>) -> wasmtime::Result<()> {
                Ok(self.drop_bucket(bucket)?)
            }

            $($extra)*
        }
    };
}

macro_rules! draft2 {
    ($wait:ident $(, $async:tt)?) => {
        use crate::operations::Cas;

        wasmtime::component::bindgen!({
            path: "wit/draft2",
            world: "imports",
            imports: { default: $($async |)? trappable },
            with: {
                "wasi:keyvalue/store.bucket": crate::buckets::Bucket,
                "wasi:keyvalue/atomics.cas": crate::operations::Cas,
            },
        });

        common! {
            $wait $(, $async)?;

            $($async)? fn list_keys(
                &mut self,
                bucket: Resource<Bucket>,
                cursor: Option<String>,
            ) -> Answer<store::KeyResponse> {
                let page = $wait!(self.page(bucket, cursor.as_deref()));
                answer(page.map(|page| store::KeyResponse { keys: page.keys, cursor: page.cursor }), self)
            }
        }

        impl atomics::Host for Operations<'_> {
            $($async)? fn increment(&mut self, bucket: Resource<Bucket>, key: String, delta: i64) -> Answer<i64> {
                answer($wait!(self.add(bucket, &key, delta)), self)
            }

            $($async)? fn swap(&mut self, cas: Resource<Cas>, value: Vec<u8>) -> Answer<(), atomics::CasError> {
                Ok(match answer($wait!(self.try_swap(cas, value)), self)? {
                    Ok(None) => Ok(()),
                    Ok(Some(cas)) => Err(atomics::CasError::CasFailed(cas)),
                    Err(error) => Err(atomics::CasError::StoreError(error)),
                })
            }
        }

        impl atomics::HostCas for Operations<'_> {
            $($async)? fn new(&mut self, bucket: Resource<Bucket>, key: String) -> Answer<Resource<Cas>> {
                answer($wait!(self.read_for_swap(bucket, &key)), self)
            }

            $($async)? fn current(&mut self, cas: Resource<Cas>) -> Answer<Option<Vec<u8>>> {
                answer(self.value_read(&cas), self)
            }

            $($async)? fn drop(&mut self, cas: Resource<Cas>) -> wasmtime::Result<()> {
                self.take_cas(cas)?;
                Ok(())
            }
        }

        impl batch::Host for Operations<'_> {
            $($async)? fn get_many(
                &mut self,
                bucket: Resource<Bucket>,
                keys: Vec<String>,
            ) -> Answer<Vec<(String, Option<Vec<u8>>)>> {
                answer($wait!(self.get_values(bucket, keys)), self)
            }

            batch_writes!($wait $(, $async)?);
        }
    };
}

macro_rules! draft {
    ($wait:ident $(, $async:tt)?) => {
        wasmtime::component::bindgen!({
            path: "wit/draft",
            world: "imports",
            imports: { default: $($async |)? trappable },
            with: { "wasi:keyvalue/store.bucket": crate::buckets::Bucket },
        });

        common! {
            $wait $(, $async)?;

            $($async)? fn list_keys(
                &mut self,
                bucket: Resource<Bucket>,
                cursor: Option<u64>,
            ) -> Answer<store::KeyResponse> {
                let page = $wait!(self.numbered_page(bucket, cursor.unwrap_or(0)));
                answer(page.map(|(keys, cursor)| store::KeyResponse { keys, cursor }), self)
            }
        }

        impl atomics::Host for Operations<'_> {
            $($async)? fn increment(&mut self, bucket: Resource<Bucket>, key: String, delta: u64) -> Answer<u64> {
                answer($wait!(self.add_unsigned(bucket, &key, delta)), self)
            }
        }

        impl batch::Host for Operations<'_> {
            $($async)? fn get_many(
                &mut self,
                bucket: Resource<Bucket>,
                keys: Vec<String>,
            ) -> Answer<Vec<Option<(String, Vec<u8>)>>> {
                let entries = $wait!(self.get_values(bucket, keys));
                let found = |(key, value): (String, Option<Vec<u8>>)| Some((key, value?));
                answer(entries.map(|entries| entries.into_iter().map(found).collect()), self)
            }

            batch_writes!($wait $(, $async)?);
        }
    };
}

/// The functions of `batch` that both drafts have in common.
macro_rules! batch_writes {
    ($wait:ident $(, $async:tt)?) => {
        $($async)? fn set_many(&mut self, bucket: Resource<Bucket>, entries: Vec<(String, Vec<u8>)>) -> Answer<()> {
            answer($wait!(self.set_values(bucket, entries)), self)
        }

        $($async)? fn delete_many(&mut self, bucket: Resource<Bucket>, keys: Vec<String>) -> Answer<()> {
            answer($wait!(self.delete_keys(bucket, &keys)), self)
        }
    };
}

pub(crate) mod asynchronous {
    macro_rules! wait {
        ($future:expr) => {
            $future.await
        };
    }

    pub(crate) mod draft2 {
        draft2!(wait, async);
    }

    pub(crate) mod draft {
        draft!(wait, async);
    }
}

pub(crate) mod blocking {
    use pollster::block_on;

    macro_rules! wait {
        ($future:expr) => {
            super::block_on($future)
        };
    }

    pub(crate) mod draft2 {
        draft2!(wait);
    }

    pub(crate) mod draft {
        draft!(wait);
    }
}
