//! Keeps the table of addresses in a file of the data directory, for the next start.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use amaters_cluster_core::addresses::AddressTable;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::wal::disk::replace_file;

/// The pause after a failed write. The usual cause is a full disk.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The file, and the table that it has.
#[derive(Debug)]
pub(super) struct AddressFile {
    path: PathBuf,
    pub(super) stored: Option<AddressTable>,
}

impl AddressFile {
    /// Reads the file of a data directory. A node can start without it, so a damaged one counts as missing.
    pub(super) fn open(data_dir: &Path) -> Self {
        let path = data_dir.join("addresses");
        let stored = match read(&path) {
            Ok(table) => Some(table),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                let path = path.display();
                tracing::warn!("{path} can't be read ({error}): the peers' addresses are learned again");
                None
            }
        };
        Self { path, stored }
    }

    /// Writes each new table, until `stopped` resolves. Then it writes the last one.
    pub(super) async fn keep_up_to_date(
        mut self,
        mut tables: watch::Receiver<Option<AddressTable>>,
        stopped: impl Future<Output = ()>,
    ) {
        let mut stopped = std::pin::pin!(stopped);
        let (mut has_failed, mut is_last) = (false, false);
        loop {
            let table = tables.borrow_and_update().clone();
            let written = self.store(table).await;
            if let (Err(error), false) = (&written, has_failed) {
                let path = self.path.display();
                tracing::warn!("{path} can't be written ({error}): until it can, a restart forgets new addresses");
            }
            has_failed = written.is_err();
            if is_last {
                return;
            }
            tokio::select! {
                () = &mut stopped => is_last = true,
                Ok(()) = tables.changed() => {}
                () = sleep(RETRY_PAUSE), if has_failed => {}
            }
        }
    }

    async fn store(&mut self, table: Option<AddressTable>) -> io::Result<()> {
        let Some(table) = table.filter(|table| self.stored.as_ref() != Some(table)) else { return Ok(()) };
        let text = toml::to_string(&table).map_err(io::Error::other)?;
        let text = format!("# Where the other nodes are. The node writes this file.\n{text}");
        let path = self.path.clone();
        tokio::task::spawn_blocking(move || replace_file(&path, text.as_bytes())).await??;
        self.stored = Some(table);
        Ok(())
    }
}

fn read(path: &Path) -> io::Result<AddressTable> {
    toml::from_str(&fs::read_to_string(path)?).map_err(|error: toml::de::Error| io::Error::other(error.message()))
}
