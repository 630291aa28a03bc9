//! The store behind the interfaces.

use async_trait::async_trait;

use crate::Result;

/// A store of keys and values. Each call is atomic.
///
/// Keys are whole: they include the prefix of their bucket. The caller has checked the component's
/// rights and the [`limits`](crate::limits), and passes no empty batch.
#[async_trait]
pub trait Backend: Send + Sync {
    /// The value of a key; `None` if the key is absent.
    async fn get(&self, key: &str) -> Result<Option<Vec<u8>>>;

    /// Sets a key, and removes its expiry.
    async fn set(&self, key: &str, value: Vec<u8>) -> Result<()>;

    /// Removes a key, which may be absent.
    async fn delete(&self, key: &str) -> Result<()>;

    /// Whether a key has a value.
    async fn exists(&self, key: &str) -> Result<bool>;

    /// A page of the keys that start with `prefix`, without those that are not UTF-8.
    ///
    /// `cursor` is `None` for the first page, and otherwise that of the previous one. It has passed
    /// through the component, so it may be any text.
    async fn list_keys(&self, prefix: &str, cursor: Option<&str>) -> Result<KeyPage>;

    /// Adds to a number in decimal text, as Redis' `INCRBY` does, and returns the sum. An absent key
    /// counts as 0.
    async fn increment(&self, key: &str, delta: i64) -> Result<i64>;

    /// Sets a key if its value is `expected`. `None` expects the key to be absent.
    async fn compare_and_swap(&self, key: &str, expected: Option<&[u8]>, value: Vec<u8>) -> Result<Swap>;

    /// One value for each key, in the same order.
    async fn get_many(&self, keys: &[String]) -> Result<Vec<Option<Vec<u8>>>>;

    /// Sets keys. Of a repeated key, the last value stays.
    async fn set_many(&self, entries: Vec<(String, Vec<u8>)>) -> Result<()>;

    /// Removes keys, which may be absent.
    async fn delete_many(&self, keys: &[String]) -> Result<()>;
}

/// A page of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyPage {
    /// Whole keys. There may be none although more pages follow.
    pub keys: Vec<String>,
    /// Where the next page starts; `None` on the last page.
    pub cursor: Option<String>,
}

/// The result of [`Backend::compare_and_swap`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Swap {
    /// The key has the new value.
    Done,
    /// The key did not have the expected value, and was not changed.
    Failed {
        /// Its value; `None` if it is absent.
        current: Option<Vec<u8>>,
    },
}

impl Swap {
    /// The result of a conditional write that found the value `old`.
    #[must_use]
    pub fn of(expected: Option<&[u8]>, old: Option<&[u8]>) -> Self {
        if old == expected { Self::Done } else { Self::Failed { current: old.map(<[u8]>::to_vec) } }
    }
}
