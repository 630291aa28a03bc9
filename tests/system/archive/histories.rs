//! Archives in which restored and recovered clusters have gone on writing.

use super::*;

/// Clusters of one node that follow each other, and share an archive and their keys.
struct Family {
    first: Processes,
    directory: tempfile::TempDir,
}

impl Family {
    /// Starts the first cluster, and backs it up with the key `old`.
    fn start() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir(directory.path().join("archive")).expect("a new directory");
        let this = Self { first: start(1, &directory.path().join("archive")), directory };
        let _: () = this.first.node(1).connect().set("old", 1).expect("a write");
        back_up(&this.first, &this.path("backup"));
        this
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Restores a backup with the archive, for a cluster with this name.
    fn restore(&self, backup: &str, name: &str, until: &str, flags: &[&str]) -> Result<Processes, String> {
        let mut new = Processes::prepare(1, &["--cluster", name]);
        new.set_encryption(&["--key-file", &self.first.key_file().display().to_string()]);
        let mut restore = restore_command(&self.path(backup), &[self.path("archive")], until, &new.data_dir(1));
        restore.args(["--cluster", name, "--from-cluster", "ukehi", "--key-file"]).arg(self.first.key_file());
        let (done, words) = said(restore.args(flags));
        if done { Ok(new) } else { Err(words) }
    }

    /// Starts a restored cluster with the common archive.
    fn go_on(&self, mut cluster: Processes, name: &str) -> Processes {
        cluster.set_flags(&["--cluster", name, "--archive", &self.path("archive").display().to_string()]);
        cluster.started()
    }

    /// The keys of a cluster that is restored from the first backup, along a history.
    fn keys_along(&self, cluster: &str, until: &str) -> Vec<String> {
        let new = self.restore("backup", "last", until, &["--follow", cluster]).expect("it can be followed").started();
        let mut keys: Vec<String> = new.node(1).connect().keys("*").expect("a read");
        keys.sort();
        keys
    }

    #[track_caller]
    fn refusal(&self, backup: &str, flags: &[&str]) -> String {
        self.restore(backup, "last", "latest", flags).err().expect("it is refused")
    }
}

fn id_of(cluster: &Processes) -> String {
    cluster.node(1).awaited_status().cluster_id
}

/// Writes a key, and stops the cluster, which archives all. Returns its id.
fn end_with(cluster: &mut Processes, key: &str) -> String {
    let id = id_of(cluster);
    let _: () = cluster.node(1).connect().set(key, 1).expect("a write");
    wait_for_archive(cluster.node(1));
    cluster.stop(1);
    id
}

#[test]
fn a_restore_follows_the_history_that_it_is_told_to() {
    let mut family = Family::start();
    let _: () = family.first.node(1).connect().set("archived", 1).expect("a write");
    let moment = next_second().to_string();
    next_second();
    cmd("FLUSHALL").exec(&mut family.first.node(1).connect()).expect("a mistake");
    back_up(&family.first, &family.path("late backup"));
    let first = end_with(&mut family.first, "abandoned");

    let mut second = family.go_on(family.restore("backup", "new", &moment, &[]).expect("there is one history"), "new");
    let restored = end_with(&mut second, "restored");
    let mut recover = ukehi();
    recover.arg("recover").arg(second.data_dir(1)).arg("--yes").arg("--key-file").arg(family.first.key_file());
    let (done, words) = said(&mut recover);
    assert!(done && words.contains("new backup"), "{words}");
    let recovered = end_with(&mut second.started(), "recovered");

    let words = family.refusal("backup", &[]);
    assert!([&first, &restored, &recovered].iter().all(|id| words.contains(&format!("--follow {id}"))), "{words}");
    assert_eq!(family.keys_along(&recovered, "latest"), ["archived", "old", "recovered", "restored"]);
    assert_eq!(family.keys_along(&first, "latest"), ["abandoned"]);
    assert_eq!(family.keys_along(&restored, &moment), ["archived", "old"]);
    family.restore("backup", "last", &moment, &[]).expect("there was one history at that time");

    assert!(family.refusal("late backup", &[]).contains("several lines of history"));
    assert!(family.refusal("late backup", &["--follow", &recovered]).contains("branched off before this backup"));
    assert!(family.refusal("backup", &["--follow", &"0".repeat(32)]).contains("have no entries of cluster"));

    // Version 0.2.1 has recorded no origins.
    fs::remove_file(family.path("archive").join(&restored).join("node-1/lineage")).expect("it was recorded");
    let words = family.refusal("backup", &[]);
    assert!(words.contains(&format!("don't show that cluster {restored} comes from")), "{words}");
}

#[test]
fn a_new_backup_leaves_earlier_histories_behind() {
    let mut family = Family::start();
    end_with(&mut family.first, "archived");
    let second = family.restore("backup", "ukehi", "latest", &[]).expect("there is one history");
    let mut second = family.go_on(second, "ukehi");
    back_up(&second, &family.path("new backup"));
    end_with(&mut second, "restored");
    let last = family.restore("new backup", "last", "latest", &[]).expect("the first history is older").started();
    assert_eq!(cmd("DBSIZE").query::<u32>(&mut last.node(1).connect()).expect("a read"), 3);
}
