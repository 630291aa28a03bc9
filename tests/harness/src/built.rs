//! The programs and components that the build has written.

use std::path::{Path, PathBuf};

/// A component of the build script: `ukehi-earlier`, `ukehi-kv`, `counter`, or a package of
/// `tests/guests`.
pub fn component(name: &str) -> PathBuf {
    Path::new(env!("OUT_DIR")).join(name).with_extension("wasm")
}

/// A program of the workspace, such as `ukehi` or `examples/bank`.
pub fn program(name: &str) -> PathBuf {
    let file = profile_dir().join(name);
    assert!(file.is_file(), "{} is missing: `cargo xtask test` and `cargo test --workspace` build it", file.display());
    file
}

/// Cargo's target folder.
pub fn target_dir() -> &'static Path {
    profile_dir().parent().expect("the folder of a profile is in the target folder")
}

fn profile_dir() -> &'static Path {
    // `OUT_DIR` is `target/<profile>/build/<package>/out`.
    Path::new(env!("OUT_DIR")).ancestors().nth(3).expect("cargo has built this crate")
}
