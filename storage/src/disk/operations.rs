//! The disk operations that storage needs.

use std::fmt;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::mount_identity::MountIdentity;

/// A state file that exists but cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {cause}", path.display())]
pub struct DamagedFile {
    pub path: PathBuf,
    /// Of the kind `InvalidData` if the file could be read.
    pub cause: io::Error,
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file, to read.
    Read,
    /// An existing file, to read and write.
    Write,
    /// A new file, for reading and writing. Fails if the file exists.
    CreateNew,
    /// A file for reading and writing, created or truncated.
    Replace,
}

/// One name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryEntry {
    /// The last part of its path. Names that are not UTF-8 are not listed.
    pub name: String,
    /// Whether it is a directory, or a symbolic link to one.
    pub is_directory: bool,
    /// Whether it is a symbolic link, which may be dangling.
    pub is_link: bool,
}

/// Space of a file system, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    pub total_bytes: u64,
    /// The space available to this process.
    pub usable_bytes: u64,
    /// Free space that the file system keeps for privileged users.
    pub withheld_bytes: u64,
}

/// The inodes of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskInodes {
    pub total: u64,
    pub free: u64,
}

/// The space that records leave free: this much, or a 64th of the file system if that is less.
const MAX_RESERVED_BYTES: u64 = 64 << 20;
/// The space for the largest batch at the default `max.message.bytes`, plus one growth step of its
/// log.
pub(crate) const BATCH_BYTES: u64 = (1 << 20) + (128 << 10);

impl DiskSpace {
    /// Returns the used and the usable space together, from which `df` computes its percentage.
    pub fn capacity_bytes(&self) -> u64 {
        self.total_bytes.saturating_sub(self.withheld_bytes)
    }

    /// Returns the space that client records may not use, so that topics can be deleted on a full
    /// disk.
    pub fn reserved_bytes(&self) -> u64 {
        MAX_RESERVED_BYTES.min(self.total_bytes / 64)
    }

    /// Returns whether a large batch does not fit outside the reserved space. This is an estimate
    /// for nodes that report only their free bytes: [`DirectorySpace`](crate::DirectorySpace) has
    /// the state of a directory.
    pub fn is_full(&self) -> bool {
        self.usable_bytes < self.reserved_bytes() + BATCH_BYTES
    }
}

/// Every change that storage makes to a disk goes through this trait, so that a test can fail any
/// of them or crash the process after any of them. Files are real, because they are mapped. Reads
/// need no hook.
pub trait Disk: Send + Sync + fmt::Debug + 'static {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File>;
    /// Opens an existing file for aligned writes that bypass the page cache. Fails as unsupported
    /// unless the file system keeps them coherent with its mappings.
    fn open_direct(&self, _path: &Path) -> io::Result<File> {
        Err(rustix::io::Errno::OPNOTSUPP.into())
    }
    /// Writes all of `bytes` at a position.
    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()>;
    /// Writes both parts consecutively and in order, starting at a position.
    fn write_parts_at(&self, file: &File, parts: [&[u8]; 2], position: u64) -> io::Result<()> {
        self.write_at(file, parts[0], position)?;
        self.write_at(file, parts[1], position + parts[0].len() as u64)
    }
    /// Copies up to `len` bytes of a file to the same position in another. Returns the number
    /// copied, which is 0 at the end of the file. Both files share the blocks if the file system
    /// supports it.
    fn copy_range(&self, from: &File, to: &File, position: u64, len: usize) -> io::Result<usize> {
        let mut bytes = vec![0; len];
        let count = from.read_at(&mut bytes, position)?;
        self.write_at(to, bytes.get(..count).unwrap_or_default(), position)?;
        Ok(count)
    }
    /// Allocates zero-filled blocks up to `end`. A full disk is reported here.
    fn allocate(&self, file: &File, start: u64, end: u64) -> io::Result<()>;
    /// Truncates or extends the file.
    fn set_len(&self, file: &File, len: u64) -> io::Result<()>;
    /// Makes the file's contents and length durable (`fdatasync`).
    fn sync_data(&self, file: &File) -> io::Result<()>;
    /// Makes the entries of a directory durable.
    fn sync_directory(&self, path: &Path) -> io::Result<()>;
    /// Makes the whole file system that holds `path` durable (`syncfs`). Fails as unsupported if
    /// the system lacks the call or does not report write errors through it.
    fn sync_all(&self, path: &Path) -> io::Result<()>;
    /// As [`Self::sync_all`], and fails if any write has failed since `directory` was opened as
    /// `path`. A new descriptor misses an error that the kernel has reported to another one.
    fn sync_all_since_open(&self, _directory: &File, path: &Path) -> io::Result<()> {
        self.sync_all(path)
    }
    /// Renames a file or directory, replacing the target.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Removes a file that another thread may have removed already.
    fn remove_if_present(&self, path: &Path) -> io::Result<()> {
        match self.remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
    /// Creates a directory; its parent must exist.
    fn create_directory(&self, path: &Path) -> io::Result<()>;
    /// Removes an empty directory.
    fn remove_directory(&self, path: &Path) -> io::Result<()>;
    /// Lists the entries of a directory, in arbitrary order.
    fn list(&self, path: &Path) -> io::Result<Vec<DirectoryEntry>>;
    /// Returns the space of the file system that holds `path`, or `None` if it is unlimited or not
    /// reported.
    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>>;
    /// Returns the inodes of that file system, or `None` if they are unlimited or not reported.
    fn inodes(&self, _path: &Path) -> io::Result<Option<DiskInodes>> {
        Ok(None)
    }
    /// Returns the kernel, mount and file system that hold `path`, or `None` if they are hidden.
    fn mount_identity(&self, path: &Path) -> Option<MountIdentity> {
        MountIdentity::of(path)
    }
    /// In a simulation: whether the maps of a file and its system calls use the same pages.
    fn simulated_unified_cache(&self) -> Option<bool> {
        None
    }
    /// In a simulation, whose calls take no time: how long a sync in `directory` takes, or how long
    /// the directory has hung.
    fn simulated_wait(&self, _directory: &Path) -> Duration {
        Duration::ZERO
    }
    /// Called when a state file is found damaged, so that the operator can be notified.
    fn report_damaged_file(&self, _file: &DamagedFile) {}
    /// Called before `bytes` are copied into the mapping that contains `address`. Returns how many
    /// may be copied; fewer than all simulates a crash in the middle of the copy.
    fn admit_mapped_write(&self, _address: usize, bytes: usize) -> usize {
        bytes
    }
}
