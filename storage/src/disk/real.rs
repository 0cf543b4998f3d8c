//! The disk of the machine.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::unix::fs::{DirBuilderExt as _, FileExt, OpenOptionsExt as _};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::io::Errno;

use super::operations::{DirectoryEntry, Disk, DiskInodes, DiskSpace, OpenMode};
use super::platform;
use super::test_host::hide_usage_if_requested;
use super::unsupported::is_unsupported;

/// Other users have no access, because files contain client records and password hashes. Group
/// access is left to the umask, so that a backup can read them.
const FILE_MODE: u32 = 0o660;
/// The same for directories.
const DIRECTORY_MODE: u32 = 0o770;

/// A [`Disk`] backed by system calls, with fallbacks for those that the system lacks.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.read(true).mode(FILE_MODE);
        match mode {
            OpenMode::Read => &mut options,
            OpenMode::Write => options.write(true),
            OpenMode::CreateNew => options.write(true).create_new(true),
            OpenMode::Replace => options.write(true).create(true).truncate(true),
        };
        // Updating the access time can wait for the disk, even within `mmap`.
        match options.custom_flags(platform::NO_ACCESS_TIME).open(path) {
            // Only the file's owner may prevent it.
            Err(error) if error.raw_os_error() == Some(libc::EPERM) => {
                options.custom_flags(0).open(path)
            }
            opened => opened,
        }
    }

    fn open_direct(&self, path: &Path) -> io::Result<File> {
        platform::open_direct(path)
    }

    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
        file.write_all_at(bytes, position)
    }

    fn write_parts_at(&self, file: &File, parts: [&[u8]; 2], position: u64) -> io::Result<()> {
        let slices = parts.map(IoSlice::new);
        let written = match rustix::io::pwritev(file, &slices, position) {
            Err(Errno::INTR) => 0,
            written => written?,
        };
        // Short writes are rare; the remainder is written with plain writes.
        let mut start = position;
        let mut skipped = written;
        for part in parts {
            let left = part.get(skipped..).unwrap_or_default();
            skipped = skipped.saturating_sub(part.len());
            file.write_all_at(left, start + (part.len() - left.len()) as u64)?;
            start += part.len() as u64;
        }
        Ok(())
    }

    fn copy_range(&self, from: &File, to: &File, position: u64, len: usize) -> io::Result<usize> {
        match platform::copy_range(from, to, position, len) {
            // Not supported between these file systems.
            Err(error) if error == Errno::XDEV || is_unsupported(&error.into()) => {}
            Err(Errno::INTR) => {}
            copied => return Ok(copied?),
        }
        let mut bytes = vec![0; len];
        let count = from.read_at(&mut bytes, position)?;
        to.write_all_at(bytes.get(..count).unwrap_or_default(), position)?;
        Ok(count)
    }

    fn allocate(&self, file: &File, start: u64, end: u64) -> io::Result<()> {
        let len = end.saturating_sub(start);
        if len == 0 {
            return Ok(());
        }
        loop {
            match platform::allocate(file, start, len) {
                Ok(()) => return Ok(()),
                Err(Errno::INTR) => {}
                Err(error) if is_unsupported(&error.into()) => {
                    LACKS_FALLOCATE.store(true, Ordering::Relaxed);
                    return write_zeros(file, start, end);
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn set_len(&self, file: &File, len: u64) -> io::Result<()> {
        file.set_len(len)
    }

    fn sync_data(&self, file: &File) -> io::Result<()> {
        sync_data(file)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        match File::open(path)?.sync_all() {
            // Some network file systems persist directory entries themselves and do not support
            // this call.
            Err(error) if is_unsupported(&error) => Ok(()),
            synced => synced,
        }
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        self.sync_all_since_open(&File::open(path)?, path)
    }

    fn sync_all_since_open(&self, directory: &File, _path: &Path) -> io::Result<()> {
        platform::sync_file_system(directory)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        DirBuilder::new().mode(DIRECTORY_MODE).create(path)
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirectoryEntry>> {
        let mut entries = Vec::new();
        for entry in std::fs::read_dir(path)? {
            let entry = entry?;
            let kind = entry.file_type()?;
            let is_link = kind.is_symlink();
            let is_directory = kind.is_dir() || is_link && entry.path().is_dir();
            if let Ok(name) = entry.file_name().into_string() {
                entries.push(DirectoryEntry { name, is_directory, is_link });
            }
        }
        Ok(entries)
    }

    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>> {
        let space = match rustix::fs::statvfs(path) {
            Err(error) if is_unsupported(&error.into()) => return Ok(None),
            space => hide_usage_if_requested(space?),
        };
        // An unlimited in-memory file system reports no blocks.
        Ok((space.f_blocks > 0).then(|| DiskSpace {
            total_bytes: space.f_blocks.saturating_mul(space.f_frsize),
            usable_bytes: space.f_bavail.saturating_mul(space.f_frsize),
            withheld_bytes: space
                .f_bfree
                .saturating_sub(space.f_bavail)
                .saturating_mul(space.f_frsize),
        }))
    }

    fn inodes(&self, path: &Path) -> io::Result<Option<DiskInodes>> {
        let space = match rustix::fs::statvfs(path) {
            Err(error) if is_unsupported(&error.into()) => return Ok(None),
            space => hide_usage_if_requested(space?),
        };
        Ok((space.f_files > 0).then_some(DiskInodes { total: space.f_files, free: space.f_ffree }))
    }
}

/// Creates a data directory and its parents, without access for other users. Existing directories
/// are left unchanged.
pub fn create_data_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(path)
}

static LACKS_FALLOCATE: AtomicBool = AtomicBool::new(false);

/// Whether an allocation of this process had to write zeros, which must not overlap with appends.
pub(crate) fn allocates_by_writing() -> bool {
    LACKS_FALLOCATE.load(Ordering::Relaxed)
}

/// Allocates blocks by writing zeros, for file systems without `fallocate`. A network file system
/// may report a full disk only when the zeros are synced. Earlier writes are synced first, because
/// an error from that sync means data loss, not a full disk.
fn write_zeros(file: &File, start: u64, end: u64) -> io::Result<()> {
    static ZEROS: [u8; 64 << 10] = [0; 64 << 10];
    sync_data(file).map_err(|error| io::Error::other(format!("sync: {error}")))?;
    let mut position = start;
    while position < end {
        let left = usize::try_from(end - position).unwrap_or(usize::MAX);
        let zeros = ZEROS.get(..left).unwrap_or(&ZEROS);
        file.write_all_at(zeros, position)?;
        position += zeros.len() as u64;
    }
    sync_data(file)
}

fn sync_data(file: &File) -> io::Result<()> {
    match file.sync_data() {
        Err(error) if is_unsupported(&error) => file.sync_all(),
        synced => synced,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Files contain records and password hashes.
    #[test]
    fn other_users_have_no_access() {
        use std::os::unix::fs::PermissionsExt as _;
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("above/data");
        create_data_directory(&data).unwrap();
        create_data_directory(&data).unwrap();
        let (log, file) = (data.join("log"), data.join("log/file"));
        RealDisk.create_directory(&log).unwrap();
        RealDisk.open(&file, OpenMode::CreateNew).unwrap();
        RealDisk.open(&data.join("other"), OpenMode::Replace).unwrap();
        for path in [root.path().join("above"), data.clone(), log, file, data.join("other")] {
            let mode = std::fs::metadata(&path).unwrap().permissions().mode();
            assert_eq!((mode & 0o007, mode & 0o600), (0, 0o600), "{}: {mode:o}", path.display());
        }
    }

    /// A file system without `fallocate` would leave holes, which a full disk turns into a fault.
    #[test]
    fn zeros_give_a_file_its_blocks() {
        use std::os::unix::fs::MetadataExt;
        let directory = tempfile::tempdir().unwrap();
        let file = RealDisk.open(&directory.path().join("f"), OpenMode::CreateNew).unwrap();
        RealDisk.write_at(&file, b"kept", 0).unwrap();
        write_zeros(&file, 4, 200_001).unwrap();
        let metadata = file.metadata().unwrap();
        assert_eq!(metadata.len(), 200_001);
        assert!(metadata.blocks() * 512 >= 200_001);
        let mut bytes = vec![1; 200_001];
        file.read_exact_at(&mut bytes, 0).unwrap();
        assert_eq!(bytes.split_off(4), vec![0; 199_997]);
        assert_eq!(bytes, b"kept");
    }
}
