//! The program under test, and its commands for operators.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The file name of the program under test.
const PROGRAM: &str = "ukehi";

/// Returns a command that runs the program under test.
pub fn ukehi() -> Command {
    Command::new(built(PROGRAM))
}

/// Runs a command. Returns whether it succeeded, and its output.
pub fn said(command: &mut Command) -> (bool, String) {
    let output = command.output().expect("ukehi can be run");
    let said = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&said).into_owned())
}

/// Runs `ukehi restore`. Returns whether it succeeded, and its output.
pub fn restore(backup: &Path, data_dir: &Path, key_file: &Path) -> (bool, String) {
    said(
        ukehi()
            .arg("restore")
            .arg("--from")
            .arg(backup)
            .arg("--data-dir")
            .arg(data_dir)
            .arg("--key-file")
            .arg(key_file),
    )
}

pub(super) fn previous_component() -> PathBuf {
    built("ukehi-earlier.wasm")
}

/// A file that the build has written: to the directory of this program, or to one above it.
fn built(name: &str) -> PathBuf {
    let own = std::env::current_exe().expect("a program knows its own path");
    let file = own.ancestors().skip(1).take(3).map(|folder| folder.join(name)).find(|place| place.is_file());
    file.unwrap_or_else(|| panic!("`{name}` is missing: `cargo xtask test` builds it"))
}
