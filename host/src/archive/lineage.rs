//! Where a cluster's history has branched off from that of another one.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use amaters_cluster_core::{ClusterId, EntryId, Timestamp};
use serde::{Deserialize, Serialize};

use super::error::ArchiveError;
use crate::wal::disk::sync_dir;

/// The origin of a cluster that was made from the data of another one, like a timeline's history file
/// in PostgreSQL. It is stored in the data directory of the first node, which copies it to its archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The new cluster.
    #[serde(with = "hexadecimal")]
    pub cluster: ClusterId,
    /// Its name, on which its encryption depends.
    pub name: String,
    /// Whether its log is encrypted.
    pub sealed: bool,
    /// How it was made.
    pub made_by: Branching,
    /// The cluster whose data it began with.
    #[serde(with = "hexadecimal")]
    pub parent: ClusterId,
    /// The time of [`Self::last`].
    pub time: Timestamp,
    /// The last entry of the parent that it contains.
    pub last: EntryId,
}

/// How a cluster was made from another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Branching {
    /// From a backup, with [its own numbers](amaters_cluster_core::NewCluster::with_own_numbers).
    Restore,
    /// From a node's log, which it [continues](amaters_cluster_core::Node::bootstrap_from_log).
    Recovery,
}

impl Lineage {
    /// The name of the file.
    pub const FILE: &str = "lineage";

    /// Reads the file in a directory; `None` if there is none.
    ///
    /// # Errors
    /// The file can't be read, or is damaged.
    pub fn read(dir: &Path) -> Result<Option<Self>, ArchiveError> {
        let path = dir.join(Self::FILE);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(ArchiveError::io("read", &path))?,
        };
        Self::decode(&bytes).map(Some).ok_or(ArchiveError::Damaged { path, offset: 0 })
    }

    /// Writes the file in a directory, durably and as a whole.
    ///
    /// # Errors
    /// The directory can't be written.
    pub fn write(&self, dir: &Path) -> Result<(), ArchiveError> {
        let path = dir.join(Self::FILE);
        let write = || {
            let fields = toml::to_string(self).map_err(io::Error::other)?;
            let temporary = path.with_extension("tmp");
            let mut file = File::create(&temporary)?;
            file.write_all(format!("{}\n{fields}", first_line(&fields)).as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, &path)?;
            sync_dir(dir)
        };
        write().map_err(ArchiveError::io("write", &path))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (first, fields) = str::from_utf8(bytes).ok()?.split_once('\n')?;
        toml::from_str(fields).ok().filter(|_| first == first_line(fields))
    }
}

fn first_line(fields: &str) -> String {
    format!("# Ukehi lineage, format 1, crc {:08x}", crc32fast::hash(fields.as_bytes()))
}

/// Ids as they are in the names of directories.
mod hexadecimal {
    use amaters_cluster_core::ClusterId;
    use serde::{Deserialize as _, Deserializer, Serializer, de};

    pub(super) fn serialize<S: Serializer>(id: &ClusterId, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(id)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ClusterId, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use amaters_cluster_core::{LogIndex, Term};

    use super::*;

    const TEXT: &str = r#"# Ukehi lineage, format 1, crc 97cae897
cluster = "02020202020202020202020202020202"
name = "new"
sealed = true
made_by = "restore"
parent = "01010101010101010101010101010101"
time = 7000

[last]
term = 3
index = 40
"#;

    #[test]
    fn the_format_is_stable_and_any_flipped_bit_is_detected() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(Lineage::read(dir.path()).expect("it can be read"), None);
        let lineage = Lineage {
            cluster: ClusterId([2; 16]),
            name: "new".to_owned(),
            sealed: true,
            made_by: Branching::Restore,
            parent: ClusterId([1; 16]),
            time: Timestamp(7000),
            last: EntryId { term: Term(3), index: LogIndex(40) },
        };
        lineage.write(dir.path()).expect("it can be written");
        assert_eq!(fs::read_to_string(dir.path().join("lineage")).expect("it was written"), TEXT);
        assert_eq!(Lineage::read(dir.path()).expect("it is whole"), Some(lineage));
        for bit in 0..TEXT.len() * 8 {
            let mut flipped = TEXT.as_bytes().to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Lineage::decode(&flipped), None, "bit {bit}");
        }
    }
}
