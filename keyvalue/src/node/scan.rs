//! A page of the keys with a prefix, as a query of the map.

use amaters_cluster::kv::{MAX_SCAN_COUNT, Outcome, Query, Reply, Slice, Step, Transaction};
use bytes::Bytes;

use super::{decode, slice, unexpected_reply};
use crate::{KeyPage, Result, cursor};

/// The query for one page of [`Backend::list_keys`](crate::Backend::list_keys), for backends that
/// ask a node themselves. Pages have their keys in the order of their bytes.
#[derive(Clone, Debug)]
pub struct Scan<'a> {
    prefix: &'a str,
    /// The last key of the previous page.
    after: Option<Vec<u8>>,
}

impl<'a> Scan<'a> {
    /// The page at a cursor, or the first one.
    ///
    /// # Errors
    /// The cursor is not one of a page.
    pub fn new(prefix: &'a str, cursor: Option<&str>) -> Result<Self> {
        Ok(Self { prefix, after: cursor.map(|cursor| cursor::decode(prefix, cursor)).transpose()? })
    }

    /// The encoded query.
    #[must_use]
    pub fn query(&self) -> Bytes {
        // A scan starts after a key. So the key that is the prefix itself needs its own step.
        let exists = Query::Exists(vec![slice(self.prefix)]);
        let after = Slice::new(self.after.as_deref().unwrap_or(self.prefix.as_bytes()));
        let scan = Query::Scan { after: Some(after), count: MAX_SCAN_COUNT, pattern: None, kind: None };
        Transaction { watched: Vec::new(), steps: vec![Step::Query(exists), Step::Query(scan)] }.encode()
    }

    /// The page in the node's answer to [`Scan::query`].
    ///
    /// # Errors
    /// The node has refused the query.
    pub fn page(&self, answer: &[u8]) -> Result<KeyPage> {
        let Some(Outcome::Done(replies)) = Outcome::decode(answer) else {
            return Err(decode(answer).err().unwrap_or_else(unexpected_reply));
        };
        let [Reply::Integer(exists), Reply::Scanned { keys, resume_after }] = &replies[..] else {
            return Err(unexpected_reply());
        };
        let is_inside = |key: &&Slice| key.starts_with(self.prefix.as_bytes());
        let first = (self.after.is_none() && *exists > 0).then_some(self.prefix);
        let rest = keys.iter().copied().take_while(is_inside).filter_map(|key| str::from_utf8(key).ok());
        Ok(KeyPage {
            keys: first.into_iter().chain(rest).map(str::to_owned).collect(),
            cursor: resume_after.filter(is_inside).map(|key| cursor::encode(self.prefix, key)),
        })
    }
}
