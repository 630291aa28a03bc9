//! The operations of the interfaces: rights, limits and handles, in front of the backend.

use wasmtime::component::{Resource, ResourceTableError};

use crate::buckets::Bucket;
use crate::{Error, KeyPage, Swap, WasiKeyValueCtxView, limits};

/// The host's side of the resource `cas`.
#[derive(Debug)]
#[allow(unreachable_pub, reason = "the generated bindings re-export it")]
pub struct Cas {
    bucket: Bucket,
    /// The whole key.
    key: String,
    current: Option<Vec<u8>>,
}

impl Cas {
    fn bytes(&self) -> usize {
        self.key.len() + self.current.as_ref().map_or(0, Vec::len)
    }
}

/// Why a call of the component failed.
#[derive(Debug)]
pub(crate) enum CallError {
    /// The component gets this error.
    Store(Error),
    /// The component traps.
    Handle(ResourceTableError),
}

impl From<Error> for CallError {
    fn from(error: Error) -> Self {
        Self::Store(error)
    }
}

impl From<ResourceTableError> for CallError {
    fn from(error: ResourceTableError) -> Self {
        Self::Handle(error)
    }
}

pub(crate) type CallResult<T> = Result<T, CallError>;

/// The operations on one wasmtime store.
pub(crate) struct Operations<'a>(pub(crate) WasiKeyValueCtxView<'a>);

impl Operations<'_> {
    pub(crate) fn open_bucket(&mut self, name: &str) -> CallResult<Resource<Bucket>> {
        let bucket = self.0.ctx.buckets.open(name)?;
        self.add_handle(bucket, 0)
    }

    pub(crate) fn drop_bucket(&mut self, bucket: Resource<Bucket>) -> Result<(), ResourceTableError> {
        self.0.table.delete(bucket)?;
        self.count_dropped(0);
        Ok(())
    }

    pub(crate) async fn get_value(&mut self, bucket: Resource<Bucket>, key: &str) -> CallResult<Option<Vec<u8>>> {
        let key = self.0.table.get(&bucket)?.whole_key(key)?;
        Ok(self.0.ctx.backend.get(&key).await?)
    }

    pub(crate) async fn set_value(&mut self, bucket: Resource<Bucket>, key: &str, value: Vec<u8>) -> CallResult<()> {
        let key = self.0.table.get(&bucket)?.writable()?.whole_key(key)?;
        limits::check_value(&value)?;
        Ok(self.0.ctx.backend.set(&key, value).await?)
    }

    pub(crate) async fn delete_key(&mut self, bucket: Resource<Bucket>, key: &str) -> CallResult<()> {
        let key = self.0.table.get(&bucket)?.writable()?.whole_key(key)?;
        Ok(self.0.ctx.backend.delete(&key).await?)
    }

    pub(crate) async fn has_key(&mut self, bucket: Resource<Bucket>, key: &str) -> CallResult<bool> {
        let key = self.0.table.get(&bucket)?.whole_key(key)?;
        Ok(self.0.ctx.backend.exists(&key).await?)
    }

    /// A page with the keys as the component knows them.
    pub(crate) async fn page(&mut self, bucket: Resource<Bucket>, cursor: Option<&str>) -> CallResult<KeyPage> {
        let prefix = self.0.table.get(&bucket)?.prefix.clone();
        let page = self.0.ctx.backend.list_keys(&prefix, cursor).await?;
        Ok(KeyPage { keys: without_prefix(&prefix, &page.keys), cursor: page.cursor })
    }

    /// Like [`Self::page`], with the numbers that the earlier draft has as cursors.
    pub(crate) async fn numbered_page(
        &mut self,
        bucket: Resource<Bucket>,
        number: u64,
    ) -> CallResult<(Vec<String>, Option<u64>)> {
        let prefix = self.0.table.get(&bucket)?.prefix.clone();
        let ctx = &mut *self.0.ctx;
        let page = ctx.pages.read(&*ctx.backend, &prefix, number).await?;
        Ok((without_prefix(&prefix, &page.keys), page.cursor.map(|_| number + 1)))
    }

    pub(crate) async fn add(&mut self, bucket: Resource<Bucket>, key: &str, delta: i64) -> CallResult<i64> {
        let key = self.0.table.get(&bucket)?.writable()?.whole_key(key)?;
        Ok(self.0.ctx.backend.increment(&key, delta).await?)
    }

    /// Like [`Self::add`], with the unsigned numbers of the earlier draft. The map's numbers are
    /// signed, so a sum that another client has made negative wraps around.
    pub(crate) async fn add_unsigned(&mut self, bucket: Resource<Bucket>, key: &str, delta: u64) -> CallResult<u64> {
        let too_large = |_| Error::Other(format!("the delta is {delta}, and the limit is {}", i64::MAX));
        let delta = i64::try_from(delta).map_err(too_large)?;
        Ok(self.add(bucket, key, delta).await?.cast_unsigned())
    }

    pub(crate) async fn read_for_swap(&mut self, bucket: Resource<Bucket>, key: &str) -> CallResult<Resource<Cas>> {
        let bucket = self.0.table.get(&bucket)?.clone();
        let key = bucket.whole_key(key)?;
        let current = self.0.ctx.backend.get(&key).await?;
        self.add_cas(Cas { bucket, key, current })
    }

    pub(crate) fn value_read(&self, cas: &Resource<Cas>) -> CallResult<Option<Vec<u8>>> {
        Ok(self.0.table.get(cas)?.current.clone())
    }

    /// Returns a new handle if the key had changed.
    pub(crate) async fn try_swap(&mut self, cas: Resource<Cas>, value: Vec<u8>) -> CallResult<Option<Resource<Cas>>> {
        let cas = self.take_cas(cas)?;
        cas.bucket.writable()?;
        limits::check_value(&value)?;
        limits::check_swap(cas.bytes() + value.len())?;
        let swap = self.0.ctx.backend.compare_and_swap(&cas.key, cas.current.as_deref(), value).await?;
        match swap {
            Swap::Done => Ok(None),
            Swap::Failed { current } => self.add_cas(Cas { current, ..cas }).map(Some),
        }
    }

    pub(crate) fn take_cas(&mut self, cas: Resource<Cas>) -> Result<Cas, ResourceTableError> {
        let cas = self.0.table.delete(cas)?;
        self.count_dropped(cas.bytes());
        Ok(cas)
    }

    pub(crate) async fn get_values(
        &mut self,
        bucket: Resource<Bucket>,
        keys: Vec<String>,
    ) -> CallResult<Vec<(String, Option<Vec<u8>>)>> {
        let whole_keys = self.0.table.get(&bucket)?.whole_keys(&keys)?;
        let values = if keys.is_empty() { Vec::new() } else { self.0.ctx.backend.get_many(&whole_keys).await? };
        Ok(keys.into_iter().zip(values).collect())
    }

    pub(crate) async fn set_values(
        &mut self,
        bucket: Resource<Bucket>,
        mut entries: Vec<(String, Vec<u8>)>,
    ) -> CallResult<()> {
        let bucket = self.0.table.get(&bucket)?.writable()?;
        limits::check_batch(entries.iter().map(|(key, value)| bucket.prefix.len() + key.len() + value.len()))?;
        for (key, value) in &mut entries {
            limits::check_value(value)?;
            *key = bucket.whole_key(key)?;
        }
        if !entries.is_empty() {
            self.0.ctx.backend.set_many(entries).await?;
        }
        Ok(())
    }

    pub(crate) async fn delete_keys(&mut self, bucket: Resource<Bucket>, keys: &[String]) -> CallResult<()> {
        let keys = self.0.table.get(&bucket)?.writable()?.whole_keys(keys)?;
        if !keys.is_empty() {
            self.0.ctx.backend.delete_many(&keys).await?;
        }
        Ok(())
    }

    fn add_cas(&mut self, cas: Cas) -> CallResult<Resource<Cas>> {
        let bytes = cas.bytes();
        self.add_handle(cas, bytes)
    }

    fn add_handle<T: Send + 'static>(&mut self, entry: T, bytes: usize) -> CallResult<Resource<T>> {
        let ctx = &mut *self.0.ctx;
        limits::check_handles(ctx.handles + 1, ctx.handle_bytes + bytes)?;
        let handle = self.0.table.push(entry)?;
        ctx.handles += 1;
        ctx.handle_bytes += bytes;
        Ok(handle)
    }

    /// Saturates, because a host may have replaced the context since the handle was made.
    fn count_dropped(&mut self, bytes: usize) {
        let ctx = &mut *self.0.ctx;
        ctx.handles = ctx.handles.saturating_sub(1);
        ctx.handle_bytes = ctx.handle_bytes.saturating_sub(bytes);
    }
}

/// Keys of other buckets are left out, whatever the backend has returned.
fn without_prefix(prefix: &str, keys: &[String]) -> Vec<String> {
    keys.iter().filter_map(|key| key.strip_prefix(prefix)).map(str::to_owned).collect()
}
