//! The encodings of messages and of stored data.
//!
//! Each begins with the version of its format, in one byte, followed by the value in postcard's
//! encoding. Bytes from peers and disks are validated here, once. After that, all numbers are far
//! from an overflow.

use crate::cluster_config::MAX_VOTERS;
use crate::config::MAX_ELECTION_TIMEOUT;
use crate::message::{AppendOutcome, Envelope, FoundingAnswer, InstallProgress, Message};
use crate::types::{EntryId, LogIndex, Term, Timestamp};

use encoding::out_of_range;
use entry_list::encode_before_list;
use ranges::entry_is_valid;

pub(crate) mod encoding;
mod entry_list;
mod ranges;
pub(crate) mod shared_payload;
pub(crate) mod stored;
#[cfg(test)]
mod tests;

pub use encoding::WireError;
pub(crate) use encoding::{LIMIT, decode, encode, encode_with_room};
pub(crate) use entry_list::{EncodedEntries, EncodedList};
pub(crate) use ranges::proposal_is_valid;
pub(crate) use stored::append_from;
pub use stored::{
    HardStateRecord, Owner, PersistentState, REPLACED_STATE_VERSION, SEALED_STORAGE_VERSION, STORAGE_VERSION,
    append_operation, compact_operation, decode_base, decode_entries, decode_hard_state, hard_state_operation,
};

/// The version of messages between nodes.
pub const ENVELOPE_VERSION: u8 = 3;

/// The most bytes of a forwarded proposal besides its command: its number, and its session.
const FORWARDED_OVERHEAD: usize = 48;

/// The shortest message whose memory commands share.
const SHARED_FROM: usize = 256;

/// Encodes an envelope.
#[must_use]
pub fn encode_envelope(envelope: &Envelope) -> Vec<u8> {
    let commands = match &envelope.message {
        Message::ForwardRequest(request) => request.proposals.iter().map(|it| it.size() + FORWARDED_OVERHEAD).sum(),
        Message::InstallSnapshotRequest(request) => request.data.len(),
        _ => 0,
    };
    encode_with_room(ENVELOPE_VERSION, envelope, commands)
}

/// Encodes an envelope with an [`AppendEntriesRequest`](crate::message::AppendEntriesRequest) whose
/// entries are in `list`.
pub(crate) fn encode_entries_envelope(envelope: &Envelope, list: EncodedList<'_>) -> Vec<u8> {
    encode_before_list(ENVELOPE_VERSION, envelope, list)
}

/// Decodes and validates an envelope.
///
/// # Errors
/// The bytes are malformed, or of another version.
pub fn decode_envelope(bytes: &[u8]) -> Result<Envelope, WireError> {
    let envelope: Envelope = decode("envelope", ENVELOPE_VERSION, bytes)?;
    let sane = envelope.message.term() < Term(LIMIT) && numbers_are_valid(&envelope.message);
    if sane { Ok(envelope) } else { Err(out_of_range("envelope")) }
}

/// Like [`decode_envelope`], without copying commands: they keep the memory of the message. Small
/// messages, which have none, don't take the allocation for that.
pub(crate) fn decode_received(message: Vec<u8>) -> Result<Envelope, WireError> {
    if message.len() < SHARED_FROM {
        return decode_envelope(&message);
    }
    shared_payload::decode_from(&message.into(), decode_envelope)
}

fn numbers_are_valid(message: &Message) -> bool {
    let index = |index: LogIndex| index.0 < LIMIT;
    match message {
        Message::PreVoteRequest(m) => m.proposed_term < Term(LIMIT) && index(m.last_log.index),
        Message::RequestVoteRequest(m) => index(m.last_log.index),
        Message::AppendEntriesRequest(m) => {
            // A leader's log has no entries of later terms than its own. A node could not read them
            // back from storage.
            let terms_fit = m.prev_log.term <= m.term && m.entries.iter().all(|entry| entry.id.term <= m.term);
            index(m.prev_log.index) && index(m.leader_commit) && terms_fit && m.entries.iter().all(entry_is_valid)
        }
        Message::AppendEntriesResponse(m) => match &m.outcome {
            AppendOutcome::Appended { match_index } => index(*match_index),
            AppendOutcome::Conflict { rejected, conflict, first_of_term } => {
                index(*rejected) && index(conflict.index) && index(*first_of_term)
            }
        },
        Message::HeartbeatRequest(m) => index(m.committed.index) && m.committed.term <= m.term,
        Message::HeartbeatResponse(m) => {
            m.promise.is_none_or(|promise| promise.lasts <= MAX_ELECTION_TIMEOUT) && m.clock < Timestamp(LIMIT)
        }
        Message::RequestVoteResponse(m) => m.clock < Timestamp(LIMIT),
        Message::CommitNotice(m) => index(m.committed.index) && m.committed.term <= m.term,
        Message::ForwardRequest(m) => {
            m.position < LIMIT
                && m.proposals.iter().filter_map(|forwarded| forwarded.proposal.as_ref()).all(proposal_is_valid)
        }
        Message::ForwardResponse(m) => m.received < LIMIT,
        Message::ReadIndexResponse(m) => index(m.read_index),
        Message::RemovalNotice(m) => index(m.version),
        Message::InstallSnapshotRequest(m) => {
            let ends = m.offset.checked_add(m.data.len() as u64).is_some_and(|end| end < LIMIT);
            snapshot_is_valid(m.snapshot) && m.snapshot.term <= m.term && ends
        }
        Message::InstallSnapshotResponse(m) => {
            let end = match m.progress {
                InstallProgress::Received { end } => end,
                InstallProgress::Installed => 0,
            };
            snapshot_is_valid(m.snapshot) && end < LIMIT
        }
        Message::FoundingRequest(m) => m.founders.len() <= MAX_VOTERS && m.missing.len() <= MAX_VOTERS,
        Message::FoundingResponse(m) => match &m.answer {
            FoundingAnswer::Ready { term, .. } => *term < Term(LIMIT),
            FoundingAnswer::Member { .. } => true,
            FoundingAnswer::OtherFounders { founders } => founders.len() <= MAX_VOTERS,
        },
        Message::StateDigestRequest(m) => index(m.index),
        Message::StateDigestResponse(m) | Message::CopiedDigestResponse(m) => index(m.index),
        Message::SnapshotRequest(m) => index(m.from),
        Message::TimeNotice(m) => m.time < Timestamp(LIMIT),
        Message::WitnessNotice(_) => true,
        Message::PreVoteResponse(_) | Message::ReadIndexRequest(_) | Message::TimeoutNowRequest(_) => true,
    }
}

fn snapshot_is_valid(id: EntryId) -> bool {
    (1..LIMIT).contains(&id.index.0) && (1..LIMIT).contains(&id.term.0)
}
