//! Settings from their whole valid range, as far as a cluster can work with them.

use std::time::Duration;

use amaters_cluster_core::{Config, SnapshotConfig, SnapshotPolicy};

use super::random::Rng;

/// The smallest limit for the size of a command. It permits all commands that
/// [`liveness`](super::liveness) needs, including the numbers of their sessions.
const MIN_COMMAND_BYTES: usize = 128;
/// A limit that is never reached.
const UNLIMITED: usize = 1 << 30;

/// The settings that the nodes of a cluster share. If heartbeats were rarer than the election
/// timeout of one node allows, that node would start elections forever.
#[derive(Clone, Copy, Debug)]
pub(super) struct RandomSettings {
    /// The shortest election timeout of all nodes.
    shortest_timeout: Duration,
    max_command_bytes: usize,
}

impl RandomSettings {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let shortest_timeout = Duration::from_millis([60, 150, 400, 1000][rng.usize(..4)]);
        let largest_command = [4 << 10, 16 << 20][rng.usize(..2)];
        Self { shortest_timeout, max_command_bytes: log_uniform(rng, MIN_COMMAND_BYTES, largest_command) }
    }

    /// Draws the settings of one node. Its timeouts and limits differ from those of the others.
    pub(super) fn apply(self, config: &mut Config, rng: &mut Rng) {
        let (shortest, command) = (self.shortest_timeout, self.max_command_bytes);
        config.election_timeout_min = shortest * rng.u32(100..=200) / 100;
        config.election_timeout_max = config.election_timeout_min * rng.u32(130..=300) / 100;
        config.heartbeat_interval = shortest / rng.u32(2..=10);
        config.request_timeout = config.election_timeout_max * rng.u32(2..=8);
        config.disk_stall_timeout = config.election_timeout_max * rng.u32(1..=10);
        config.max_batch_bytes = log_uniform(rng, 1 << 10, 16 << 20);
        config.max_inflight = log_uniform(rng, 1, 1024);
        config.max_command_bytes = command;
        config.max_pending_bytes = log_uniform(rng, command.max(8 << 10), UNLIMITED);
        config.snapshots = draw_snapshots(rng);
        // Without snapshots, a log with a limit would become full for good.
        let is_bounded = config.snapshots.policy != SnapshotPolicy::NEVER;
        config.max_log_bytes = if is_bounded { log_uniform(rng, command, command * 64) } else { UNLIMITED };
    }
}

fn draw_snapshots(rng: &mut Rng) -> SnapshotConfig {
    let number = |value: usize| u64::try_from(value).expect("a 64-bit number holds every size");
    let (entries, bytes) = (number(log_uniform(rng, 1, 10_000)), number(log_uniform(rng, 4 << 10, 64 << 20)));
    SnapshotConfig {
        policy: SnapshotPolicy { entries: rng.bool().then_some(entries), bytes: rng.bool().then_some(bytes) },
        keep: rng.usize(1..=16),
        tail_entries: number(log_uniform(rng, 1, 10_000)) - 1,
        chunk_bytes: log_uniform(rng, 1 << 10, 1 << 20),
        max_bytes_per_second: number(log_uniform(rng, 64 << 10, UNLIMITED)),
    }
}

/// Returns a number between two others, both included. Each power of two has the same probability,
/// because small numbers are the most interesting ones.
fn log_uniform(rng: &mut Rng, least: usize, most: usize) -> usize {
    let power = rng.u32(least.ilog2()..=most.ilog2());
    rng.usize(1 << power..2 << power).clamp(least, most)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_settings_are_valid() {
        for seed in 0..2000 {
            let mut rng = Rng::with_seed(seed);
            let random_settings = RandomSettings::draw(&mut rng);
            for id in 1..=3 {
                let mut config = Config::new(id, vec![1, 2, 3]);
                random_settings.apply(&mut config, &mut rng);
                config.validate().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            }
        }
    }
}
