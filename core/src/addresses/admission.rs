//! Tells a member that connects again from a second process with its identity.
//!
//! A copy of a data directory has the ids and the certificate of the original. But a member that
//! has restarted or reconnected no longer sends on its old connection, while the original of a
//! copy does. So a caller waits until the member's connection has ended or is silent, and is
//! refused if the member is heard meanwhile.

use std::time::Duration;

/// The longest pause of a sender on its main connection.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(500);

/// After this silence, a member no longer answers: three keep-alives are missing.
const SILENCE: Duration = Duration::from_millis(1500);

/// The same for nodes of version 0.2.1 and earlier, which send a keep-alive every 10 s.
const RELEASED_SILENCE: Duration = Duration::from_secs(11);

/// Bytes that arrive within this time after a caller may have left before it, from the same process.
const IN_FLIGHT: Duration = Duration::from_millis(500);

/// The silence after which a process that was refused takes the member's place. Until then, the
/// member can restart or pause without losing its place to a copy that keeps calling.
const SILENCE_FOR_COPY: Duration = Duration::from_secs(10);

/// A process that connects with a member's identity.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    /// The time since it introduced itself on this connection.
    pub waited: Duration,
    /// Whether it names another address than the member is known by
    /// ([`AddressTable::is_other_address`](super::AddressTable::is_other_address)).
    pub has_other_address: bool,
    /// Whether a process with its address was refused since this node started.
    pub was_refused: bool,
}

/// What a node knows about the process that it has accepted as a member.
#[derive(Clone, Copy, Debug)]
pub struct Presence {
    /// Whether its main connection to this node is open, or seems to be.
    pub is_connected: bool,
    /// Whether a keep-alive has arrived on it within 5 s of its start, which released versions never do.
    pub sends_keep_alives: bool,
    /// The time since bytes arrived on such a connection, or else since this node started.
    pub silent_for: Duration,
}

/// The decision about a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// It is the member. Its connection replaces an earlier one.
    Accept,
    /// It is not known yet: ask again soon.
    Wait,
    /// It is a second process. Its address must not be stored.
    Refuse,
}

impl Presence {
    /// Decides about a caller.
    #[must_use]
    pub fn admit(self, caller: Caller) -> Admission {
        let is_known_copy = caller.has_other_address && caller.was_refused;
        let is_heard = self.is_connected && self.silent_for + IN_FLIGHT <= caller.waited;
        let has_gone = if caller.has_other_address {
            // This node itself may have been stopped or cut off, so the member gets time to connect again.
            let may_be_idle = self.is_connected && !self.sends_keep_alives;
            caller.waited >= SILENCE && self.silent_for >= if may_be_idle { RELEASED_SILENCE } else { SILENCE }
        } else {
            !self.is_connected || self.silent_for >= SILENCE
        };
        if is_known_copy && self.silent_for < SILENCE_FOR_COPY {
            Admission::Refuse
        } else if has_gone {
            Admission::Accept
        } else if is_heard {
            Admission::Refuse
        } else {
            Admission::Wait
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Admission::{Accept, Refuse, Wait};
    use super::*;

    #[test]
    fn a_caller_is_accepted_only_while_the_member_does_not_answer() {
        let (same, other, copy) = ((false, false), (true, false), (true, true));
        for (what, is_connected, silent_for, (has_other_address, was_refused), waited, expected) in [
            ("a restart", false, 0, same, 0, Accept),
            ("a restart after a refusal", false, 0, (false, true), 0, Accept),
            ("a half-open connection", true, 1400, same, 1000, Wait),
            ("a half-open connection, later", true, 1500, same, 1100, Accept),
            ("bytes that were in flight", true, 100, same, 500, Wait),
            ("a copy with the same flags", true, 100, same, 600, Refuse),
            ("a copy with its own flags", true, 0, other, 500, Refuse),
            ("a copy that calls before the member", false, 100, other, 100, Wait),
            ("a copy after an outage of this node", false, 60_000, copy, 1400, Wait),
            ("a move", false, 1500, other, 1500, Accept),
            ("a move that left a half-open connection", true, 1500, other, 1500, Accept),
            ("a copy while the member restarts", false, 9000, copy, 0, Refuse),
            ("a copy of a member that has gone", false, 10_000, copy, 1500, Accept),
        ] {
            let member =
                Presence { is_connected, sends_keep_alives: true, silent_for: Duration::from_millis(silent_for) };
            let caller = Caller { waited: Duration::from_millis(waited), has_other_address, was_refused };
            assert_eq!(member.admit(caller), expected, "{what}");
        }
    }

    #[test]
    fn an_idle_member_of_a_released_version_is_not_displaced() {
        let caller = Caller { waited: Duration::from_secs(4), has_other_address: true, was_refused: false };
        for (seconds, expected) in [(10, Wait), (0, Refuse), (11, Accept)] {
            let member =
                Presence { is_connected: true, sends_keep_alives: false, silent_for: Duration::from_secs(seconds) };
            assert_eq!(member.admit(caller), expected, "after {seconds} s");
        }
    }
}
