//! Commands and keys must not appear on disks, in messages or in log lines, and no pair of key and
//! nonce may repeat.

use std::collections::HashMap;

use amaters_cluster_core::message::{AppendEntriesRequest, Envelope, Message, ReadIndexResponse};
use amaters_cluster_core::sealing::{ChainedEntry, LogIntegrityVerifier, LogName};
use amaters_cluster_core::{ChainSpan, EntryKind, GroupId, Input, Origin};
use ukehi_sim::cluster::{encryption, key_of, key_ring};

use super::*;

fn holds(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

#[test]
fn commands_are_encrypted_in_journals_snapshots_and_messages() {
    let secret = b"the value that nobody may read";
    let mut cluster = Cluster::sealed(3, |config| config.snapshots.policy.entries = Some(4));
    cluster.elect(NODE_1);
    for _ in 0..10 {
        cluster.propose(NODE_1, secret.to_vec());
        cluster.settle();
    }
    cluster.run(SECOND);
    let mut seen = 0;
    for event in cluster.take_events() {
        let bytes = match event {
            NodeEvent::Sent(envelope) => wire::encode_envelope(&envelope),
            NodeEvent::Submitted(_, _, operations) => format!("{operations:?}").into_bytes(),
            NodeEvent::WroteSnapshot(_, _, _, bytes) => bytes,
            _ => continue,
        };
        seen += 1;
        assert!(!holds(&bytes, secret));
    }
    assert!(
        seen > 50 && cluster.member(NODE_3).snapshot_store.newest().is_some_and(|(_, bytes)| !holds(bytes, secret))
    );
    assert!(cluster.member(NODE_3).machine.iter().all(|committed| committed.command == secret[..]), "machines read it");
}

/// Indexes are written again in later terms, and nodes restart many times. Each payload must be
/// encrypted with its own pair of key and nonce.
#[test]
pub(super) fn h50_restarts_new_terms_and_truncations_repeat_no_key_and_nonce() {
    let mut cluster = sealed(3);
    let mut sealed_with: HashMap<_, LogEntry> = HashMap::new();
    for round in 0..8 {
        let leader = cluster.leader().expect("one leads");
        let follower = NodeId(1 + leader.0 % 3);
        cluster.isolate(leader);
        cluster.propose(leader, format!("lost in round {round}"));
        cluster.tick(leader);
        cluster.complete_all(leader);
        note(&cluster, &mut sealed_with);
        cluster.elect(follower);
        cluster.propose(follower, format!("kept in round {round}"));
        cluster.settle();
        note(&cluster, &mut sealed_with);
        cluster.crash(leader, 0);
        cluster.heal();
        cluster.restart(leader);
        cluster.run(2 * SECOND);
    }
    assert!(sealed_with.len() >= 16, "{}", sealed_with.len());
}

fn note(cluster: &Cluster, sealed_with: &mut HashMap<String, LogEntry>) {
    for entry in cluster.ids().into_iter().flat_map(|id| entries(cluster, id)) {
        let Some(payload) = entry.payload() else { continue };
        let header = *EncryptedPayload::parse(payload.clone()).expect("it is sealed").header();
        let known = sealed_with.entry(format!("{header:?}")).or_insert_with(|| entry.clone());
        assert_eq!(
            (known.id, known.payload()),
            (entry.id, entry.payload()),
            "one key and nonce has sealed two payloads"
        );
    }
}

/// An attacker with the key could compute valid links of the MAC chain for a moved ciphertext. But
/// the ciphertext itself is bound to its entry, too.
#[test]
pub(super) fn h51_a_moved_ciphertext_with_valid_links_is_not_applied() {
    let mut cluster = sealed(3);
    write(&mut cluster, &["pay 100"]);
    let moved = bring_moved_payment(&mut cluster);
    cluster.tick(NODE_2);
    cluster.tick(NODE_2);
    assert_eq!(commands(&cluster, NODE_2), ["pay 100"], "it is not paid twice");
    let alarms = alarms(&mut cluster, NODE_2);
    let names = format!("the payload of entry {moved} does not match its tag");
    assert!(alarms.iter().any(|line| line.contains(&names)), "{alarms:?}");
}

#[test]
fn no_reads_are_served_after_an_entry_that_can_not_be_decrypted() {
    let mut cluster = sealed(3);
    write(&mut cluster, &["pay 100"]);
    cluster.take_events();
    let token = cluster.read(NODE_2);
    cluster.tick(NODE_2);
    let question = cluster.take_events().into_iter().find_map(|event| match event {
        NodeEvent::Sent(envelope) => {
            if let Message::ReadIndexRequest(request) = &envelope.message {
                Some(request.id)
            } else {
                None
            }
        }
        _ => None,
    });
    let moved = bring_moved_payment(&mut cluster);
    let answer =
        ReadIndexResponse { term: moved.term, id: question.expect("it asks its leader"), read_index: moved.index };
    receive(&mut cluster, Message::ReadIndexResponse(answer));
    cluster.tick(NODE_2);
    let served = |event: &NodeEvent| matches!(event, NodeEvent::Served(_, tokens) if tokens.contains(&token));
    assert!(!cluster.take_events().iter().any(served), "the read waits for an entry that is not in the state");
}

/// Sends the first payment to node 2 again, as a new committed entry with valid links, as an
/// attacker with the chain's key could. Returns the id of that entry.
fn bring_moved_payment(cluster: &mut Cluster) -> EntryId {
    let (stolen, last) = (entries(cluster, NODE_2)[1].clone(), cluster.node(NODE_2).expect("it is up").log().last());
    let Some(payload) = stolen.payload().cloned() else { panic!("a command") };
    let origin = Origin { node: NODE_3, run: 1, sequence: 1 };
    let id = EntryId { index: last.index.next(), ..last };
    let moved = LogEntry {
        id,
        timestamp: amaters_cluster_core::Timestamp::NONE,
        kind: EntryKind::Command { origin, payload: payload.clone() },
    };
    let before = cluster.node(NODE_2).and_then(|node| node.log().chain_end()).expect("it is sealed");
    let log = LogName::new(encryption().cluster, GroupId(0)).expect("a short name");
    let verifier = LogIntegrityVerifier::new(&log, &key_ring([1]), VERSION_1).expect("the key is there");
    let entry = ChainedEntry { id, kind: 1, beside: &[0, 0, 0, 0, 0, 0, 0, 0, 3, 1, 1], payload: &payload };
    let chain = Some(ChainSpan { before, last: verifier.link(&before.link, &entry) });
    let request = AppendEntriesRequest {
        term: last.term,
        incarnation: 1,
        prev_log: last,
        leader_commit: id.index,
        chain,
        entries: vec![moved],
    };
    cluster.take_events();
    receive(cluster, Message::AppendEntriesRequest(request));
    id
}

fn receive(cluster: &mut Cluster, message: Message) {
    let envelope = Envelope::new(NODE_1, NODE_2, message);
    cluster.input(NODE_2, Input::Receive { sender: NODE_1, envelope: wire::encode_envelope(&envelope) });
}

#[test]
pub(super) fn h53_log_messages_and_debug_output_contain_no_keys() {
    let mut cluster = sealed(3);
    write(&mut cluster, &["one"]);
    give_to_all(&mut cluster, VERSION_2);
    cluster.rotate_key(NODE_1, VERSION_2);
    cluster.run(SECOND);
    cluster.crash(NODE_3, 0);
    cluster.member_mut(NODE_3).keys = key_ring([1]);
    let error = cluster.try_restart(NODE_3).expect_err("it lacks the key");
    let shown = format!(
        "{:?} {error} {error:?} {:?} {:?}",
        cluster.take_events(),
        cluster.node(NODE_1),
        cluster.member(NODE_1).config
    );
    for version in [VERSION_1, VERSION_2] {
        let key = key_of(version);
        let hex: String = key.as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
        let texts =
            [hex.clone(), hex.to_uppercase(), format!("{:?}", key.as_bytes()), format!("{:02x?}", key.as_bytes())];
        for text in texts {
            // Even a part of a key must not appear.
            let part = &text[text.len() / 2..text.len() / 2 + 24];
            assert!(!shown.contains(part), "a key is shown as {part}");
        }
    }
}
