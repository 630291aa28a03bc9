//! Which program this is.

use std::sync::LazyLock;

/// The git commit that the program was built from. `None` if the sources were no checkout, and
/// `UKEHI_COMMIT` was not set.
pub(crate) const COMMIT: Option<&str> = option_env!("BUILT_FROM_COMMIT");

/// The version for people, such as `0.2.2 (commit 5c4de356)`.
pub(crate) fn with_commit() -> &'static str {
    static TEXT: LazyLock<String> =
        LazyLock::new(|| format!("{} (commit {})", env!("CARGO_PKG_VERSION"), COMMIT.unwrap_or("unknown")));
    &TEXT
}
