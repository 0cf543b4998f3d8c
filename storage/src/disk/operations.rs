//! What storage asks of a disk.

use std::fmt;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file, to read.
    Read,
    /// An existing file, to read and write.
    Write,
    /// A new file, to read and write; it is an error if there is one already.
    CreateNew,
    /// A file to read and write, made or emptied.
    Replace,
}

/// One name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryEntry {
    /// The last part of its path. Names that are not UTF-8 are not listed.
    pub name: String,
    /// Whether it is a directory, or a symbolic link to one.
    pub is_directory: bool,
    /// Whether it is a symbolic link, which may lead nowhere.
    pub is_link: bool,
}

/// Space of a file system, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// All there is.
    pub total_bytes: u64,
    /// What is left for this process.
    pub usable_bytes: u64,
}

/// Space kept back for internal logs: this much, or a 64th of the file system if that is less.
const MAX_RESERVED_BYTES: u64 = 64 << 20;
/// What the largest batch takes where `max.message.bytes` is the default, and the step in which
/// its log grows.
const BATCH_BYTES: u64 = (1 << 20) + (128 << 10);

impl DiskSpace {
    /// Space that clients' records leave free, so that topics can be deleted on a full disk.
    #[must_use]
    pub fn reserved_bytes(&self) -> u64 {
        MAX_RESERVED_BYTES.min(self.total_bytes / 64)
    }

    /// Whether the disk is full for clients: a batch is refused that does not fit beside what is
    /// kept back, and taken as soon as it does.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.usable_bytes < self.reserved_bytes() + BATCH_BYTES
    }
}

/// Every change that storage makes to a disk passes through here, so that a test can make any of
/// them fail, or end the process after any of them. Files are real ones because they are mapped.
/// Reading needs no hook.
pub trait Disk: Send + Sync + fmt::Debug + 'static {
    /// Opens or makes a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File>;
    /// Writes all of `bytes` at a position.
    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()>;
    /// Writes both parts, one behind the other and in this order, from a position on.
    fn write_parts_at(&self, file: &File, parts: [&[u8]; 2], position: u64) -> io::Result<()> {
        self.write_at(file, parts[0], position)?;
        self.write_at(file, parts[1], position + parts[0].len() as u64)
    }
    /// Copies up to `len` bytes of a file to the same position in another; answers how many, which
    /// is none at the file's end. Where the file system can, both files share the blocks.
    fn copy_range(&self, from: &File, to: &File, position: u64, len: usize) -> io::Result<usize> {
        let mut bytes = vec![0; len];
        let count = from.read_at(&mut bytes, position)?;
        self.write_at(to, bytes.get(..count).unwrap_or_default(), position)?;
        Ok(count)
    }
    /// Gives the file real blocks, reading as zeros, up to `end`. A full disk is told here.
    fn allocate(&self, file: &File, start: u64, end: u64) -> io::Result<()>;
    /// Cuts or extends the file.
    fn set_len(&self, file: &File, len: u64) -> io::Result<()>;
    /// Returns when the file's bytes and length are on the medium (`fdatasync`).
    fn sync_data(&self, file: &File) -> io::Result<()>;
    /// Returns when the names of a directory are on the medium.
    fn sync_directory(&self, path: &Path) -> io::Result<()>;
    /// Returns when everything of the file system that holds `path` is on the medium (`syncfs`).
    /// Where the system does not offer that, or does not tell what was lost, it refuses the call.
    fn sync_all(&self, path: &Path) -> io::Result<()>;
    /// Renames over whatever has the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Removes a file that another thread may have removed already.
    ///
    /// # Errors
    /// As [`Disk::remove_file`], unless the file is missing.
    fn remove_if_present(&self, path: &Path) -> io::Result<()> {
        match self.remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
    /// Makes a directory; its parent must exist.
    fn create_directory(&self, path: &Path) -> io::Result<()>;
    /// Removes an empty directory.
    fn remove_directory(&self, path: &Path) -> io::Result<()>;
    /// The names in a directory, in no order.
    fn list(&self, path: &Path) -> io::Result<Vec<DirectoryEntry>>;
    /// Space of the file system that holds `path`; none where it has no limit or does not tell.
    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>>;
    /// Asked before `bytes` are copied into a map: how many of them may be copied. Fewer than all
    /// mean that the process ends in the middle of the copy.
    fn admit_mapped_write(&self, bytes: usize) -> usize {
        bytes
    }
}
