use super::*;
use crate::entry::{EntryKind, LogEntry, Origin};
use crate::io::Operation;
use crate::log::RaftLog;
use crate::message::{
    AppendEntriesRequest, DigestVerdict, HeartbeatRequest, SnapshotRequest, StateDigestRequest, StateDigestResponse,
    TimeNotice,
};
use crate::state_machine::StateDigest;
use crate::types::{ClusterId, DirectoryId, NodeId};

fn entry() -> LogEntry {
    let origin = Origin { node: NodeId(2), run: 300, sequence: 9 };
    let id = EntryId { index: LogIndex(5), term: Term(2) };
    LogEntry { id, timestamp: Timestamp(300), kind: EntryKind::Command { origin, payload: b"x=1".as_slice().into() } }
}

fn envelope(message: Message) -> Envelope {
    Envelope::new(NodeId(1), NodeId(2), message)
}

/// Other versions of this code read these formats: if the bytes change, they need a new version
/// number.
#[test]
fn golden_bytes() {
    let prev_log = EntryId { index: LogIndex(4), term: Term(1) };
    let append = AppendEntriesRequest {
        term: Term(2),
        incarnation: 6,
        prev_log,
        leader_commit: LogIndex(3),
        chain: None,
        entries: vec![entry()],
    };
    let (cluster, directory) = (ClusterId([0xC1; 16]), DirectoryId([0xD1; 8]));
    let bytes = encode_envelope(&Envelope { cluster, directory, ..envelope(Message::AppendEntriesRequest(append)) });
    let entry_bytes = [2, 5, 0xAC, 2, 1, 2, 0xAC, 2, 9, 3, b'x', b'=', b'1'];
    let head = [&[3][..], &[0xC1; 16], &[0, 1], &[0xD1; 8], &[2, 4, 2, 6, 1, 4, 3, 0, 1]].concat();
    assert_eq!(bytes, [&head[..], &entry_bytes].concat());
    let state = PersistentState { current_term: Term(7), voted_for: NodeId(3) };
    let owner = Owner { cluster, node: NodeId(1), directory };
    let record = HardStateRecord { state, owner, ..HardStateRecord::default() };
    let kept = [&[3, 7, 3][..], &[0xC1; 16], &[1], &[0xD1; 8], &[0]].concat();
    assert_eq!(record.operation(), Operation::HardState(kept));
    let kept = [&[3, 1][..], &entry_bytes].concat();
    assert_eq!(append_operation(&[&entry()], None), Operation::Append { first: LogIndex(5), count: 1, entries: kept });
}

/// Entries that are encoded once for all peers and the journal give the same bytes as those within
/// a request or an operation.
#[test]
fn a_list_is_encoded_as_a_part_of_its_message() {
    let mut log = RaftLog::default();
    for index in 1..=5 {
        let id = EntryId { index: LogIndex(index), term: Term(2) };
        log.push(LogEntry { id, ..entry() });
    }
    let mut encoded = EncodedEntries::default();
    for (first, last) in [(2, 4), (2, 4), (3, 5), (1, 0), (5, 5)] {
        let (first, last) = (LogIndex(first), LogIndex(last));
        let entries: Vec<_> = log.iter_from(first).take_while(|entry| entry.id.index <= last).cloned().collect();
        let request = |entries| {
            let (prev_log, leader_commit) = (EntryId::default(), LogIndex(1));
            let request =
                AppendEntriesRequest { term: Term(2), incarnation: 6, prev_log, leader_commit, chain: None, entries };
            envelope(Message::AppendEntriesRequest(request))
        };
        let list = encoded.list(&log, first, last);
        assert_eq!(encode_entries_envelope(&request(Vec::new()), list), encode_envelope(&request(entries)));
    }
    let entries: Vec<_> = log.iter_from(LogIndex(4)).collect();
    assert_eq!(append_from(&log, LogIndex(4), &mut encoded), append_operation(&entries, None));
}

/// The messages that feature level 3 has added.
#[test]
fn golden_bytes_of_level_3() {
    let (term, index, digest) = (Term(2), LogIndex(300), StateDigest(1 << 127 | 5));
    let verdict = DigestVerdict::Majority(digest);
    let digest_bytes = [&[0x85][..], &[0x80; 17], &[2]].concat();
    for (message, expected) in [
        (
            Message::StateDigestRequest(StateDigestRequest { term, index, verdict }),
            [&[19, 2, 0xAC, 2, 1][..], &digest_bytes].concat(),
        ),
        (
            Message::StateDigestResponse(StateDigestResponse {
                term,
                index,
                digest: Some(digest),
                verdict: DigestVerdict::NoMajority,
            }),
            [&[20, 2, 0xAC, 2, 1][..], &digest_bytes, &[2]].concat(),
        ),
        (Message::SnapshotRequest(SnapshotRequest { term, from: index }), vec![21, 2, 0xAC, 2]),
        (Message::TimeNotice(TimeNotice { term, time: Timestamp(300) }), vec![22, 2, 0xAC, 2]),
    ] {
        let bytes = encode_envelope(&envelope(message.clone()));
        assert_eq!(bytes, [&[3][..], &[0; 16], &[0, 1], &[0; 8], &[2], &expected].concat());
        assert_eq!(decode_envelope(&bytes), Ok(envelope(message)));
    }
    let state = PersistentState { current_term: Term(7), voted_for: NodeId(3) };
    let record = HardStateRecord { state, wrong_before: index, ..HardStateRecord::default() };
    let kept = [&[5, 0xAC, 2, 7, 3][..], &[0; 16], &[0], &[0; 8], &[0]].concat();
    assert_eq!(record.operation(), Operation::HardState(kept.clone()));
    assert_eq!(HardStateRecord::decode(&kept), Ok(record));
}

/// The messages and the hard state that feature level 4 has added.
#[test]
fn golden_bytes_of_level_4() {
    let (term, index) = (Term(2), LogIndex(300));
    let response = StateDigestResponse { term, index, digest: None, verdict: DigestVerdict::Open };
    for (message, expected) in [
        (Message::WitnessNotice(crate::message::WitnessNotice { can_write: true }), vec![23, 1]),
        (Message::CopiedDigestResponse(response), vec![24, 2, 0xAC, 2, 0, 0]),
    ] {
        assert_eq!(
            encode_envelope(&envelope(message)),
            [&[3][..], &[0; 16], &[0, 1], &[0; 8], &[2], &expected].concat()
        );
    }

    let state = PersistentState { current_term: Term(7), voted_for: NodeId(3) };
    let record = HardStateRecord { state, wrong_before: index, ..HardStateRecord::default() };
    let committed = EntryId { term, index };
    let acted_alone = Some(stored::ActedAlone { cluster: ClusterId([8; 16]), committed, contradicted_by: NodeId(4) });
    let marks = stored::Marks { is_copy: true, called_by: ClusterId([9; 16]), acted_alone };
    let marked = stored::MarkedHardState { record, marks };
    let marks = [&[6, 1][..], &[9; 16], &[1], &[8; 16], &[2, 0xAC, 2, 4]].concat();
    let kept = [&marks[..], &[0xAC, 2, 7, 3], &[0; 16], &[0], &[0; 8], &[0]].concat();
    assert_eq!(marked.operation(), Operation::HardState(kept.clone()));
    assert_eq!(marked.proven(), kept[..kept.len() - 1], "the MAC covers all but itself");
    assert_eq!(stored::MarkedHardState::decode(&kept), Ok(marked));
}

#[test]
fn every_cut_of_an_envelope_is_refused() {
    let prev_log = EntryId::default();
    let append = AppendEntriesRequest {
        term: Term(2),
        incarnation: 1,
        prev_log,
        leader_commit: LogIndex(3),
        chain: None,
        entries: vec![entry()],
    };
    let whole = envelope(Message::AppendEntriesRequest(append));
    let bytes = encode_envelope(&whole);
    for end in 0..bytes.len() {
        decode_envelope(&bytes[..end]).expect_err("a part is not the whole");
    }
    assert_eq!(decode_envelope(&bytes), Ok(whole));
}

#[test]
fn errors_name_the_reason() {
    let said = |bytes: &[u8]| decode_envelope(bytes).expect_err("refused").to_string();
    assert_eq!(said(&[]), "the envelope is empty");
    assert_eq!(said(&[9, 0]), "the envelope has version 9, this node knows 3: run the same version on all nodes");
    let mut long = encode_envelope(&envelope(Message::HeartbeatRequest(HeartbeatRequest {
        term: Term(1),
        incarnation: 1,
        committed: EntryId::default(),
        round: 0,
        sent_at: None,
        failed: Vec::new(),
        doubtful: Vec::new(),
        key: None,
        takes_writes: true,
    })));
    long.push(0);
    assert_eq!(said(&long), "the envelope is malformed: 1 bytes follow its end");
}

#[test]
fn a_term_close_to_overflow_is_refused() {
    let request = HeartbeatRequest {
        term: Term(u64::MAX),
        incarnation: 1,
        committed: EntryId::default(),
        round: 0,
        sent_at: None,
        failed: Vec::new(),
        doubtful: Vec::new(),
        key: None,
        takes_writes: true,
    };
    decode_envelope(&encode_envelope(&envelope(Message::HeartbeatRequest(request)))).expect_err("refused");
}

#[test]
fn entries_must_match_their_label() {
    let Operation::Append { entries, .. } = append_operation(&[&entry()], None) else { panic!("an append") };
    assert_eq!(decode_entries(LogIndex(5), 1, &entries), Ok((vec![entry()], None)));
    decode_entries(LogIndex(5), 2, &entries).expect_err("another count");
    decode_entries(LogIndex(6), 1, &entries).expect_err("another index");
}
