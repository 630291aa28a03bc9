//! Tells the program from which commit it is built.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=UKEHI_COMMIT");
    let given = env::var("UKEHI_COMMIT").ok().map(|commit| commit.trim().to_owned());
    if let Some(commit) = given.filter(|commit| !commit.is_empty()).or_else(commit_of_checkout) {
        println!("cargo::rustc-env=BUILT_FROM_COMMIT={commit}");
    }
}

/// The first eight digits of the commit that is checked out. `None` without git, and in a copy of the
/// sources, also if that lies in the repository of another project.
fn commit_of_checkout() -> Option<String> {
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    if git(&["rev-parse", "--show-prefix"])? != "server/" {
        return None;
    }
    // Git adds a line to the second file whenever the first one names another commit.
    for file in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", file])?;
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

/// The output of a command of git, if it succeeds.
fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
