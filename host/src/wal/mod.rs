//! The journal on disk: a write-ahead log of operations, in segments.
//!
//! [`WalWriter`] adds records, [`WalReader`] reads them, and [`inspect()`] summarizes a journal.
//! `encoder` groups submitted operations while `journal` writes and syncs the groups before.
//! `reader` tells intact, torn and damaged records apart. `recovery` repairs the journal's end
//! before anything is added.
//!
//! # Failure
//!
//! A write that needs a new file, for the next segment or the first copy of a hard state, waits
//! while the disk is full (`space`). After other errors, these two are tried a few times with
//! another file, since nothing in the file is needed yet. A record larger than a segment gets a
//! segment of its own size, so it can wait for space too. The next segment is prepared when a
//! quarter of the current one is full, so a full disk is noticed while there is still room.
//!
//! Any other failed write or sync is reported once and ends the writer. It is never repeated on the
//! same file: after a failed sync, the system may have dropped the pages, and a second sync
//! succeeds without them. The next start reads what reached the disk (row g below).
//!
#![doc = include_str!("format.md")]

mod cut;
mod descriptors;
#[cfg(target_os = "linux")]
mod direct_io;
mod encoder;
mod error;
mod hard_state;
mod inspect;
mod journal;
mod options;
mod policy;
mod reader;
mod record;
mod recovery;
mod salvage;
mod scan;
mod segment;
mod segment_index;
mod space;
mod writer;

pub(crate) mod disk;
pub(crate) mod held_lock;

#[cfg(test)]
pub(crate) mod tests;

use amaters_cluster_core::Ticket;

pub use cut::{Cut, carry_out_cut, plan_cut};
pub use error::{Damage, WalError};
pub use hard_state::{SavedStateError, saved_hard_state};
pub use inspect::{Inspection, JournalHealth, SegmentSummary, inspect};
pub use options::{CorruptionPolicy, SyncMode, WalOptions};
pub use reader::{Located, WalReader};
pub use record::{Body, Record};
pub use writer::WalWriter;

/// The former name of [`JournalHealth`].
#[deprecated(since = "0.2.1", note = "renamed to `JournalHealth`")]
pub type Verdict = JournalHealth;

/// Called on the journal's thread, either with the last durable ticket (under [`SyncMode::System`],
/// the last written one), or once with the error that ended the writer. A read-only journal
/// ([`CorruptionPolicy::ReadOnly`]) reports an error for each submission.
pub type OnDurable = Box<dyn FnMut(Result<Ticket, WalError>) + Send>;

/// What was read from a journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalDiagnostics {
    /// The number of the first segment; 0 for none.
    pub first_segment: u64,
    /// Segments that are no longer needed but still exist; the next start removes them.
    pub left_over_segments: u64,
    /// Segments with records.
    pub segments: u64,
    /// Segments that were prepared in advance.
    pub blank_segments: u64,
    /// Valid records.
    pub records: u64,
    /// Bytes of valid records.
    pub bytes: u64,
    /// Bytes of a torn write after the last valid record, which the next start removes.
    pub torn_bytes: u64,
    /// The sequence number of the last valid record; 0 for none.
    pub last_sequence: u64,
    /// Bytes from the first corruption on, without the zeros at the ends of segments: removed when
    /// the journal was opened, or hidden if it is read-only.
    pub corrupt_bytes: u64,
    /// The damaged or missing segment and all later ones; 0 if the journal is intact.
    pub corrupt_segments: u64,
    /// Whether the journal is damaged and open for reading only.
    pub read_only: bool,
}
