//! Memory and disk space that a node uses.

use std::path::Path;

/// Resident memory of a process in bytes: `VmRSS` is the current value, `VmHWM` the peak. `None`
/// without `/proc`.
pub fn memory(pid: u32, what: &str) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix(what)?.strip_prefix(':')?.trim().strip_suffix(" kB"));
    Some(kib?.parse::<u64>().ok()? << 10)
}

/// Returns the size of all files below a directory, in bytes. Ignores files that are removed in the
/// meantime.
pub(super) fn bytes_below(directory: &Path) -> u64 {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let of = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(meta) if meta.is_dir() => bytes_below(&entry.path()),
        Ok(meta) => meta.len(),
        Err(_) => 0,
    };
    entries.map(of).sum()
}
