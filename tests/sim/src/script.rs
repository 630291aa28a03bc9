//! Scripts that control a cluster, with reviewed output.
//!
//! The format is goldenscript's: commands, `---`, output. Each node has its own clock, nothing
//! happens without a command, and writes are durable at once unless the disk is stalled.
//! `UPDATE_GOLDENFILES=1 cargo test -p ukehi-core-tests scripts::` replaces the output; review it.
//!
//! | command | effect |
//! |---|---|
//! | `cluster nodes=3 [window=2]` | creates a cluster; `window` is the most append requests in transit to one peer |
//! | … `[drift=10]` | enables leases, for clocks that differ by at most 10 % |
//! | `given 2 "1 1 4" [term=5]` | restarts a node with a log of entries with these terms; its own term is that of the last entry, or `term` |
//! | `campaign 1` | advances the clock of this node until it asks for pre-votes |
//! | `propose 1 x=1`, `read 2 x` | sends a client's request to a node |
//! | `spare 4` | adds a spare node, which is not a member yet |
//! | `change 1 add 4` | asks node 1 for a membership change: `add`, `learner`, `promote`, `remove`, or `replace` all voters |
//! | `members` | shows the active configuration of each node |
//! | `transfer 1 [to=2]` | asks node 1 to transfer leadership |
//! | `open-session 1 5000ms`, `keep-session 1 2`, `close-session 1 2` | opens a session; keeps or closes session 2 |
//! | `propose-in 1 2 3 x=1 [acknowledged=2]` | proposes the third command of session 2 at node 1 |
//! | `deliver`, `drop`, `duplicate` | applies to all messages in transit, in order; the effects of each are indented below it |
//! | … `from=1 to=2 kind=Heartbeat count=1` | selects messages; `reversed=true` begins with the newest |
//! | `stabilize` | delivers messages until none is in transit |
//! | `advance 50ms [1 2]` | advances clocks in steps of 10 ms, without delivering messages |
//! | `run 500ms` | advances all clocks, delivers messages at once, and does not show them |
//! | `partition 1 from 2 3`, `cut 1 to 2`, `heal` | cuts links, or repairs all of them |
//! | `stall-disk 2`, `complete-disk 2`, `resume-disk 2` | stalls a disk; completes its pending writes; ends the stall |
//! | `crash 1`, `restart 1` | a crash loses memory and all writes that were not durable |
//! | `envelope 1 from=2 bytes="\x01…"` | delivers these bytes as an envelope |
//! | `status`, `log 1`, `messages` | shows the state |
//!
//! Each command checks election safety and state-machine safety (Raft paper, figure 3).

mod arguments;
mod traced_cluster;

use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use amaters_cluster_core::message::Envelope;
use amaters_cluster_core::{
    Config, EntryId, EntryKind, Input, LogEntry, LogIndex, Member, MembershipChange, NodeId, NodeState, Origin,
    PersistentState, SessionChange, SessionId, SessionStamp, Term, Timestamp, wire,
};
use goldenscript::{ArgumentConsumer, Command, Context, Runner};

use arguments::{MessageFilter, duration, node, nodes, number, sides, text};
use traced_cluster::TracedCluster;

use crate::cluster::Cluster;
use crate::render;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Runs one script, which starts without a cluster.
pub struct Script {
    traced: TracedCluster,
}

impl Default for Script {
    fn default() -> Self {
        Self { traced: TracedCluster::new(Cluster::new(0)) }
    }
}

impl Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String> {
        let mut args = command.consume_args();
        match command.name.as_str() {
            "cluster" => self.cluster(&mut args)?,
            "given" => self.given(node(&mut args)?, &mut args)?,
            "campaign" => self.campaign(node(&mut args)?)?,
            "propose" => self.propose(node(&mut args)?, &mut args)?,
            "propose-in" => self.propose_in_session(&mut args)?,
            "open-session" => self.open_session(&mut args)?,
            "keep-session" => {
                let (id, session) = (node(&mut args)?, SessionId(number(&mut args, "a session")?));
                self.traced.change_session(id, SessionChange::KeepAlive { session, acknowledged: 1 })?;
            }
            "close-session" => {
                let (id, session) = (node(&mut args)?, SessionId(number(&mut args, "a session")?));
                self.traced.change_session(id, SessionChange::Close { session })?;
            }
            "read" => self.traced.read(node(&mut args)?, text(&mut args, "a key")?)?,
            "spare" => self.spare(node(&mut args)?)?,
            "change" => self.change(node(&mut args)?, &mut args)?,
            "members" => self.members(),
            "transfer" => self.transfer(node(&mut args)?, &mut args)?,
            "deliver" => self.deliver(&MessageFilter::take(&mut args)?)?,
            "drop" => self.lose(&MessageFilter::take(&mut args)?)?,
            "duplicate" => self.duplicate(&MessageFilter::take(&mut args)?)?,
            "stabilize" => self.stabilize()?,
            "advance" => self.advance(duration(&mut args)?, &mut args)?,
            "run" => self.run_for(duration(&mut args)?)?,
            "partition" => self.partition(&mut args)?,
            "cut" => self.cut(&mut args)?,
            "heal" => self.traced.heal(),
            "stall-disk" => self.stall_disk(node(&mut args)?)?,
            "complete-disk" => self.traced.complete_disk(node(&mut args)?)?,
            "resume-disk" => self.resume_disk(node(&mut args)?)?,
            "crash" => self.crash(node(&mut args)?)?,
            "restart" => self.restart(node(&mut args)?)?,
            "envelope" => self.envelope(node(&mut args)?, &mut args)?,
            "status" => self.status(),
            "log" => self.log(node(&mut args)?)?,
            "messages" => self.messages(),
            name => return Err(format!("no such command: {name}").into()),
        }
        args.reject_next()?;
        Ok(self.traced.take_lines().join("\n"))
    }
}

// The cluster and its clients.
impl Script {
    fn cluster(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let size: u64 = args.take_key("nodes").ok_or("expected nodes=…")?.parse()?;
        let window: Option<usize> = args.take_key("window").map(str::parse).transpose()?;
        let drift: Option<u32> = args.take_key("drift").map(str::parse).transpose()?;
        let configure = |config: &mut Config| {
            config.max_inflight = window.unwrap_or(config.max_inflight);
            config.lease_reads = drift.is_some();
            config.max_clock_drift = drift.unwrap_or(config.max_clock_drift);
        };
        self.traced = TracedCluster::new(Cluster::with(size, configure));
        Ok(())
    }

    /// Replaces the log of a node by entries with these terms. The command of each entry is its
    /// index.
    fn given(&mut self, id: NodeId, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let terms =
            text(args, "terms")?.split_whitespace().map(str::parse).collect::<std::result::Result<Vec<u64>, _>>()?;
        let current_term: Option<u64> = args.take_key("term").map(str::parse).transpose()?;
        let current_term = current_term.or(terms.last().copied()).unwrap_or_default().into();
        let mut journal = vec![wire::hard_state_operation(&PersistentState { current_term, voted_for: NodeId::NONE })];
        let entries: Vec<_> = (1..).zip(terms).map(|(index, term)| given_entry(index, term)).collect();
        if !entries.is_empty() {
            journal.push(wire::append_operation(&entries.iter().collect::<Vec<&LogEntry>>(), None));
        }
        Ok(self.traced.replace_journal(id, journal)?)
    }

    fn propose(&mut self, id: NodeId, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        while let Some((key, value)) = args.next_key() {
            self.traced.propose(id, format!("{key}={value}"))?;
        }
        Ok(())
    }
}

// Operators.
impl Script {
    fn spare(&mut self, id: NodeId) -> Result<()> {
        let like = *self.traced.cluster.ids().first().ok_or("there is no cluster yet")?;
        Ok(self.traced.spare(id, like)?)
    }

    fn change(&mut self, id: NodeId, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let (kind, named) = (text(args, "a change")?, nodes(args)?);
        let member = |id: NodeId| Member { id, address: String::new() };
        let change = match (kind, &named[..]) {
            ("add", [id]) => MembershipChange::AddVoter(member(*id)),
            ("learner", [id]) => MembershipChange::AddLearner(member(*id)),
            ("promote", [id]) => MembershipChange::Promote(*id),
            ("remove", [id]) => MembershipChange::Remove(*id),
            ("replace", ids) => MembershipChange::Replace(ids.iter().map(|id| member(*id)).collect()),
            (other, _) => return Err(format!("no such change: {other}").into()),
        };
        Ok(self.traced.change(id, change)?)
    }

    fn members(&mut self) {
        for id in self.traced.cluster.ids() {
            let line = match self.traced.node(id) {
                Ok(node) => {
                    let state = node.configuration();
                    format!("{id} has configuration {}: {}", state.version(), render::configuration(state))
                }
                Err(_) => format!("{id} down"),
            };
            self.traced.write_line(line);
        }
    }

    fn transfer(&mut self, id: NodeId, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let to: Option<u64> = args.take_key("to").map(str::parse).transpose()?;
        Ok(self.traced.transfer(id, to.map_or(NodeId::NONE, NodeId))?)
    }
}

// Sessions.
impl Script {
    fn open_session(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let (id, timeout) = (node(args)?, duration(args)?);
        let timeout_ms = u64::try_from(timeout.as_millis())?;
        Ok(self.traced.change_session(id, SessionChange::Open { timeout_ms })?)
    }

    fn propose_in_session(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let (id, session, sequence) = (node(args)?, SessionId(number(args, "a session")?), number(args, "a sequence")?);
        let acknowledged = args.take_key("acknowledged").map(str::parse).transpose()?.unwrap_or(1);
        let (key, value) = args.next_key().ok_or("expected a command such as x=1")?;
        Ok(self.traced.propose_in_session(
            id,
            SessionStamp { session, sequence, acknowledged },
            &format!("{key}={value}"),
        )?)
    }
}

// Time.
impl Script {
    fn campaign(&mut self, id: NodeId) -> Result<()> {
        const LONGEST_WAIT_MS: u32 = 300;
        for _ in 0..LONGEST_WAIT_MS {
            self.traced.pass(id, Duration::from_millis(1))?;
            if self.traced.node(id)?.state() != NodeState::Follower {
                return Ok(());
            }
        }
        Err(format!("node {id} did not campaign within {LONGEST_WAIT_MS} ms").into())
    }

    /// Advances all clocks, or those of the named nodes.
    fn advance(&mut self, time: Duration, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let named = nodes(args)?;
        let ids: Vec<_> =
            self.traced.cluster.ids().into_iter().filter(|id| named.is_empty() || named.contains(id)).collect();
        for step in steps(time) {
            for id in &ids {
                self.traced.pass(*id, step)?;
            }
        }
        Ok(())
    }

    fn run_for(&mut self, time: Duration) -> Result<()> {
        self.traced.shows_messages = false;
        let ids = self.traced.cluster.ids();
        for step in steps(time) {
            for id in &ids {
                self.traced.pass(*id, step)?;
            }
            self.stabilize()?;
        }
        self.traced.shows_messages = true;
        Ok(())
    }
}

// Messages.
impl Script {
    fn deliver(&mut self, choice: &MessageFilter) -> Result<()> {
        let mut lines = Vec::new();
        for envelope in self.chosen(choice) {
            let lost = self.traced.deliver(&envelope)?;
            lines.push(format!("> {}{}", line(&envelope), lost.map_or(String::new(), |why| format!(" ✗ {why}"))));
            lines.extend(self.traced.take_lines().into_iter().map(|line| format!("    {line}")));
        }
        lines.into_iter().for_each(|line| self.traced.write_line(line));
        Ok(())
    }

    fn stabilize(&mut self) -> Result<()> {
        const ROUNDS: usize = 200;
        for _ in 0..ROUNDS {
            if self.traced.pool().is_empty() {
                return Ok(());
            }
            for envelope in self.traced.pool() {
                let lost = self.traced.deliver(&envelope)?;
                if let Some(why) = lost.filter(|_| self.traced.shows_messages) {
                    self.traced.write_line(format!("{} ✗ {why}", line(&envelope)));
                }
            }
        }
        Err(format!("messages beget messages for {ROUNDS} rounds").into())
    }

    fn lose(&mut self, choice: &MessageFilter) -> Result<()> {
        for envelope in self.chosen(choice) {
            self.traced.lose(&envelope)?;
            self.traced.write_line(format!("{} ✗ lost", line(&envelope)));
        }
        Ok(())
    }

    fn duplicate(&mut self, choice: &MessageFilter) -> Result<()> {
        for envelope in self.chosen(choice) {
            self.traced.duplicate(&envelope)?;
        }
        Ok(())
    }

    fn messages(&mut self) {
        let lines: Vec<_> = self.traced.pool().iter().map(|envelope| line(envelope)).collect();
        lines.into_iter().for_each(|line| self.traced.write_line(line));
    }

    fn envelope(&mut self, id: NodeId, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let sender: u64 = args.take_key("from").ok_or("expected from=…")?.parse()?;
        let bytes = args.take_key("bytes").ok_or("expected bytes=…")?.as_bytes().to_vec();
        Ok(self.traced.input(id, Input::Receive { sender: NodeId(sender), envelope: bytes })?)
    }

    fn chosen(&self, choice: &MessageFilter) -> Vec<Rc<Envelope>> {
        let mut pool = self.traced.pool();
        if choice.reversed {
            pool.reverse();
        }
        pool.retain(|envelope| choice.fits(envelope));
        pool.truncate(choice.count);
        pool
    }
}

// Faults.
impl Script {
    /// `partition 1 2 from 3` cuts all links between the two sides.
    fn partition(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let (one, other) = sides(args, "from")?;
        for a in &one {
            for b in &other {
                self.traced.cut(*a, *b)?;
                self.traced.cut(*b, *a)?;
            }
        }
        Ok(())
    }

    /// `cut 1 to 2` cuts the link in one direction.
    fn cut(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let (from, to) = sides(args, "to")?;
        for (a, b) in from.iter().flat_map(|a| to.iter().map(move |b| (*a, *b))) {
            self.traced.cut(a, b)?;
        }
        Ok(())
    }

    fn stall_disk(&mut self, id: NodeId) -> Result<()> {
        let id = self.traced.existing(id)?;
        self.traced.cluster.member_mut(id).disk_stalled = true;
        Ok(())
    }

    fn resume_disk(&mut self, id: NodeId) -> Result<()> {
        let id = self.traced.existing(id)?;
        self.traced.cluster.member_mut(id).disk_stalled = false;
        if self.traced.node(id).is_ok() { Ok(self.traced.complete_disk(id)?) } else { Ok(()) }
    }

    fn crash(&mut self, id: NodeId) -> Result<()> {
        let lost = self.traced.crash(id)?;
        let lost =
            if lost.is_empty() { String::new() } else { format!(", and its disk never had {}", lost.join("; ")) };
        self.traced.write_line(format!("{id} crashes{lost}"));
        Ok(())
    }

    fn restart(&mut self, id: NodeId) -> Result<()> {
        if self.traced.node(id).is_ok() {
            return Err(format!("node {id} is up").into());
        }
        let id = self.traced.existing(id)?;
        self.traced.cluster.restart(id);
        let node = self.traced.node(id)?;
        let (term, entries) =
            (node.persistent_state().current_term, render::entries(node.log().iter_from(LogIndex(1))));
        self.traced.write_line(format!("{id} starts as a follower in term {term} with {entries}"));
        Ok(())
    }
}

// Inspection.
impl Script {
    fn status(&mut self) {
        for id in self.traced.cluster.ids() {
            let line = match self.traced.node(id) {
                Ok(node) => {
                    let log = node.log();
                    let (state, term) = (render::state(node.state()), node.persistent_state().current_term);
                    format!(
                        "{id} {state} term={term} last={} commit={} applied={}",
                        log.last(),
                        log.commit_index(),
                        log.applied_index()
                    )
                }
                Err(_) => format!("{id} down"),
            };
            self.traced.write_line(line);
        }
    }

    fn log(&mut self, id: NodeId) -> Result<()> {
        let log = self.traced.node(id)?.log();
        let line = format!("{id} {} commit={}", render::entries(log.iter_from(LogIndex(1))), log.commit_index());
        self.traced.write_line(line);
        Ok(())
    }
}

fn line(envelope: &Envelope) -> String {
    format!("{}→{} {}", envelope.from, envelope.to, render::message(&envelope.message))
}

fn given_entry(index: u64, term: u64) -> LogEntry {
    let origin = Origin { node: NodeId(0), run: 0, sequence: index };
    let id = EntryId { index: LogIndex(index), term: Term(term) };
    LogEntry {
        id,
        timestamp: Timestamp::NONE,
        kind: EntryKind::Command { origin, payload: format!("{index}@{term}").into() },
    }
}

/// Splits a time into steps of at most 10 ms, the interval in which hosts tick their nodes.
fn steps(time: Duration) -> impl Iterator<Item = Duration> {
    const STEP: Duration = Duration::from_millis(10);
    let whole = time.as_millis() / STEP.as_millis();
    let rest = time - STEP * u32::try_from(whole).unwrap_or(u32::MAX);
    (0..whole).map(|_| STEP).chain(Some(rest).filter(|rest| !rest.is_zero()))
}
