//! An attacker without the key changes the disk of a stopped node.

use amaters_cluster_core::wire::HardStateRecord;
use amaters_cluster_core::{ChainError, Config, EntryKind, JournalError, Node};
use ukehi_sim::cluster::encryption;

use super::*;

/// The configuration and the journal of a follower with three commands.
fn kept() -> (Config, Vec<Operation>) {
    let mut cluster = sealed(3);
    write(&mut cluster, &["one", "two", "three"]);
    (cluster.member(NODE_2).config.clone(), cluster.member(NODE_2).disk.journal().to_vec())
}

fn start(config: &Config, journal: &[Operation]) -> Result<Node, JournalError> {
    let mut node = Node::new(config.clone()).expect("the configuration is valid");
    journal.iter().try_for_each(|operation| node.recover(operation.clone()))?;
    node.start(amaters_cluster_core::Instant(1))?;
    Ok(node)
}

/// Changes the entries of the journal record that contains `index`. The record keeps its links of
/// the MAC chain, because an attacker can't compute others without the key.
fn with_entries(journal: &[Operation], index: u64, change: impl Fn(&mut Vec<LogEntry>)) -> Vec<Operation> {
    let changed = |operation: &Operation| match operation {
        Operation::Append { first, count, entries } if (first.0..first.0 + u64::from(*count)).contains(&index) => {
            let (mut entries, span) =
                wire::decode_entries(*first, *count, entries).expect("a node writes what it can read");
            change(&mut entries);
            wire::append_operation(&entries.iter().collect::<Vec<_>>(), span)
        }
        other => other.clone(),
    };
    journal.iter().map(changed).collect()
}

fn payload_of(journal: &[Operation], config: &Config, index: u64) -> amaters_cluster_core::Payload {
    let node = start(config, journal).expect("it is whole");
    node.log().get(LogIndex(index)).and_then(LogEntry::payload).cloned().expect("a command")
}

fn set_payload(entry: &mut LogEntry, bytes: amaters_cluster_core::Payload) {
    if let EntryKind::Command { payload, .. } = &mut entry.kind {
        *payload = bytes;
    }
}

/// Flips every bit of every record with entries: ciphertexts, tags, headers, order, origins and
/// links of the MAC chain.
#[test]
fn each_flipped_bit_of_the_stored_log_is_detected() {
    let (config, journal) = kept();
    start(&config, &journal).expect("it is whole");
    let mut by_chain = 0;
    for (position, operation) in journal.iter().enumerate() {
        let Operation::Append { first, count, entries } = operation else { continue };
        for bit in 0..entries.len() * 8 {
            let (mut damaged, mut bytes) = (journal.clone(), entries.clone());
            bytes[bit / 8] ^= 1 << (bit % 8);
            damaged[position] = Operation::Append { first: *first, count: *count, entries: bytes };
            match start(&config, &damaged).map(|_| ()) {
                Ok(()) => panic!("bit {bit} of the record at {first} was flipped, and nobody saw it"),
                Err(JournalError::Chain(error)) => {
                    by_chain += 1;
                    assert!(error.to_string().contains("entr"), "it names where: {error}");
                }
                // The record can't be decoded any more, or names a key version that never existed.
                Err(JournalError::Malformed(_) | JournalError::Incoherent { .. } | JournalError::MissingKey(_)) => {}
                Err(other) => panic!("bit {bit} of the record at {first}: {other}"),
            }
        }
    }
    assert!(by_chain > 3000, "most bits are in links, ciphertexts and tags: {by_chain}");
}

/// The error names the first entry whose link or payload is wrong.
#[test]
pub(super) fn h54_edited_moved_or_swapped_entries_on_disk_are_rejected() {
    let (config, journal) = kept();
    let (second, third) = (payload_of(&journal, &config, 3), payload_of(&journal, &config, 4));
    let refused = |journal: &[Operation]| match start(&config, journal).map(|_| ()) {
        Err(JournalError::Chain(error)) => error,
        other => panic!("a changed log is refused by its chain, got {other:?}"),
    };
    let broken = |error: ChainError, at: u64| {
        assert!(matches!(error, ChainError::Broken { first, .. } if first.0 == at), "entry {at} is named: {error}");
    };
    broken(refused(&with_entries(&journal, 3, |entries| set_payload(&mut entries[0], third.clone()))), 3);
    let swapped = with_entries(&journal, 3, |entries| set_payload(&mut entries[0], third.clone()));
    broken(refused(&with_entries(&swapped, 4, |entries| set_payload(&mut entries[0], second.clone()))), 3);
    broken(refused(&with_entries(&journal, 4, |entries| entries[0].kind = EntryKind::NoOp)), 4);
    broken(
        refused(&with_entries(&journal, 4, |entries| {
            if let EntryKind::Command { origin, .. } = &mut entries[0].kind {
                origin.sequence += 1; // the origin decides which client gets the response
            }
        })),
        4,
    );
    let plain = refused(&with_entries(&journal, 3, |entries| set_payload(&mut entries[0], "x=1".into())));
    assert!(matches!(plain, ChainError::Payload { id, .. } if id.index.0 == 3), "{plain}");
    let switched = refused(&with_entries(&journal, 3, |entries| entries[0].kind = EntryKind::KeyVersion(VERSION_1)));
    assert!(matches!(switched, ChainError::Backwards { .. }), "{switched}");
}

#[test]
pub(super) fn h54_removed_reordered_or_replayed_records_are_rejected() {
    let (config, journal) = kept();
    let appends: Vec<usize> =
        (0..journal.len()).filter(|at| matches!(journal[*at], Operation::Append { .. })).collect();
    for (&a, &b) in appends.iter().zip(&appends[1..]) {
        let mut swapped = journal.clone();
        swapped.swap(a, b);
        start(&config, &swapped).expect_err("records in another order");
        let mut without = journal.clone();
        without.remove(a);
        start(&config, &without).expect_err("a record is left out");
    }
    // A record of an earlier term that was replaced since: its last link of the MAC chain is not
    // the one that the next record continues from.
    let mut cluster = sealed(3);
    cluster.isolate(NODE_1);
    cluster.propose(NODE_1, "of term 1");
    cluster.tick(NODE_1);
    cluster.complete_all(NODE_1);
    cluster.elect(NODE_2);
    cluster.heal();
    cluster.run(SECOND);
    cluster.propose(NODE_2, "of term 2");
    cluster.settle();
    let member = cluster.member(NODE_1);
    let journal = member.disk.journal();
    let old = journal
        .iter()
        .find(|operation| matches!(operation, Operation::Append { first, .. } if first.0 == 2))
        .expect("of term 1");
    let mut rolled_back: Vec<_> = journal.to_vec();
    let new =
        rolled_back.iter_mut().rfind(|operation| matches!(operation, Operation::Append { first, .. } if first.0 == 2));
    *new.expect("of term 2") = old.clone();
    assert_ne!(rolled_back, journal, "it was replaced");
    start(&member.config, journal).expect("it is whole");
    start(&member.config, &rolled_back).expect_err("an entry of an earlier term is brought back");
}

/// A truncated log is a valid log. The truncation is detected by comparing its head, the state of
/// the MAC chain after the last entry, with one that was recorded before.
#[test]
pub(super) fn h54_a_truncated_log_has_a_different_head() {
    let mut cluster = sealed(3);
    write(&mut cluster, &["one", "two"]);
    let before = status(&cluster, NODE_2);
    assert_eq!(before.head_index, LogIndex(3));
    assert_eq!(status(&cluster, NODE_1).head, before.head, "whoever has the log has the same head");
    let (config, mut journal) = (cluster.member(NODE_2).config.clone(), cluster.member(NODE_2).disk.journal().to_vec());
    while !matches!(journal.pop(), Some(Operation::Append { .. }) | None) {}
    let cut = start(&config, &journal)
        .expect("nothing contradicts itself")
        .status(amaters_cluster_core::Instant(1))
        .encryption;
    let cut = cut.expect("it is sealed");
    assert!(cut.head != before.head && cut.head_index < before.head_index, "{cut:?}");
}

#[test]
pub(super) fn h51_the_log_of_another_cluster_or_group_is_refused() {
    let (config, journal) = kept();
    let mut other = config.clone();
    other.encryption = Some(amaters_cluster_core::Encryption { cluster: "invoices".to_owned(), ..encryption() });
    assert!(matches!(start(&other, &journal), Err(JournalError::Chain(ChainError::Broken { first: LogIndex(1), .. }))));
    let group = Config { group: amaters_cluster_core::GroupId(1), ..config };
    assert!(matches!(start(&group, &journal), Err(JournalError::Chain(ChainError::Broken { first: LogIndex(1), .. }))));
}

/// The journal's owner, term and vote can only be written with the key.
#[test]
fn h70_a_journal_whose_owner_term_or_vote_was_edited_is_refused() {
    let (config, journal) = kept();
    let edits: [fn(&mut HardStateRecord); 4] = [
        |record| record.owner.node = NodeId::NONE,
        |record| record.owner.directory.0[0] ^= 1,
        |record| record.state.current_term = record.state.current_term.next(),
        |record| record.state.voted_for = NODE_3,
    ];
    let last = journal.iter().rposition(|operation| matches!(operation, Operation::HardState(_)));
    let last = last.expect("it has voted");
    for (number, edit) in edits.iter().enumerate() {
        let mut edited = journal.clone();
        let Operation::HardState(bytes) = &edited[last] else { unreachable!("it is one") };
        let mut record = HardStateRecord::decode(bytes).expect("a node reads what it wrote");
        edit(&mut record);
        edited[last] = record.operation();
        assert!(matches!(start(&config, &edited), Err(JournalError::Chain(_))), "edit {number}");
    }
}

#[test]
fn encrypted_and_unencrypted_logs_are_not_confused() {
    let (config, journal) = kept();
    let unsealed = Config { encryption: None, ..config.clone() };
    let error = start(&unsealed, &journal).expect_err("it is sealed").to_string();
    assert!(error.contains("got encrypted entries, expected unencrypted ones"), "{error}");
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    write(&mut cluster, &["one"]);
    let error = start(&config, cluster.member(NODE_2).disk.journal()).expect_err("it is not sealed").to_string();
    assert!(error.contains("got unencrypted entries, expected encrypted ones"), "{error}");
}
