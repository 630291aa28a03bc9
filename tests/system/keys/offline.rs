//! Offline verification of a node's files with its keys.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use amaters_cluster::wal::{Body, WalError, WalReader};
use redis::Commands;
use ukehi_harness::files::copy_directory;
use ukehi_harness::process::{Processes, said, ukehi};

/// The position of the journal's id in a segment header.
const JOURNAL: Range<usize> = 12..20;

/// Selects an offset within the range of a record, without its checksum.
type RecordOffset = fn(&Range<usize>) -> usize;

/// The offset of an append's links of the MAC chain in its record, after length, type, group,
/// sequence, `synced`, first index, count, and the encoding's version.
const LINKS_AT: usize = 4 + 1 + 8 + 8 + 8 + 8 + 4 + 1;

#[test]
fn a_forged_byte_with_a_valid_checksum_is_detected() {
    let mut one = Processes::start(1);
    let mut client = one.node(1).connect();
    for n in 0..20 {
        let () = client.set(format!("key {n}"), n).expect("acknowledged");
    }
    one.stop(1);
    let (dir, keys) = (one.data_dir(1), one.key_file());
    let (done, words) = verify(&dir, Some(&keys), &[]);
    assert!(done && words.contains("the chain is whole from its first entry on"), "{words}");
    let (done, words) = verify(&dir, None, &[]);
    assert!(done && words.contains("the MAC chain of the log was not verified"), "{words}");

    let (segment, record, index) = nth_append(&dir, 10);
    let whole = fs::read(&segment).expect("it is there");
    let places: [(RecordOffset, _); 3] = [
        (|record| record.end - 1, "does not match its tag"),
        (|record| record.end - 20, "does not match its tag"),
        (|record| record.start + LINKS_AT, "changed, moved, removed"),
    ];
    for (place, what) in places {
        fs::write(&segment, flipped(&whole, record, place)).expect("ours");
        let (done, words) = verify(&dir, None, &[]);
        assert!(done && words.starts_with("clean"), "checksums tell nothing of it: {words}");
        let (done, words) = verify(&dir, Some(&keys), &[]);
        assert!(
            !done
                && words.contains(&format!("entry {index}"))
                && words.contains("was modified")
                && words.contains(what),
            "{words}"
        );
        one.restart(1);
        assert_eq!(one.ended(1).code(), Some(3));
        assert!(one.log(1).contains(&format!("entries {index} to {index} don't match the chain")), "{}", one.log(1));
    }
    fs::write(&segment, whole).expect("ours");
    one.restart(1);
    one.leader();
}

#[test]
fn a_rollback_of_the_log_is_detected_with_a_recorded_chain_head() {
    let mut one = Processes::start(1);
    let () = one.node(1).connect().set("a", 1).expect("acknowledged");
    one.stop(1);
    let yesterday = one.data_dir(1).with_extension("yesterday");
    copy_directory(&one.data_dir(1), &yesterday);
    one.restart(1);
    one.leader();
    let () = one.node(1).connect().set("a", 2).expect("acknowledged");
    let head = one.node(1).status().and_then(|status| status.encryption).expect("it seals").head;
    one.stop(1);
    let noted = format!("{}:{}", head.index, head.link);
    let (keys, expected) = (one.key_file(), ["--expect-head", noted.as_str()]);
    let (done, words) = verify(&one.data_dir(1), Some(&keys), &expected);
    assert!(done && words.contains("and contains the recorded head") && words.contains(&noted), "{words}");
    let (done, words) = verify(&yesterday, Some(&keys), &[]);
    assert!(done, "by itself it is a genuine log: {words}");
    let (done, words) = verify(&yesterday, Some(&keys), &expected);
    assert!(!done && words.contains("it was truncated, or an older state was restored"), "{words}");
    let other = format!("{}:{}", head.index, "00".repeat(32));
    let (done, words) = verify(&one.data_dir(1), Some(&keys), &["--expect-head", &other]);
    assert!(!done && words.contains("differs from the recorded one"), "{words}");
    let (done, words) = verify(&one.data_dir(1), None, &expected);
    assert!(!done && words.contains("--key-file FILE"), "{words}");
}

#[test]
fn verification_with_wrong_or_missing_keys_fails() {
    let mut one = Processes::start(1);
    let () = one.node(1).connect().set("a", 1).expect("acknowledged");
    one.rotate_key();
    let old = one.key_file().with_file_name("old.keys");
    let text = fs::read_to_string(one.key_file()).expect("ours");
    let first: Vec<_> = text.lines().filter(|line| !line.starts_with("2 ")).collect();
    fs::copy(one.key_file(), &old).expect("ours");
    fs::write(&old, first.join("\n") + "\n").expect("ours");
    one.stop(1);
    let (done, words) = verify(&one.data_dir(1), Some(&old), &[]);
    assert!(!done && words.contains("version 2 of the log key is needed, and only 1 is available"), "{words}");
    let others = one.key_file().with_file_name("other.keys");
    let (made, _) = said(ukehi().args(["key", "generate", "--out"]).arg(&others));
    assert!(made);
    let (done, words) = verify(&one.data_dir(1), Some(&others), &[]);
    assert!(!done && words.contains("the journal was changed"), "{words}");
    let (done, words) = verify(&one.data_dir(1), Some(&one.key_file()), &[]);
    assert!(done && words.contains("with version 2 of the key"), "{words}");
}

/// The files are intact, so the message must not suggest deleting them.
#[test]
fn a_wrong_key_file_is_reported_and_can_be_corrected() {
    let mut one = Processes::start(1);
    let () = one.node(1).connect().set("a", 1).expect("acknowledged");
    one.stop(1);
    let other = one.key_file().with_file_name("other.keys");
    assert!(said(ukehi().args(["key", "generate", "--out"]).arg(&other)).0);
    one.set_encryption(&["--key-file", &other.display().to_string()]);
    one.restart(1);
    assert_eq!(one.ended(1).code(), Some(3));
    let log = one.log(1);
    let (compare, remove) = (log.find("compare the fingerprints"), log.find("remove the node from its cluster"));
    assert!(compare.is_some() && compare < remove, "{log}");
    one.set_encryption(&["--key-file", &one.key_file().display().to_string()]);
    one.restart(1);
    one.leader();
    let value: i32 = one.node(1).connect().get("a").expect("a read");
    assert_eq!(value, 1);
}

#[test]
fn snapshots_and_backups_require_the_keys() {
    let old = Processes::start(1);
    old.rotate_key();
    let mut client = old.node(1).connect();
    for n in 0..50 {
        let () = client.set(format!("key {n}"), n).expect("acknowledged");
    }
    let admin = old.node(1).admin.to_string();
    let backup = old.key_file().with_file_name("backup");
    let (done, words) = said(ukehi().args(["backup", "--admin", &admin, "--to"]).arg(&backup));
    assert!(done, "no keys are needed to copy what is sealed: {words}");
    let snapshots = |keys: &[&str]| said(ukehi().args(["snapshot", "verify"]).arg(old.data_dir(1)).args(keys));
    let key_file = old.key_file().display().to_string();
    let (done, words) = snapshots(&[]);
    assert!(done && words.contains("encrypted: add its keys"), "{words}");
    let (done, words) = snapshots(&["--key-file", &key_file]);
    assert!(done && words.contains("whole") && !words.contains("add its keys"), "{words}");

    let target = |name: &str| old.key_file().with_file_name(name);
    let restore = |target: &Path, arguments: &[&str]| {
        said(ukehi().arg("restore").arg("--from").arg(&backup).arg("--data-dir").arg(target).args(arguments))
    };
    let (done, words) = restore(&target("keyless"), &[]);
    assert!(!done && words.contains("it is encrypted") && words.contains("--key-file FILE"), "{words}");
    let (done, words) = restore(&target("named"), &["--key-file", &key_file, "--cluster", "new"]);
    assert!(!done && words.contains("does not match its tag") && words.contains("--from-cluster"), "{words}");
    let (done, words) =
        restore(&target("new"), &["--key-file", &key_file, "--cluster", "new", "--from-cluster", "ukehi"]);
    assert!(done && words.contains("encrypted with version 2 of the key"), "{words}");
    let (done, words) = verify(&target("new"), Some(Path::new(&key_file)), &[]);
    assert!(done && words.contains("the chain is whole from the snapshot up to entry"), "{words}");
}

fn verify(dir: &Path, keys: Option<&Path>, arguments: &[&str]) -> (bool, String) {
    let mut command = ukehi();
    command.args(["wal", "verify"]).arg(dir).args(arguments);
    if let Some(keys) = keys {
        command.arg("--key-file").arg(keys);
    }
    said(&mut command)
}

/// The segment, offset and index of the n-th append of one entry.
fn nth_append(data_dir: &Path, n: usize) -> (PathBuf, u64, u64) {
    let wal = data_dir.join("wal");
    let mut appends = Vec::new();
    let read = WalReader::new(&wal).read(|located| {
        if let Body::Append { first, count: 1, .. } = located.record.body {
            appends.push((wal.join(format!("{:016x}.wal", located.segment)), located.offset, first.0));
        }
        Ok::<_, WalError>(())
    });
    read.expect("the journal is whole");
    appends.swap_remove(n)
}

/// A copy of the segment with one changed bit in a record, and a recomputed checksum, which covers
/// the journal's id and the record.
fn flipped(segment: &[u8], record: u64, place: RecordOffset) -> Vec<u8> {
    let mut bytes = segment.to_vec();
    let at = usize::try_from(record).expect("it is in memory");
    let length = u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes")) as usize;
    let sum_at = at + length - 4;
    bytes[place(&(at..sum_at))] ^= 1;
    let sum = crc32fast::hash(&[&bytes[JOURNAL], &bytes[at..sum_at]].concat());
    bytes[sum_at..sum_at + 4].copy_from_slice(&sum.to_le_bytes());
    bytes
}
