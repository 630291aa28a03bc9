//! The operations of `wasi:keyvalue` within a transaction.

use amaters_cluster::kv::{Failure, MAX_ANSWER_BYTES, Query, Reply, parse_i64};
use ukehi_keyvalue::{Backend, KeyPage, Result, Swap, async_trait};

use super::Transaction;
use super::footprint::Written;
use super::listing::Listing;
use crate::cluster::{ClusterError, slice};
use crate::lock;

impl Transaction {
    /// The values of keys, with the transaction's own writes. Each key is read only once.
    async fn values(&self, keys: &[impl AsRef<str> + Sync]) -> Result<Vec<Option<Vec<u8>>>> {
        let unread: Vec<_> = {
            let state = lock(&self.state);
            keys.iter().map(AsRef::as_ref).filter(|key| state.footprint.value(key).is_none()).collect()
        };
        if !unread.is_empty() {
            let _room = self.reads.reserve(unread.len()).await;
            let query = Query::MGet(unread.iter().map(|key| slice(key)).collect());
            let read = self.read(vec![query], |footprint, replies, as_of| match replies {
                [Reply::Values(values)] => {
                    let mut pairs = unread.iter().zip(values);
                    pairs.try_for_each(|(key, value)| footprint.add_read(key, value.map(|it| &it[..]), as_of)).map(Ok)
                }
                [Reply::Failed(failure)] => Ok(Err(*failure)),
                _ => Err(ClusterError::unexpected_reply().into()),
            });
            self.or_abort(read.await).await?;
        }
        let state = lock(&self.state);
        let values = keys.iter().map(|key| state.footprint.value(key.as_ref()).flatten());
        if values.clone().flatten().map(<[u8]>::len).sum::<usize>() > MAX_ANSWER_BYTES {
            return Err(Failure::AnswerTooLong.into());
        }
        Ok(values.map(|value| value.map(<[u8]>::to_vec)).collect())
    }

    async fn write(&self, key: &str, value: Option<Vec<u8>>, added: Option<i64>) {
        let result = lock(&self.state).footprint.add_write(key, Written { value, added });
        self.or_abort(result).await;
    }
}

#[async_trait]
impl Backend for Transaction {
    async fn get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        Ok(self.values(&[key]).await?.pop().flatten())
    }

    async fn set(&self, key: &str, value: Vec<u8>) -> Result<()> {
        self.write(key, Some(value), None).await;
        Ok(())
    }

    async fn delete(&self, key: &str) -> Result<()> {
        self.write(key, None, None).await;
        Ok(())
    }

    async fn exists(&self, key: &str) -> Result<bool> {
        Ok(self.get(key).await?.is_some())
    }

    async fn list_keys(&self, prefix: &str, cursor: Option<&str>) -> Result<KeyPage> {
        let listing = Listing::new(prefix, cursor)?;
        let read = self.read(listing.queries(), |footprint, replies, _| listing.page(footprint, replies));
        Ok(self.or_abort(read.await).await)
    }

    async fn increment(&self, key: &str, delta: i64) -> Result<i64> {
        let old = self.get(key).await?.map_or(Some(0), |value| parse_i64(&value)).ok_or(Failure::NotAnInteger)?;
        let sum = old.checked_add(delta).ok_or(Failure::Overflow)?;
        let added = lock(&self.state).footprint.added(key).and_then(|added| added.checked_add(delta));
        self.write(key, Some(sum.to_string().into_bytes()), added).await;
        Ok(sum)
    }

    async fn compare_and_swap(&self, key: &str, expected: Option<&[u8]>, value: Vec<u8>) -> Result<Swap> {
        let swap = Swap::of(expected, self.get(key).await?.as_deref());
        if swap == Swap::Done {
            self.write(key, Some(value), None).await;
        }
        Ok(swap)
    }

    async fn get_many(&self, keys: &[String]) -> Result<Vec<Option<Vec<u8>>>> {
        self.values(keys).await
    }

    async fn set_many(&self, entries: Vec<(String, Vec<u8>)>) -> Result<()> {
        for (key, value) in entries {
            self.write(&key, Some(value), None).await;
        }
        Ok(())
    }

    async fn delete_many(&self, keys: &[String]) -> Result<()> {
        for key in keys {
            self.write(key, None, None).await;
        }
        Ok(())
    }
}
