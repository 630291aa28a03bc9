//! The imports of a component instance, linked one interface at a time, and limits on its memory.

use std::time::{Duration, Instant};

use amaters_cluster_core::{Effect, FailureEvent, Input, LogIndex, LogLevel, NodeId, Term, Ticket, Timestamp, Token};
use wasmtime::component::{HasSelf, Linker, ResourceTable};
use wasmtime::{ResourceLimiter, Result};

use super::accelerator::{AcceleratorConfig, link_accelerator};
use super::bindings::amaters::cluster::{events, log, network, outcomes, snapshots, state_machine, storage};
use super::convert::{core_cluster_id, core_snapshot_id, or_none};
use super::guest_limits::{GuestLimits, in_one_line};
use super::key_handles::{KeyHandles, link_keys};
use super::wasi::link_wasi;
use super::{ClockAndRandom, Driver};

/// What the imports of an instance work with, such as the driver and the limits.
pub(super) struct InstanceState<D> {
    pub(super) driver: D,
    pub(super) guest_limits: GuestLimits,
    pub(super) ambient: ClockAndRandom,
    pub(super) table: ResourceTable,
    pub(super) meter: MemoryLimiter,
    pub(super) keys: KeyHandles,
    pub(super) offer: AcceleratorConfig,
    /// The last error that the guest logged in the current call. If the call traps, this is the
    /// panic message.
    pub(super) last_error: Option<String>,
    /// The time that the state machine used in the current call, which does not count against the
    /// guest's deadline.
    pub(super) machine_time: Duration,
}

impl<D> InstanceState<D> {
    pub(super) fn new(driver: D, ambient: ClockAndRandom, memory: usize) -> Self {
        let meter = MemoryLimiter { memory, refused: None };
        Self {
            driver,
            guest_limits: GuestLimits::new(memory),
            ambient,
            table: ResourceTable::new(),
            meter,
            keys: KeyHandles::default(),
            offer: AcceleratorConfig::default(),
            last_error: None,
            machine_time: Duration::ZERO,
        }
    }
}

impl<D: Driver> InstanceState<D> {
    /// Runs an operation of the state machine, which may take any time.
    fn drive_machine(&mut self, effect: Effect) -> Vec<Input> {
        let began = Instant::now();
        let answers = self.driver.carry_out(effect);
        self.machine_time += began.elapsed();
        answers
    }

    /// Passes an effect to the driver, and counts it, because the driver may have to store it.
    fn hand_over(&mut self, what: &'static str, effect: Effect) -> Result<()> {
        self.guest_limits.hand_over(what, 0)?;
        self.driver.carry_out(effect);
        Ok(())
    }

    fn job(&mut self, what: &'static str, effect: Effect) -> Result<()> {
        self.guest_limits.job(what)?;
        self.driver.carry_out(effect);
        Ok(())
    }

    fn machine_job(&mut self, what: &'static str, effect: Effect) -> Result<()> {
        self.guest_limits.job(what)?;
        self.drive_machine(effect);
        Ok(())
    }

    fn event(&mut self, effect: Effect) -> Result<()> {
        self.guest_limits.event()?;
        self.driver.carry_out(effect);
        Ok(())
    }

    /// Ignores events about nodes that were never members. The metrics keep a counter for each
    /// peer, so a guest could otherwise fill the host's memory with invented ids.
    fn peer_changed(&mut self, event: FailureEvent, peer: NodeId) -> Result<()> {
        if self.guest_limits.knows(peer) { self.event(Effect::Failure { event }) } else { Ok(()) }
    }
}

/// Links the imports of the WIT world, one interface at a time.
pub(super) fn linker<D: Driver>(engine: &wasmtime::Engine) -> Result<Linker<InstanceState<D>>> {
    let mut linker = Linker::new(engine);
    link_wasi(&mut linker)?;
    storage::add_to_linker::<_, HasSelf<_>>(&mut linker, |host| host)?;
    snapshots::add_to_linker::<_, HasSelf<_>>(&mut linker, |host| host)?;
    network::add_to_linker::<_, HasSelf<_>>(&mut linker, |host| host)?;
    state_machine::add_to_linker::<_, HasSelf<_>>(&mut linker, |host| host)?;
    outcomes::add_to_linker::<_, HasSelf<_>>(&mut linker, |host| host)?;
    log::add_to_linker::<_, HasSelf<_>>(&mut linker, |host| host)?;
    events::add_to_linker::<_, HasSelf<_>>(&mut linker, |host| host)?;
    link_accelerator(&mut linker)?;
    link_keys(&mut linker)?;
    Ok(linker)
}

impl<D: Driver> storage::Host for InstanceState<D> {
    fn submit(&mut self, ticket: u64, operations: Vec<storage::OperationResult>) -> Result<()> {
        let (ticket, operations) = (Ticket(ticket), operations.into_iter().map(Into::into).collect::<Vec<_>>());
        self.guest_limits.submit(ticket, &operations)?;
        self.driver.carry_out(Effect::Persist { ticket, operations });
        Ok(())
    }
}

impl<D: Driver> network::Host for InstanceState<D> {
    fn send(&mut self, to: u64, envelope: Vec<u8>) -> Result<()> {
        self.hand_over("an envelope", Effect::Send { to: NodeId(to), envelope })
    }

    fn send_bulk(&mut self, to: u64, envelope: Vec<u8>) -> Result<()> {
        self.hand_over("an envelope", Effect::SendBulk { to: NodeId(to), envelope })
    }

    fn members(&mut self, version: u64, cluster: (u64, u64), members: Vec<network::MemberStatus>) -> Result<()> {
        self.guest_limits.name_members(members.iter().map(|member| (NodeId(member.id), &*member.address)))?;
        let members = members.into_iter().map(Into::into).collect();
        let (version, cluster) = (LogIndex(version), core_cluster_id(cluster));
        self.driver.carry_out(Effect::Members { version, cluster, members });
        Ok(())
    }
}

impl<D: Driver> snapshots::Host for InstanceState<D> {
    fn write(&mut self, id: snapshots::SnapshotId, offset: u64, bytes: Vec<u8>) -> Result<()> {
        self.guest_limits.hand_over("a part of a snapshot", bytes.len())?;
        self.driver.carry_out(Effect::WriteSnapshot { id: core_snapshot_id(id), offset, bytes });
        Ok(())
    }

    fn finish(&mut self, id: snapshots::SnapshotId) -> Result<()> {
        self.job("the end of a snapshot", Effect::FinishSnapshot { id: core_snapshot_id(id) })
    }

    fn discard(&mut self, id: snapshots::SnapshotId) -> Result<()> {
        self.job("a snapshot to be forgotten", Effect::DiscardSnapshot { id: core_snapshot_id(id) })
    }

    fn retain(&mut self, ids: Vec<snapshots::SnapshotId>) -> Result<()> {
        self.guest_limits.hand_over("names of snapshots", size_of_val(&ids[..]))?;
        self.job("names of snapshots", Effect::RetainSnapshots { ids: ids.into_iter().map(core_snapshot_id).collect() })
    }

    fn read(&mut self, id: snapshots::SnapshotId, reader: u64, offset: u64, max_bytes: u32) -> Result<()> {
        let (id, reader, max_bytes) = (core_snapshot_id(id), NodeId(reader), max_bytes as usize);
        self.guest_limits.ask(max_bytes)?;
        self.driver.carry_out(Effect::ReadSnapshot { id, reader, offset, max_bytes });
        Ok(())
    }
}

impl<D: Driver> state_machine::Host for InstanceState<D> {
    fn apply(&mut self, commands: Vec<state_machine::Committed>) -> Result<state_machine::Applied> {
        let commands = commands.into_iter().map(Into::into).collect();
        let answers = self.drive_machine(Effect::Apply { commands });
        let mut applied = state_machine::Applied { results: Vec::new(), wake_at: None };
        for answer in answers {
            match answer {
                Input::Applied { results } => applied.results.extend(results.into_iter().map(Into::into)),
                Input::WakeAt { time } => applied.wake_at = time.map(|time| time.0),
                _ => {}
            }
        }
        Ok(applied)
    }

    fn time_passed(&mut self, index: u64, timestamp: u64) -> Result<Option<u64>> {
        let passed = Effect::TimePassed { index: LogIndex(index), timestamp: Timestamp(timestamp) };
        let wake_at = |answer| if let Input::WakeAt { time } = answer { time } else { None };
        Ok(self.drive_machine(passed).into_iter().find_map(wake_at).map(|time| time.0))
    }

    /// The core never queries the state machine; the host does so itself.
    fn query(&mut self, _query: Vec<u8>) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }

    fn capture(&mut self) -> Result<()> {
        self.machine_job("a wish for the state", Effect::CaptureState)
    }

    fn next_piece(&mut self, max_bytes: u32) -> Result<state_machine::Piece> {
        let max_bytes = max_bytes as usize;
        self.guest_limits.hand_over("a wish for a piece of the state", max_bytes)?;
        let answers = self.drive_machine(Effect::ReadState { max_bytes });
        let piece = answers.into_iter().find_map(|answer| {
            let Input::StateRead { piece, last } = answer else { return None };
            Some(state_machine::Piece { bytes: piece.into(), last })
        });
        // A state machine that has failed returns no piece. This must not look like the end of the
        // state.
        Ok(piece.unwrap_or(state_machine::Piece { bytes: Vec::new(), last: false }))
    }

    fn release(&mut self) -> Result<()> {
        self.machine_job("a state to be forgotten", Effect::ReleaseState)
    }

    fn clear(&mut self) -> Result<()> {
        self.machine_job("a state to be replaced", Effect::ClearState)
    }

    /// Another thread restores the state, so an error may appear only with a later piece. The
    /// driver reports it to the node's event loop.
    fn restore(&mut self, piece: Vec<u8>) -> Result<Result<(), String>> {
        self.guest_limits.hand_over("a piece of another state", piece.len())?;
        self.drive_machine(Effect::RestoreState { piece: piece.into() });
        Ok(Ok(()))
    }

    fn restored(&mut self) -> Result<Result<(), String>> {
        self.machine_job("the end of another state", Effect::StateRestored).map(Ok)
    }
}

impl<D: Driver> outcomes::Host for InstanceState<D> {
    fn answer(&mut self, replies: Vec<outcomes::Reply>) -> Result<()> {
        self.driver.carry_out(Effect::Reply { replies: replies.into_iter().map(Into::into).collect() });
        Ok(())
    }

    fn serve_reads(&mut self, tokens: Vec<u64>) -> Result<()> {
        self.driver.carry_out(Effect::ServeReads { tokens: tokens.into_iter().map(Token).collect() });
        Ok(())
    }

    fn done(&mut self, tokens: Vec<u64>) -> Result<()> {
        self.driver.carry_out(Effect::Done { tokens: tokens.into_iter().map(Token).collect() });
        Ok(())
    }

    fn reject(&mut self, requests: Vec<outcomes::Rejected>) -> Result<()> {
        self.driver.carry_out(Effect::Reject { requests: requests.into_iter().map(Into::into).collect() });
        Ok(())
    }
}

impl<D: Driver> log::Host for InstanceState<D> {
    fn write(&mut self, level: log::Level, message: String) -> Result<()> {
        let (level, message) = (level.into(), in_one_line(&message).into_owned());
        if level == LogLevel::Error {
            self.last_error = Some(message.clone());
        }
        self.hand_over("a line for the log", Effect::Log { level, message })
    }
}

impl<D: Driver> events::Host for InstanceState<D> {
    fn peer_failed(&mut self, peer: u64) -> Result<()> {
        self.peer_changed(FailureEvent::Failed { peer: NodeId(peer) }, NodeId(peer))
    }

    fn peer_recovered(&mut self, peer: u64) -> Result<()> {
        self.peer_changed(FailureEvent::Recovered { peer: NodeId(peer) }, NodeId(peer))
    }

    fn diverged(&mut self, reason: String) -> Result<()> {
        self.event(Effect::Diverged { reason: in_one_line(&reason).into_owned() })
    }

    fn state_lost(&mut self, reason: String) -> Result<()> {
        self.event(Effect::StateLost { reason: in_one_line(&reason).into_owned() })
    }

    fn leader_changed(&mut self, term: u64, leader: Option<u64>) -> Result<()> {
        self.event(Effect::LeaderChanged { term: Term(term), leader: or_none(leader) })
    }
}

/// Limits an instance's memory, and records rejected allocations of the current call.
pub(super) struct MemoryLimiter {
    memory: usize,
    pub(super) refused: Option<usize>,
}

impl ResourceLimiter for MemoryLimiter {
    fn memory_growing(&mut self, _current: usize, desired: usize, _maximum: Option<usize>) -> Result<bool> {
        let allowed = desired <= self.memory;
        if !allowed {
            self.refused = Some(desired);
        }
        Ok(allowed)
    }

    fn table_growing(&mut self, _current: usize, desired: usize, _maximum: Option<usize>) -> Result<bool> {
        Ok(desired <= 10_000)
    }

    /// A few more than the three that the component needs: the guest's module, and two small ones
    /// that link its imports.
    fn instances(&self) -> usize {
        8
    }

    fn tables(&self) -> usize {
        8
    }

    fn memories(&self) -> usize {
        1
    }
}
