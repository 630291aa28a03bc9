//! The program under test, and its commands for operators.

use std::path::Path;
use std::process::Command;

use crate::built;

/// Returns a command that runs the program under test.
pub fn ukehi() -> Command {
    Command::new(built::program("ukehi"))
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
