//! The buckets of a component, and their keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::{Error, Result, limits};

/// The buckets that a component may open. Cheap to clone.
///
/// A bucket is a prefix: with the prefix `shop:`, the component's key `stock` is the map's key
/// `shop:stock`. A component reaches all keys that start with one of its prefixes, and no others.
/// So end each prefix with a separator: `shop` would include the keys of `shop2:`.
#[derive(Clone, Debug, Default)]
pub struct Buckets(Arc<BTreeMap<String, Bucket>>);

impl Buckets {
    /// No buckets.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Lets the component read and write the keys that start with `prefix`, as the bucket `name`.
    /// Several names may have the same prefix.
    #[must_use]
    pub fn allow(self, name: impl Into<String>, prefix: impl Into<String>) -> Self {
        self.with(name.into(), Bucket { prefix: prefix.into().into(), is_writable: true })
    }

    /// Like [`Buckets::allow`], but writes fail with `access-denied`.
    #[must_use]
    pub fn allow_reading(self, name: impl Into<String>, prefix: impl Into<String>) -> Self {
        self.with(name.into(), Bucket { prefix: prefix.into().into(), is_writable: false })
    }

    fn with(mut self, name: String, bucket: Bucket) -> Self {
        Arc::make_mut(&mut self.0).insert(name, bucket);
        self
    }

    pub(crate) fn open(&self, name: &str) -> Result<Bucket> {
        self.0.get(name).cloned().ok_or(Error::NoSuchStore)
    }
}

/// The host's side of the resource `bucket`.
#[derive(Clone, Debug)]
#[allow(unreachable_pub, reason = "the generated bindings re-export it")]
pub struct Bucket {
    pub(crate) prefix: Arc<str>,
    is_writable: bool,
}

impl Bucket {
    /// The map's key for a key of the component.
    pub(crate) fn whole_key(&self, key: &str) -> Result<String> {
        limits::check_key(&self.prefix, key)?;
        Ok([&self.prefix, key].concat())
    }

    pub(crate) fn whole_keys(&self, keys: &[String]) -> Result<Vec<String>> {
        limits::check_batch(keys.iter().map(|key| self.prefix.len() + key.len()))?;
        keys.iter().map(|key| self.whole_key(key)).collect()
    }

    /// The bucket, if the component may write to it.
    pub(crate) fn writable(&self) -> Result<&Self> {
        if self.is_writable { Ok(self) } else { Err(Error::AccessDenied) }
    }
}
