//! Ends the threads of a scope.

use std::sync::atomic::{AtomicBool, Ordering};

/// Sets the flag that stops threads on drop. Without it, a scope would wait for them for ever after
/// a panic.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
