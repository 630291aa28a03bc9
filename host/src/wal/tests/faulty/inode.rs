//! The content of a file, as the operating system shows it and as it is on the medium.

use std::io;
use std::ops::Range;

use super::Call;

/// The unit that survives a power failure on its own. Smaller than real sectors, so records are
/// torn in more places.
pub(super) const SECTOR: usize = 16;

#[derive(Clone, Default)]
pub(super) struct Inode {
    pub(super) shown: Vec<u8>,
    pub(super) durable: Vec<u8>,
    /// An offset that can't be read until it is overwritten.
    pub(super) bad_sector: Option<usize>,
    /// Calls of this kind fail for this file.
    pub(super) fails: Option<Call>,
    /// Sectors that the next sync writes. The ranges may overlap.
    pub(super) dirty: Vec<Range<usize>>,
}

impl Inode {
    pub(super) fn read(&self, range: Range<usize>) -> io::Result<Vec<u8>> {
        match self.bad_sector {
            Some(sector) if range.contains(&(sector * SECTOR)) => Err(bad_sector()),
            _ => Ok(self.shown[range].to_vec()),
        }
    }

    pub(super) fn write_back(&mut self, sectors: Range<usize>) {
        resize(&mut self.durable, self.shown.len());
        let range = (sectors.start * SECTOR).min(self.shown.len())..(sectors.end * SECTOR).min(self.shown.len());
        self.durable[range.clone()].copy_from_slice(&self.shown[range]);
    }

    /// Asks `keeps` once for each dirty sector, in their order.
    pub(super) fn power_up(&mut self, keeps: &mut impl FnMut() -> bool) {
        let (mut dirty, mut next) = (std::mem::take(&mut self.dirty), 0);
        dirty.sort_by_key(|sectors| sectors.start);
        for sectors in dirty {
            for sector in sectors.start.max(next)..sectors.end {
                if keeps() {
                    self.write_back(sector..sector + 1);
                }
            }
            next = next.max(sectors.end);
        }
        self.shown = self.durable.clone();
    }
}

/// Like [`Vec::resize`] with zeros, which adds them one by one in an unoptimised build.
pub(super) fn resize(bytes: &mut Vec<u8>, length: usize) {
    match length.checked_sub(bytes.len()) {
        Some(more @ 1..) => bytes.extend_from_slice(&vec![0; more]),
        _ => bytes.truncate(length),
    }
}

/// Linux's error for an unreadable sector.
pub(super) fn bad_sector() -> io::Error {
    io::Error::from_raw_os_error(rustix::io::Errno::IO.raw_os_error())
}
