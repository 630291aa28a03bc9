//! Nodes that lack a key name its version, request it, and don't guess.

use amaters_cluster_core::{Config, KeyRing, LogEncryptionKey, Member, MembershipChange, Node};
use ukehi_sim::cluster::{RequestOutcome, key_ring, missing_key_version};

use super::*;

/// A cluster that has rotated to key version 2, with a command before and after the rotation.
fn changed() -> Cluster {
    let mut cluster = sealed(3);
    write(&mut cluster, &["one"]);
    give_to_all(&mut cluster, VERSION_2);
    let changed = cluster.rotate_key(NODE_1, VERSION_2);
    cluster.run(SECOND);
    assert_eq!(cluster.outcome(changed), Some(RequestOutcome::Done));
    write(&mut cluster, &["two"]);
    cluster
}

#[test]
fn a_node_without_the_current_key_does_not_start_and_names_its_version() {
    let mut cluster = changed();
    cluster.crash(NODE_3, 0);
    cluster.member_mut(NODE_3).keys = key_ring([1]);
    let error = cluster.try_restart(NODE_3).expect_err("it lacks the key in use");
    assert_eq!(missing_key_version(&error), Some(VERSION_2));
    assert_eq!(
        error.to_string(),
        "the journal can't be read without its keys: version 2 of the log key is needed, and only 1 is available"
    );
    // A node doesn't start without the old key either, while its journal begins with entries of
    // that version.
    cluster.member_mut(NODE_3).keys = key_ring([2]);
    assert_eq!(missing_key_version(&cluster.try_restart(NODE_3).expect_err("it lacks the first")), Some(VERSION_1));

    cluster.member_mut(NODE_3).keys = key_ring([1, 2]);
    cluster.restart(NODE_3);
    cluster.run(SECOND);
    assert_eq!(commands(&cluster, NODE_3), ["one", "two"]);
}

/// An operator generated a new key on one machine, instead of copying the key of the others.
#[test]
pub(super) fn a_node_with_a_different_key_is_not_elected() {
    let mut cluster = Cluster::sealed(3, |_| {});
    cluster.crash(NODE_1, 0);
    let mut own = KeyRing::default();
    own.insert(VERSION_1, LogEncryptionKey::from_bytes(&[0x77; 32]).expect("a key")).expect("the first");
    cluster.member_mut(NODE_1).keys = own;
    cluster.restart(NODE_1);
    cluster.take_events();
    cluster.pass(NODE_1, SECOND); // node 1 is the first to request pre-votes
    cluster.tick(NODE_1);
    cluster.settle();
    assert_eq!(cluster.leader(), None, "nobody else could read what it writes");
    let alarms = alarms(&mut cluster, NODE_2);
    assert!(alarms.iter().any(|line| line.contains("node 1 has another key as version 1")), "{alarms:?}");

    cluster.run(2 * SECOND);
    cluster.propose(NODE_2, "x");
    cluster.run(SECOND);
    for id in [NODE_2, NODE_3] {
        assert_eq!(commands(&cluster, id), ["x"], "at node {id}");
    }
    assert_eq!(commands(&cluster, NODE_1), Vec::<String>::new());
}

#[test]
fn a_new_node_without_the_current_key_requests_it() {
    let mut cluster = changed();
    cluster.add_spare(NODE_4, NODE_1);
    cluster.member_mut(NODE_4).keys = key_ring([1]);
    cluster.crash(NODE_4, 0);
    cluster.restart(NODE_4);
    let added = cluster.change(NODE_1, MembershipChange::AddLearner(Member { id: NODE_4, address: String::new() }));
    cluster.take_events();
    cluster.run(2 * SECOND);
    assert_eq!(cluster.outcome(added), Some(RequestOutcome::Done));
    let events = cluster.take_events();
    let asked = events.iter().filter(|event| matches!(event, NodeEvent::KeyRequested(NODE_4, VERSION_2))).count();
    assert!((1..=3).contains(&asked), "once a second, not at each request: {asked}");
    let named = |event: &NodeEvent| {
        matches!(event, NodeEvent::Logged(NODE_4, LogLevel::Error, line) if line.contains("version \
        2 of the log key is needed"))
    };
    assert!(events.iter().any(named), "an operator hears which it is");
    assert_eq!(status(&cluster, NODE_4).missing, Some(VERSION_2));
    assert!(
        entries(&cluster, NODE_4).iter().all(|entry| entry.switch().is_none()),
        "it took nothing that it could not go on from"
    );
    assert!(!commands(&cluster, NODE_4).contains(&"two".to_owned()));

    cluster.give_key(NODE_4, VERSION_2);
    cluster.run(2 * SECOND);
    assert_eq!(commands(&cluster, NODE_4), ["one", "two"], "it asked again, and goes on by itself");
    assert_eq!(status(&cluster, NODE_4).missing, None);
}

#[test]
fn a_different_key_of_the_same_version_decrypts_nothing() {
    let cluster = changed();
    let mut config = cluster.member(NODE_2).config.clone();
    let mut other = key_ring([2]);
    let bytes = [0x77; 32];
    other.insert(VERSION_1, amaters_cluster_core::LogEncryptionKey::from_bytes(&bytes).expect("a key")).expect("new");
    if let Some(encryption) = &mut config.encryption {
        encryption.keys = other;
    }
    let mut node = Node::new(config).expect("the configuration is valid");
    let refused =
        cluster.member(NODE_2).disk.journal().iter().try_for_each(|operation| node.recover(operation.clone()));
    let error = refused.expect_err("that key has written nothing here").to_string();
    assert!(error.contains("or written with another key as version 1"), "{error}");
}

#[test]
fn a_node_with_encryption_needs_a_key_and_random_bytes() {
    let make = |change: &dyn Fn(&mut amaters_cluster_core::Encryption)| {
        let mut encryption = ukehi_sim::cluster::encryption();
        change(&mut encryption);
        Node::new(Config { encryption: Some(encryption), ..Config::new(1, vec![1]) })
            .map(|_| ())
            .map_err(|error| error.to_string())
    };
    assert_eq!(make(&|_| {}), Ok(()));
    let error = make(&|encryption| encryption.keys = key_ring([])).expect_err("no key");
    assert_eq!(
        error,
        "encryption.keys is empty: expected every version that the log is sealed with: version 1 for a new log"
    );
    let error = make(&|encryption| encryption.boot.0 = [0; 16]).expect_err("nothing was drawn");
    assert_eq!(error, "encryption.boot is all zeros: expected 16 bytes from the system's random source");
    let error = make(&|encryption| encryption.cluster = "x".repeat(256)).expect_err("too long");
    assert_eq!(error, "encryption.cluster is 256 bytes long: expected at most 255 bytes");
}

/// A cluster can retire version 1 once it has no data of that version. A node that joins later
/// doesn't need this key.
#[test]
fn only_initial_members_need_the_first_key_version() {
    let mut cluster = sealed(1);
    cluster.add_spare(NODE_4, NODE_1);
    cluster.crash(NODE_4, 0);
    cluster.member_mut(NODE_4).keys = key_ring([2]);
    cluster.restart(NODE_4);

    let mut encryption = ukehi_sim::cluster::encryption();
    encryption.keys = key_ring([2]);
    let mut founder = Node::new(Config { encryption: Some(encryption), ..Config::new(1, vec![1]) })
        .expect("the configuration is valid");
    let error = founder.start(amaters_cluster_core::Instant(1)).expect_err("it would have to write the first entry");
    assert_eq!(missing_key_version(&error), Some(VERSION_1));
}

#[test]
fn a_different_key_for_a_known_version_is_rejected() {
    let mut cluster = sealed(3);
    let mut keys = key_ring([2]);
    let other = amaters_cluster_core::LogEncryptionKey::from_bytes(&[0x77; 32]).expect("a key");
    keys.insert(VERSION_1, other).expect("new here");
    cluster.take_events();
    cluster.input(NODE_2, amaters_cluster_core::Input::KeysLoaded { keys });
    cluster.tick(NODE_2);
    let alarms = alarms(&mut cluster, NODE_2);
    assert!(
        alarms[0].contains("a key from the host is rejected: version 1 of the log key already exists with other bytes"),
        "{alarms:?}"
    );
    assert_eq!(status(&cluster, NODE_2).held, [VERSION_1, VERSION_2], "the other one is");
    write(&mut cluster, &["x"]);
    assert_eq!(commands(&cluster, NODE_2), ["x"], "what it had is as good as before");
}

#[test]
fn a_key_version_is_requested_only_while_it_is_needed() {
    let mut cluster = sealed(3);
    cluster.give_key(NODE_1, VERSION_2);
    cluster.load_keys(NODE_1);
    cluster.rotate_key(NODE_1, VERSION_2);
    cluster.run(3 * SECOND); // the rotation fails
    assert_eq!(status(&cluster, NODE_2).missing, Some(VERSION_2));
    cluster.run(10 * SECOND);
    assert_eq!(status(&cluster, NODE_2).missing, None);
    cluster.take_events();
    cluster.run(5 * SECOND);
    assert!(cluster.take_events().iter().all(|event| !matches!(event, NodeEvent::KeyRequested(..))));
}
