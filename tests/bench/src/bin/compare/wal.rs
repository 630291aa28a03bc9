//! Measures the journal alone: appends relative to the disk's syncs, and the speed of reading.
//!
//! - *Append.* Entries of 128 bytes are submitted in two ways; what arrives during a sync forms the
//!   next group. In a *stream*, submissions arrive continuously, which shows how well the journal
//!   uses a disk. In *waves*, [`IN_FLIGHT`] submissions arrive whenever as many were reported, and
//!   form one group; the disk idles while the two threads wake each other. For comparison, the same
//!   number of bytes as in an average group is written to a preallocated file and synced, again and
//!   again. Both alternate in turns of [`TURN`], since the speed of a shared disk and CPU varies
//!   from second to second. The result is the ratio of syncs per second.
//! - *Replay.* A journal with one entry per record is read as at a start, with all checksums. This
//!   is compared with merely reading its files. In both cases, they are in the page cache.

use std::fs::{self, File};
use std::io::{Seek as _, SeekFrom, Write as _};
use std::path::Path;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use amaters_cluster::wal::{Body, OnDurable, WalError, WalOptions, WalReader, WalWriter};
use amaters_cluster_core::{GroupId, LogIndex, Operation, Ticket};
use anyhow::{Context as _, ensure};
use tempfile::TempDir;

use crate::{MachineInfo, MedianAndRange};

const GROUP: GroupId = GroupId(0);
const ENTRY_BYTES: usize = 128;
/// The number of submissions in a wave: they arrive together, once those of the previous wave are
/// durable.
const IN_FLIGHT: u64 = 128;
/// In a stream, this many submissions are followed by a pause that is shorter than a sync. If the
/// disk is slow, new ones wait while [`MOST_IN_FLIGHT`] are not durable yet.
const AT_ONCE: u64 = 32;
const PAUSE: Duration = Duration::from_micros(20);
const MOST_IN_FLIGHT: u64 = 4096;
/// The journal and a plain file are measured alternately, in turns of this duration.
const TURN: Duration = Duration::from_millis(100);
/// The bytes that the journal adds to each entry: 33 for the record, and 12 for its index and
/// count.
const RECORD_BYTES: u64 = 33 + 12;
const BLOCK_BYTES: usize = 4096;
/// The size of the plain file in bytes, which is also that of a journal segment.
const FILE_BYTES: u64 = 32 << 20;
/// The number of entries in the journal that is read.
const REPLAYED: u64 = 1_000_000;

/// How submissions arrive.
#[derive(Clone, Copy, Debug)]
enum SubmissionPattern {
    Stream,
    Waves,
}

pub(crate) fn measure(runs: u32, seconds: u32, home: &Path) -> anyhow::Result<()> {
    println!("the journal, on {}", MachineInfo::look());
    println!("entries of {ENTRY_BYTES} bytes, {seconds} s a run");
    for load in [SubmissionPattern::Stream, SubmissionPattern::Waves] {
        measure_appends(load, runs, Duration::from_secs(seconds.into()), home)?;
    }
    replay(home)?;
    println!("afterwards: {}", MachineInfo::look());
    Ok(())
}

fn measure_appends(load: SubmissionPattern, runs: u32, length: Duration, home: &Path) -> anyhow::Result<()> {
    match load {
        SubmissionPattern::Stream => println!("\nin a stream:\n"),
        SubmissionPattern::Waves => println!("\nin waves of {IN_FLIGHT}:\n"),
    }
    println!(
        "{:>3}  {:>12} {:>12} {:>12}   {:>12}   {:>6}",
        "run", "entries/s", "groups/s", "bytes/group", "fdatasync/s", "ratio"
    );
    let mut ratios = Vec::new();
    for run in 1..=runs {
        let (mut journal, mut rival) = (MeasuredJournal::open(home)?, PlainFile::open(home)?);
        while journal.time < length {
            journal.append(load)?;
            rival.write(journal.group_bytes())?;
        }
        let per_second = |count: u64, time: Duration| count as f64 / time.as_secs_f64();
        let (groups, alone) = (per_second(journal.groups, journal.time), per_second(rival.syncs, rival.time));
        let entries = per_second(journal.durable, journal.time);
        println!(
            "{run:>3}  {entries:>12.0} {groups:>12.0} {:>12}   {alone:>12.0}   {:>6.2}",
            journal.group_bytes(),
            groups / alone
        );
        ratios.push(groups / alone);
    }
    println!("\ngroups of the journal to fdatasync alone: {}", MedianAndRange::of(&mut ratios));
    Ok(())
}

type Reports = Receiver<Result<Ticket, WalError>>;

fn reporting() -> (OnDurable, Reports) {
    let (report, reports) = mpsc::channel();
    (Box::new(move |durable| drop(report.send(durable))), reports)
}

fn next(reports: &Reports) -> anyhow::Result<u64> {
    Ok(reports.recv().context("the journal's thread was lost")??.0)
}

fn submit(writer: &WalWriter, number: u64) {
    let entries = vec![b'x'; ENTRY_BYTES];
    writer.submit(GROUP, Ticket(number), &[Operation::Append { first: LogIndex(number), count: 1, entries }]);
}

/// A journal under test.
struct MeasuredJournal {
    writer: WalWriter,
    reports: Reports,
    submitted: u64,
    durable: u64,
    groups: u64,
    time: Duration,
    /// Removed after the journal is closed.
    _dir: TempDir,
}

impl MeasuredJournal {
    fn open(home: &Path) -> anyhow::Result<Self> {
        let dir = tempfile::Builder::new().prefix("journal-").tempdir_in(home)?;
        let (on_durable, reports) = reporting();
        let (writer, _) = WalWriter::open(dir.path(), &WalOptions::default(), on_durable, |_| Ok::<_, WalError>(()))?;
        Ok(Self { writer, reports, submitted: 0, durable: 0, groups: 0, time: Duration::ZERO, _dir: dir })
    }

    /// Submits entries for one [`TURN`], and waits until all of them are durable.
    fn append(&mut self, load: SubmissionPattern) -> anyhow::Result<()> {
        let began = Instant::now();
        while began.elapsed() < TURN {
            let until = match load {
                SubmissionPattern::Stream => (self.submitted + AT_ONCE).min(self.durable + MOST_IN_FLIGHT),
                SubmissionPattern::Waves => self.durable + IN_FLIGHT,
            };
            while self.submitted < until {
                self.submitted += 1;
                submit(&self.writer, self.submitted);
            }
            match load {
                SubmissionPattern::Stream => thread::sleep(PAUSE),
                SubmissionPattern::Waves => self.wait()?,
            }
            while let Ok(report) = self.reports.try_recv() {
                (self.durable, self.groups) = (report?.0, self.groups + 1);
            }
        }
        while self.durable < self.submitted {
            self.wait()?;
        }
        self.time += began.elapsed();
        Ok(())
    }

    fn wait(&mut self) -> anyhow::Result<()> {
        (self.durable, self.groups) = (next(&self.reports)?, self.groups + 1);
        Ok(())
    }

    /// Returns the average number of bytes in a group, which the journal writes and syncs at once.
    /// Rounds up to whole blocks, as the journal does.
    fn group_bytes(&self) -> usize {
        let bytes = self.durable * (ENTRY_BYTES as u64 + RECORD_BYTES) / self.groups.max(1);
        usize::try_from(bytes).unwrap_or(usize::MAX).next_multiple_of(BLOCK_BYTES)
    }
}

/// A file that is only written and synced.
struct PlainFile {
    file: File,
    at: u64,
    syncs: u64,
    time: Duration,
}

impl PlainFile {
    fn open(home: &Path) -> anyhow::Result<Self> {
        let mut file = tempfile::tempfile_in(home)?;
        fill(&mut file)?;
        Ok(Self { file, at: 0, syncs: 0, time: Duration::ZERO })
    }

    /// Writes and syncs `bytes` bytes again and again, for one turn.
    fn write(&mut self, bytes: usize) -> anyhow::Result<()> {
        let piece = vec![b'x'; bytes];
        let began = Instant::now();
        while began.elapsed() < TURN {
            if self.at + bytes as u64 > FILE_BYTES {
                self.at = 0;
            }
            self.file.seek(SeekFrom::Start(self.at))?;
            self.file.write_all(&piece)?;
            self.file.sync_data()?;
            self.at += bytes as u64;
            self.syncs += 1;
        }
        self.time += began.elapsed();
        Ok(())
    }
}

fn fill(file: &mut File) -> anyhow::Result<()> {
    let zeros = vec![0; 1 << 20];
    for _ in 0..FILE_BYTES >> 20 {
        file.write_all(&zeros)?;
    }
    Ok(file.sync_all()?)
}

fn replay(home: &Path) -> anyhow::Result<()> {
    let dir = tempfile::Builder::new().prefix("journal-").tempdir_in(home)?;
    let (on_durable, reports) = reporting();
    let (writer, _) = WalWriter::open(dir.path(), &WalOptions::default(), on_durable, |_| Ok::<_, WalError>(()))?;
    (1..=REPLAYED).for_each(|number| submit(&writer, number));
    while next(&reports)? < REPLAYED {}
    drop(writer);

    let (mut entries_per_second, mut of_reading) = (Vec::new(), Vec::new());
    for _ in 0..5 {
        let began = Instant::now();
        let mut entries = 0;
        WalReader::new(dir.path()).read(|located| {
            if let Body::Append { count, .. } = located.record.body {
                entries += u64::from(count);
            }
            Ok::<_, WalError>(())
        })?;
        let replayed = began.elapsed().as_secs_f64();
        ensure!(entries == REPLAYED, "{entries} entries were read of {REPLAYED}");
        let read = read_alone(dir.path())?;
        entries_per_second.push(entries as f64 / replayed);
        of_reading.push(read / replayed);
    }
    println!(
        "replay: {:.2} million entries a second; {} of reading the files alone",
        MedianAndRange::of(&mut entries_per_second).median / 1e6,
        MedianAndRange::of(&mut of_reading)
    );
    Ok(())
}

/// Reads all files in a directory without decoding them. Returns the time in seconds.
fn read_alone(dir: &Path) -> anyhow::Result<f64> {
    let began = Instant::now();
    for file in fs::read_dir(dir)? {
        std::hint::black_box(fs::read(file?.path())?);
    }
    Ok(began.elapsed().as_secs_f64())
}
