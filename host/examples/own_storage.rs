//! A custom journal instead of the built-in one: a single append-only file. It must not report
//! operations before they are durable, because the node acknowledges writes based on its reports.
//!
//! `cargo run --example own_storage`

use std::error::Error;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Sender};
use std::thread::{self, JoinHandle};

use amaters_cluster::persistence::OnDurable;
use amaters_cluster::wal::WalError;
use amaters_cluster::{
    DiskSnapshotStore, Operation, RaftConfig, RaftError, RaftNode, RaftPersistence, RaftResult, Ticket,
};

/// Operations that are made durable together, and the ticket with which this is reported.
type Submission = (Ticket, Vec<Operation>);

/// A file of records: `[length: u32][CRC-32: u32][operation]`.
struct FileJournal {
    path: PathBuf,
    /// Tells the node what is durable. `None` once the journal has been read, because the writing
    /// thread then owns it.
    on_durable: Option<OnDurable>,
    writer: Option<(Sender<Submission>, JoinHandle<()>)>,
}

impl RaftPersistence for FileJournal {
    fn recover(&mut self, visit: &mut dyn FnMut(Vec<Operation>) -> RaftResult<()>) -> RaftResult<()> {
        let (mut file, operations) = open_journal(&self.path).map_err(RaftError::storage)?;
        operations.into_iter().try_for_each(|operation| visit(vec![operation]))?;
        let mut on_durable = self.on_durable.take().expect("a journal is read once");
        let (sender, submissions) = mpsc::channel::<Submission>();
        let path = self.path.clone();
        let thread = thread::spawn(move || {
            for (ticket, operations) in submissions {
                let written = append(&mut file, &operations);
                let failed = |source| WalError::Io { action: "write", path: path.clone(), source };
                let is_last = written.is_err();
                on_durable(written.map(|()| ticket).map_err(failed));
                if is_last {
                    return; // the state of the file is unknown, so the node ends too
                }
            }
        });
        self.writer = Some((sender, thread));
        Ok(())
    }

    /// Called on the node's thread, so it must not wait for the disk.
    fn submit(&mut self, ticket: Ticket, operations: Vec<Operation>) {
        if let Some((sender, _)) = &self.writer {
            let _ = sender.send((ticket, operations)); // fails after an error, which has been reported
        }
    }

    fn lacks_space(&self) -> bool {
        false // in this example, a full disk ends the node
    }
}

impl Drop for FileJournal {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.writer.take() {
            drop(sender); // the thread first writes all submissions
            let _ = thread.join();
        }
    }
}

/// Reads the journal, and returns its operations and the open file.
fn open_journal(path: &Path) -> io::Result<(File, Vec<Operation>)> {
    let file = OpenOptions::new().create(true).append(true).read(true).open(path)?;
    let (bytes, mut operations) = (fs::read(path)?, Vec::new());
    let mut rest = &bytes[..];
    while let Some((operation, next)) = first_record(rest) {
        operations.push(operation);
        rest = next;
    }
    // A record torn by a crash was never reported, so it can be removed. (A production journal must
    // distinguish this from damage in the middle of the file.)
    file.set_len((bytes.len() - rest.len()) as u64)?;
    // Recovered operations count as durable, but so far the data and the file's name may be only in
    // memory.
    file.sync_all()?;
    File::open(path.parent().expect("a file is in a folder"))?.sync_all()?;
    Ok((file, operations))
}

fn append(file: &mut File, operations: &[Operation]) -> io::Result<()> {
    let mut records = Vec::new();
    for operation in operations {
        let operation = postcard::to_stdvec(operation).map_err(io::Error::other)?;
        let length = u32::try_from(operation.len()).map_err(io::Error::other)?;
        records.extend(length.to_le_bytes());
        records.extend(crc32fast::hash(&operation).to_le_bytes());
        records.extend(operation);
    }
    file.write_all(&records)?;
    file.sync_data() // it may be reported only after this
}

fn first_record(bytes: &[u8]) -> Option<(Operation, &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let (operation, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    let is_whole = crc32fast::hash(operation) == u32::from_le_bytes(*checksum);
    is_whole.then(|| Some((postcard::from_bytes(operation).ok()?, rest)))?
}

fn open(dir: &Path) -> RaftResult<RaftNode> {
    let (ledger, snapshots) = (dir.join("ledger"), dir.join("snapshots"));
    RaftNode::builder(RaftConfig::new(1, vec![1]))
        .storage(move |on_durable| {
            Ok(Box::new(FileJournal { path: ledger.clone(), on_durable: Some(on_durable), writer: None }))
        })
        .snapshots(move |on_report| {
            let store = DiskSnapshotStore::open(&snapshots, on_report);
            Ok(Box::new(store.map_err(RaftError::storage)?))
        })
        .start()
}

fn main() -> Result<(), Box<dyn Error>> {
    let dir = PathBuf::from(std::env::args().nth(1).unwrap_or_else(|| "own-storage".to_owned()));
    fs::create_dir_all(&dir)?;
    for _ in 0..2 {
        let node = open(&dir)?;
        node.propose("INCR starts")?;
        println!("started {} times", String::from_utf8_lossy(&node.query("GET starts")?));
        node.shutdown()?;
    }
    Ok(())
}
