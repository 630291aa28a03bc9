//! Prevents core dumps, which would contain the keys.

use super::KeySourceError;

/// Prevents core dumps of this process, and keeps other processes of the same user from reading its
/// memory (`PR_SET_DUMPABLE`, prctl(2)). Should be called once, before the first key is loaded.
///
/// Only has an effect on Linux; elsewhere, use `ulimit -c 0`. Debuggers and profilers then need
/// root, and the files in `/proc/PID` belong to root. Child processes are not affected. There is no
/// protection from root, nor for memory that is swapped out.
///
/// # Errors
/// The operating system refused.
#[cfg(target_os = "linux")]
pub fn forbid_core_dumps() -> Result<(), KeySourceError> {
    use rustix::process::{DumpableBehavior, set_dumpable_behavior};

    set_dumpable_behavior(DumpableBehavior::NotDumpable).map_err(|error| KeySourceError::CoreDumps(error.into()))
}

/// Has no effect on this platform: use `ulimit -c 0`.
///
/// # Errors
/// Never fails.
#[cfg(not(target_os = "linux"))]
pub fn forbid_core_dumps() -> Result<(), KeySourceError> {
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::env;
    use std::process::Command;

    use rustix::process::{DumpableBehavior, dumpable_behavior};

    use super::*;

    /// Runs in a process of its own, because other tests open files in `/proc/self`, which then belong to root.
    #[test]
    fn core_dumps_are_disabled() {
        const IS_CHILD: &str = "UKEHI_TEST_OF_CORE_DUMPS";
        if env::var_os(IS_CHILD).is_none() {
            let mut child = Command::new(env::current_exe().expect("it has a path"));
            let output = child.arg("core_dumps_are_disabled").env(IS_CHILD, "1").output().expect("it starts");
            let said = String::from_utf8_lossy(&output.stdout);
            assert!(output.status.success() && said.contains(" 1 passed"), "{said}");
            return;
        }
        forbid_core_dumps().expect("Linux has it");
        assert_eq!(dumpable_behavior().expect("Linux has it"), DumpableBehavior::NotDumpable);
    }
}
