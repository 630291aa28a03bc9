//! Disks with slow syncs, like those of SD cards and busy virtual machines.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Delays the syncs of processes that are started with [`SlowDisk::environment`], by preloading a
/// small library.
#[derive(Debug)]
pub struct SlowDisk {
    library: PathBuf,
    delay: PathBuf,
}

impl SlowDisk {
    /// Compiles the library into a directory. `None` on other systems than Linux, and without a C
    /// compiler. There is no delay until [`SlowDisk::set_delay`].
    #[must_use]
    pub fn compile(directory: &Path) -> Option<Self> {
        if !cfg!(target_os = "linux") {
            return None;
        }
        let (source, library) = (directory.join("slow_disk.c"), directory.join("slow_disk.so"));
        fs::write(&source, include_str!("slow_disk.c")).expect("the directory can be written to");
        let mut compiler = Command::new("cc");
        let output = compiler.args(["-shared", "-fPIC", "-O1", "-o"]).arg(&library).arg(source).output().ok()?;
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Some(Self { library, delay: directory.join("sync-delay") })
    }

    /// The environment variables for slowed processes.
    pub fn environment(&self) -> [(&'static str, OsString); 2] {
        [("LD_PRELOAD", self.library.clone().into()), ("SLOW_DISK", self.delay.clone().into())]
    }

    /// Sets the delay of each sync.
    pub fn set_delay(&self, delay: Duration) {
        let next = self.delay.with_extension("next");
        fs::write(&next, delay.as_millis().to_string()).expect("the directory can be written to");
        fs::rename(next, &self.delay).expect("the directory can be written to");
    }
}
