//! The system calls for files and directories.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::inode::{Inode, SECTOR, bad_sector, resize};
use super::{Call, FaultyDisk, State};
use crate::wal::disk::{Disk, DiskFile, FileContents};
use crate::wal::scan;

impl Disk for FaultyDisk {
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let state = self.call(Call::List)?;
        let inside = state.names.keys().filter(|path| path.parent() == Some(dir));
        Ok(inside.filter_map(|path| path.file_name()?.to_str().map(str::to_owned)).collect())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut state = self.call(Call::Read)?;
        if let Some(bytes) = state.stale.take() {
            return Ok(bytes);
        }
        let inode = *state.names.get(path).ok_or(ErrorKind::NotFound)?;
        let inode = &state.inodes[inode];
        inode.read(0..inode.shown.len())
    }

    fn read_readable(&self, path: &Path) -> io::Result<FileContents> {
        let mut state = self.call(Call::Read)?;
        let inode = *state.names.get(path).ok_or(ErrorKind::NotFound)?;
        let readable = state.inodes[inode].bad_sector.map(|sector| sector * SECTOR);
        let unreadable = readable.map(|_| bad_sector());
        let mut bytes = state.stale.take().unwrap_or_else(|| state.inodes[inode].shown.clone());
        bytes.truncate(readable.unwrap_or(usize::MAX));
        let used = scan::used(&bytes);
        Ok(FileContents { bytes, used, unreadable })
    }

    fn read_at(&self, path: &Path, offset: u64, max_bytes: usize) -> io::Result<Vec<u8>> {
        let state = self.call(Call::Read)?;
        let inode = &state.inodes[*state.names.get(path).ok_or(ErrorKind::NotFound)?];
        let start = usize::try_from(offset).expect("tests read small files").min(inode.shown.len());
        inode.read(start..inode.shown.len().min(start.saturating_add(max_bytes)))
    }

    fn size(&self, path: &Path) -> io::Result<u64> {
        let state = self.call(Call::Read)?;
        Ok(state.inodes[*state.names.get(path).ok_or(ErrorKind::NotFound)?].shown.len() as u64)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.wait_until_released(path);
        let inode = *self.call(Call::Open)?.names.get(path).ok_or(ErrorKind::NotFound)?;
        Ok(self.file(inode))
    }

    fn open_for_groups(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.open(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.wait_until_released(path);
        let mut state = self.call(Call::Create)?;
        if state.full {
            return Err(ErrorKind::StorageFull.into());
        }
        let inode = state.inodes.len();
        let fails = state.next_file_fails.take();
        state.inodes.push(Inode { fails, ..Inode::default() });
        state.names.insert(path.to_owned(), inode);
        drop(state);
        Ok(self.file(inode))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.call(Call::Rename)?;
        let inode = state.names.remove(from).ok_or(ErrorKind::NotFound)?;
        state.names.insert(to.to_owned(), inode);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.call(Call::Remove)?.names.remove(path).map(drop).ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.call(Call::SyncDir)?;
        let State { names, durable_names, .. } = &mut *state;
        durable_names.retain(|path, _| path.parent() != Some(dir));
        durable_names.extend(
            names.iter().filter(|(path, _)| path.parent() == Some(dir)).map(|(path, inode)| (path.clone(), *inode)),
        );
        Ok(())
    }

    fn room(&self, _dir: &Path) -> io::Result<u64> {
        Ok(if self.lock().full { 0 } else { u64::MAX })
    }
}

impl FaultyDisk {
    fn file(&self, inode: usize) -> Box<dyn DiskFile> {
        Box::new(FaultyFile { disk: self.clone(), inode })
    }
}

struct FaultyFile {
    disk: FaultyDisk,
    inode: usize,
}

impl DiskFile for FaultyFile {
    fn use_page_cache(&mut self) {}

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.disk.call(Call::Write)?;
        let start = usize::try_from(offset).expect("tests write small files");
        let end = start + bytes.len();
        if state.full && end > state.inodes[self.inode].shown.len() {
            return Err(ErrorKind::StorageFull.into());
        }
        let inode = &mut state.inodes[self.inode];
        if inode.fails == Some(Call::Write) {
            return Err(ErrorKind::Other.into());
        }
        if end > inode.shown.len() {
            resize(&mut inode.shown, end);
        }
        inode.shown[start..end].copy_from_slice(bytes);
        inode.bad_sector.take_if(|sector| (start..end).contains(&(*sector * SECTOR)));
        inode.dirty.push(start / SECTOR..end.div_ceil(SECTOR));
        Ok(())
    }

    fn set_len(&mut self, bytes: u64) -> io::Result<()> {
        let mut state = self.disk.call(Call::Write)?;
        let inode = &mut state.inodes[self.inode];
        let (before, bytes) = (inode.shown.len(), usize::try_from(bytes).expect("tests write small files"));
        if before != bytes {
            resize(&mut inode.shown, bytes);
            inode.dirty.push(before.min(bytes) / SECTOR..before.max(bytes).div_ceil(SECTOR));
        }
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        let mut state = self.disk.call(Call::Sync)?;
        let fault = state.fault.filter(|fault| fault.call == Call::Sync);
        state.fault.take_if(|fault| fault.call == Call::Sync && !fault.lasts);
        let inode = &mut state.inodes[self.inode];
        let dirty = std::mem::take(&mut inode.dirty);
        if let Some(fault) = fault {
            // As on Linux, the pages are now marked clean, although the disk lacks their content.
            return Err(fault.kind.into());
        }
        if inode.fails == Some(Call::Sync) {
            return Err(ErrorKind::Other.into());
        }
        for sectors in dirty.into_iter().filter(|sectors| !sectors.is_empty()) {
            inode.write_back(sectors);
        }
        Ok(())
    }
}
