//! Tests the scenarios with the real core, and replays that go back and forth in time.

use crate::actions::Action;
use crate::replay::Replay;
use crate::scenarios::SCENARIOS;
use crate::simulation::WriteOutcome;
use crate::view::{ClusterView, History};
use amaters_cluster_core::NodeId;

const SECOND: u64 = 1_000_000;

#[test]
fn every_scenario_reaches_its_last_step() {
    for (number, scenario) in SCENARIOS.iter().enumerate() {
        let mut replay = Replay::new(number, 0);
        replay.seek(3 * SECOND);
        let captions = replay.current().captions.iter().map(|(_, text)| text.as_str()).collect::<Vec<_>>().join("\n");
        assert_eq!(replay.current().captions.len(), scenario.steps.len(), "{} stops after\n{captions}", scenario.name);
    }
}

#[test]
fn entry_replaced_in_figure_8_was_never_reported_as_committed() {
    let mut replay = Replay::new(scenario("Figure 8"), 0);
    replay.seek(3 * SECOND);
    let simulation = &replay.current().simulation;
    assert_ne!(simulation.writes[0].outcome, WriteOutcome::Committed);
    let events: Vec<_> = simulation.events.iter().map(|event| event.text.as_str()).collect();
    let replacements = events.iter().filter(|event| event.contains("removes A"));
    assert!(replacements.count() >= 2, "A was on a majority of the disks: {events:#?}");
}

#[test]
fn seeking_backward_and_forward_gives_the_same_state() {
    let mut replay = Replay::new(scenario("Two leaders"), 0);
    replay.seek(SECOND / 2);
    let before = cluster(&replay);
    replay.seek(2 * SECOND);
    replay.seek(SECOND / 3);
    replay.seek(SECOND / 2);
    assert_eq!(replay.latest().simulation.now, 2 * SECOND, "the latest time stays reachable");
    // The two views differ in the latest simulated time and the length of the history, because
    // seeking back discards neither.
    let without_end = |text: &str| text.split_once("\"nodes\"").map(|(_, rest)| rest.to_owned());
    let without_history_length =
        |text: String| without_end(&text)?.rsplit_once("\"history_length\"").map(|(rest, _)| rest.to_owned());
    assert_eq!(without_history_length(cluster(&replay)), without_history_length(before));
}

#[test]
fn action_in_the_past_replaces_the_later_history() {
    let mut replay = Replay::new(scenario("Committing a value"), 0);
    replay.seek(SECOND);
    let leader = replay.current().simulation.leader().expect("a second is enough for an election");
    replay.seek(SECOND / 2);
    replay.perform(Action::Stop, leader);
    assert_eq!(replay.latest().simulation.now, SECOND / 2);
    replay.seek(2 * SECOND);
    assert_ne!(replay.current().simulation.leader(), Some(leader));
}

#[test]
fn encoded_actions_reproduce_the_run() {
    let mut replay = Replay::new(scenario("Your own"), 7);
    replay.seek(SECOND);
    for (action, node) in [
        (Action::Write, 1),
        (Action::TogglePartition, 2),
        (Action::Stop, 3),
        (Action::Start, 3),
        (Action::ElectionTimeout, 4),
    ] {
        replay.perform(action, NodeId(node));
        replay.seek(replay.current().simulation.now + SECOND / 10);
    }
    let mut copy = Replay::new(scenario("Your own"), replay.seed());
    copy.load_actions(&replay.encoded_actions());
    copy.seek(replay.current().simulation.now);
    assert_eq!(cluster(&copy), cluster(&replay));
    assert_eq!(history(&copy), history(&replay));

    // A link with invalid actions gives the valid ones before them.
    copy.load_actions("1000w1.5s9.nonsense");
    assert_eq!(copy.encoded_actions(), "1000w1");
}

#[test]
fn nothing_is_committed_without_a_majority() {
    let mut replay = Replay::new(scenario("Your own"), 0);
    replay.seek(SECOND);
    [1, 2, 3].into_iter().for_each(|node| replay.perform(Action::Stop, NodeId(node)));
    replay.perform(Action::Write, NodeId(4));
    replay.seek(4 * SECOND);
    assert_eq!(replay.current().simulation.writes[0].outcome, WriteOutcome::Unknown, "a leader may have received it");
}

fn scenario(name: &str) -> usize {
    SCENARIOS.iter().position(|scenario| scenario.name == name).expect("a scenario has this name")
}

fn cluster(replay: &Replay) -> String {
    serde_json::to_string(&ClusterView::of(replay)).expect("plain data has an encoding")
}

fn history(replay: &Replay) -> String {
    serde_json::to_string(&History::of(replay)).expect("plain data has an encoding")
}
