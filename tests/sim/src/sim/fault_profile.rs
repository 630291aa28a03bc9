//! Probabilities of actions and faults, which change every few hundred steps.
//!
//! If every fault always had its average probability, all runs would be alike. So each profile
//! draws its own probabilities, and many of them are zero: in one profile nodes crash while the
//! network works, in another disks stall while messages are reordered (Groce et al., "Swarm
//! Testing", 2012).

use super::random::Rng;

/// An action of the simulator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SimulatorAction {
    Deliver,
    Complete,
    Answer,
    PassTime,
    Propose,
    Read,
    Transfer,
    Session,
    ChangeMembers,
    RotateKey,
    ManageKeys,
    Lose,
    Duplicate,
    Cut,
    Heal,
    Crash,
    PowerFailure,
    Restart,
    StallDisk,
    FillDisk,
    MendDisks,
    JumpClock,
}

const ACTIONS: [SimulatorAction; 22] = [
    SimulatorAction::Deliver,
    SimulatorAction::Complete,
    SimulatorAction::Answer,
    SimulatorAction::PassTime,
    SimulatorAction::Propose,
    SimulatorAction::Read,
    SimulatorAction::Transfer,
    SimulatorAction::Session,
    SimulatorAction::ChangeMembers,
    SimulatorAction::RotateKey,
    SimulatorAction::ManageKeys,
    SimulatorAction::Lose,
    SimulatorAction::Duplicate,
    SimulatorAction::Cut,
    SimulatorAction::Heal,
    SimulatorAction::Crash,
    SimulatorAction::PowerFailure,
    SimulatorAction::Restart,
    SimulatorAction::StallDisk,
    SimulatorAction::FillDisk,
    SimulatorAction::MendDisks,
    SimulatorAction::JumpClock,
];

/// The probabilities for the next steps.
#[derive(Clone, Debug)]
pub(super) struct FaultProfile {
    /// The frequency of each action, relative to the others.
    weights: [u32; ACTIONS.len()],
    /// The probability that the oldest message is delivered next.
    pub(super) in_order: f64,
    /// The probability that a node gets another input before its next tick.
    pub(super) bursts: f64,
    /// The longest pause between two steps, in milliseconds.
    pub(super) longest_pause: u64,
    /// The probability that a fault affects the leader. Otherwise it affects a random node.
    pub(super) aimed_at_leader: f64,
    /// The most steps of a new leader before it crashes or is cut off, or 0 for no limit. Such
    /// leaders leave entries that only some nodes have.
    pub(super) leader_lifetime: u32,
    /// The largest deviation of a clock's rate, in percent. Each profile draws new rates.
    pub(super) skew: u64,
    /// The probability that a crash also loses the disk, in percent.
    pub(super) losses: u32,
    /// The probability that a node restarts with the other of two versions, in percent.
    pub(super) upgrades: u32,
    /// The size of commands in bytes.
    pub(super) command_bytes: usize,
}

impl FaultProfile {
    /// Draws a profile. `sealed` tells whether the log is encrypted.
    pub(super) fn draw(rng: &mut Rng, sealed: bool) -> Self {
        let mut one_of = |choices: &[u32]| choices[rng.usize(..choices.len())];
        let weights = [
            200,                                                                  // Deliver
            one_of(&[20, 60, 200]),                                               // Complete
            one_of(&[10, 40, 100]),                                               // Answer
            one_of(&[3, 10, 40, 80]),                                             // PassTime
            one_of(&[0, 5, 20]),                                                  // Propose
            one_of(&[0, 2, 8]),                                                   // Read
            one_of(&[0, 0, 2, 6]),                                                // Transfer
            one_of(&[0, 0, 10, 30]),                                              // Session
            one_of(&[0, 2, 10]),                                                  // ChangeMembers
            if sealed { one_of(&[0, 2, 10, 30]) } else { one_of(&[0, 0, 0, 1]) }, // RotateKey
            if sealed { one_of(&[5, 20, 60]) } else { 0 },                        // ManageKeys
            one_of(&[0, 0, 5, 30]),                                               // Lose
            one_of(&[0, 5, 20]),                                                  // Duplicate
            one_of(&[0, 0, 2, 4]),                                                // Cut
            one_of(&[0, 1, 10]),                                                  // Heal
            one_of(&[0, 0, 1, 3]),                                                // Crash
            one_of(&[0, 0, 0, 0, 0, 1]),                                          // PowerFailure
            one_of(&[5, 20, 50]),                                                 // Restart
            one_of(&[0, 0, 0, 1, 3]),                                             // StallDisk
            one_of(&[0, 0, 0, 0, 1]),                                             // FillDisk
            one_of(&[2, 5, 10]),                                                  // MendDisks
            one_of(&[0, 0, 0, 1, 3]),                                             // JumpClock
        ];
        let in_order = f64::from(one_of(&[100, 100, 90, 50, 0])) / 100.0;
        let bursts = f64::from(one_of(&[0, 20, 60])) / 100.0;
        let longest_pause = one_of(&[20, 60, 100]).into();
        let aimed_at_leader = f64::from(one_of(&[0, 50, 90])) / 100.0;
        let leader_lifetime = one_of(&[0, 8, 8, 20, 50, 100]);
        let skew = one_of(&[1, 10, 10, 80]).into();
        let losses = one_of(&[0, 0, 20, 60]);
        let upgrades = one_of(&[0, 10, 50]);
        let command_bytes = one_of(&[8, 300, 1100]) as usize;
        Self {
            weights,
            in_order,
            bursts,
            longest_pause,
            aimed_at_leader,
            leader_lifetime,
            skew,
            losses,
            upgrades,
            command_bytes,
        }
    }

    pub(super) fn next(&self, rng: &mut Rng) -> SimulatorAction {
        let all: u32 = self.weights.iter().sum();
        let mut left = rng.u32(..all);
        for (action, weight) in ACTIONS.into_iter().zip(self.weights) {
            match left.checked_sub(weight) {
                Some(rest) => left = rest,
                None => return action,
            }
        }
        unreachable!("a number below the sum of the weights falls into one of them")
    }
}
