//! `ukehi top`: the status of all nodes, updated continuously.

use std::fmt::Write as _;
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use comfy_table::{CellAlignment, Table, presets};
use console::{Term, style};

use super::nodes::cluster_of;
use crate::admin::{ClusterView, NodeView, Severity};
use crate::resp::Traffic;

const PERIOD: Duration = Duration::from_secs(1);

/// Number of events to show.
const EVENTS: usize = 8;

/// Upper bound of the first bucket of [`Traffic::write_times`].
const FIRST_BOUND: Duration = Duration::from_micros(50);

/// Updates the screen each second until it is interrupted. Without a terminal, prints once.
///
/// # Errors
/// No node answers at the start, or the terminal can't be written to.
pub fn run(admin: &[String]) -> Result<ExitCode> {
    let (screen, mut admin) = (Term::stdout(), super::credentials::without_trailing_comma(admin).to_vec());
    let mut before = cluster_of(&admin)?;
    if screen.is_term() {
        screen.clear_screen()?;
    }
    loop {
        thread::sleep(PERIOD);
        // If this node fails, the other members can be queried instead.
        let known = before.nodes.iter().filter_map(|node| node.member.admin.clone());
        admin.extend(known.filter(|known| !admin.contains(known)).collect::<Vec<_>>());
        let shown = match cluster_of(&admin) {
            Ok(now) => {
                let shown = frame(&now, &RequestRates::between(&before, &now));
                before = now;
                shown
            }
            Err(error) if screen.is_term() => format!("{error:#}\n"),
            Err(error) => return Err(error),
        };
        if !screen.is_term() {
            print!("{shown}");
            return Ok(ExitCode::SUCCESS);
        }
        screen.move_cursor_to(0, 0)?;
        for line in shown.lines().take(usize::from(screen.size().0).saturating_sub(1)) {
            screen.clear_line()?;
            screen.write_line(line)?;
        }
        screen.clear_to_end_of_screen()?;
    }
}

/// Rates per second.
#[derive(Debug, Default, PartialEq)]
struct RequestRates {
    writes: u64,
    requests: u64,
    /// 99th percentile of the write latency; `None` without writes.
    slowest: Option<Duration>,
}

impl RequestRates {
    fn between(before: &ClusterView, now: &ClusterView) -> Self {
        let ms = now.now.saturating_sub(before.now).max(1);
        let per_second = |count: u64| count.saturating_mul(1000) / ms;
        let commit =
            |cluster: &ClusterView| cluster.nodes.iter().filter_map(|node| Some(node.status.as_ref()?.commit)).max();
        let (mut requests, mut times) = (0, Vec::new());
        for node in &now.nodes {
            let old = before.nodes.iter().find(|old| old.member.id == node.member.id).and_then(clients);
            // The counters of a restarted node start at 0, so it is left out this time.
            if let (Some(old), Some(new)) = (old, clients(node))
                && let Some(count) = new.requests.checked_sub(old.requests)
            {
                requests += count;
                times.resize(new.write_times.len(), 0);
                for (sum, (new, old)) in times.iter_mut().zip(new.write_times.iter().zip(&old.write_times)) {
                    *sum += new.saturating_sub(*old);
                }
            }
        }
        let all = times.last().copied().unwrap_or_default();
        let bound = times.iter().position(|count| *count * 100 >= all * 99).filter(|_| all > 0);
        Self {
            writes: per_second(commit(now).unwrap_or_default().saturating_sub(commit(before).unwrap_or_default())),
            requests: per_second(requests),
            slowest: bound.and_then(|bound| FIRST_BOUND.checked_mul(1 << bound)),
        }
    }
}

fn clients(node: &NodeView) -> Option<&Traffic> {
    node.status.as_ref()?.clients.as_ref()
}

fn frame(cluster: &ClusterView, rates: &RequestRates) -> String {
    let headline = style(&cluster.verdict.headline).bold();
    let headline = match cluster.verdict.severity {
        Severity::Healthy => headline.green(),
        Severity::Degraded => headline.yellow(),
        Severity::Unavailable => headline.red(),
    };
    let mut shown = format!("{headline} in term {}. {}\n\n", cluster.term, cluster.verdict.detail);
    let within = rates.slowest.map(|slowest| format!(", 99 % of them within {slowest:?}")).unwrap_or_default();
    // Writing to a string can't fail.
    let _ = writeln!(shown, "{} requests/s, {} writes/s{within}\n", rates.requests, rates.writes);
    let _ = writeln!(shown, "{}\n", table(cluster));
    for event in cluster.events.iter().rev().take(EVENTS) {
        let ago = Duration::from_secs(cluster.now.saturating_sub(event.at) / 1000);
        let ago = format!("{} ago", humantime::format_duration(ago));
        let text = if event.urgent { style(&event.text).red() } else { style(&event.text) };
        let _ = writeln!(shown, "{ago:>18}  {text}");
    }
    shown
}

fn table(cluster: &ClusterView) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(["id", "role", "log ends at", "behind", "clients", "version", "admin"]);
    for column in [0, 2, 3, 4] {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    let end = cluster.nodes.iter().filter_map(|node| node.last).max().unwrap_or_default();
    for node in &cluster.nodes {
        let number = |number: Option<u64>| number.map_or_else(|| "–".to_owned(), |number| number.to_string());
        let role = match &node.status {
            Some(status) => status.role.to_string(),
            None if node.away => "does not answer".to_owned(),
            None => "no status".to_owned(),
        };
        table.add_row([
            node.member.id.to_string(),
            role,
            number(node.last),
            number(node.last.map(|last| end - last)),
            number(clients(node).map(|clients| clients.connections)),
            node.status.as_ref().map_or_else(|| "–".to_owned(), |status| status.version.clone()),
            node.member.admin.clone().unwrap_or_else(|| "–".to_owned()),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::{ClusterHealth, MemberRoleView, MemberView, RoleView, StatusView};
    use crate::cli::nodes::tests::status;

    fn cluster(now: u64, commit: u64, clients: Traffic) -> ClusterView {
        let own = StatusView { commit, clients: Some(clients), ..status(1, RoleView::Leader) };
        let member = |id| MemberView { id, address: format!("h{id}:1"), admin: None, role: MemberRoleView::Voter };
        let leader = NodeView { member: member(1), last: Some(commit), away: false, status: Some(own), error: None };
        let gone = NodeView { member: member(2), last: Some(3), away: true, status: None, error: None };
        let (headline, detail) = ("Node 1 leads".to_owned(), "Node 2 does not answer.".to_owned());
        let verdict = ClusterHealth { severity: Severity::Degraded, headline, detail };
        let (nodes, events) = (vec![leader, gone], Vec::new());
        ClusterView { id: 1, now, may_order: true, leader: Some(1), term: 4, verdict, nodes, events }
    }

    #[test]
    fn rates_are_differences_between_two_polls() {
        let traffic =
            |requests, write_times: [u64; 3]| Traffic { connections: 2, requests, write_times: write_times.into() };
        let before = cluster(1000, 10, traffic(100, [50, 60, 60]));
        let now = cluster(3000, 410, traffic(1100, [50, 459, 460]));
        let rates = RequestRates::between(&before, &now);
        assert_eq!(rates, RequestRates { writes: 200, requests: 500, slowest: Some(Duration::from_micros(100)) });
        let shown = console::strip_ansi_codes(&frame(&now, &rates)).into_owned();
        for part in ["Node 1 leads in term 4. Node 2 does not answer.", "500 requests/s, 200 writes/s", "407", "99 %"] {
            assert!(shown.contains(part), "no {part:?} in\n{shown}");
        }
        // The node was restarted, so there are no earlier values.
        assert_eq!(RequestRates::between(&now, &before).requests, 0);
    }
}
