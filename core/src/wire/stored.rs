//! The encodings of stored data.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::encoding::{LIMIT, WireError, decode, encode, out_of_range};
use super::entry_list::{EncodedEntries, EncodedList, encode_before_list};
use super::ranges::entry_is_valid;
use crate::chain::{ChainPoint, ChainSpan};
use crate::entry::LogEntry;
use crate::io::Operation;
use crate::log::RaftLog;
use crate::types::{ClusterId, DirectoryId, EntryId, LogIndex, NodeId, Term};

/// The version of the encoding of stored data, which is its first byte.
pub const STORAGE_VERSION: u8 = 3;
/// The version of the stored data of an encrypted log, except for the hard state.
pub const SEALED_STORAGE_VERSION: u8 = 4;
/// The version of a hard state with an index before which snapshots must not be used
/// ([`HardStateRecord::wrong_before`]).
pub const REPLACED_STATE_VERSION: u8 = 5;
/// The version of a hard state with [`Marks`], from feature level 4 on.
const MARKED_STATE_VERSION: u8 = 6;

/// The term and vote, which a node must store durably besides the log (Raft paper, figure 2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentState {
    /// The latest term this node has seen.
    pub current_term: Term,
    /// The candidate that the node has voted for in that term, or `NONE`.
    pub voted_for: NodeId,
}

/// The stored form of the hard state, with its owner. If the log is encrypted, it also has a MAC.
/// Otherwise, someone without the key could change a node's vote, or use it for another node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HardStateRecord {
    /// Term and vote.
    pub state: PersistentState,
    /// The node that the journal belongs to.
    pub owner: Owner,
    /// The MAC of this record, and the version of its key; `None` if the log is not encrypted.
    pub proof: Option<ChainPoint>,
    /// Snapshots that end before this entry must not be used, since this node's state was found to
    /// be wrong; `NONE` if it never was.
    #[serde(skip)]
    pub wrong_before: LogIndex,
}

/// The owner of a journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The cluster, if it was known.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
    /// The data directory, if it was known.
    pub directory: DirectoryId,
}

/// What a node must remember about itself until a comparison or an operator has resolved it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Marks {
    /// Whether its state is an unconfirmed copy of another node's.
    pub(crate) is_copy: bool,
    /// Another cluster that counts it as a member, so that it must not serve its own; or `NONE`.
    pub(crate) called_by: ClusterId,
    /// What it has committed alone with a witness, and whether that was contradicted.
    pub(crate) acted_alone: Option<ActedAlone>,
}

/// What a node has committed without the other voter of its pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ActedAlone {
    /// The cluster in which it did so.
    pub(crate) cluster: ClusterId,
    /// The last such entry.
    pub(crate) committed: EntryId,
    /// A leader whose log lacks that entry, or `NONE`.
    pub(crate) contradicted_by: NodeId,
}

/// A stored hard state with its marks. Without any, it has the encoding of earlier versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MarkedHardState {
    pub(crate) record: HardStateRecord,
    pub(crate) marks: Marks,
}

impl MarkedHardState {
    /// The operation that stores this hard state.
    pub(crate) fn operation(&self) -> Operation {
        let Self { record, marks } = self;
        if *marks == Marks::default() {
            return record.operation();
        }
        Operation::HardState(encode(MARKED_STATE_VERSION, &(marks, record.wrong_before, record)))
    }

    /// Decodes a stored hard state of any version.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        const WHAT: &str = "hard state";
        let (marks, wrong_before, record): (_, _, HardStateRecord) = match bytes.first() {
            Some(&MARKED_STATE_VERSION) => decode(WHAT, MARKED_STATE_VERSION, bytes)?,
            Some(&REPLACED_STATE_VERSION) => {
                let (wrong_before, record) = decode(WHAT, REPLACED_STATE_VERSION, bytes)?;
                (Marks::default(), wrong_before, record)
            }
            _ => (Marks::default(), LogIndex::NONE, decode(WHAT, STORAGE_VERSION, bytes)?),
        };
        if record.state.current_term < Term(LIMIT) && wrong_before < LogIndex(LIMIT) {
            Ok(Self { record: HardStateRecord { wrong_before, ..record }, marks })
        } else {
            Err(out_of_range(WHAT))
        }
    }

    /// The bytes that the MAC covers.
    pub(crate) fn proven(&self) -> Vec<u8> {
        let HardStateRecord { state, owner, wrong_before, .. } = &self.record;
        if self.marks != Marks::default() {
            encode(MARKED_STATE_VERSION, &(self.marks, wrong_before, state, owner))
        } else if wrong_before.is_none() {
            encode(STORAGE_VERSION, &(state, owner))
        } else {
            encode(REPLACED_STATE_VERSION, &(wrong_before, state, owner))
        }
    }
}

impl HardStateRecord {
    /// The operation that stores this record.
    #[must_use]
    pub fn operation(&self) -> Operation {
        Operation::HardState(if self.wrong_before.is_none() {
            encode(STORAGE_VERSION, self)
        } else {
            encode(REPLACED_STATE_VERSION, &(self.wrong_before, self))
        })
    }

    /// Decodes a stored record.
    ///
    /// # Errors
    /// The bytes are malformed, or of another version.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        MarkedHardState::decode(bytes).map(|stored| stored.record)
    }
}

/// The operation that stores a hard state without owner and MAC.
#[must_use]
pub fn hard_state_operation(state: &PersistentState) -> Operation {
    HardStateRecord { state: *state, ..HardStateRecord::default() }.operation()
}

/// Decodes a stored hard state.
///
/// # Errors
/// The bytes are malformed, or of another version.
pub fn decode_hard_state(bytes: &[u8]) -> Result<PersistentState, WireError> {
    HardStateRecord::decode(bytes).map(|record| record.state)
}

/// The operation that stores consecutive entries, with the links that authenticate them if the log
/// is encrypted.
///
/// # Panics
/// If there are no entries. That would be a bug of this node.
#[must_use]
pub fn append_operation(entries: &[&LogEntry], chain: Option<ChainSpan>) -> Operation {
    let first = entries.first().expect("an append has entries").id.index;
    let count = u32::try_from(entries.len()).expect("memory bounds the entries of a batch");
    Operation::Append { first, count, entries: encode_append(EncodedEntries::of(entries.iter().copied()).all(), chain) }
}

/// Like [`append_operation`], for all entries of a log from an index on.
pub(crate) fn append_from(log: &RaftLog, from: LogIndex, encoded: &mut EncodedEntries) -> Operation {
    let (first, last) = (from.max(log.base().index.next()), log.last().index);
    assert!(first <= last, "an append has entries");
    let count = u32::try_from(last.next().0 - first.0).expect("memory bounds the entries of a batch");
    let entries = encode_append(encoded.list(log, first, last), log.span(from.previous(), last));
    Operation::Append { first, count, entries }
}

fn encode_append(list: EncodedList<'_>, chain: Option<ChainSpan>) -> Vec<u8> {
    const NO_ENTRIES: &[LogEntry] = &[];
    match chain {
        None => encode_before_list(STORAGE_VERSION, &NO_ENTRIES, list),
        Some(chain) => encode_before_list(SEALED_STORAGE_VERSION, &(chain, NO_ENTRIES), list),
    }
}

/// Decodes stored entries.
///
/// # Errors
/// The bytes are malformed, of another version, or don't match `first` and `count`.
pub fn decode_entries(
    first: LogIndex,
    count: u32,
    bytes: &[u8],
) -> Result<(Vec<LogEntry>, Option<ChainSpan>), WireError> {
    let (entries, chain): (Vec<LogEntry>, Option<ChainSpan>) = decode_sealed("entries", bytes)?;
    let as_labelled = entries.len() == count as usize
        && count > 0
        && entries.first().is_some_and(|entry| entry.id.index == first && !first.is_none())
        && entries.iter().all(entry_is_valid);
    if as_labelled {
        Ok((entries, chain))
    } else {
        let reason = format!("{} entries, labelled as {count} from index {first}", entries.len());
        Err(WireError::Malformed { what: "entries", reason })
    }
}

/// The operation that tells storage that the log now begins after the entry `base`.
#[must_use]
pub fn compact_operation(base: EntryId, point: Option<ChainPoint>) -> Operation {
    Operation::Compact { first: base.index.next(), base: encode_sealed(&base, point) }
}

/// Decodes the stored beginning of a log.
///
/// # Errors
/// The bytes are malformed, of another version, or don't match `first`.
pub fn decode_base(first: LogIndex, bytes: &[u8]) -> Result<(EntryId, Option<ChainPoint>), WireError> {
    let (base, point): (EntryId, Option<ChainPoint>) = decode_sealed("log's base", bytes)?;
    let fits = base.index.next() == first && base.index.0 < LIMIT && (1..LIMIT).contains(&base.term.0);
    if fits { Ok((base, point)) } else { Err(out_of_range("log's base")) }
}

/// Encodes a value. If the log is encrypted, `seal` has the links that authenticate it, and is put
/// before it.
fn encode_sealed<T: Serialize + ?Sized>(value: &T, seal: Option<impl Serialize>) -> Vec<u8> {
    match seal {
        None => encode(STORAGE_VERSION, value),
        Some(seal) => encode(SEALED_STORAGE_VERSION, &(seal, value)),
    }
}

fn decode_sealed<T: DeserializeOwned, S: DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
) -> Result<(T, Option<S>), WireError> {
    if bytes.first() == Some(&SEALED_STORAGE_VERSION) {
        let (seal, value) = decode(what, SEALED_STORAGE_VERSION, bytes)?;
        return Ok((value, Some(seal)));
    }
    Ok((decode(what, STORAGE_VERSION, bytes)?, None))
}
