//! The log's time: the timestamps that leaders write into entries. Data in the state machine, such
//! as keys and locks, expires by them.
//!
//! The leader counts on from the last timestamp by its monotonic clock, so the time advances
//! whatever the wall clocks show. Meanwhile it approaches the median of the voters' wall clocks, by
//! a tenth faster or slower at most. So a wait lasts nearly as long as it should, even if the clocks
//! of a majority were wrong and are set right, and timestamps become right again. A single wrong
//! clock has no effect.
//!
//! - **Start of a cluster.** No node knows how long all nodes were off. So the time leaps forward to
//!   the median, and it does so again if machines without a battery-backed clock get the right time
//!   only later. This ends with the first command of a client: from then on, the time is *settled*,
//!   and what the client waits for does not expire early.
//! - **Next leader.** The leader tells the others the settled time every second, and they count on
//!   from it. Voters tell it to candidates, which may have just started. So a node does not
//!   leap when it becomes leader, unless a majority has started again within a second.
//! - **Acting alone.** A witness has no clock. If the time is not settled and the other voter is
//!   silent, it leaps to the leader's own clock, as in a cluster of one.
//! - **Feature level 2.** Nodes of version 0.2.0 know no such messages. Until all nodes have been
//!   upgraded, each new leader leaps forward to the median, as they do.
//!
//! Votes and answers to heartbeats contain the readings of the other wall clocks. Between two
//! readings, this node's monotonic clock is added.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::log_clock::LogClock;
use crate::cluster_config::TIME_NOTICES;
use crate::entry::EntryKind;
use crate::io::LogLevel;
use crate::message::{Message, TimeNotice};
use crate::mutations::Mutation;
use crate::node::Node;
use crate::node::role::Role;
use crate::quorum::DataDirectories;
use crate::types::{Instant, NodeId, Timestamp};
use crate::wire::LIMIT;

/// The minimum age at which a reading no longer counts.
const MAX_READING_AGE: Duration = Duration::from_secs(1);

/// The number of heartbeats that may be lost before a reading no longer counts.
const MAX_READING_HEARTBEATS: u32 = 3;

/// Clocks that show the year 10000 or a later one are ignored.
const MAX_READING: Timestamp = Timestamp(253_402_300_800_000);

/// How often the leader corrects the time and tells it to the others, and each node compares its
/// wall clock with it.
const TIME_BETWEEN_CHECKS: Duration = Duration::from_secs(1);

/// Smaller differences between clocks don't matter, and are not reported.
const TOLERATED_SKEW: Duration = Duration::from_secs(10);

/// How long a new leader waits for the other clocks if those that it has heard disagree.
const MAX_WAIT_FOR_CLOCKS: Duration = Duration::from_secs(1);

/// The latest readings of the nodes' wall clocks, and this node's count of the log's time.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeClocks {
    /// The readings, and when they came.
    readings: BTreeMap<NodeId, (Timestamp, Instant)>,
    /// The log's time. Only a leader knows one that is not settled.
    log: LogClock,
    is_settled: bool,
    next_check_at: Instant,
    /// Whether the last log message about this node's clock reported a difference.
    has_reported_skew: bool,
}

impl NodeClocks {
    /// Records the time on a node's clock. Hosts without a clock report 0, which is ignored.
    pub(crate) fn heard(&mut self, node: NodeId, reading: Timestamp, now: Instant) {
        if !reading.is_none() && reading < MAX_READING {
            self.readings.insert(node, (reading, now));
        }
    }
}

// Wall clocks.
impl Node {
    /// The present time on this node's wall clock; 0 if there is no recent reading.
    pub(crate) fn own_clock(&self) -> Timestamp {
        self.wall_clock_of(self.config.id).map_or(Timestamp::NONE, timestamp)
    }

    fn wall_clock_of(&self, node: NodeId) -> Option<Duration> {
        let (reading, came_at) = self.clocks.readings.get(&node)?;
        let (age, max) = (self.now.since(*came_at), self.config.heartbeat_interval * MAX_READING_HEARTBEATS);
        (age <= max.max(MAX_READING_AGE)).then(|| since_1970(*reading) + age)
    }

    /// The range in which the median of the voters' wall clocks is, if the clocks that were not
    /// heard show a time between `earliest` and `latest`. With an even number of clocks, any time
    /// between the middle two is a median.
    fn median_clock(&self, earliest: Duration, latest: Duration) -> (Duration, Duration) {
        // Directories don't matter here: a node that has lost its log still has a clock.
        let all = DataDirectories::default();
        let has_only_own = self.membership.acts_alone() && !self.clocks.is_settled;
        let clock =
            |voter| self.wall_clock_of(voter).or_else(|| self.wall_clock_of(self.config.id).filter(|_| has_only_own));
        let low = self.membership.reached_without_witness(&all, |voter| clock(voter).unwrap_or(earliest));
        let Reverse(high) =
            self.membership.reached_without_witness(&all, |voter| Reverse(clock(voter).unwrap_or(latest)));
        (low, high)
    }
}

// The log's time at a leader.
impl Node {
    /// The timestamp for new entries. It is never lower than the latest one in the log.
    pub(crate) fn timestamp(&self) -> Timestamp {
        if self.config.has_mutation(Mutation::TimeWaitsForClocks) {
            return timestamp(self.median_clock(Duration::ZERO, Duration::ZERO).0).max(self.log.timestamp());
        }
        timestamp(self.clocks.log.read(self.now)).max(self.log.timestamp())
    }

    /// Continues the time as a new leader, and lets the next tick tell it to the others.
    pub(crate) fn take_over_time(&mut self) {
        self.correct_time();
        self.clocks.next_check_at = self.now;
    }

    /// Directs the time towards the median of the wall clocks. A time that is not settled leaps
    /// forward to it.
    fn correct_time(&mut self) {
        let time = self.clocks.log.read(self.now).max(since_1970(self.log.timestamp()));
        // A clock that was not heard does not count against the present time.
        let (low, high) = self.median_clock(time, time);
        let target = if time.is_zero() { low } else { time.clamp(low, high) };
        let leaps = target > time && (!self.clocks.is_settled || time.is_zero());
        if leaps && !time.is_zero() && target - time > TOLERATED_SKEW {
            let seconds = (target - time).as_secs();
            self.note(
                LogLevel::Info,
                format!(
                    "the log's time leaps forward by {seconds} s to the median of the voters' clocks: no client has \
                     written since the cluster's start"
                ),
            );
        }
        self.clocks.log = LogClock::new(if leaps { target } else { time }, target, self.now);
    }

    /// Ends the leaps of the time, before the leader appends a command of a client.
    pub(crate) fn settle_time(&mut self) {
        if !self.clocks.is_settled {
            self.correct_time();
            self.clocks.is_settled = !self.clocks.log.is_unknown();
            self.tell_time_to_all();
        }
    }

    /// Whether this is a new leader that can't settle the time yet: the wall clocks that it has
    /// heard disagree, and the others may decide which are right.
    pub(crate) fn awaits_clocks(&self) -> bool {
        if self.clocks.is_settled {
            return false;
        }
        let Role::Leader(leader) = &self.role else { return false };
        let is_new = self.now.since(leader.leading_since.1) < MAX_WAIT_FOR_CLOCKS;
        let differ = || {
            let (low, high) = self.median_clock(Duration::ZERO, Duration::MAX);
            high.saturating_sub(low) > TOLERATED_SKEW
        };
        // After a restart, no configuration counts as committed. Waiting needs no other node's support.
        let level = self.configuration().latest().level;
        is_new && level >= TIME_NOTICES && !self.own_clock().is_none() && differ()
    }

    /// Commits an empty entry with a new timestamp if the state machine waits for a time and there
    /// are no writes. From time to time, also corrects and reports the time.
    pub(crate) fn commit_time(&mut self) {
        if self.now >= self.clocks.next_check_at {
            self.clocks.next_check_at = self.now + TIME_BETWEEN_CHECKS;
            self.check_time();
        }
        let Some(due) = self.wake_at else { return };
        let leads = matches!(self.role, Role::Leader(_)) && !self.is_handing_over();
        if leads && self.log.timestamp() < due && self.timestamp() >= due && !self.lacks_space() {
            self.append(EntryKind::NoOp);
        }
    }

    fn check_time(&mut self) {
        if matches!(self.role, Role::Leader(_)) {
            self.correct_time();
            self.tell_time_to_all();
        }
        self.report_skew();
    }
}

// The log's time at other nodes.
impl Node {
    fn tell_time_to_all(&mut self) {
        self.peers().collect::<Vec<_>>().into_iter().for_each(|peer| self.tell_time(peer));
    }

    /// Sends the log's time to a member, if it is settled and this node knows it.
    pub(crate) fn tell_time(&mut self, to: NodeId) {
        if self.clocks.is_settled && self.level() >= TIME_NOTICES && self.membership.contains(to) {
            let time = timestamp(self.clocks.log.read(self.now));
            self.send(to, Message::TimeNotice(TimeNotice { term: self.persistent.current_term, time }));
        }
    }

    /// Learns the log's time: from the leader, or from any node if this one does not know it.
    pub(crate) fn on_time_notice(&mut self, from: NodeId, notice: &TimeNotice) {
        let leads = matches!(self.role, Role::Leader(_));
        let is_from_leader = notice.term == self.persistent.current_term && self.leader() == from;
        let is_known = self.clocks.is_settled && !is_from_leader;
        if !leads
            && !is_known
            && (Timestamp(1)..MAX_READING).contains(&notice.time)
            && !self.config.has_mutation(Mutation::TimeForgottenByFollowers)
        {
            let time = since_1970(notice.time);
            self.clocks.log = LogClock::new(time, time, self.now);
            self.clocks.is_settled = true;
        }
    }

    /// Called when a leader steps down. It counts on, but forgets a time that the next leader may
    /// not continue.
    pub(crate) fn leave_time_to_successor(&mut self) {
        if self.level() < TIME_NOTICES || !self.clocks.is_settled {
            (self.clocks.log, self.clocks.is_settled) = (LogClock::default(), false);
        }
    }
}

// Reports.
impl Node {
    /// How far this node's wall clock is ahead of the log's time, in milliseconds. Less than 0 if it
    /// is behind, and 0 as long as one of them is unknown.
    #[must_use]
    pub fn clock_skew_ms(&self) -> i64 {
        let (clock, known) = (self.own_clock(), timestamp(self.clocks.log.read(self.now)));
        let time = if known.is_none() { self.log.timestamp() } else { known };
        if clock.is_none() || time.is_none() {
            return 0;
        }
        let skew = i64::try_from(clock.0).unwrap_or(i64::MAX).saturating_sub_unsigned(time.0);
        // The last timestamp in the log may be old. It only shows whether the clock is behind.
        if known.is_none() { skew.min(0) } else { skew }
    }

    /// Logs when the node's wall clock begins to differ from the log's time, and when that ends.
    fn report_skew(&mut self) {
        let skew = Duration::from_millis(self.clock_skew_ms().unsigned_abs());
        let has_reported = self.clocks.has_reported_skew;
        let differs = skew > if has_reported { TOLERATED_SKEW / 2 } else { TOLERATED_SKEW };
        if differs == has_reported {
            return;
        }
        self.clocks.has_reported_skew = differs;
        if !differs {
            return self.note(LogLevel::Info, "this node's clock agrees with the log's time again".to_owned());
        }
        let direction = if self.clock_skew_ms() > 0 { "ahead of" } else { "behind" };
        self.note(
            LogLevel::Warn,
            format!(
                "this node's clock is {} s {direction} the log's time, by which data expires. That time approaches the \
                 median of the voters' clocks by 6 minutes an hour: check that all clocks are synchronized",
                skew.as_secs()
            ),
        );
    }
}

fn since_1970(timestamp: Timestamp) -> Duration {
    Duration::from_millis(timestamp.0)
}

/// A timestamp that each node can decode, even if a log from wrong clocks comes near the limit.
fn timestamp(since_1970: Duration) -> Timestamp {
    Timestamp(u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX).min(LIMIT - 1))
}
