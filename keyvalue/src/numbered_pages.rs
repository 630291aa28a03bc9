//! Listings of `wasi:keyvalue@0.2.0-draft`, whose cursors are numbers: those of the pages.

use std::sync::Arc;

use crate::{Backend, Error, KeyPage, Result};

/// Maximum number of pages that one call reads to find its own.
const MAX_SKIPPED_PAGES: u64 = 100;

/// Remembers where the last listing stopped. Any other page, such as one whose number is from
/// another instance, is found by reading those before it.
#[derive(Debug, Default)]
pub(crate) struct NumberedPages {
    next: Option<NextPage>,
}

#[derive(Debug)]
struct NextPage {
    prefix: Arc<str>,
    number: u64,
    cursor: String,
}

impl NumberedPages {
    /// Reads a page. The first one has the number 0.
    pub(crate) async fn read(&mut self, backend: &dyn Backend, prefix: &Arc<str>, number: u64) -> Result<KeyPage> {
        let known = self.next.as_ref().filter(|next| next.prefix == *prefix && next.number <= number);
        let (first, cursor) = known.map_or((0, None), |next| (next.number, Some(next.cursor.as_str())));
        if number - first > MAX_SKIPPED_PAGES {
            return Err(Error::Other(format!(
                "the cursor is {number}, and an instance can skip at most {MAX_SKIPPED_PAGES} pages: list the keys \
                 from the start, or use wasi:keyvalue@0.2.0-draft2"
            )));
        }
        let mut page = backend.list_keys(prefix, cursor).await?;
        for _ in first..number {
            let Some(cursor) = page.cursor.take() else { return Ok(KeyPage::default()) };
            page = backend.list_keys(prefix, Some(&cursor)).await?;
        }
        self.next =
            page.cursor.clone().map(|cursor| NextPage { prefix: Arc::clone(prefix), number: number + 1, cursor });
        Ok(page)
    }
}
