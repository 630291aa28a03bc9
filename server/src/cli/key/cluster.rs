//! Keys of a running cluster: their versions on each node, and key rotation.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use comfy_table::{CellAlignment, Table, presets};

use crate::admin::{EncryptionView, RotateRequest, StatusView};
use crate::cli::Advice;
use crate::cli::nodes::{LeaderStatus, NodeAnswer, NodeOutcome, ask_all, find_leader};
use crate::cli::orders::{self, Outcome, Refusal};
use crate::cli::wait_notice::with_wait_notice;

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
    let now = change_key(admin, version, PATIENCE)?;
    println!(
        "new log entries are encrypted with version {now} of the key. Keep earlier versions: they are needed for older data \
         until `ukehi key list --admin` shows them as retirable on all nodes, and for backups \
         indefinitely"
    );
    Ok(ExitCode::SUCCESS)
}

/// Returns the new version.
fn change_key(admin: &[String], version: Option<u32>, patience: Duration) -> Result<u32> {
    let found = with_wait_notice("an answer from the leader", || find_leader(admin))?;
    let (leader, before, begun) = (found.status.id, in_use(&found.status), Instant::now());
    let is_wanted = |now: u32| Some(now) > before && version.is_none_or(|version| version == now);
    let unconfirmed =
        |why: &str| anyhow!("node {leader} did not confirm the change of the key, which may still happen: {why}");
    let change = || loop {
        let error = match orders::send(&found.admin, "keys/rotate", &RotateRequest { version }) {
            Outcome::Done(view) => {
                let view = serde_json::from_value::<EncryptionView>(view);
                return Ok(view.context("the answer has no encryption status")?.version);
            }
            Outcome::Refused(refusal) if comes_again(&refusal) && begun.elapsed() < patience => {
                thread::sleep(PAUSE);
                continue;
            }
            Outcome::Refused(refusal) | Outcome::NotNow(refusal) => return Err(refused(leader, &refusal)),
            Outcome::UnderWay => unconfirmed("its log names the nodes that it waits for").context(HAND_OUT_KEYS),
            Outcome::Unknown(doubt) => unconfirmed(&doubt).context(CHECK_VERSION),
        };
        return await_version(admin, is_wanted, patience).ok_or(error);
    };
    with_wait_notice("all voters to have this version of the key", change)
}

/// Whether the leader is new, or the nodes are reloading their keys, which may take longer than a request.
fn comes_again(refusal: &Refusal) -> bool {
    matches!(refusal.reason.as_str(), "key-not-held" | "keys-being-read" | "not-ready")
}

/// The error for the leader's refusal. Those without advice from here have their own.
fn refused(leader: u64, Refusal { reason, error }: &Refusal) -> anyhow::Error {
    let error = anyhow!("node {leader} did not change the key: {error}");
    let lacks_key = matches!(reason.as_str(), "key-not-held" | "keys-being-read" | "key-version-in-use");
    if lacks_key { error.context(HAND_OUT_KEYS) } else { error }
}

/// Waits until a leader encrypts with such a version, and has committed the log that it had by then.
fn await_version(admin: &[String], is_wanted: impl Fn(u32) -> bool, patience: Duration) -> Option<u32> {
    let (begun, mut last_in_term) = (Instant::now(), BTreeMap::new());
    loop {
        if let Ok(LeaderStatus { status, .. }) = find_leader(admin)
            && let Some(version) = in_use(&status).filter(|version| is_wanted(*version))
            && status.commit >= *last_in_term.entry(status.term).or_insert(status.last)
        {
            return Some(version);
        }
        if begun.elapsed() >= patience {
            return None;
        }
        thread::sleep(PAUSE);
    }
}

/// The version that a node encrypts with.
fn in_use(status: &StatusView) -> Option<u32> {
    Some(status.encryption.as_ref()?.version)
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
    use crate::admin::{ChainHead, RoleView};
    use crate::cli::nodes::tests::{answering, status};

    /// The status of a leader that encrypts with this version.
    fn leader_with(version: u32) -> (&'static str, String) {
        let head = ChainHead { index: 14, link: String::new() };
        let (held, fingerprints, retirable, sealed_by) = Default::default();
        let encryption =
            Some(EncryptionView { version, held, fingerprints, retirable, missing: None, head, sealed_by });
        let status = StatusView { encryption, ..status(1, RoleView::Leader) };
        ("200 OK", serde_json::to_string(&status).expect("it is JSON"))
    }

    /// The error of a rotation at a leader that sends these refusals.
    fn refused(refusals: &[(&'static str, &str)]) -> String {
        let refusals = refusals.iter().map(|(code, body)| (*code, (*body).to_owned()));
        let admin = [answering([leader_with(1)].into_iter().chain(refusals).collect())];
        format!("{:#}", change_key(&admin, None, PATIENCE).expect_err("it is refused"))
    }

    #[test]
    fn a_rotation_without_a_definite_answer_is_looked_up() {
        let rotate = |answer: &(&'static str, &str), then| {
            let admin = [answering(vec![leader_with(1), (answer.0, answer.1.to_owned()), leader_with(then)])];
            change_key(&admin, None, Duration::ZERO).map_err(|error| format!("{error:#}"))
        };
        for answer in [("503 Service Unavailable", r#"{"error":"node 2 takes over"}"#), ("202 Accepted", "{}")] {
            assert_eq!(rotate(&answer, 2), Ok(2));
            let words = rotate(&answer, 1).expect_err("the version is the old one");
            assert!(words.contains("may still happen") && !words.contains("did not change"), "{words}");
        }
    }

    #[test]
    fn a_change_of_the_leader_is_not_blamed_on_the_key_files() {
        for code in ["421 Misdirected Request", "409 Conflict"] {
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
