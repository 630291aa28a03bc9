//! Keys of a running cluster: their versions on each node, and key rotation.

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use comfy_table::{CellAlignment, Table, presets};
use ureq::http::StatusCode;

use crate::admin::{EncryptionView, RotateRequest, StatusView};
use crate::cli::Advice;
use crate::cli::nodes::{NodeAnswer, NodeOutcome, agent, ask_all, find_leader, in_words, reason, url};
use crate::cli::wait_notice::with_wait_notice;

/// Timeout for the leader's answer, which takes up to 8 s.
const ANSWER: Duration = Duration::from_secs(12);

/// Time limit for a rotation in progress, and for nodes to reload their keys: a key command may
/// take 10 s.
const PATIENCE: Duration = Duration::from_secs(12);

/// Interval at which the leader is asked again.
const PAUSE: Duration = Duration::from_millis(200);

/// What to do if nodes lack the new key.
const HAND_OUT_KEYS: Advice = Advice(
    "`ukehi key list --admin` shows each node's versions. Start voters that don't answer. After `ukehi key add-version`, \
     copy the new key file to all nodes. Where a systemd service passes it on, also run `sudo systemctl reload ukehi`, or \
     restart the service. Then try again",
);

/// What to do if the leader has changed or stopped during the request.
const CHECK_VERSION: Advice =
    Advice("`ukehi key list --admin` shows the version in use. If it is the old one, try again");

/// Prints a line for each node. Fails if a node does not answer or lacks a key.
pub(super) fn list(admin: &[String]) -> Result<ExitCode> {
    let answers = with_wait_notice(&format!("an answer from each of {}", admin.join(", ")), || ask_all(admin));
    println!("{}", table(&answers));
    let all_well =
        answers.iter().all(|answer| matches!(&answer.outcome, NodeOutcome::Status(status) if !lacks_key(status)));
    if let Some(sentence) = all_retirable(&answers) {
        println!("{sentence}");
    }
    Ok(if all_well { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Makes the leader encrypt with another version of the key, by default the latest, and waits until
/// this is committed.
pub(super) fn rotate(admin: &[String], version: Option<u32>) -> Result<ExitCode> {
    let found = with_wait_notice("an answer from the leader", || find_leader(admin))?;
    let (leader, address) = (found.status.id, found.admin);
    let agent = agent(ANSWER);
    let failed =
        |error: &ureq::Error| anyhow!("node {leader} at {address}: {}", in_words(error)).context(CHECK_VERSION);
    let before = in_use(admin, leader);
    let begun = Instant::now();
    let change = || loop {
        let request = agent.post(url(&address, "keys/rotate")).send_json(RotateRequest { version });
        let mut response = request.map_err(|error| failed(&error))?;
        let code = response.status();
        let body = response.body_mut().read_to_string().map_err(|error| failed(&error))?;
        match code.as_u16() {
            200 => {
                let view = serde_json::from_str::<EncryptionView>(&body);
                return Ok(view.context("the answer has no encryption status")?.version);
            }
            202 => return wait_for_change(admin, leader, before),
            // The leader is new, or the nodes are reloading their keys, which may take longer than a request.
            409 if comes_again(&body) && begun.elapsed() < PATIENCE => thread::sleep(PAUSE),
            _ => return Err(refusal(leader, code, &body)),
        }
    };
    let now = with_wait_notice("all voters to have this version of the key", change)?;
    println!(
        "new log entries are encrypted with version {now} of the key. Keep earlier versions: they are needed for older data \
         until `ukehi key list --admin` shows them as retirable on all nodes, and for backups \
         indefinitely"
    );
    Ok(ExitCode::SUCCESS)
}

/// Whether the request may succeed later.
fn comes_again(body: &str) -> bool {
    has_reason(body, &["key-not-held", "keys-being-read", "not-ready"])
}

fn has_reason(body: &str, reasons: &[&str]) -> bool {
    serde_json::from_str::<serde_json::Value>(body).is_ok_and(|body| reasons.iter().any(|it| body["reason"] == *it))
}

/// The error for the leader's refusal. Those without advice from here have their own.
fn refusal(leader: u64, code: StatusCode, body: &str) -> anyhow::Error {
    let why = reason(body).unwrap_or_else(|| format!("it answered {code}"));
    if matches!(code, StatusCode::MISDIRECTED_REQUEST | StatusCode::SERVICE_UNAVAILABLE) {
        return anyhow!("node {leader} did not confirm the change of the key: {why}").context(CHECK_VERSION);
    }
    let error = anyhow!("node {leader} did not change the key: {why}");
    let lacks_key = has_reason(body, &["key-not-held", "keys-being-read", "key-version-in-use"]);
    if lacks_key { error.context(HAND_OUT_KEYS) } else { error }
}

fn wait_for_change(admin: &[String], leader: u64, before: Option<u32>) -> Result<u32> {
    let begun = Instant::now();
    loop {
        match in_use(admin, leader) {
            Some(now) if Some(now) > before => return Ok(now),
            _ if begun.elapsed() < PATIENCE => thread::sleep(PAUSE),
            Some(_) => {
                let why = "its log names the nodes that lack the new version";
                return Err(anyhow!("node {leader} did not change the key: {why}").context(HAND_OUT_KEYS));
            }
            None => return Err(anyhow!("node {leader} no longer answers").context(CHECK_VERSION)),
        }
    }
}

/// The version that a node encrypts with.
fn in_use(admin: &[String], id: u64) -> Option<u32> {
    let answers = ask_all(admin);
    let mut statuses = answers.iter().filter_map(status);
    Some(statuses.find(|status| status.id == id)?.encryption.as_ref()?.version)
}

fn status(answer: &NodeAnswer) -> Option<&StatusView> {
    if let NodeOutcome::Status(status) = &answer.outcome { Some(status) } else { None }
}

fn lacks_key(status: &StatusView) -> bool {
    status.encryption.as_ref().is_some_and(|encryption| encryption.missing.is_some())
}

/// The versions that no node needs any more.
fn all_retirable(answers: &[NodeAnswer]) -> Option<String> {
    let views: Vec<_> = answers.iter().map(|answer| status(answer)?.encryption.as_ref()).collect::<Option<_>>()?;
    let (first, others) = views.split_first()?;
    let everywhere =
        |version: &&u32| others.iter().all(|view| view.retirable.contains(version) || !view.held.contains(version));
    let versions = list_of(&first.retirable.iter().filter(everywhere).copied().collect::<Vec<_>>());
    (!versions.is_empty()).then(|| {
        format!(
            "None of these nodes needs version {versions} any more. If these are all nodes of the cluster, remove \
            it from their key files, and keep a copy for backups"
        )
    })
}

fn table(answers: &[NodeAnswer]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::UTF8_HORIZONTAL_ONLY);
    table.set_header(["id", "in use", "held, with fingerprints", "retirable", "lacks", "chain ends at", "admin"]);
    for NodeAnswer { admin, outcome } in answers {
        table.add_row(match outcome {
            NodeOutcome::Status(StatusView { id, encryption: Some(view), .. }) => {
                let head = format!("{}:{}…", view.head.index, view.head.link.get(..16).unwrap_or_default());
                let lacks = view.missing.map(|version| version.to_string()).unwrap_or_default();
                [
                    id.to_string(),
                    view.version.to_string(),
                    held(view),
                    list_of(&view.retirable),
                    lacks,
                    head,
                    admin.clone(),
                ]
            }
            NodeOutcome::Status(status) => {
                [&status.id.to_string(), "not encrypted", "", "", "", "", admin].map(str::to_owned)
            }
            NodeOutcome::Failure { error } => ["-", error, "", "", "", "", admin].map(str::to_owned),
        });
    }
    if let Some(column) = table.column_mut(0) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table
}

/// The versions that a node has, each with its fingerprint, which nodes of 0.2.0 don't tell.
fn held(view: &EncryptionView) -> String {
    let named = |version| match view.fingerprints.get(version) {
        Some(fingerprint) => format!("{version}: {fingerprint}"),
        None => version.to_string(),
    };
    view.held.iter().map(named).collect::<Vec<_>>().join(", ")
}

fn list_of(versions: &[u32]) -> String {
    versions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::RoleView;
    use crate::cli::nodes::tests::{answering, status};

    /// The error of a rotation at a leader that sends these refusals.
    fn refused(refusals: &[(&'static str, &str)]) -> String {
        let state = ("200 OK", serde_json::to_string(&status(1, RoleView::Leader)).expect("it is JSON"));
        let refusals = refusals.iter().map(|(code, body)| (*code, (*body).to_owned()));
        let admin = [answering([state.clone(), state].into_iter().chain(refusals).collect())];
        format!("{:#}", rotate(&admin, None).expect_err("it is refused"))
    }

    #[test]
    fn a_change_of_the_leader_is_not_blamed_on_the_key_files() {
        for code in ["421 Misdirected Request", "503 Service Unavailable", "409 Conflict"] {
            let words = refused(&[(code, r#"{"error":"node 2 takes over"}"#)]);
            assert!(words.contains("node 2 takes over") && !words.contains("copy the new key file"), "{words}");
        }
    }

    #[test]
    fn a_new_leader_is_asked_again() {
        let not_ready = ("409 Conflict", r#"{"error":"not yet","reason":"not-ready"}"#);
        let words =
            refused(&[not_ready, ("409 Conflict", r#"{"error":"no newer version","reason":"key-version-in-use"}"#)]);
        assert!(words.contains("no newer version") && words.contains("copy the new key file"), "{words}");
    }
}
