//! The simulation behind the page in `page/`, which visualises consensus. It runs a cluster of the
//! real core in the browser. Users can stop nodes, partition the network, and go back in time.
//!
//! - [`simulation`], [`host`], [`actions`]: nodes, disks and network in simulated time, and the
//!   actions on them.
//! - [`mod@scenarios`], [`conditions`]: scripted scenarios with captions, and their conditions.
//! - [`replay`]: a simulation that can go back and forth in time.
//! - [`view`], [`events`]: the data and the event descriptions that the page displays.
//!
//! `cargo xtask play` builds the page.

pub mod actions;
pub mod conditions;
pub mod events;
pub mod host;
pub mod replay;
pub mod scenarios;
pub mod simulation;
#[cfg(test)]
mod tests;
pub mod view;

use amaters_cluster_core::NodeId;
use wasm_bindgen::prelude::wasm_bindgen;

use replay::Replay;
use simulation::Time;
use view::{ClusterView, History};

/// The JavaScript interface of a [`Replay`]. All times are in microseconds.
#[wasm_bindgen]
pub struct Player(Replay);

#[wasm_bindgen]
impl Player {
    /// Starts a scenario, given by its position in [`scenarios::SCENARIOS`]. A scenario reaches its
    /// end only with some seeds, so this takes the first such seed from `seed` on. `actions` is the
    /// result of [`Player::actions`] that a link to the page contains, or empty.
    #[wasm_bindgen(constructor)]
    pub fn new(scenario: usize, seed: u32, actions: &str) -> Self {
        let mut replay = Replay::new(scenario, seed.into());
        replay.load_actions(actions);
        Self(replay)
    }

    /// Plays up to a time. Returns true if it stopped earlier, because there is a new caption.
    pub fn play(&mut self, until: f64) -> bool {
        self.0.play(micros(until))
    }

    /// Goes to an earlier or a later time.
    pub fn seek(&mut self, time: f64) {
        self.0.seek(micros(time));
    }

    /// Performs an action on a node. The codes are `w` to write, `s` to stop, `g` to start, `x` to
    /// change the side of the partition, and `h` to end the election timeout.
    pub fn perform(&mut self, code: char, node: u32) {
        if let Some(action) = replay::action_with_code(code) {
            self.0.perform(action, NodeId(node.into()));
        }
    }

    /// Returns a [`ClusterView`] as JSON.
    pub fn cluster(&self) -> String {
        serde_json::to_string(&ClusterView::of(&self.0)).expect("plain data has an encoding")
    }

    /// Returns a [`History`] as JSON.
    pub fn history(&self) -> String {
        serde_json::to_string(&History::of(&self.0)).expect("plain data has an encoding")
    }

    /// Returns the seed of the run. It is later than the requested one if the scenario does not
    /// reach its end with that one.
    pub fn seed(&self) -> f64 {
        self.0.seed() as f64
    }

    /// Returns the actions of the user, encoded for a link to the page.
    pub fn actions(&self) -> String {
        self.0.encoded_actions()
    }
}

/// Returns the names of all scenarios as JSON.
#[wasm_bindgen]
pub fn scenarios() -> String {
    let names: Vec<_> = scenarios::SCENARIOS.iter().map(|scenario| scenario.name).collect();
    serde_json::to_string(&names).expect("text has an encoding")
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a page's times are small and positive")]
fn micros(time: f64) -> Time {
    time as Time
}
