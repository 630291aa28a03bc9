//! Real processes whose files grow, are compacted and get damaged, under load.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use redis::TypedCommands as _;
use ukehi_harness::damage::{flip_in_newest_snapshot, flip_in_wal, snapshots};
use ukehi_harness::load::{LoadSize, RunningWriters, write_many_entries};
use ukehi_harness::process::{Processes, said, ukehi, wait_until};

/// Small sizes, so that a test covers many snapshots and segments.
const SMALL: [&str; 2] = ["--snapshot-every-bytes", "256KiB"];
/// Like [`SMALL`], for nodes that repair themselves.
const REPAIRING: [&str; 4] = ["--snapshot-every-bytes", "256KiB", "--on-corruption", "repair"];

const SIZE: LoadSize = LoadSize { writers: 8, keys: 32, value: 4096 };
/// The pause of a writer after each request, since the tests mostly wait.
const PACE: Duration = Duration::from_millis(50);

const TAKEN: &str = "amaters_cluster_snapshots_taken_total";
const INSTALLED: &str = "amaters_cluster_snapshots_installed_total";
const REPAIRS: &str = "amaters_cluster_repairs_total";

/// Stops the writers, and reads all their keys back from each node.
fn nothing_is_lost(cluster: &Processes, load: RunningWriters) {
    let book = load.stop();
    cluster.settled();
    for node in cluster.nodes() {
        let lost = book.lost_at(node);
        assert!(
            lost.is_empty(),
            "{} of {} keys, the first of them: {:?}",
            lost.len(),
            book.keys(),
            &lost[..lost.len().min(5)]
        );
    }
}

fn metric(cluster: &Processes, id: u64, name: &str) -> f64 {
    cluster.node(id).metric(name).unwrap_or_default()
}

fn a_follower(cluster: &Processes) -> u64 {
    cluster.leader() % 3 + 1
}

#[test]
fn a_follower_with_a_damaged_journal_repairs_itself() {
    let mut cluster = Processes::start_with(3, &REPAIRING);
    let load = RunningWriters::start_paced(cluster.nodes(), SIZE, PACE);
    load.let_them_write(100);
    let damaged = a_follower(&cluster);
    cluster.kill(damaged);
    flip_in_wal(&cluster.data_dir(damaged), 0.5).expect("there is a journal to damage");
    load.let_them_write(100);

    cluster.restart(damaged);
    wait_until("it has repaired itself", || {
        let repaired =
            cluster.node(damaged).status().is_some_and(|status| !status.returning && status.leader.is_some());
        (repaired && metric(&cluster, damaged, REPAIRS) == 1.0).then_some(())
    });
    assert!(cluster.log(damaged).contains("is damaged at byte"), "it said what it repairs");
    load.let_them_write(100);

    // The repaired node's acknowledgements count again: the cluster needs it for a majority.
    cluster.kill(cluster.leader());
    load.let_them_write(100);
    let down = (1..=3).find(|id| !cluster.is_running(*id)).expect("one was killed");
    cluster.restart(down);
    nothing_is_lost(&cluster, load);
}

#[test]
fn by_default_a_node_with_a_damaged_journal_refuses_to_start() {
    let mut cluster = Processes::start_with(3, &SMALL);
    let load = RunningWriters::start_paced(cluster.nodes(), SIZE, PACE);
    load.let_them_write(100);
    let damaged = a_follower(&cluster);
    cluster.kill(damaged);
    let file = flip_in_wal(&cluster.data_dir(damaged), 0.5).expect("there is a journal to damage");
    let before = fs::read(&file).expect("it is there");
    cluster.restart(damaged);
    assert!(!cluster.ended(damaged).success(), "it does not start");
    let said = cluster.log(damaged);
    assert!(said.contains(&format!("{} is damaged at byte", file.display())), "{said}");
    assert!(fs::read(&file).expect("it is there") == before, "what is refused is not changed");

    load.let_them_write(100);
    cluster.set_flags(&REPAIRING);
    cluster.restart(damaged);
    nothing_is_lost(&cluster, load);
}

/// Kills nodes twelve times by default; `KILLS=50 cargo xtask test repeated_kills` does it more
/// often.
#[test]
fn repeated_kills_lose_nothing_and_leave_no_files() {
    /// The most bytes that a node may use on its disk: three snapshots of 1 MiB, one of them
    /// incomplete, and segments of 4 MiB, which contain the log since the oldest snapshot, or are
    /// prepared for later.
    const MOST: u64 = 32 << 20;
    const WRITES: u64 = 80;
    const SIZE: LoadSize = LoadSize { writers: 4, keys: 2, value: 32 << 10 };
    let kills = std::env::var("KILLS").map_or(12, |kills| kills.parse().expect("KILLS is a number"));
    // The files are the host's, and so many bytes take long to enter a sandbox that is not optimised.
    let flags = ["--snapshot-every-bytes", "1MiB", "--engine", "native"];
    let mut cluster = Processes::start_with(3, &flags);
    let load = RunningWriters::start_paced(cluster.nodes(), SIZE, PACE);
    let mut most = 0;
    for _ in 0..kills {
        load.let_them_write(WRITES);
        most = (1..=3).map(|id| cluster.disk_bytes(id)).fold(most, u64::max);
        let id = fastrand::u64(1..=3);
        cluster.kill(id);
        load.let_them_write(10);
        cluster.restart(id);
        wait_until("it is back", || cluster.node(id).status().filter(|status| status.leader.is_some()));
    }
    let written = load.acknowledged() * SIZE.value as u64;
    eprintln!(
        "{kills} kills, {} acknowledged, {} MiB written, at most {most} bytes on a disk",
        load.acknowledged(),
        written >> 20
    );
    assert!(written > MOST && most < MOST, "{written} bytes were written, and a node took {most} of its disk");
    nothing_is_lost(&cluster, load);
}

#[test]
fn a_node_behind_the_compacted_log_receives_a_snapshot() {
    let mut cluster = Processes::start_with(3, &SMALL);
    let load = RunningWriters::start_paced(cluster.nodes(), SIZE, PACE);
    load.let_them_write(100);
    let away = a_follower(&cluster);
    cluster.kill(away);
    // The leader has at least the entries that the node had when it was killed.
    let had = cluster.node(cluster.leader()).awaited_status().last;
    let others: Vec<u64> = (1..=3).filter(|id| *id != away).collect();
    write_many_entries(cluster.node(others[0]), "the others have let go of what it lacks", || {
        let gone = |id: &u64| cluster.node(*id).status().is_some_and(|status| status.first > had + 1);
        others.iter().all(gone)
    });

    cluster.restart(away);
    let installed = wait_until("it has got a snapshot", || {
        let status = cluster.node(away).status()?;
        let snapshot = status.snapshot?;
        (metric(&cluster, away, INSTALLED) >= 1.0 && status.first > had + 1).then_some(snapshot.index)
    });
    assert!(installed > had, "the snapshot goes to {installed}, and the node had at most {had}");
    nothing_is_lost(&cluster, load);
}

#[test]
fn a_node_falls_back_from_a_damaged_snapshot() {
    let mut cluster = Processes::start_with(3, &SMALL);
    let load = RunningWriters::start_paced(cluster.nodes(), SIZE, PACE);
    let damaged = a_follower(&cluster);
    wait_until("it has taken more snapshots than are kept", || (metric(&cluster, damaged, TAKEN) > 3.0).then_some(()));
    cluster.kill(damaged);
    let kept = snapshots(&cluster.data_dir(damaged));
    assert!(kept.len() >= 2, "{kept:?}");
    let newest = flip_in_newest_snapshot(&cluster.data_dir(damaged), 0.5).expect("there is one to damage");

    cluster.restart(damaged);
    wait_until("it is up", || cluster.node(damaged).status().filter(|status| status.leader.is_some()));
    assert!(newest.with_extension("snap.bad").exists(), "the damaged one was put aside");
    assert_eq!(metric(&cluster, damaged, REPAIRS), 0.0, "nobody else's help was needed");
    nothing_is_lost(&cluster, load);
}

/// Writes keys one by one.
fn set(cluster: &Processes, numbers: std::ops::Range<u32>) {
    let mut connection = cluster.node(cluster.leader()).connect();
    for n in numbers {
        connection.set(format!("key {n}"), format!("value {n}")).expect("a write");
    }
}

/// Returns those of the numbers whose key has its value at a node.
fn present(cluster: &Processes, node: u64, numbers: std::ops::Range<u32>) -> Vec<u32> {
    let mut connection = cluster.node(node).connect();
    numbers.filter(|n| connection.get(format!("key {n}")).expect("a read") == Some(format!("value {n}"))).collect()
}

#[test]
fn a_single_node_can_truncate_its_damaged_journal() {
    let flags = |policy| ["--snapshot-every-bytes", "0", "--on-corruption", policy];
    let mut cluster = Processes::start_with(1, &flags("repair"));
    set(&cluster, 0..60);
    cluster.kill(1);
    flip_in_wal(&cluster.data_dir(1), 0.5).expect("there is a journal to damage");
    cluster.restart(1);
    assert!(
        !cluster.ended(1).success() && cluster.log(1).contains("knows no other node that could repair it"),
        "{}",
        cluster.log(1)
    );

    cluster.set_flags(&flags("cut"));
    cluster.restart(1);
    cluster.leader();
    let kept = present(&cluster, 1, 0..60);
    assert!(!kept.is_empty() && kept.len() < 60, "half of the journal is lost: {} keys are there", kept.len());
    assert_eq!(
        kept,
        (0..kept.len()).map(|n| u32::try_from(n).expect("there are 60")).collect::<Vec<_>>(),
        "the first ones"
    );
    let log = cluster.log(1);
    assert!(
        log.contains("the journal was truncated, as configured")
            && log.contains("is damaged at byte")
            && log.contains("bytes are lost"),
        "{log}"
    );

    set(&cluster, 1000..1010);
    cluster.kill(1);
    cluster.set_flags(&flags("refuse"));
    cluster.restart(1);
    cluster.leader();
    assert_eq!(present(&cluster, 1, 0..60), kept);
    assert_eq!(present(&cluster, 1, 1000..1010).len(), 10, "it is a whole journal again");
}

/// The content of all files in a node's journal and snapshots, and of its identity.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let below =
        |name: &str| fs::read_dir(dir.join(name)).into_iter().flatten().map(|entry| entry.expect("it is there").path());
    let paths = below("wal").chain(below("snapshots")).chain([dir.join("identity")]);
    paths.map(|path| (path.clone(), fs::read(path).expect("it can be read"))).collect()
}

#[test]
fn a_damaged_node_can_run_read_only() {
    let mut cluster = Processes::start_with(3, &["--on-corruption", "read-only"]);
    set(&cluster, 0..60);
    cluster.settled();
    let damaged = a_follower(&cluster);
    cluster.kill(damaged);
    flip_in_wal(&cluster.data_dir(damaged), 0.5).expect("there is a journal to damage");
    let before = files(&cluster.data_dir(damaged));

    cluster.restart(damaged);
    let status = wait_until("it is up, and has read what is left", || {
        cluster.node(damaged).status().filter(|status| status.applied == status.last)
    });
    assert!(status.read_only.is_some_and(|reason| reason.contains("is damaged at byte")));
    assert!(metric(&cluster, damaged, "amaters_cluster_read_only") == 1.0 && cluster.log(damaged).contains("ALARM"));
    let mut connection = cluster.node(damaged).connect();
    for refused in [connection.set("key 0", "another value").map(drop), connection.get("key 0").map(drop)] {
        assert_eq!(refused.expect_err("it knows nothing for certain").code(), Some("READONLY"));
    }
    redis::cmd("READONLY").exec(&mut connection).expect("the connection takes what may be stale");
    let shown: Vec<_> =
        (0..60).filter(|n| connection.get(format!("key {n}")).expect("a read") == Some(format!("value {n}"))).collect();
    assert!(!shown.is_empty() && shown.len() < 60, "half of the journal is lost: {} keys are there", shown.len());
    assert!(shown.iter().copied().eq(0..shown.len()), "the first ones");

    set(&cluster, 60..70); // the other nodes still accept writes
    let others = cluster.node(cluster.leader()).awaited_status();
    assert!(
        others.peers.iter().any(|peer| peer.id == damaged && peer.match_index < others.commit),
        "it acknowledges nothing"
    );
    cluster.stop(damaged);
    assert!(files(&cluster.data_dir(damaged)) == before, "no file was changed");

    cluster.set_flags(&REPAIRING);
    cluster.restart(damaged);
    wait_until("it has repaired itself", || {
        cluster.node(damaged).status().filter(|status| !status.returning && status.leader.is_some())
    });
    assert_eq!(present(&cluster, damaged, 0..70).len(), 70);
}

#[test]
fn a_single_restored_node_cannot_repair_itself() {
    let old = Processes::start(1);
    set(&old, 0..50);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("backup");
    let (done, words) =
        said(ukehi().arg("backup").arg("--to").arg(&file).args(["--admin", &old.node(1).admin.to_string()]));
    assert!(done, "{words}");

    let restored = || {
        let mut new = Processes::restored(&file, &old.key_file());
        new.set_flags(&["--on-corruption", "repair"]);
        new
    };
    let damage = |cluster: &mut Processes| {
        set(cluster, 100..140);
        cluster.kill(1);
        flip_in_wal(&cluster.data_dir(1), 0.5).expect("there is a journal to damage");
        cluster.restart(1);
    };
    let mut alone = restored();
    damage(&mut alone);
    assert!(!alone.ended(1).success(), "nobody has what it lacks");
    assert!(alone.log(1).contains("knows no other node that could repair it"), "{}", alone.log(1));

    let mut three = restored();
    three.join(2);
    three.join(3);
    damage(&mut three);
    wait_until("it has repaired itself", || {
        let repaired = three.node(1).status().is_some_and(|status| !status.returning && status.leader.is_some());
        (repaired && metric(&three, 1, REPAIRS) == 1.0).then_some(())
    });
    assert_eq!(present(&three, 1, 100..140).len(), 40);
}

#[test]
fn inspection_shows_the_content_and_damage_of_snapshots() {
    let mut cluster = Processes::start_with(1, &SMALL);
    let load = RunningWriters::start_paced(cluster.nodes(), SIZE, PACE);
    wait_until("it has taken more snapshots than are kept", || (metric(&cluster, 1, TAKEN) > 3.0).then_some(()));
    drop(load.stop());
    cluster.stop(1);
    let dir = cluster.data_dir(1);
    let (whole, words) = said(ukehi().args(["snapshot", "inspect"]).arg(&dir));
    assert!(whole && words.contains("encrypted: add its keys"), "{words}");
    let inspect = |path: &std::path::Path| {
        said(ukehi().args(["snapshot", "inspect"]).arg(path).arg("--key-file").arg(cluster.key_file()))
    };
    let (whole, words) = inspect(&dir);
    let files = snapshots(&dir);
    assert!(whole && files.iter().all(|file| words.contains(&file.display().to_string())), "{words}");
    assert_eq!(words.matches("every checksum fits").count(), files.len(), "{words}");
    let newest = files.last().expect("some are kept");
    let (_, words) = inspect(newest);
    // The name begins with the hexadecimal index.
    let name = newest.file_stem().and_then(|name| name.to_str()).expect("a name");
    let index = u64::from_str_radix(name.split('-').next().expect("an index"), 16).expect("hexadecimal");
    let bytes = fs::metadata(newest).expect("it is there").len();
    for expected in [
        format!("up to entry {index} of term "),
        "members   1".to_owned(),
        " votes; ".to_owned(),
        format!("{bytes} bytes, "),
    ] {
        assert!(words.contains(&expected), "{expected} is missing: {words}");
    }
    flip_in_newest_snapshot(&dir, 0.5);
    let (whole, words) = inspect(&dir);
    assert!(!whole && words.matches("  damaged ").count() == 1, "{words}");
}
