//! Guests that try to exhaust their host's resources.

use amaters_cluster_core::FailureEvent;

use super::super::super::bindings::amaters::cluster::{events, log, network, snapshots, storage};
use super::*;

const MIB: usize = 1 << 20;

/// Records what reaches the host.
#[derive(Default)]
struct EffectCollector {
    bytes: usize,
    effects: Vec<Effect>,
}

impl Driver for EffectCollector {
    fn carry_out(&mut self, effect: Effect) -> Vec<Input> {
        self.bytes += match &effect {
            Effect::Persist { operations, .. } => operations.iter().map(crate::persistence::bytes_of).sum(),
            Effect::WriteSnapshot { bytes, .. } => bytes.len(),
            _ => 64,
        };
        if self.effects.len() < 10 {
            self.effects.push(effect);
        }
        Vec::new()
    }
}

type Guarded = InstanceState<EffectCollector>;

fn host() -> Guarded {
    InstanceState::new(EffectCollector::default(), ClockAndRandom::system(), SandboxLimits::default().memory)
}

/// Repeats an operation until it is refused, either within one call or in a call each. Returns the
/// error, and the number of bytes that the host had to store.
fn flood(in_one_call: bool, act: impl Fn(&mut Guarded) -> wasmtime::Result<()>) -> (String, usize) {
    let mut host = host();
    host.guest_limits.prolong_second();
    let refused = (0..10_000_000).find_map(|_| {
        if !in_one_call {
            host.guest_limits.begin_call();
        }
        act(&mut host).err()
    });
    (refused.expect("it is refused").to_string(), host.driver.bytes)
}

#[test]
fn h73_a_guest_that_exceeds_a_limit_is_ended_with_a_reason() {
    let id = snapshots::SnapshotId { index: 1, term: 1 };
    let submit = |host: &mut Guarded| {
        storage::Host::submit(host, 1, vec![storage::OperationResult::HardState(vec![0; 16 * MIB])])
    };
    let part = |host: &mut Guarded| snapshots::Host::write(host, id, 0, vec![0; 16 * MIB]);
    let ask = |host: &mut Guarded| snapshots::Host::read(host, id, 1, 0, u32::MAX);
    let retain = |host: &mut Guarded| snapshots::Host::retain(host, Vec::new());
    let line = |host: &mut Guarded| log::Host::write(host, log::Level::Debug, String::new());
    let event = |host: &mut Guarded| events::Host::leader_changed(host, 1, Some(1));
    for ((refused, kept), expected, most) in [
        (
            flood(true, submit),
            "in one call it has handed over more than 256 MiB, and then a submission to storage",
            256,
        ),
        (flood(false, submit), "1024 MiB of what it has submitted wait for the disk: at most 1024 may", 1024),
        (flood(true, part), "in one call it has handed over more than 256 MiB, and then a part of a snapshot", 256),
        (flood(false, ask), "it waits for 4096 MiB of snapshots: at most 256 may be asked for", 0),
        (flood(true, line), "in one call it has handed over more than 256 MiB, and then a line for the log", 64),
        (flood(false, retain), "within a second it has come with names of snapshots more than 100000 times", 64),
        (flood(false, event), "within a second it has come with an event more than 1000 times", 1),
    ] {
        assert_eq!(refused, expected);
        assert!(kept <= most * MIB, "{kept} bytes: {refused}");
    }
}

#[test]
fn h73_limits_apply_to_the_core_as_well() {
    let limits = SandboxLimits { memory: 512 * MIB, ..patient() };
    let mut engine = engine(limits, ClockAndRandom::system());
    engine.start().expect("it starts");
    settle(&mut engine, vec![proposal(9, b"x=1".to_vec())], |driver| driver.applied.len() == 1);
    let before = [Operation::HardState(vec![0; 250 * MIB])];
    engine.store.data_mut().guest_limits.submit(Ticket(u64::MAX), &before).expect("a disk may be behind");
    let trap = engine.turn((0..8).map(|token| proposal(token, vec![0; MIB])).collect()).expect_err("but not by more");
    let expected = "the component trapped: it wants its host to keep too much: 258 MiB of what it has submitted wait";
    assert!(trap.to_string().starts_with(expected), "{trap}");
}

#[test]
fn h73_members_and_log_messages_are_limited() {
    let member =
        |id: u64| network::MemberStatus { id, address: format!("host{id}:1"), role: network::MemberRole::Voter };
    let mut host = host();
    let many = network::Host::members(&mut host, 1, (0, 0), (1..=31).map(member).collect()).expect_err("too many");
    assert_eq!(many.to_string(), "it names 31 members: there are at most 30");
    let ever_more = (1..).find_map(|id| network::Host::members(&mut host, id, (0, 0), vec![member(id)]).err());
    assert_eq!(
        ever_more.map(|it| it.to_string()).as_deref(),
        Some("it has named more than 1024 members, one after the other")
    );

    let mut host = self::host();
    network::Host::members(&mut host, 1, (0, 0), vec![member(2)]).expect("one is not many");
    for peer in [2, 3] {
        events::Host::peer_failed(&mut host, peer).expect("it may say so");
    }
    log::Host::write(&mut host, log::Level::Error, "lost\nnode 2 leads".to_owned()).expect("it may speak");
    log::Host::write(&mut host, log::Level::Error, "é".repeat(MIB)).expect("it may speak");
    let [_, Effect::Failure { event }, Effect::Log { message, .. }, Effect::Log { message: long, .. }] =
        &host.driver.effects[..]
    else {
        panic!("{:?}", host.driver.effects.len())
    };
    assert_eq!(*event, FailureEvent::Failed { peer: NodeId(2) }, "nobody has heard of node 3");
    assert_eq!(message, "lost\\nnode 2 leads");
    assert!(long.len() < 5000 && long.ends_with("é… (2097152 bytes)"), "{} bytes", long.len());
}
