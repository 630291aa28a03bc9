//! Waits for conditions, with a time limit.

use std::time::{Duration, Instant};

/// Longer than any operation takes on a busy machine, so only failures wait this long.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// Repeats `answer` until it returns a value. Panics if it takes too long.
pub fn wait_until<T>(what: &str, answer: impl FnMut() -> Option<T>) -> T {
    wait_for(3 * PATIENCE, what, answer)
}

/// Like [`wait_until`], with another time limit.
pub fn wait_for<T>(patience: Duration, what: &str, mut answer: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(answer) = answer() {
            return answer;
        }
        assert!(began.elapsed() < patience, "timed out after {patience:?}: {what}");
        // Questions cost processor time, so they become rarer during a long wait.
        std::thread::sleep((began.elapsed() / 8).clamp(Duration::from_millis(5), Duration::from_millis(100)));
    }
}
