//! `ukehi status`: the status of all nodes.

use std::process::ExitCode;

use comfy_table::{CellAlignment, Table, presets};

use super::nodes::{NodeAnswer, NodeOutcome, ask_all, of_one_cluster, statuses};
use super::wait_notice::with_wait_notice;
use crate::admin::witness::witness_lines;
use crate::admin::{ClusterHealth, RoleView, Severity, StatusView};

/// Queries all admin addresses concurrently, and prints a table, or a JSON array with `json`.
/// Succeeds if all nodes answer and belong to the same cluster, which has no problem.
///
/// # Errors
/// The nodes belong to different clusters, or the answers can't be encoded.
pub fn run(admin: &[String], json: bool) -> anyhow::Result<ExitCode> {
    let answers = with_wait_notice(&format!("an answer from each of {}", admin.join(", ")), || ask_all(admin));
    // From the same answers as the table, so that the two can't contradict each other.
    let verdict = ClusterHealth::of_answers(statuses(&answers).map(|(_, status)| status));
    if json {
        println!("{}", serde_json::to_string_pretty(&answers)?);
    } else {
        println!("{}", table(&answers));
        verdict.iter().for_each(|verdict| println!("{}. {}", verdict.headline, verdict.detail));
        let summary = verdict.as_ref().map_or("", |verdict| &verdict.detail);
        witness_lines(statuses(&answers).map(|(_, status)| status), summary).iter().for_each(|line| println!("{line}"));
        warnings(&answers).chain(peer_warnings(&answers)).for_each(|warning| println!("{warning}"));
    }
    of_one_cluster(&answers)?;
    let is_healthy = verdict.is_some_and(|verdict| verdict.severity == Severity::Healthy);
    Ok(if statuses(&answers).count() == answers.len() && is_healthy { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The difference between a node's clock and the log's time from which on it is reported, in
/// seconds.
const REPORTED_SKEW: u64 = 10;

/// Problems that need attention soon, although the nodes work.
fn warnings(answers: &[NodeAnswer]) -> impl Iterator<Item = String> {
    statuses(answers).flat_map(|(_, status)| [certificate_warning(status), clock_warning(status)]).flatten()
}

fn certificate_warning(status: &StatusView) -> Option<String> {
    let certificate = status.certificate.as_ref().filter(|certificate| certificate.expires_soon)?;
    let (id, days) = (status.id, certificate.days_left);
    let advice = "renew it with `ukehi cert renew`, or where it was made";
    Some(format!("node {id}: its certificate expires in {days} days: {advice}"))
}

fn clock_warning(status: &StatusView) -> Option<String> {
    let (id, seconds) = (status.id, status.clock_skew_ms.unsigned_abs() / 1000);
    let direction = if status.clock_skew_ms > 0 { "ahead of" } else { "behind" };
    let advice = "check that all clocks are synchronized";
    (seconds >= REPORTED_SKEW)
        .then(|| format!("node {id}: its clock is {seconds} s {direction} the time by which keys expire: {advice}"))
}

/// Names nodes that would begin an empty cluster if they lost their disk while the others are down.
pub(super) fn peer_warnings(answers: &[NodeAnswer]) -> impl Iterator<Item = String> {
    statuses(answers).filter_map(|(_, status)| {
        let advice = advice_for_peers(&status.unnamed_peers)?;
        Some(format!("node {}: {advice}", status.id))
    })
}

/// What to change in the command of a node that was started alone, and has others now.
pub(super) fn advice_for_peers(peers: &[String]) -> Option<String> {
    let options: String = peers.iter().map(|peer| format!(" --peer {peer}")).collect();
    (!peers.is_empty()).then(|| {
        format!(
            "its start command names no other member. Add{options}: otherwise the node begins an empty cluster if it loses \
             its disk while the others are down"
        )
    })
}

fn table(answers: &[NodeAnswer]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::UTF8_HORIZONTAL_ONLY);
    table.set_header(["id", "role", "term", "leader", "commit", "applied", "last", "peers", "admin"]);
    for column in [0, 2, 3, 4, 5, 6] {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    for NodeAnswer { admin, outcome } in answers {
        table.add_row(match outcome {
            NodeOutcome::Status(status) => row(status, admin),
            NodeOutcome::Failure { error } => ["-", error, "", "", "", "", "", "", admin].map(str::to_owned),
        });
    }
    table
}

fn row(status: &StatusView, admin: &str) -> [String; 9] {
    [
        status.id.to_string(),
        role(status),
        status.term.to_string(),
        status.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
        status.commit.to_string(),
        status.applied.to_string(),
        status.last.to_string(),
        peers(status),
        admin.to_owned(),
    ]
}

/// A node's role or unusual state.
fn role(status: &StatusView) -> String {
    let unusual =
        [(status.read_only.is_some(), "read-only"), (status.removed, "removed"), (status.returning, "returning")];
    unusual.iter().find(|(is_so, _)| *is_so).map_or_else(|| status.role.to_string(), |(_, name)| (*name).to_owned())
}

/// Replication progress of the peers, which only a leader knows; on other nodes, when the leader
/// was last heard.
fn peers(status: &StatusView) -> String {
    let told = status.peers.iter().map(|peer| {
        let failed = if peer.failed { ", failed" } else { "" };
        match status.role {
            RoleView::Leader => match status.last.saturating_sub(peer.match_index) {
                0 => format!("{}: {}{failed}", peer.id, peer.match_index),
                lag => format!("{}: {} (lag {lag}{failed})", peer.id, peer.match_index),
            },
            _ if status.leader == Some(peer.id) => format!("{}: heard {} ms ago{failed}", peer.id, peer.silent_ms),
            _ => format!("{}: {}", peer.id, if peer.failed { "failed" } else { "-" }),
        }
    });
    told.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::cli::nodes::tests::{answer, answering, silence, status};

    #[test]
    fn the_table_shows_each_node_or_its_error() {
        let shown = table(&[
            answer("a:1", status(1, RoleView::Leader)),
            answer("b:2", status(2, RoleView::Follower)),
            silence("c:3"),
        ])
        .to_string();
        for part in [
            "leader",
            "2: 7 (lag 7), 3: 14, failed",
            "follower",
            "1: heard 12 ms ago, 3: failed",
            "no answer in time",
            "c:3",
        ] {
            assert!(shown.contains(part), "no {part:?} in\n{shown}");
        }
    }

    #[test]
    fn clocks_that_differ_from_the_logs_time_are_reported() {
        let with_skew = |id, clock_skew_ms| {
            answer("a:1", StatusView { clock_skew_ms, certificate: None, ..status(id, RoleView::Follower) })
        };
        let shown: Vec<_> = warnings(&[with_skew(1, -9_999), with_skew(2, -3_600_500), with_skew(3, 60_000)]).collect();
        let advice = "the time by which keys expire: check that all clocks are synchronized";
        let expected = [
            format!("node 2: its clock is 3600 s behind {advice}"),
            format!("node 3: its clock is 60 s ahead of {advice}"),
        ];
        assert_eq!(shown, expected);
    }

    #[test]
    fn json_contains_status_and_address() {
        let json = serde_json::to_value(answer("a:1", status(1, RoleView::Leader))).unwrap();
        assert_eq!(
            (&json["admin"], &json["role"], &json["peers"][0]["match"]),
            (&"a:1".into(), &"leader".into(), &7.into())
        );
        let away = serde_json::to_string(&silence("b:2")).unwrap();
        assert_eq!(away, r#"{"admin":"b:2","error":"no answer in time"}"#);
    }

    #[test]
    fn status_fails_if_a_node_is_down_or_clusters_are_mixed() {
        let away = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        assert_eq!(format!("{:?}", run(&[away], true).unwrap()), format!("{:?}", ExitCode::FAILURE));
        let node = |id, cluster: &str| {
            let status = StatusView { cluster_id: cluster.to_owned(), ..status(id, RoleView::Leader) };
            answering(vec![("200 OK", serde_json::to_string(&status).unwrap())])
        };
        let error = run(&[node(1, "07"), node(2, "08")], false).expect_err("two clusters");
        assert!(format!("{error:#}").contains("different clusters"), "{error:#}");
    }
}
