//! `ukehi transfer`: transfers leadership to another node.

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use serde_json::json;

use super::Advice;
use super::nodes::find_leader;
use super::orders::{self, Outcome};
use super::wait_notice::with_wait_notice;

/// Time for which a successor is awaited after the leader has given no definite answer.
const PATIENCE: Duration = Duration::from_secs(3);

/// Interval at which the leader is looked up.
const PAUSE: Duration = Duration::from_millis(200);

/// Nodes up to version 0.2.1 report a successor that is late with these words, and without a reason.
const LATE: &str = "within an election timeout";

/// Finds the leader through these admin addresses, and makes it transfer leadership to a node, or
/// to the one with the most complete log.
///
/// # Errors
/// There is no leader, its admin address is unknown, or the transfer failed or was not confirmed.
pub fn run(admin: &[String], to: Option<u64>) -> Result<ExitCode> {
    let found = with_wait_notice("an answer from the leader", || find_leader(admin))?;
    let (leader, address) = (found.status.id, found.admin);
    if to == Some(leader) {
        println!("node {leader} leads already");
        return Ok(ExitCode::SUCCESS);
    }
    let is_successor = |new: &u64| to.map_or(![0, leader].contains(new), |to| to == *new);
    let transfer = || {
        let doubt = match orders::send(&address, "transfer", &json!({ "to": to })) {
            Outcome::Done(answer) => match to.or_else(|| answer["leader"].as_u64().filter(is_successor)) {
                Some(new) => return Ok(new),
                None => "it did not name its successor".to_owned(),
            },
            Outcome::Refused(refusal) if refusal.reason.is_empty() && refusal.error.contains(LATE) => refusal.error,
            Outcome::Refused(refusal) | Outcome::NotNow(refusal) => {
                bail!("node {leader} did not transfer leadership: {}", refusal.error)
            }
            Outcome::UnderWay => "it is under way".to_owned(),
            Outcome::Unknown(doubt) => doubt,
        };
        await_leader(admin, is_successor).ok_or_else(|| {
            anyhow!("node {leader} at {address} did not confirm the transfer, which may still happen: {doubt}")
                .context(Advice("`ukehi status` shows the leader"))
        })
    };
    let new = with_wait_notice(&format!("another node to replace node {leader} as leader"), transfer)?;
    println!("node {new} has replaced node {leader} as leader");
    Ok(ExitCode::SUCCESS)
}

/// Waits a while for such a leader.
fn await_leader(admin: &[String], is_wanted: impl Fn(&u64) -> bool) -> Option<u64> {
    let begun = Instant::now();
    loop {
        let leader = find_leader(admin).ok().map(|leader| leader.status.id).filter(&is_wanted);
        if leader.is_some() || begun.elapsed() >= PATIENCE {
            return leader;
        }
        thread::sleep(PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::{RoleView, StatusView};
    use crate::cli::nodes::tests::{answering, status};

    #[test]
    fn a_transfer_without_a_definite_answer_is_looked_up() {
        let leads = |id| {
            let status = StatusView { leader: Some(id), ..status(id, RoleView::Leader) };
            ("200 OK", serde_json::to_string(&status).expect("a status is JSON"))
        };
        let late = ("409 Conflict", r#"{"error":"not in time","reason":"unknown-outcome"}"#.to_owned());
        run(&[answering(vec![leads(1), late, leads(2)])], Some(2)).expect("node 2 leads");
        let released =
            ("409 Conflict", r#"{"error":"it did not become leader within an election timeout"}"#.to_owned());
        run(&[answering(vec![leads(1), released, leads(2)])], Some(2)).expect("node 2 leads");
        let refused = ("409 Conflict", r#"{"error":"it is silent"}"#.to_owned());
        let error = run(&[answering(vec![leads(1), refused])], Some(2)).expect_err("it is refused");
        assert_eq!(error.to_string(), "node 1 did not transfer leadership: it is silent");
    }
}
