//! The disk of a simulated node. It hides the size of the real file system and the order of its
//! directory entries, which differ between machines, and it implements the planted disk bugs.

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use milena_runtime::system::simulated_waits::{self, DiskWork};
use milena_storage::Disk;
use milena_storage::disk::{DirectoryEntry, DiskSpace, FaultDisk, MountIdentity, OpenMode};
use parking_lot::Mutex;

use crate::disk_speed::METADATA_DISK;
use crate::planted::PlantedBug;

/// The extension of a broker's second data directory.
pub(crate) const SECOND_DISK: &str = "second";
const DISK_BYTES: u64 = 4 << 30;

#[derive(Debug)]
pub struct SimulatedDisk {
    disk: FaultDisk,
    /// The disk of the second data directory.
    second: Option<FaultDisk>,
    /// Whether it only pretends to sync the metadata log.
    skips_metadata_syncs: bool,
    /// Whether it only pretends to replace the log start offset checkpoint.
    forgets_log_start: bool,
    /// Whether it reports the same kernel and mount after a power cut.
    hides_reboots: bool,
    /// The inodes of the files that are never synced.
    metadata: Mutex<HashSet<u64>>,
}

impl SimulatedDisk {
    pub fn new(disk: FaultDisk, bug: Option<PlantedBug>) -> Self {
        Self {
            disk,
            second: None,
            skips_metadata_syncs: bug == Some(PlantedBug::UnsyncedMetadataCounts),
            forgets_log_start: bug == Some(PlantedBug::DeletedRecordsComeBack),
            hides_reboots: bug == Some(PlantedBug::LossyRestartStaysInIsr),
            metadata: Mutex::default(),
        }
    }

    pub(crate) fn with_second(self, second: Option<FaultDisk>) -> Self {
        Self { second, ..self }
    }

    fn at(&self, path: &Path) -> &FaultDisk {
        let is_second = |path: &Path| path.extension().is_some_and(|it| it == SECOND_DISK);
        self.second.as_ref().filter(|_| path.ancestors().any(is_second)).unwrap_or(&self.disk)
    }

    fn of(&self, file: &File) -> io::Result<&FaultDisk> {
        if self.second.is_none() {
            return Ok(&self.disk);
        }
        Ok(self.at(&std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?))
    }
}

const LOG_START_FILES: [&str; 2] = ["log-start-offset-checkpoint", "milena-log-start"];

fn is_metadata(path: &Path) -> bool {
    path.components().any(|part| part.as_os_str() == "__cluster_metadata-0")
}

impl Disk for SimulatedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        let file = self.at(path).open(path, mode)?;
        if !self.skips_metadata_syncs {
            return Ok(file);
        }
        let inode = file.metadata()?.ino();
        let mut metadata = self.metadata.lock();
        if is_metadata(path) {
            metadata.insert(inode);
        } else {
            metadata.remove(&inode);
        }
        Ok(file)
    }

    fn open_direct(&self, path: &Path) -> io::Result<File> {
        self.at(path).open_direct(path)
    }

    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
        self.of(file)?.write_at(file, bytes, position)
    }

    fn allocate(&self, file: &File, start: u64, end: u64) -> io::Result<()> {
        self.of(file)?.allocate(file, start, end)
    }

    fn set_len(&self, file: &File, len: u64) -> io::Result<()> {
        self.of(file)?.set_len(file, len)
    }

    fn sync_data(&self, file: &File) -> io::Result<()> {
        if self.skips_metadata_syncs && self.metadata.lock().contains(&file.metadata()?.ino()) {
            return Ok(());
        }
        self.of(file)?.sync_data(file)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        if self.skips_metadata_syncs && is_metadata(path) {
            return Ok(());
        }
        self.at(path).sync_directory(path)
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        self.at(path).sync_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if self.forgets_log_start && LOG_START_FILES.iter().any(|name| to.ends_with(name)) {
            return self.at(from).remove_file(from);
        }
        self.at(from).rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.at(path).remove_file(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.at(path).create_directory(path)
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        self.at(path).remove_directory(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirectoryEntry>> {
        let mut entries = self.at(path).list(path)?;
        entries.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(entries)
    }

    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>> {
        let is_full = self.at(path).space(path)?.is_some_and(|space| space.usable_bytes == 0);
        let usable_bytes = if is_full { 0 } else { DISK_BYTES };
        Ok(Some(DiskSpace { total_bytes: DISK_BYTES, usable_bytes, withheld_bytes: 0 }))
    }

    fn mount_identity(&self, path: &Path) -> Option<MountIdentity> {
        if self.hides_reboots {
            let boot_id = "the-only-boot".to_owned();
            return Some(MountIdentity { boot_id, mount_id: Some(1), file_system_id: None });
        }
        self.at(path).mount_identity(path)
    }

    fn simulated_wait(&self, directory: &Path) -> Duration {
        if directory.extension().is_some_and(|extension| extension == METADATA_DISK) {
            return Duration::ZERO;
        }
        simulated_waits::duration(DiskWork::Check)
    }

    fn admit_mapped_write(&self, address: usize, bytes: usize) -> usize {
        // Finding the file of an address is slow, so the write is a step of both disks.
        let bytes = self.disk.admit_mapped_write(address, bytes);
        self.second.as_ref().map_or(bytes, |disk| disk.admit_mapped_write(address, bytes))
    }
}
