//! Carries out the effects of nodes.

use std::hash::{DefaultHasher, Hasher as _};
use std::rc::Rc;

use amaters_cluster_core::{
    Applied, ClusterId, Committed, Effect, LogIndex, MemberStatus, NodeId, Operation, Token, wire,
};

use super::snapshot_store::decode;
use super::{Cluster, InFlight, NodeEvent, RequestOutcome, SimulatedNode};

impl Cluster {
    pub(super) fn carry_out(&mut self, id: NodeId, effect: Effect) {
        digest(&mut self.digest, id, &effect);
        let event = match effect {
            Effect::Persist { ticket, operations } => {
                self.member_mut(id).disk.submit(ticket, operations.clone());
                NodeEvent::Submitted(id, ticket, operations)
            }
            Effect::Send { to, envelope } | Effect::SendBulk { to, envelope } => {
                let envelope =
                    Rc::new(wire::decode_envelope(&envelope).expect("a node's own envelopes are well-formed"));
                assert_eq!((envelope.from, envelope.to), (id, to), "an envelope names its sender and its receiver");
                self.pool.push(InFlight { envelope: Rc::clone(&envelope), copy: false });
                NodeEvent::Sent(envelope)
            }
            // The simulated state machine ignores the time. It only records the digest of its state
            // after this entry.
            Effect::TimePassed { index, .. } => {
                return self.member_mut(id).take_digest(index);
            }
            Effect::Apply { commands } => {
                self.apply(id, &commands);
                NodeEvent::Applied(id, commands)
            }
            Effect::Reply { replies } => {
                self.outcomes.extend(replies.iter().map(|reply| (reply.token, RequestOutcome::Replied(reply.index))));
                NodeEvent::Replied(id, replies)
            }
            Effect::ServeReads { tokens } => {
                let member = self.member(id);
                assert!(!member.snapshot_store.restoring, "nothing is read from a state that is being replaced");
                let state = member.machine.last().map_or(LogIndex::NONE, |committed| committed.index);
                self.outcomes.extend(tokens.iter().map(|token| (*token, RequestOutcome::Served(state))));
                NodeEvent::Served(id, tokens)
            }
            Effect::Done { tokens } => {
                self.outcomes.extend(tokens.iter().map(|token| (*token, RequestOutcome::Done)));
                NodeEvent::Done(id, tokens)
            }
            Effect::Reject { requests } => {
                self.outcomes.extend(
                    requests.iter().map(|rejected| (rejected.token, RequestOutcome::Rejected(rejected.reason))),
                );
                NodeEvent::Rejected(id, requests)
            }
            Effect::Members { version, cluster, members } => {
                self.member_mut(id).take_members(version, cluster, &members);
                NodeEvent::Members(id, version, members)
            }
            Effect::Log { level, message } => NodeEvent::Logged(id, level, message),
            Effect::Failure { event } => NodeEvent::PeerHealthChanged(id, event),
            Effect::LeaderChanged { term, leader } => NodeEvent::LeaderChanged(id, term, leader),
            Effect::StateRestored => self.state_restored(id),
            Effect::RequestKey { version } => {
                self.member_mut(id).wanted_key = Some(version);
                NodeEvent::KeyRequested(id, version)
            }
            Effect::Diverged { reason } => NodeEvent::Diverged(id, reason),
            Effect::StateLost { reason } => NodeEvent::StateLost(id, reason),
            other => self.carry_out_for_snapshots(id, other),
        };
        self.events.push(event);
    }

    fn apply(&mut self, id: NodeId, commands: &[Committed]) {
        let member = self.member_mut(id);
        assert!(!member.snapshot_store.restoring, "nothing is applied to a state that is being replaced");
        for command in commands {
            member.machine.push(command.clone());
            if command.result_wanted {
                member.results.push(Applied { index: command.index, result: member.machine.len().to_string().into() });
            }
        }
        let own =
            commands.iter().filter_map(|committed| Some((committed.token?, RequestOutcome::Applied(committed.index))));
        self.outcomes.extend(own);
    }

    /// Records the digest of a state from a snapshot, which the node compares with the captured one.
    fn state_restored(&mut self, id: NodeId) -> NodeEvent {
        let member = self.member_mut(id);
        member.snapshot_store.restoring = false;
        member.take_digest(LogIndex::NONE);
        NodeEvent::Restored(id, member.machine.clone())
    }

    fn carry_out_for_snapshots(&mut self, id: NodeId, effect: Effect) -> NodeEvent {
        let said = match &effect {
            Effect::RestoreState { piece } => format!("restores {} bytes of its state", piece.len()),
            other => format!("{other:?}"),
        };
        let member = self.member_mut(id);
        match effect {
            Effect::CaptureState => {
                let digest = member.digest();
                member.snapshot_store.capture(&member.machine, digest);
                return NodeEvent::Snapshots(id, said);
            }
            Effect::ClearState => member.clear_machine(),
            _ => {}
        }
        let SimulatedNode { snapshot_store, machine, .. } = member;
        match effect {
            Effect::ReadState { max_bytes } => snapshot_store.read_state(max_bytes),
            Effect::ReleaseState => snapshot_store.release(),
            Effect::ClearState => snapshot_store.restoring = true,
            Effect::RestoreState { piece } => machine.extend(decode(&piece)),
            Effect::WriteSnapshot { id: snapshot, offset, bytes } => {
                snapshot_store.write(snapshot, offset, &bytes);
                return NodeEvent::WroteSnapshot(id, snapshot, offset, bytes);
            }
            Effect::FinishSnapshot { id } => snapshot_store.finish(id),
            Effect::DiscardSnapshot { id } => snapshot_store.discard(id),
            Effect::RetainSnapshots { ids } => snapshot_store.retain(&ids),
            Effect::ReadSnapshot { id, reader, offset, max_bytes } => {
                snapshot_store.read(id, reader, offset, max_bytes)
            }
            other => unreachable!("{other:?} has nothing to do with snapshots"),
        }
        NodeEvent::Snapshots(id, said)
    }
}

impl SimulatedNode {
    fn take_members(&mut self, version: LogIndex, cluster: ClusterId, members: &[MemberStatus]) {
        if !cluster.is_none() && !version.is_none() {
            self.noted = cluster;
        }
        self.told = (version, members.to_vec());
    }
}

/// Adds an effect to the fingerprint of the run. Bytes are not formatted, which would take a fourth
/// of a run's time.
fn digest(digest: &mut DefaultHasher, id: NodeId, effect: &Effect) {
    let mut add = |numbers: &[u64], bytes: &[u8]| {
        numbers.iter().for_each(|number| digest.write_u64(*number));
        digest.write(bytes);
    };
    add(&[id.0], &[]);
    match effect {
        Effect::Send { to, envelope } | Effect::SendBulk { to, envelope } => add(&[to.0], envelope),
        Effect::Persist { ticket, operations } => operations.iter().for_each(|operation| match operation {
            Operation::HardState(state) => add(&[ticket.0], state),
            Operation::Append { first, entries, .. } => add(&[ticket.0, first.0], entries),
            Operation::Compact { first, base } => add(&[ticket.0, first.0], base),
        }),
        Effect::Apply { commands } => {
            for Committed { index, term, timestamp, token, command, result_wanted } in commands {
                let token = token.unwrap_or(Token::NONE);
                add(&[index.0, term.0, timestamp.0, token.0, u64::from(*result_wanted)], command);
            }
        }
        Effect::RestoreState { piece } => add(&[], piece),
        Effect::WriteSnapshot { id, offset, bytes } => add(&[id.index.0, id.term.0, *offset], bytes),
        other => add(&[], format!("{other:?}").as_bytes()),
    }
}
