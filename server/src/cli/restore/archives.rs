//! Finds the entries that follow a backup, in the archives of one or several nodes.

use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use amaters_cluster::archive::{Branching, Lineage};
use amaters_cluster_core::{ClusterId, DirectoryId, EntryId, LogIndex, Member, NewCluster, NodeId, Timestamp};
use anyhow::{Result, anyhow, ensure};

use super::histories::Histories;
use super::runs::{Contents, Damage, Run, TWO_LOGS};
use super::until::Until;
use crate::cli::Advice;

/// A part of an archive file that is replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) path: PathBuf,
    /// The last entry of the part. The file may go on after a gap, which another file fills.
    pub(super) last: LogIndex,
}

/// What is replayed to reach a time.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Earlier restores that are repeated first, each with the parts that lead to it.
    pub(super) restores: Vec<(Vec<Part>, Lineage)>,
    /// Parts with all further entries, in their order.
    pub(super) parts: Vec<Part>,
    /// Descriptions of damage that may hide later entries.
    pub(super) damaged: Vec<String>,
}

/// The last entry of a backup.
#[derive(Clone, Copy, Debug)]
pub(super) struct BackupEnd {
    pub(super) cluster: ClusterId,
    pub(super) last: EntryId,
    pub(super) time: Timestamp,
    pub(super) is_sealed: bool,
}

/// Finds all entries from a backup up to a time, along the history of the cluster `follow`.
///
/// # Errors
/// An archive can't be read, or lacks some of these entries; or the history is ambiguous. The error
/// names the possible times or clusters.
pub(super) fn plan(dirs: &[PathBuf], backup: &BackupEnd, follow: Option<ClusterId>, until: Until) -> Result<Plan> {
    if let Until::Time(time) = until
        && time < backup.time
    {
        return Err(anyhow!("the backup is from {}, and so later than {}", utc(backup.time), utc(time))
            .context(Advice("choose an earlier backup: an archive only leads forward")));
    }
    let histories = Histories::read(dirs, backup)?;
    let line = histories.line(follow, until)?;
    let (mut at, mut restores, mut parts) = (*backup, Vec::new(), Vec::new());
    let mut contents = read(&histories, &at)?;
    for lineage in line {
        let next = BackupEnd { cluster: lineage.cluster, ..at };
        let next = match lineage.made_by {
            Branching::Restore => BackupEnd { last: renumbered(lineage), time: lineage.time, ..next },
            Branching::Recovery => next,
        };
        let of_next = read(&histories, &next)?;
        let (last, time) = handover(lineage, &of_next.runs);
        if until.timestamp() < time {
            break;
        }
        parts.extend(choose_up_to(last, &contents, &at, lineage)?);
        (at, contents) = (next, of_next);
        match lineage.made_by {
            Branching::Restore => restores.push((std::mem::take(&mut parts), lineage.clone())),
            Branching::Recovery => (at.last.index, at.time) = (at.last.index.max(last), at.time.max(time)),
        }
    }
    let rest = choose(&contents.runs, &at, until, &contents.damaged)?;
    parts.extend(rest.parts);
    Ok(Plan { restores, parts, damaged: rest.damaged })
}

/// Reads what a cluster has archived after an entry, and checks that it is one log with that entry.
fn read(histories: &Histories, from: &BackupEnd) -> Result<Contents> {
    let contents = Contents::after(from.last.index, histories.files(from.cluster))?;
    contents.expect_one_log()?;
    if let Some(run) = contents.runs.iter().find(|run| run.last <= from.last.index && run.ended > from.time) {
        let path = run.path.display();
        return Err(anyhow!("{path} has another entry {} than the backup, and a newer one", run.last).context(TWO_LOGS));
    }
    Ok(contents)
}

/// The entry after which the log of a restored cluster begins.
fn renumbered(lineage: &Lineage) -> EntryId {
    let anyone = Member { id: NodeId(1), address: String::new() };
    NewCluster::of(lineage.cluster, anyone, DirectoryId::NONE).with_own_numbers().name_of(lineage.last)
}

/// The last entry that is taken from the parent's archive, and the time from which on the child's is
/// used. A recovered cluster has archived the end of its parent's log, too. That copy counts: the parent
/// may never have committed these entries.
fn handover(child: &Lineage, runs: &[Run]) -> (LogIndex, Timestamp) {
    let inherited = runs.iter().filter(|run| run.first <= child.last.index).min_by_key(|run| run.first);
    inherited.map_or((child.last.index, child.time), |run| (run.first.previous(), run.began))
}

/// Chooses the entries of a cluster up to `last`, after which its child goes on.
fn choose_up_to(last: LogIndex, contents: &Contents, from: &BackupEnd, child: &Lineage) -> Result<Vec<Part>> {
    let (mut parts, mut reached) = (Vec::new(), from.last.index);
    while reached < last {
        let run = following(&contents.runs, reached).ok_or_else(|| {
            let (missing, BackupEnd { cluster, .. }) = (reached.next(), from);
            anyhow!("entry {missing} of cluster {cluster} is missing, which leads to cluster {}", child.cluster)
                .context(ADD_ARCHIVES)
        })?;
        reached = run.last.min(last);
        parts.push(Part { path: run.path.clone(), last: reached });
    }
    Ok(parts)
}

/// The run that leads furthest from an entry. Where one ends, that of another node may go on.
fn following(runs: &[Run], last: LogIndex) -> Option<&Run> {
    runs.iter().filter(|run| run.first <= last.next() && run.last > last).max_by_key(|run| run.last)
}

const ADD_ARCHIVES: Advice =
    Advice("add the archives of the other nodes with further --archive, or use a later backup");

const LEAVE_OUT: Advice = Advice(
    "add the archives of the other nodes with further --archive. To do without the damaged file, move it out of the \
     archive, or set --until to a time",
);

/// Chooses runs that follow each other.
fn choose(runs: &[Run], backup: &BackupEnd, until: Until, damaged: &[Damage]) -> Result<Plan> {
    let (mut plan, mut last, mut ended) = (Plan::default(), backup.last.index, backup.time);
    while let Some(run) = following(runs, last) {
        plan.parts.push(Part { path: run.path.clone(), last: run.last });
        (last, ended) = (run.last, run.ended);
        if until.timestamp() < ended {
            return Ok(plan);
        }
    }
    let damaged = damaged.iter().filter(|damage| {
        if damage.hides_records {
            // Only the node's next file shows how far the unreadable one goes.
            return damage.next_file.is_none_or(|first| first > last.next());
        }
        // Usually a crash has torn the end, and another file has its entries.
        following(runs, damage.after.max(backup.last.index)).is_none()
    });
    let hides_records = damaged.clone().any(|damage| damage.hides_records);
    let damaged: Vec<_> = damaged.map(|damage| damage.description.clone()).collect();
    let reason = if damaged.is_empty() { String::new() } else { format!(" ({})", damaged.join("; ")) };
    let later = runs.iter().filter(|run| run.first > last).min_by_key(|run| run.first);
    let possible = format!("this backup and the archives restore any time from {} to {}", utc(backup.time), utc(ended));
    if let Some(later) = later
        && (until == Until::Latest || until.timestamp() > ended)
    {
        let (from, to) = (last.next(), later.first.previous());
        return Err(anyhow!(
            "entries {from} to {to} are missing{reason}, the next one is from {}: {possible}",
            utc(later.began)
        )
        .context(ADD_ARCHIVES));
    }
    match until {
        Until::Time(time) => ensure!(
            time <= ended,
            "the last archived entry is from {}, before {}{reason}: {possible}. Use `--until latest` for everything",
            utc(ended),
            utc(time)
        ),
        Until::Latest if hides_records => {
            return Err(anyhow!("any entries after {last} can't be read{reason}: {possible}").context(LEAVE_OUT));
        }
        Until::Latest => plan.damaged = damaged,
    }
    Ok(plan)
}

/// A time of the log, for people. It is exact, so that they can use it for `--until`.
pub(super) fn utc(time: Timestamp) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(time.0);
    humantime::format_rfc3339_millis(time).to_string()
}

#[cfg(test)]
mod tests {
    use amaters_cluster_core::Term;

    use super::*;

    const LAST: EntryId = EntryId { term: Term(1), index: LogIndex(10) };
    const BACKUP: BackupEnd =
        BackupEnd { cluster: ClusterId([1; 16]), last: LAST, time: Timestamp(10_000), is_sealed: false };

    /// Runs of entries whose times are their indexes, in seconds.
    fn runs(ranges: &[(u64, u64)]) -> Vec<Run> {
        let time = |index: u64| Timestamp(index * 1000);
        let run = |(number, &(first, last)): (usize, &(u64, u64))| Run {
            path: number.to_string().into(),
            first: LogIndex(first),
            last: LogIndex(last),
            began: time(first),
            ended: time(last),
            end: None,
        };
        ranges.iter().enumerate().map(run).collect()
    }

    fn chosen(ranges: &[(u64, u64)], until: Until) -> Result<String, String> {
        let plan = choose(&runs(ranges), &BACKUP, until, &[]).map_err(|error| format!("{error:#}"))?;
        Ok(plan.parts.iter().map(|part| part.path.display().to_string()).collect())
    }

    #[test]
    fn another_node_fills_a_gap() {
        let ranges = [(1, 20), (41, 60), (15, 45), (61, 70)];
        assert_eq!(chosen(&ranges, Until::Latest), Ok("0213".to_owned()));
        assert_eq!(chosen(&ranges, Until::Time(Timestamp(30_000))), Ok("02".to_owned()));
        assert_eq!(chosen(&ranges, Until::Time(Timestamp(10_000))), Ok("0".to_owned()));
    }

    #[test]
    fn gaps_are_never_skipped() {
        let ranges = [(1, 20), (41, 60)];
        assert_eq!(chosen(&ranges, Until::Time(Timestamp(20_000))), Ok("0".to_owned()));
        for until in [Until::Latest, Until::Time(Timestamp(21_000)), Until::Time(Timestamp(50_000))] {
            let refusal = chosen(&ranges, until).expect_err("entries are missing");
            assert!(refusal.contains("entries 21 to 40 are missing"), "{refusal}");
            assert!(
                refusal.contains("any time from 1970-01-01T00:00:10.000Z to 1970-01-01T00:00:20.000Z"),
                "{refusal}"
            );
        }
        let refusal = chosen(&[(12, 20)], Until::Latest).expect_err("an entry is missing");
        assert!(refusal.contains("entries 11 to 11 are missing"), "{refusal}");
    }

    #[test]
    fn times_outside_of_the_archive_are_refused() {
        let refusal = chosen(&[(1, 20)], Until::Time(Timestamp(20_001))).expect_err("it is later");
        let expected = "the last archived entry is from 1970-01-01T00:00:20.000Z, before 1970-01-01T00:00:20.001Z";
        assert!(refusal.contains(expected), "{refusal}");
        let refusal = plan(&[], &BACKUP, None, Until::Time(Timestamp(9_999))).expect_err("it is earlier");
        assert!(format!("{refusal:#}").contains("the backup is from 1970-01-01T00:00:10.000Z"), "{refusal:#}");
    }

    #[test]
    fn a_file_is_left_at_a_gap_and_used_again_after_it() {
        let mut runs = runs(&[(1, 20), (41, 60), (15, 45)]);
        runs[1].path = runs[0].path.clone();
        let plan = choose(&runs, &BACKUP, Until::Latest, &[]).expect("no entry is missing");
        let parts: Vec<_> = plan.parts.iter().map(|part| (part.path.display().to_string(), part.last.0)).collect();
        assert_eq!(parts, [("0".to_owned(), 20), ("2".to_owned(), 45), ("0".to_owned(), 60)]);
    }

    #[test]
    fn damage_is_named_if_no_other_file_has_the_rest() {
        let damaged = [(20, "replaced"), (60, "last"), (70, "unreadable")];
        let damaged = damaged.map(|(after, name)| Damage {
            after: LogIndex(after),
            hides_records: false,
            next_file: None,
            description: name.to_owned(),
        });
        let runs = runs(&[(1, 20), (21, 60)]);
        let plan = |until| choose(&runs, &BACKUP, until, &damaged);
        assert_eq!(plan(Until::Latest).expect("nothing is known to be missing").damaged, ["last", "unreadable"]);
        assert!(plan(Until::Time(Timestamp(30_000))).expect("all is there").damaged.is_empty());
        let refusal = plan(Until::Time(Timestamp(60_001))).expect_err("it is later").to_string();
        assert!(refusal.contains("(last; unreadable)"), "{refusal}");
    }

    #[test]
    fn an_unreadable_last_file_is_only_left_out_on_request() {
        let plan = |ranges, until| choose(&runs(ranges), &BACKUP, until, &[without_header(None)]);
        let refusal = plan(&[(1, 20)], Until::Latest).expect_err("it has later entries");
        assert!(format!("{refusal:#}").contains("after 20 can't be read (no header)"), "{refusal:#}");
        plan(&[(1, 20)], Until::Time(Timestamp(20_000))).expect("the time is before it");
        plan(&[(1, 30)], Until::Latest).expect_err("it may go further than another node's file");
    }

    #[test]
    fn an_unreadable_file_is_replaced_by_entries_up_to_the_next_one() {
        let plan = |last| choose(&runs(&[(1, last)]), &BACKUP, Until::Latest, &[without_header(Some(LogIndex(31)))]);
        plan(29).expect_err("it may have entry 30");
        assert!(plan(30).expect("another file has all its entries").damaged.is_empty());
    }

    /// A file that begins with entry 21.
    fn without_header(next_file: Option<LogIndex>) -> Damage {
        Damage { after: LogIndex(20), hides_records: true, next_file, description: "no header".to_owned() }
    }
}
