//! The program says which version and commit it is.

use std::process::Command;

use ukehi_harness::process::{Processes, said, ukehi};

/// The commit that the build was given, or that of the checkout.
fn commit() -> Option<String> {
    let git = |args: &[&str]| Command::new("git").args(args).output().ok().filter(|output| output.status.success());
    let of_checkout = || {
        git(&["ls-files", "--error-unmatch", "main.rs"])?;
        String::from_utf8(git(&["rev-parse", "--short=8", "HEAD"])?.stdout).ok()
    };
    std::env::var("UKEHI_COMMIT").ok().or_else(of_checkout).map(|commit| commit.trim().to_owned())
}

#[test]
fn the_command_line_and_the_status_name_the_commit() {
    let (commit, version) = (commit(), env!("CARGO_PKG_VERSION"));
    let expected = format!("ukehi {version} (commit {})\n", commit.as_deref().unwrap_or("unknown"));
    assert_eq!(said(ukehi().arg("--version")), (true, expected));
    let status = Processes::start(1).node(1).awaited_status();
    assert_eq!((status.version.as_str(), status.git_commit), (version, commit));
}
