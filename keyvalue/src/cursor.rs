//! Cursors of listings: the last key of a page without its prefix, in Base64 for URLs. Such a
//! cursor is valid at every node and at any later time, and can't name a place in another bucket.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::limits::MAX_KEY_BYTES;
use crate::{Error, Result};

/// The cursor that continues after a whole key, which must start with the prefix.
#[must_use]
pub fn encode(prefix: &str, key: &[u8]) -> String {
    // The first character keeps the cursor from being empty, which some languages take for none.
    format!("k{}", URL_SAFE_NO_PAD.encode(&key[prefix.len()..]))
}

/// The whole key after which a cursor continues.
///
/// # Errors
/// The cursor is not one that [`encode`] has returned.
pub fn decode(prefix: &str, cursor: &str) -> Result<Vec<u8>> {
    let digits = cursor.strip_prefix('k').filter(|digits| digits.len() <= 2 * MAX_KEY_BYTES);
    let key = digits.and_then(|digits| URL_SAFE_NO_PAD.decode(digits).ok()).ok_or_else(|| {
        Error::Other("the cursor is not one that `list-keys` has returned: start with none".to_owned())
    })?;
    Ok([prefix.as_bytes(), &key].concat())
}
