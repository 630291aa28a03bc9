//! The lock of a directory, while this process holds it.

use std::fs::File;

/// A locked file, which is unlocked on drop.
///
/// Closing the file would not be enough. A child process that another thread is just starting has a
/// copy of each descriptor for a moment, and the lock lasts until the last copy is closed.
#[derive(Debug)]
pub(crate) struct HeldLock(pub(crate) File);

impl Drop for HeldLock {
    fn drop(&mut self) {
        // If this fails, the lock ends with the last descriptor.
        let _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_descriptor_does_not_keep_the_lock() {
        let file = tempfile::NamedTempFile::new().expect("a file can be made");
        let [first, second] = [(); 2].map(|()| file.reopen().expect("it is there"));
        first.try_lock().expect("nobody holds it");
        let _inherited = first.try_clone().expect("it is open");
        drop(HeldLock(first));
        second.try_lock().expect("it was released");
    }
}
