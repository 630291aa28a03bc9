//! Checks everything that an encrypted cluster writes to disks or sends between nodes: no key and
//! nonce encrypt two different texts, and no plain text appears.
//!
//! Proposals that followers forward to the leader, and answers to clients, are not part of the log
//! and not encrypted.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use amaters_cluster_core::message::{Envelope, Message};
use amaters_cluster_core::sealing::{Boot, LogName};
use amaters_cluster_core::{
    EncryptedPayload, EntryEncryptor, EntryId, EntryKind, GroupId, KeyVersion, LogEntry, NodeId, Operation, wire,
};

use super::CheckResult;
use super::command::PLAINTEXT;
use crate::cluster::{NodeEvent, encryption, key_ring};

/// Fingerprints of all ciphertexts, by their key and nonce.
#[derive(Default)]
pub(super) struct EncryptionChecker {
    payloads: HashMap<(KeyVersion, NodeId, Boot, u64), u64>,
    /// Fingerprints of the frames of snapshots, by the encryption header of the snapshot and the
    /// number of the frame.
    frames: HashMap<(Vec<u8>, u32), u64>,
    streams: HashMap<SnapshotTransfer, TransferProgress>,
}

/// A transfer of a snapshot: sender, receiver and snapshot. Both nodes are the same for a write to
/// the own disk.
type SnapshotTransfer = (NodeId, NodeId, EntryId);

/// The progress of a transfer.
#[derive(Default)]
struct TransferProgress {
    end: u64,
    /// The beginning of a frame that is not complete yet.
    rest: Vec<u8>,
    /// The encryption header, from the first frame.
    seal: Option<Vec<u8>>,
}

impl EncryptionChecker {
    /// Checks an event of a node.
    pub(super) fn check(&mut self, event: &NodeEvent) -> CheckResult {
        match event {
            NodeEvent::Submitted(id, _, operations) => {
                operations.iter().try_for_each(|operation| self.check_operation(*id, operation))
            }
            NodeEvent::Sent(envelope) => self.check_envelope(envelope),
            NodeEvent::WroteSnapshot(id, snapshot, offset, bytes) => {
                check_no_plaintext(bytes, || format!("node {id} writes it into snapshot {snapshot}"))?;
                self.follow((*id, *id, *snapshot), *offset, bytes)
            }
            _ => Ok(()),
        }
    }

    fn check_operation(&mut self, id: NodeId, operation: &Operation) -> CheckResult {
        let bytes = match operation {
            Operation::HardState(bytes)
            | Operation::Append { entries: bytes, .. }
            | Operation::Compact { base: bytes, .. } => bytes,
        };
        check_no_plaintext(bytes, || format!("node {id} writes it into its journal"))?;
        let Operation::Append { first, count, entries } = operation else { return Ok(()) };
        let (entries, _) = wire::decode_entries(*first, *count, entries).expect("a node writes what it can read");
        entries.iter().try_for_each(|entry| self.check_entry(entry))
    }

    fn check_envelope(&mut self, envelope: &Envelope) -> CheckResult {
        let Envelope { from, to, message, .. } = envelope;
        if matches!(message, Message::ForwardRequest(_)) {
            return Ok(());
        }
        check_no_plaintext(&wire::encode_envelope(envelope), || format!("node {from} sends it to node {to}"))?;
        match message {
            Message::AppendEntriesRequest(request) => {
                request.entries.iter().try_for_each(|entry| self.check_entry(entry))
            }
            Message::InstallSnapshotRequest(part) => self.follow((*from, *to, part.snapshot), part.offset, &part.data),
            _ => Ok(()),
        }
    }

    fn check_entry(&mut self, entry: &LogEntry) -> CheckResult {
        let Some(payload) = entry.payload() else { return Ok(()) };
        let sealed = EncryptedPayload::parse(payload.clone())
            .map_err(|error| format!("entry {} is not sealed: {error}", entry.id))?;
        let header = sealed.header();
        let known = self.payloads.entry((header.version, header.node, header.boot, header.counter));
        let fingerprint = fingerprint(entry.id, payload);
        if *known.or_insert(fingerprint) == fingerprint {
            return Ok(());
        }
        Err(format!("a key and nonce seal two payloads, one of them that of entry {}: {header:?}", entry.id))
    }

    /// Splits a snapshot into frames as its bytes arrive, and checks each frame. Ignores repeated
    /// bytes, and bytes after a gap.
    fn follow(&mut self, stream: SnapshotTransfer, offset: u64, bytes: &[u8]) -> CheckResult {
        let reading = self.streams.entry(stream).or_default();
        if offset == 0 {
            *reading = TransferProgress::default();
        }
        if offset != reading.end {
            return Ok(());
        }
        reading.end += bytes.len() as u64;
        reading.rest.extend_from_slice(bytes);
        while let Some(payload) = next_frame(&mut reading.rest) {
            let Some(seal) = &reading.seal else {
                reading.seal =
                    Some(encryption_header(&payload).ok_or_else(|| format!("snapshot {} is not sealed", stream.2))?);
                continue;
            };
            let number =
                payload.get(2..6).and_then(|bytes| bytes.first_chunk()).map(|bytes| u32::from_be_bytes(*bytes));
            let number = number.ok_or_else(|| format!("snapshot {} has a frame that is not sealed", stream.2))?;
            let fingerprint = fingerprint(stream.2, &payload);
            if *self.frames.entry((seal.clone(), number)).or_insert(fingerprint) != fingerprint {
                return Err(format!("a key and nonce seal two frames {number}, one of them of snapshot {}", stream.2));
            }
        }
        Ok(())
    }
}

/// Removes the first frame, if it is complete, and returns its payload. The length and the kind are
/// before the payload, and the checksum is after it.
fn next_frame(bytes: &mut Vec<u8>) -> Option<Vec<u8>> {
    const BEFORE: usize = 5;
    const AFTER: usize = 4;
    let length = usize::try_from(u32::from_le_bytes(*bytes.first_chunk()?)).ok()?;
    if bytes.len() < BEFORE + length + AFTER {
        return None;
    }
    let payload = bytes[BEFORE..BEFORE + length].to_vec();
    bytes.drain(..BEFORE + length + AFTER);
    Some(payload)
}

/// Returns the encryption header in the first frame of a snapshot. It follows the version, the
/// cluster and state machine (in later versions), the term and index of the last entry, and its own
/// length.
fn encryption_header(payload: &[u8]) -> Option<Vec<u8>> {
    let (version, mut rest) = payload.split_first()?;
    match version {
        4 => {}
        6 => {
            let (length, behind) = rest.get(16..)?.split_first()?;
            rest = behind.get(usize::from(*length)..)?;
        }
        _ => return None,
    }
    for _ in 0..2 {
        let length = rest.iter().position(|byte| *byte < 0x80)? + 1;
        rest = &rest[length..];
    }
    let (length, seal) = rest.split_first()?;
    (seal.len() == usize::from(*length) && seal.first() == Some(&2)).then(|| seal.to_vec())
}

fn fingerprint(id: EntryId, bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    (id, bytes).hash(&mut hasher);
    hasher.finish()
}

fn check_no_plaintext(bytes: &[u8], what: impl Fn() -> String) -> CheckResult {
    if bytes.windows(PLAINTEXT.len()).any(|part| part == PLAINTEXT) {
        Err(format!("a command can be read: {}", what()))
    } else {
        Ok(())
    }
}

/// Decrypts entries of all nodes, with all keys that ever existed.
pub(super) struct EntryDecryptor(EntryEncryptor);

impl EntryDecryptor {
    pub(super) fn new() -> Self {
        let log = LogName::new(encryption().cluster, GroupId(0)).expect("a short name");
        let keys = key_ring(1..=super::keys::MOST_VERSIONS);
        Self(
            EntryEncryptor::new(log, NodeId(1), Boot([1; 16]), keys)
                .expect("it seals nothing, so that any boot will do"),
        )
    }

    /// Returns an entry with its decrypted command.
    pub(super) fn open(&mut self, entry: &LogEntry) -> Result<LogEntry, String> {
        let mut opened = entry.clone();
        if let EntryKind::Command { payload, .. } | EntryKind::SessionCommand { payload, .. } = &mut opened.kind {
            let sealed = EncryptedPayload::parse(payload.clone()).and_then(|sealed| self.0.open(entry.id, &sealed));
            *payload = sealed.map_err(|error| format!("the committed entry {} can't be opened: {error}", entry.id))?;
        }
        Ok(opened)
    }
}
