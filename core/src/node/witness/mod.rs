//! Two voters and a witness: an object in storage with conditional writes is the third voter.
//!
//! # The protocol
//!
//! The object has a term and a vote, but no log of its own. Its log is either "that of the
//! *holder*", or "ends at the entry `last`". The holder *acts alone*: it is a majority of its pair
//! by itself. Otherwise both voters have to agree, and the object does not change.
//!
//! | write | in Raft's terms | who sends it | new content |
//! |---|---|---|---|
//! | *vote* | RequestVote | a node that lacks only this vote, if no other node is the holder, and its disk has `last` | itself as holder, for the next term |
//! | *hold* | AppendEntries with the whole log, now and to come | a leader that can't commit, unless the object has a later term | itself as holder |
//! | *release* | AppendEntries up to the commit index | a leader whose peer keeps up again, unless the object has a later term | no holder, and that entry as `last` |
//! | *proof* | – | a node that has not written yet, if there is a leader and no holder | the same, as a new version |
//!
//! Each write replaces exactly the version that was read, and needs the id that the configuration
//! names. A node that reads a later term enters it, as with any message.
//!
//! # Invariants
//!
//! - An entry that was committed without the other voter's disk is on the holder's disk while the
//!   object has a holder, and at or before `last` otherwise. So a node that gets the witness's vote
//!   has it, and so does a node that gets the holder's.
//! - Acting alone begins when a node reads its own *newest* write back. To find itself as holder is
//!   not enough: an earlier release may still land. The new version prevents that.
//! - Acting alone ends before a release is sent, with the term or the leadership, with another id,
//!   and with the process.
//! - A node makes no promise for a lease while its vote write is open, and sends none while a
//!   promise lasts.
//! - A missing object never counts as free. An object with a new id is created once, after both
//!   disks have the configuration that names it.
//!
//! The witness has no clock and no state. So it does not count where those are compared.
//!
//! # Modules
//!
//! - `writes`: vote, hold and release, and what follows when they are read back
//! - `new_object`: ids, and the first write of an object
//! - `access`: whether both nodes can write the object
//! - `lost_writes`: the alarm if a leader lacks what this node has committed alone
//! - `contact`: whether the other voter is missing, or keeps up
//! - `exchange`: requests to the host, and their timeouts
//! - `status`: the state for operators

mod access;
mod contact;
mod exchange;
mod lost_writes;
mod new_object;
mod status;
mod writes;

use std::time::Duration;

use crate::config::ConfigError;
use crate::config_error::check;
use crate::mutations::Mutation;
use crate::node::Node;
use crate::types::{Instant, NodeId, Term};
use crate::witness::{MAX_DELAY, WitnessId, WitnessObject, WitnessRecord, WitnessRequest, WitnessState};
use access::Access;
use contact::Contact;
use exchange::{Answer, Exchange};
pub(super) use lost_writes::AloneHistory;
use new_object::NewObject;
use writes::Step;

/// The seconds between two reads while all is well. They show that the witness is still there.
const WATCH_SECONDS: u32 = 60;

/// The seconds between two reads while this node acts alone, or something is wrong with the witness.
const CLOSE_WATCH_SECONDS: u32 = 10;

/// The seconds between two reads while a node waits for a release.
const RELEASE_WATCH_SECONDS: u32 = 2;

/// What a node knows about the witness.
#[derive(Clone, Debug, Default)]
pub(crate) struct Witness {
    /// How long the other voter has to be silent.
    delay: Duration,
    /// The unit of all other times. Only tests shorten it.
    second: Duration,
    exchange: Exchange,
    access: Access,
    contact: Contact,
    new_object: NewObject,
    /// The term, its leader and the object's id at the last tick, and since when they are the same.
    epoch: ((Term, NodeId, Option<WitnessId>), Instant),
    /// What the last read in this epoch has found.
    found: Option<Found>,
    /// This node's newest write, until a read shows whether it has landed.
    open: Option<(Step, WitnessRecord)>,
    /// This node's last write that it has read back.
    confirmed: Option<WitnessRecord>,
    /// What the open write replaces, if this node has found it in the place of its own while it acts
    /// alone.
    replaces: Option<WitnessRecord>,
    /// The step that was needed at the last tick.
    step: Option<Step>,
    /// Whether the object has changed while this node acted alone, until there is a leader again.
    alarm: bool,
    /// The last state in the node's log, with its node and whether there was an error.
    logged: Option<(WitnessState, NodeId, bool)>,
}

/// What a read has found.
#[derive(Clone, Debug)]
enum Found {
    /// The object that the configuration names, and its version.
    Named(WitnessRecord, String),
    /// No object.
    Missing,
    /// The version of an empty object, or of one of this cluster with another id.
    Outdated(String),
    /// An object that must not be replaced, and the reason.
    Foreign(&'static str),
}

impl Witness {
    /// The object that the configuration names, if the last read has found it.
    fn record(&self) -> Option<&WitnessRecord> {
        if let Some(Found::Named(record, _)) = &self.found { Some(record) } else { None }
    }
}

impl Node {
    /// Lets the node use a [witness](crate::witness). It turns to it when the other voter has been
    /// silent for `delay`, and at least for the longest election timeout. A node that does not lead
    /// waits half a second longer.
    /// To be called before [`Node::start`].
    ///
    /// # Errors
    /// The delay is less than a millisecond, or more than [`MAX_DELAY`].
    pub fn enable_witness(&mut self, delay: Duration) -> Result<(), ConfigError> {
        let is_in_range = (Duration::from_millis(1)..=MAX_DELAY).contains(&delay);
        check("witness_delay", format!("{} ms", delay.as_millis()), "1 ms to 3600000 ms", is_in_range)?;
        let delay = delay.max(self.config.election_timeout_max);
        self.witness = Some(Box::new(Witness { delay, second: Duration::from_secs(1), ..Witness::default() }));
        Ok(())
    }

    /// Lets the times between requests to the witness pass faster, so that a short test has many.
    #[cfg(feature = "mutations")]
    pub fn set_witness_second(&mut self, second: Duration) {
        self.witness.iter_mut().for_each(|witness| witness.second = second);
    }

    /// The next request to the witness, if there is one. To be called after each tick.
    ///
    /// The node waits for one request at a time, but gives it up after some seconds. So the host
    /// must not let a request wait for earlier ones. It may repeat a write that names a version. It
    /// sends one without a version only once, retries of HTTP included: a late copy could bring
    /// back an object that was deleted.
    pub fn take_witness_request(&mut self) -> Option<WitnessRequest> {
        self.witness.as_mut()?.exchange.take_request()
    }

    /// Answers a request with what the read has found: the object, or `None` if it does not exist.
    /// The next tick acts on it.
    ///
    /// An error says in plain words why the read has failed. A write whose condition did not hold
    /// is no error. If the write has failed for another reason, and the read does not find its
    /// bytes, the answer is that reason.
    pub fn witness_found(&mut self, now: Instant, number: u64, outcome: Result<Option<WitnessObject>, String>) {
        self.now = self.now.max(now);
        if let Some(witness) = &mut self.witness {
            witness.exchange.answered(number, outcome);
        }
    }

    /// Acts on the witness's answer, and sends the next request if one is due.
    pub(crate) fn advance_witness(&mut self) {
        let Some(mut witness) = self.witness.take() else { return self.remove_witness() };
        self.begin_epoch(&mut witness);
        self.observe_contact(&mut witness);
        let trusts_conflicts = self.config.has_mutation(Mutation::FalseConflictAccepted);
        let answer = witness.exchange.take_answer(self.now, witness.second, trusts_conflicts);
        let was_read = answer.as_ref().is_some_and(|answer| !answer.follows_write);
        if let Some(Answer { object, .. }) = answer {
            self.take_object(&mut witness, object);
        }
        if self.has_pair() {
            self.ask_witness(&mut witness, was_read);
            self.tell_access(&mut witness);
        }
        self.alone_history.is_deposed |= witness.alarm;
        self.log_witness(&mut witness);
        self.witness = Some(witness);
    }

    /// Whether a configuration in effect has exactly two voters.
    fn has_pair(&self) -> bool {
        self.configuration().halves().any(|half| half.voters.len() == 2)
    }

    /// Whether this node is one of two voters in a configuration in effect.
    fn is_in_pair(&self) -> bool {
        self.configuration().halves().any(|half| half.is_pair_with(self.config.id))
    }

    /// The id of the object that the configuration in effect names.
    fn witness_id(&self) -> Option<WitnessId> {
        self.configuration().latest().witness()
    }

    /// Forgets what was read if the object has probably changed since, or another one counts.
    fn begin_epoch(&self, witness: &mut Witness) {
        let epoch = (self.persistent.current_term, self.leader(), self.witness_id());
        if epoch != witness.epoch.0 || !self.has_pair() || self.hears_leader_again(witness) {
            witness.epoch = (epoch, self.now);
            witness.found = None;
            witness.alarm &= self.leader().is_none();
            witness.exchange.start_over();
        }
    }

    /// Sends a write if one is needed and the object `was_read` just now. Otherwise reads it when
    /// that is due.
    fn ask_witness(&mut self, witness: &mut Witness, was_read: bool) {
        let step = self.next_step(witness);
        if step.is_some() && step != witness.step {
            witness.exchange.hurry();
        }
        if step.is_some_and(|step| step != Step::Prove) {
            witness.exchange.give_up_proof();
        }
        witness.step = step;
        let is_alone = self.membership.acts_alone();
        let is_in_order = step.is_none() && witness.record().is_some_and(|it| it.holder.is_none() || is_alone);
        match step {
            Some(step) if was_read => self.take_step(witness, step),
            None if was_read && is_in_order => witness.exchange.rest(),
            _ => {}
        }
        let seconds = match witness.record() {
            _ if matches!(step, Some(Step::Vote | Step::Hold)) => 1,
            _ if step == Some(Step::Prove) && witness.exchange.error().is_none() => 1,
            Some(_) if is_alone => CLOSE_WATCH_SECONDS,
            Some(record) if !record.holder.is_none() => RELEASE_WATCH_SECONDS,
            Some(_) if witness.exchange.is_at_rest(self.now, witness.second * WATCH_SECONDS) => WATCH_SECONDS,
            _ => CLOSE_WATCH_SECONDS,
        };
        witness.exchange.read_if_due(self.now, witness.second, seconds, is_in_order);
    }
}
