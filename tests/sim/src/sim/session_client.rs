//! Clients with sessions. They number their commands, and repeat them at random, at any node, even
//! after an answer.

use std::collections::BTreeSet;

use amaters_cluster_core::{SessionChange, SessionId, SessionStamp, Token};

use super::random::Rng;

/// A client with a session.
#[derive(Default)]
pub(super) struct SessionClient {
    session: SessionId,
    /// The number of the next command.
    next: u64,
    answered: BTreeSet<u64>,
    /// The request that opens the session, and the requests of its commands.
    opening: Option<Token>,
    asked: Vec<(Token, u64)>,
}

/// A request of a client.
pub(super) enum SessionRequest {
    Change(SessionChange),
    Command(SessionStamp),
}

impl SessionClient {
    /// Returns the next request.
    pub(super) fn next_request(&mut self, rng: &mut Rng) -> SessionRequest {
        if self.session.is_none() {
            return SessionRequest::Change(SessionChange::Open { timeout_ms: [0, 3_000, 3_600_000][rng.usize(..3)] });
        }
        let session = self.session;
        match rng.u8(..40) {
            0 => return SessionRequest::Change(SessionChange::Close { session }),
            1 => {
                return SessionRequest::Change(SessionChange::KeepAlive {
                    session,
                    acknowledged: self.first_unanswered(),
                });
            }
            2 => self.next += 62, // it abandons many commands, or never sends them
            _ => {}
        }
        // A repeated request may be from before an answer, so it may contain an earlier
        // acknowledgement.
        let sequence = if self.next == 1 || rng.u8(..3) == 0 {
            self.next += 1;
            self.next - 1
        } else {
            rng.u64(self.next.saturating_sub(4).max(1)..self.next)
        };
        let acknowledged = if rng.bool() { self.first_unanswered() } else { rng.u64(1..=self.first_unanswered()) };
        SessionRequest::Command(SessionStamp { session, sequence, acknowledged: acknowledged.min(sequence) })
    }

    fn first_unanswered(&self) -> u64 {
        (1..).find(|sequence| !self.answered.contains(sequence)).unwrap_or(1)
    }

    /// Records a request that was sent.
    pub(super) fn record_request(&mut self, token: Token, request: &SessionRequest) {
        match request {
            SessionRequest::Change(SessionChange::Open { .. }) => self.opening = Some(token),
            SessionRequest::Change(_) => {}
            SessionRequest::Command(stamp) => self.asked.push((token, stamp.sequence)),
        }
    }

    /// Records an answer. It contains the id of the session, if the request opened one.
    pub(super) fn record_answer(&mut self, token: Token, opened: SessionId) {
        if self.opening == Some(token) {
            *self = Self { session: opened, next: 1, ..Self::default() };
        } else if let Some((_, sequence)) = self.asked.iter().find(|(asked, _)| *asked == token) {
            self.answered.insert(*sequence);
        }
    }

    /// Handles the rejection of a command because too many are unacknowledged. The client gives up
    /// on all but the last one: its next acknowledgement covers them.
    pub(super) fn session_full(&mut self) {
        self.answered.extend(1..self.next.saturating_sub(1));
    }

    /// Forgets the session if one of its requests was rejected because it has expired. The next
    /// request opens another one.
    pub(super) fn session_expired(&mut self, token: Token) {
        if self.asked.iter().any(|(asked, _)| *asked == token) {
            *self = Self::default();
        }
    }
}
