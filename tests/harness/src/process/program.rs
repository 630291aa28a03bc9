//! The program under test, and its commands for operators.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Once;

use amaters_cluster::engine::{COMPONENT, Sandbox, SandboxLimits};

use super::wait_until;
use crate::built;

/// Returns a command that runs the program under test.
pub fn ukehi() -> Command {
    warm_cache();
    Command::new(built::program("ukehi"))
}

/// Compiles the component into wasmtime's cache, once. Otherwise all of the first nodes would
/// compile it at the same time.
pub fn warm_cache() {
    static WARM: Once = Once::new();
    WARM.call_once(|| compile(COMPONENT));
}

/// The path of the previous version's component, which is then in wasmtime's cache.
pub(super) fn earlier_component() -> PathBuf {
    static WARM: Once = Once::new();
    let path = built::component("ukehi-earlier");
    WARM.call_once(|| compile(&fs::read(&path).expect("it was built")));
    path
}

fn compile(component: &[u8]) {
    Sandbox::new(component, SandboxLimits::default()).expect("the component is valid");
}

/// Writes an executable file, through another process. If this one opened it, a child that another
/// thread is just starting could inherit the descriptor, and the file would be too busy to be run.
pub fn write_script(path: &Path, text: &str) {
    let mut shell = Command::new("sh");
    let (done, words) = said(shell.args(["-c", r#"printf %s "$1" > "$0" && chmod 700 "$0""#]).arg(path).arg(text));
    assert!(done, "{words}");
}

/// Runs a command. Returns whether it succeeded, and its output.
///
/// Commands wait only 2 s for the status of nodes, and have no option for more. If that was too
/// short, this repeats the command, as an operator would.
pub fn said(command: &mut Command) -> (bool, String) {
    wait_until("a node answers the command in time", || {
        let output = command.output().expect("the command can be run");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let is_late = !output.status.success() && said.contains("no answer in time");
        (!is_late).then_some((output.status.success(), said))
    })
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
