//! A host that was generated from the released WIT runs the present component.

use std::time::{Duration, Instant, UNIX_EPOCH};

use amaters_cluster::COMPONENT;
use amaters_cluster::engine::{ClockAndRandom, Sandbox, SandboxLimits, WasmEngine};
use wasmtime::component::{Component, HasSelf, Linker, Resource};
use wasmtime::{Cache, CacheConfig, Config, Engine, Store};

use self::amaters::cluster::{
    accelerator, events, keys, log, network, outcomes, snapshots, state_machine, storage, types,
};
use self::exports::amaters::cluster::node::{Member, Proposal};
use self::wasi::clocks::{monotonic_clock, wall_clock};
use self::wasi::random::random;
use crate::node::{Idle, exercise};
use crate::{config, wait_for};

wasmtime::component::bindgen!({ path: "../wit", world: "comparing-raft-node" });

/// A host for one node without peers, keys or snapshots. Its state machine returns each command.
struct Host {
    started: Instant,
    draws: u64,
    submitted: Option<u64>,
    applied: Vec<Vec<u8>>,
}

impl types::Host for Host {}

impl monotonic_clock::Host for Host {
    fn now(&mut self) -> u64 {
        self.started.elapsed().as_nanos() as u64
    }
}

impl wall_clock::Host for Host {
    fn now(&mut self) -> wall_clock::Datetime {
        let now = UNIX_EPOCH.elapsed().expect("it is after 1970");
        wall_clock::Datetime { seconds: now.as_secs(), nanoseconds: now.subsec_nanos() }
    }
}

impl random::Host for Host {
    fn get_random_u64(&mut self) -> u64 {
        self.draws += 1;
        self.draws.wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }
}

impl storage::Host for Host {
    fn submit(&mut self, ticket: u64, _: Vec<storage::Operation>) {
        self.submitted = Some(ticket);
    }
}

impl snapshots::Host for Host {
    fn write(&mut self, _: snapshots::SnapshotId, _: u64, _: Vec<u8>) {}
    fn finish(&mut self, _: snapshots::SnapshotId) {}
    fn discard(&mut self, _: snapshots::SnapshotId) {}
    fn retain(&mut self, _: Vec<snapshots::SnapshotId>) {}
    fn read(&mut self, _: snapshots::SnapshotId, _: u64, _: u64, _: u32) {}
}

impl keys::Host for Host {
    fn held(&mut self) -> Vec<keys::LogKey> {
        Vec::new()
    }
    fn request(&mut self, _: u32) {}
}

impl accelerator::Host for Host {
    fn available(&mut self) -> bool {
        false
    }
}

impl accelerator::HostCipher for Host {
    fn new(&mut self, _: Vec<u8>) -> Resource<accelerator::Cipher> {
        unreachable!("no accelerator is available")
    }
    fn seal(&mut self, _: Resource<accelerator::Cipher>, _: u32, _: Vec<u32>, _: Vec<u8>) -> Vec<u8> {
        unreachable!("there is no cipher")
    }
    fn open(&mut self, _: Resource<accelerator::Cipher>, _: u32, _: Vec<u32>, _: Vec<u8>) -> Option<Vec<u8>> {
        unreachable!("there is no cipher")
    }
    fn drop(&mut self, _: Resource<accelerator::Cipher>) -> wasmtime::Result<()> {
        Ok(())
    }
}

impl accelerator::HostMac for Host {
    fn new(&mut self, _: Vec<u8>) -> Resource<accelerator::Mac> {
        unreachable!("no accelerator is available")
    }
    fn chain(&mut self, _: Resource<accelerator::Mac>, _: Vec<u8>, _: Vec<u32>, _: Vec<u8>) -> Vec<u8> {
        unreachable!("there is no MAC")
    }
    fn drop(&mut self, _: Resource<accelerator::Mac>) -> wasmtime::Result<()> {
        Ok(())
    }
}

impl network::Host for Host {
    fn send(&mut self, _: u64, _: Vec<u8>) {}
    fn send_bulk(&mut self, _: u64, _: Vec<u8>) {}
    fn members(&mut self, _: u64, _: (u64, u64), _: Vec<network::MemberStatus>) {}
}

impl state_machine::Host for Host {
    fn apply(&mut self, commands: Vec<state_machine::Committed>) -> state_machine::Applied {
        self.applied.extend(commands.iter().map(|it| it.command.clone()));
        let wanted = commands.into_iter().filter(|it| it.result_wanted);
        let results = wanted.map(|it| state_machine::CommandResult { index: it.index, result: it.command }).collect();
        state_machine::Applied { results, wake_at: None }
    }
    fn time_passed(&mut self, _: u64, _: u64) -> Option<u64> {
        None
    }
    fn query(&mut self, query: Vec<u8>) -> Vec<u8> {
        query
    }
    fn capture(&mut self) {}
    fn next_piece(&mut self, _: u32) -> state_machine::Piece {
        state_machine::Piece { bytes: Vec::new(), last: true }
    }
    fn release(&mut self) {}
    fn clear(&mut self) {}
    fn restore(&mut self, _: Vec<u8>) -> Result<(), String> {
        Ok(())
    }
    fn restored(&mut self) -> Result<(), String> {
        Ok(())
    }
}

impl outcomes::Host for Host {
    fn answer(&mut self, _: Vec<outcomes::Reply>) {}
    fn serve_reads(&mut self, _: Vec<u64>) {}
    fn done(&mut self, _: Vec<u64>) {}
    fn reject(&mut self, requests: Vec<outcomes::Rejected>) {
        panic!("{requests:?}");
    }
}

impl log::Host for Host {
    fn write(&mut self, _: log::Level, _: String) {}
}

impl events::Host for Host {
    fn peer_failed(&mut self, _: u64) {}
    fn peer_recovered(&mut self, _: u64) {}
    fn leader_changed(&mut self, _: u64, _: Option<u64>) {}
    fn state_lost(&mut self, reason: String) {
        panic!("{reason}");
    }
    fn diverged(&mut self, reason: String) {
        panic!("{reason}");
    }
}

fn commit_a_command(engine: &Engine) -> wasmtime::Result<()> {
    let mut linker = Linker::new(engine);
    ComparingRaftNode::add_to_linker::<Host, HasSelf<Host>>(&mut linker, |host| host)?;
    let mut store =
        Store::new(engine, Host { started: Instant::now(), draws: 0, submitted: None, applied: Vec::new() });
    store.set_epoch_deadline(u32::MAX.into());
    let guest = ComparingRaftNode::instantiate(&mut store, &Component::new(engine, COMPONENT)?, &linker)?;
    let node = guest.amaters_cluster_node();
    let (states, witness) = (guest.amaters_cluster_states(), guest.amaters_cluster_witness());

    let mut settings = node.call_default_config(&mut store)?;
    settings.id = 1;
    settings.voters = vec![Member { id: 1, address: String::new() }];
    (settings.request_timeout_ms, settings.disk_stall_timeout_ms) = (60_000, 60_000);
    node.call_configure(&mut store, &settings)?.expect("it is valid");
    states.call_identify(&mut store, "echo")?.expect("it is in time");
    witness.call_enable(&mut store, 1000)?.expect("it is in range");
    node.call_start(&mut store)?.expect("it starts");
    let turn = |store: &mut Store<Host>| {
        if let Some(ticket) = store.data_mut().submitted.take() {
            node.call_persisted(&mut *store, ticket).expect("it runs");
        }
        node.call_tick(&mut *store).expect("it runs");
        (node.call_status(&mut *store).expect("it runs"), store.data().applied.clone())
    };
    wait_for("it leads", || turn(&mut store), |(status, _)| status.leader == Some(1) && status.takes_writes);
    node.call_propose(&mut store, &[Proposal { token: 7, command: b"x=1".to_vec(), session: None }])?;
    let (_, applied) = wait_for("it is applied", || turn(&mut store), |(_, applied)| !applied.is_empty());
    assert_eq!(applied, [b"x=1"]);
    assert_eq!(states.call_status(&mut store)?.differed, 0);
    assert!(witness.call_status(&mut store)?.is_some());
    guest.amaters_cluster_clock().call_skew_ms(&mut store)?;
    Ok(())
}

/// One test has both hosts, so that the second one finds the compiled component in the cache.
#[test]
fn hosts_of_this_release_run_the_component() -> wasmtime::Result<()> {
    let engine = Engine::new(Config::new().epoch_interruption(true).cache(Cache::new(CacheConfig::new()).ok()))?;
    commit_a_command(&engine)?;
    let limits = SandboxLimits { call_deadline: Duration::from_secs(60), ..SandboxLimits::default() };
    let sandbox = Sandbox::in_engine(&engine, COMPONENT, limits, None)?;
    exercise(WasmEngine::new(&sandbox, &config(1, vec![1, 2]), Idle, ClockAndRandom::system())?);
    Ok(())
}
