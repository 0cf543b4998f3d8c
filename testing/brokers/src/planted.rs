//! Planted bugs that the checks must find. None of them changes the broker: each is an environment
//! that violates an assumption, or a client that receives more than it should. The code under test
//! is thus the code that ships.

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use milena_storage::Disk;
use milena_storage::disk::{DirectoryEntry, DiskSpace, FaultDisk, OpenMode};
use parking_lot::Mutex;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    /// Records that only the leader has are treated as acknowledged by the whole ISR.
    AcknowledgedByLeader,
    /// A node that restarts without its unsynced records claims to have lost nothing.
    LossyRestartStaysInIsr,
    /// Votes and metadata count although they are not on disk. A cluster survives this.
    UnsyncedMetadataCounts,
    /// Any live replica may become leader, regardless of its log.
    UncleanElections,
    /// Retries are appended as duplicates.
    RetriesWithoutSequences,
    /// Eligible leader replicas outside the ISR are not tracked (KIP-966).
    NobodyIsEligible,
    /// Leaders return open and aborted transactions to read-committed consumers.
    UndecidedIsVisible,
    /// The same for fetches from any replica, while ordinary consumers of leaders are unaffected.
    UndecidedAtFollowers,
    /// A restarted node serves deleted records.
    DeletedRecordsComeBack,
}

impl PlantedBug {
    pub const ALL: [Self; 9] = [
        Self::AcknowledgedByLeader,
        Self::LossyRestartStaysInIsr,
        Self::UnsyncedMetadataCounts,
        Self::UncleanElections,
        Self::RetriesWithoutSequences,
        Self::NobodyIsEligible,
        Self::UndecidedIsVisible,
        Self::UndecidedAtFollowers,
        Self::DeletedRecordsComeBack,
    ];

    /// Returns whether brokers tolerate the bug, so that no check can find it: a voter detects that
    /// it has lost metadata, and does not vote until it has caught up.
    #[must_use]
    pub fn is_survived(self) -> bool {
        self == Self::UnsyncedMetadataCounts
    }

    /// Returns a seed that exposes the bug quickly, or would if brokers did not tolerate it.
    #[must_use]
    pub fn revealing_seed(self) -> u64 {
        match self {
            Self::RetriesWithoutSequences
            | Self::UndecidedIsVisible
            | Self::UndecidedAtFollowers
            | Self::DeletedRecordsComeBack => 0,
            Self::AcknowledgedByLeader => 2,
            Self::NobodyIsEligible => 4,
            Self::LossyRestartStaysInIsr | Self::UncleanElections => 6,
            Self::UnsyncedMetadataCounts => 7,
        }
    }

    /// Returns a short description.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::AcknowledgedByLeader => "acknowledge before the high watermark",
            Self::LossyRestartStaysInIsr => "a lossy restart keeps its place",
            Self::UnsyncedMetadataCounts => "unsynced metadata counts",
            Self::UncleanElections => "whoever is there leads",
            Self::RetriesWithoutSequences => "retries without sequences",
            Self::NobodyIsEligible => "nobody is eligible outside of the ISR",
            Self::UndecidedIsVisible => "what is undecided is shown",
            Self::UndecidedAtFollowers => "followers show what is undecided",
            Self::DeletedRecordsComeBack => "what is deleted comes back",
        }
    }
}

/// Returns the disk that a node uses under the given bug.
pub(crate) fn disk(disk: &FaultDisk, bug: Option<PlantedBug>) -> Arc<dyn Disk> {
    match bug {
        Some(PlantedBug::UnsyncedMetadataCounts | PlantedBug::DeletedRecordsComeBack) => {
            let forgets_log_start = bug == Some(PlantedBug::DeletedRecordsComeBack);
            Arc::new(LyingDisk {
                disk: disk.clone(),
                forgets_log_start,
                metadata: Mutex::default(),
            })
        }
        _ => Arc::new(disk.clone()),
    }
}

/// A disk that only pretends to sync metadata or, with `forgets_log_start`, only pretends to
/// replace the log start offset checkpoint.
#[derive(Debug)]
struct LyingDisk {
    disk: FaultDisk,
    forgets_log_start: bool,
    /// The inodes of the metadata log's files.
    metadata: Mutex<HashSet<u64>>,
}

const LOG_START_FILES: [&str; 2] = ["log-start-offset-checkpoint", "milena-log-start"];

fn is_metadata(path: &Path) -> bool {
    path.components().any(|part| part.as_os_str() == "__cluster_metadata-0")
}

impl Disk for LyingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        let file = self.disk.open(path, mode)?;
        let inode = file.metadata()?.ino();
        let mut metadata = self.metadata.lock();
        if is_metadata(path) && !self.forgets_log_start {
            metadata.insert(inode);
        } else {
            metadata.remove(&inode);
        }
        Ok(file)
    }

    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
        self.disk.write_at(file, bytes, position)
    }

    fn allocate(&self, file: &File, start: u64, end: u64) -> io::Result<()> {
        self.disk.allocate(file, start, end)
    }

    fn set_len(&self, file: &File, len: u64) -> io::Result<()> {
        self.disk.set_len(file, len)
    }

    fn sync_data(&self, file: &File) -> io::Result<()> {
        if self.metadata.lock().contains(&file.metadata()?.ino()) {
            return Ok(());
        }
        self.disk.sync_data(file)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        if is_metadata(path) && !self.forgets_log_start {
            return Ok(());
        }
        self.disk.sync_directory(path)
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if self.forgets_log_start && LOG_START_FILES.iter().any(|name| to.ends_with(name)) {
            return self.disk.remove_file(from);
        }
        self.disk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.disk.create_directory(path)
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_directory(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirectoryEntry>> {
        self.disk.list(path)
    }

    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>> {
        self.disk.space(path)
    }

    fn admit_mapped_write(&self, bytes: usize) -> usize {
        self.disk.admit_mapped_write(bytes)
    }
}
