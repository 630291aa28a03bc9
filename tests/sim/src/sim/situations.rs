//! Situations that last for a whole run: slow hardware, unusual settings, constant load.
//!
//! The [fault profile](super::fault_profile) changes every few hundred steps. A situation continues
//! through the liveness phase, so that a cluster has to recover on hardware that is still slow.

use std::fmt;
use std::str::FromStr;

use super::random::Rng;

/// A situation that a run may be in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Situation {
    /// Some or all disks take 45 to 400 ms for each sync.
    SlowSyncs,
    /// Journals consist of segments, and those at the front are dropped after a compaction.
    Segments,
    /// Parts of snapshots can't be read back.
    ReadErrors,
    /// Some or all links have little bandwidth, and queues that overflow.
    SlowLinks,
    /// Clients write constantly while nodes recover, also at the end of a run, when there are no
    /// more faults.
    ConstantLoad,
    /// Settings come from their whole valid range, and timeouts differ between nodes.
    DrawnSettings,
    /// Disks are lost during membership changes.
    LossesInChanges,
    /// Wall clocks are wrong during membership changes.
    WrongClocksInChanges,
    /// Bits flip in the states of single nodes.
    WrongStates,
    /// The wall clocks of a majority become wrong, and are set right.
    WrongMajorities,
    /// The nodes have a witness with faults of its own, and most clusters begin as pairs.
    Witness,
}

/// All situations, with their names on the command line.
const ALL: [(&str, Situation); 11] = [
    ("slow-syncs", Situation::SlowSyncs),
    ("segments", Situation::Segments),
    ("read-errors", Situation::ReadErrors),
    ("slow-links", Situation::SlowLinks),
    ("constant-load", Situation::ConstantLoad),
    ("drawn-settings", Situation::DrawnSettings),
    ("losses-in-changes", Situation::LossesInChanges),
    ("wrong-clocks-in-changes", Situation::WrongClocksInChanges),
    ("wrong-states", Situation::WrongStates),
    ("wrong-majorities", Situation::WrongMajorities),
    ("witness", Situation::Witness),
];

/// A set of situations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Situations(u16);

impl Situations {
    /// No situation.
    pub const NONE: Self = Self(0);
    /// Every situation.
    pub const ALL: Self = Self((1 << ALL.len()) - 1);
    /// The situations that runs draw from by default. One in which nodes have a known bug can be
    /// left out here. The witness has runs of its own.
    pub const DEFAULT: Self = Self(Self::ALL.0 & !Self::NONE.with(Situation::Witness).0);

    /// Returns this set with one more situation.
    #[must_use]
    pub const fn with(self, situation: Situation) -> Self {
        Self(self.0 | 1 << situation as u16)
    }

    /// Whether a situation is in the set.
    #[must_use]
    pub const fn contains(self, situation: Situation) -> bool {
        self.0 >> situation as u16 & 1 == 1
    }

    /// Draws the situations of one run: none for a third of the seeds, one for another third, and
    /// about half of this set for the rest. In addition, states are corrupted in a quarter of the
    /// runs whose nodes compare them. A witness in this set is in all runs.
    pub(super) fn draw(self, seed: u64, compares_states: bool) -> Self {
        // A separate generator, so that another set of situations does not change the other random
        // numbers of a run.
        let mut rng = Rng::with_seed(!seed);
        let of_all_levels =
            |it: &Situation| self.contains(*it) && !matches!(it, Situation::WrongStates | Situation::Witness);
        let members: Vec<_> = ALL.into_iter().map(|(_, situation)| situation).filter(of_all_levels).collect();
        let drawn: Vec<_> = match rng.u8(..3) {
            0 => Vec::new(),
            1 => rng.choice(members).into_iter().collect(),
            _ => members.into_iter().filter(|_| rng.bool()).collect(),
        };
        let witness = self.contains(Situation::Witness).then_some(Situation::Witness);
        let drawn = drawn.into_iter().chain(witness).fold(Self::NONE, Self::with);
        let has_wrong_states = compares_states && self.contains(Situation::WrongStates) && rng.u8(..4) == 0;
        if has_wrong_states { drawn.with(Situation::WrongStates) } else { drawn }
    }
}

impl fmt::Display for Situations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = ALL.iter().filter(|(_, it)| self.contains(*it)).map(|(name, _)| *name).collect();
        f.write_str(&if names.is_empty() { "none".to_owned() } else { names.join(",") })
    }
}

impl FromStr for Situations {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.split(',').try_fold(Self::NONE, |set, name| match name {
            "none" => Ok(set),
            "all" => Ok(Self::ALL),
            "default" => Ok(Self(set.0 | Self::DEFAULT.0)),
            _ => {
                let known = ALL.iter().find(|(known, _)| *known == name);
                let names = || ALL.map(|(name, _)| name).join(", ");
                known
                    .map(|(_, situation)| set.with(*situation))
                    .ok_or_else(|| format!("expected none, default, all, or some of {}", names()))
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_can_be_parsed_from_its_text() {
        for set in [Situations::NONE, Situations::ALL, Situations::NONE.with(Situation::SlowLinks)] {
            assert_eq!(set.to_string().parse(), Ok(set));
        }
        assert!("slow".parse::<Situations>().expect_err("no such situation").contains("slow-syncs"));
    }

    #[test]
    fn situations_are_drawn_only_from_the_set() {
        let set = Situations::NONE.with(Situation::SlowSyncs).with(Situation::SlowLinks);
        let drawn: Vec<_> = (0..100).map(|seed| set.draw(seed, true)).collect();
        assert!(drawn.iter().all(|it| it.0 & !set.0 == 0));
        assert!(drawn.contains(&Situations::NONE) && drawn.contains(&set));
    }
}
