//! A disk that is small enough to be filled: an in-memory file system, if the user may mount one.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A mounted file system, which is unmounted on drop.
#[derive(Debug)]
pub struct RamDisk {
    at: PathBuf,
}

impl RamDisk {
    /// Mounts a file system of `mib` MiB. `None` if the user may not.
    #[must_use]
    pub fn mount(at: &Path, mib: u32) -> Option<Self> {
        fs::create_dir_all(at).ok()?;
        let size = format!("size={mib}m");
        let mount = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(at).output().ok()?;
        mount.status.success().then(|| Self { at: at.to_owned() })
    }

    /// Uses up all remaining space with a file of its own.
    ///
    /// # Panics
    /// The file can't be created.
    pub fn fill(&self) {
        let mut ballast = File::create(self.ballast()).expect("a file can be made");
        // Ends with the error that no space is left.
        while ballast.write_all(&[1; 4096]).is_ok() {}
    }

    /// Frees the space again.
    ///
    /// # Panics
    /// The disk was not filled.
    pub fn free(&self) {
        fs::remove_file(self.ballast()).expect("the file was made");
    }

    fn ballast(&self) -> PathBuf {
        self.at.join("ballast")
    }
}

impl Drop for RamDisk {
    fn drop(&mut self) {
        // A lazy unmount, because the node may still be using it for a moment.
        let _ = Command::new("umount").arg("--lazy").arg(&self.at).status();
    }
}
