//! A real disk without syncs, which is full for any file beyond a few megabytes.

use std::fs::File;
use std::io;
use std::path::Path;

use milena_storage::disk::{DirectoryEntry, Disk, DiskSpace, OpenMode, RealDisk};

/// An input may name any position, and must not fill the machine's disk.
const MAX_FILE_BYTES: u64 = 16 << 20;

#[derive(Debug)]
pub struct ScratchDisk;

fn admit(end: u64) -> io::Result<()> {
    if end <= MAX_FILE_BYTES { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
}

impl Disk for ScratchDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        RealDisk.open(path, mode)
    }

    fn open_direct(&self, path: &Path) -> io::Result<File> {
        RealDisk.open(path, OpenMode::Write)
    }

    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
        admit(position.saturating_add(bytes.len() as u64))?;
        RealDisk.write_at(file, bytes, position)
    }

    fn allocate(&self, file: &File, _start: u64, end: u64) -> io::Result<()> {
        self.set_len(file, end.max(file.metadata()?.len()))
    }

    fn set_len(&self, file: &File, len: u64) -> io::Result<()> {
        admit(len)?;
        file.set_len(len)
    }

    fn sync_data(&self, _file: &File) -> io::Result<()> {
        Ok(())
    }

    fn sync_directory(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_all(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_file(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_directory(path)
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_directory(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirectoryEntry>> {
        RealDisk.list(path)
    }

    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>> {
        RealDisk.space(path)
    }
}
