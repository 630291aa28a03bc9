//! The timeouts of nodes in tests and benchmarks.

use std::time::Duration;

use amaters_cluster::RaftConfig;

use crate::process::{PATIENCE, warm_cache};

/// Heartbeats stay frequent with long election timeouts, since followers learn from them what is
/// committed.
const HEARTBEAT: Duration = Duration::from_millis(100);

/// The greatest value that a node accepts.
const DISK_STALL: Duration = Duration::from_secs(60);

/// How long nodes and their clients wait. The program gives up a request after the longest election
/// timeout, or after 2 s if that is more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Timeouts {
    /// The defaults of the product: for benchmarks, and for tests that wait for many multiples of
    /// the election timeout. A busy machine causes elections and failed requests.
    Product,
    /// Elections after 2 to 4 s, which a busy machine does not cause. A request that is sent
    /// during an election may fail.
    #[default]
    Long,
    /// Elections after 20 to 30 s: for heavy loads, and for tests that expect no election by
    /// timeout. A lost message is repeated only after 20 s, so restarted followers catch up late.
    VeryLong,
}

impl Timeouts {
    /// The shortest and the longest election timeout; `None` for the defaults.
    pub fn elections(self) -> Option<[Duration; 2]> {
        match self {
            Self::Product => None,
            Self::Long => Some([2, 4].map(Duration::from_secs)),
            Self::VeryLong => Some([20, 30].map(Duration::from_secs)),
        }
    }

    /// The flags of `ukehi start`.
    pub fn flags(self) -> Vec<String> {
        let Some([shortest, longest]) = self.elections() else { return Vec::new() };
        let times = [
            ("--election-timeout-min", shortest),
            ("--election-timeout-max", longest),
            ("--heartbeat-interval", HEARTBEAT),
            ("--disk-stall-timeout", DISK_STALL),
        ];
        times.into_iter().flat_map(|(flag, time)| [flag.to_owned(), format!("{}ms", time.as_millis())]).collect()
    }

    /// The settings for a node in this process. Its requests outlast many elections.
    pub fn apply(self, mut config: RaftConfig) -> RaftConfig {
        warm_cache();
        if let Some([shortest, longest]) = self.elections() {
            (config.election_timeout_min, config.election_timeout_max) = (shortest, longest);
            (config.heartbeat_interval, config.disk_stall_timeout) = (HEARTBEAT, DISK_STALL);
        }
        config.request_timeout = 2 * PATIENCE;
        config
    }

    /// The time limit of clients for a connection or an answer.
    pub(crate) fn of_clients(self) -> Duration {
        if self == Self::Product { Duration::from_secs(5) } else { 2 * PATIENCE }
    }
}

/// Like [`RaftConfig::new`], with long timeouts: for a node in the process of a test.
pub fn patient_config(id: u64, voters: Vec<u64>) -> RaftConfig {
    Timeouts::default().apply(RaftConfig::new(id, voters))
}
