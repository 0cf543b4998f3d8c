//! A disk that reports steps, and runs out of space.
//!
//! Creating, growing, syncing, renaming and removing a segment or a log's directory are steps, and
//! so are the syncs of the write buffer, the sync journal and a directory with such a change.
//! Indexes and checkpoints are left out: they can be rebuilt, and change every second.

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_broker::server::DurabilityBug;
use milena_storage::Disk;
use milena_storage::disk::{DirectoryEntry, DiskSpace, MountIdentity, OpenMode};
use parking_lot::Mutex;

use super::counter::StepCounter;
use super::volume::{BLOCK_BYTES, Volume, is_segment, name_of};
use crate::disk::SimulatedDisk;

#[derive(Debug)]
pub(super) struct SteppedDisk {
    node: usize,
    disk: SimulatedDisk,
    volume: Arc<Volume>,
    counter: Arc<StepCounter>,
    /// The inodes of the files that hold records.
    record_files: Mutex<HashSet<u64>>,
    /// The inodes whose syncs a planted bug skips.
    unsyncable_files: Mutex<HashSet<u64>>,
    /// The directories in which a segment or a log has changed its name since their last sync.
    changed_directories: Mutex<HashSet<PathBuf>>,
}

impl SteppedDisk {
    pub(super) fn new(node: usize, volume: Arc<Volume>, counter: Arc<StepCounter>) -> Self {
        let disk = SimulatedDisk::new(volume.disk.clone(), None);
        let (record_files, unsyncable_files, changed_directories) = Default::default();
        Self { node, disk, volume, counter, record_files, unsyncable_files, changed_directories }
    }

    fn holds_records(&self, file: &File) -> io::Result<bool> {
        Ok(self.record_files.lock().contains(&file.metadata()?.ino()))
    }

    fn before_name_change(&self, path: &Path) {
        self.changed_directories.lock().extend(path.parent().map(Path::to_owned));
        self.counter.before_disk_operation(self.node);
    }
}

impl Disk for SteppedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        if is_segment(path) && matches!(mode, OpenMode::CreateNew | OpenMode::Replace) {
            self.before_name_change(path);
        }
        let file = self.disk.open(path, mode)?;
        let (inode, mut record_files) = (file.metadata()?.ino(), self.record_files.lock());
        let is_shared = ["write-buffer", "sync-journal"].map(|it| name_of(path).starts_with(it));
        if is_segment(path) || is_shared.contains(&true) {
            record_files.insert(inode);
        } else {
            record_files.remove(&inode);
        }
        if DurabilityBug::RepairNotSynced.is_planted() && name_of(path).ends_with(".log.repair") {
            self.unsyncable_files.lock().insert(inode);
        }
        Ok(file)
    }

    fn open_direct(&self, path: &Path) -> io::Result<File> {
        self.disk.open_direct(path)
    }

    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
        if self.holds_records(file)? {
            self.counter.note_write();
        }
        self.volume.admit_growth(file.metadata()?.len(), position + bytes.len() as u64)?;
        self.disk.write_at(file, bytes, position)
    }

    fn allocate(&self, file: &File, start: u64, end: u64) -> io::Result<()> {
        if self.holds_records(file)? {
            self.counter.before_disk_operation(self.node);
        }
        self.volume.admit_growth(file.metadata()?.len(), end)?;
        self.disk.allocate(file, start, end)
    }

    fn set_len(&self, file: &File, len: u64) -> io::Result<()> {
        self.disk.set_len(file, len)
    }

    fn sync_data(&self, file: &File) -> io::Result<()> {
        if self.unsyncable_files.lock().contains(&file.metadata()?.ino()) {
            return Ok(());
        }
        if self.holds_records(file)? {
            self.counter.before_disk_operation(self.node);
            if self.counter.is_listing() {
                self.volume.note_sync(file)?;
            }
        }
        self.disk.sync_data(file)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        if self.changed_directories.lock().remove(path) {
            self.counter.before_disk_operation(self.node);
        }
        self.disk.sync_directory(path)
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        for entry in self.list(path)? {
            let child = path.join(&entry.name);
            if entry.is_directory {
                self.sync_all(&child)?;
            } else {
                self.sync_data(&self.open(&child, OpenMode::Read)?)?;
            }
        }
        self.sync_directory(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if is_segment(from) || is_segment(to) || from.is_dir() {
            self.before_name_change(to);
        }
        self.disk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        if is_segment(path) {
            self.before_name_change(path);
        }
        self.disk.remove_file(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        if !path.exists() {
            self.before_name_change(path);
            self.volume.admit_growth(0, BLOCK_BYTES)?;
        }
        self.disk.create_directory(path)
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        self.before_name_change(path);
        self.disk.remove_directory(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirectoryEntry>> {
        self.disk.list(path)
    }

    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>> {
        let (space, free_bytes) = (self.disk.space(path)?, self.volume.free_bytes());
        Ok(space.map(|it| DiskSpace { usable_bytes: free_bytes.unwrap_or(it.usable_bytes), ..it }))
    }

    fn mount_identity(&self, path: &Path) -> Option<MountIdentity> {
        self.disk.mount_identity(path)
    }

    fn admit_mapped_write(&self, address: usize, bytes: usize) -> usize {
        self.counter.note_write();
        self.disk.admit_mapped_write(address, bytes)
    }
}
