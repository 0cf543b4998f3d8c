//! Checks that a data directory can be used before anything is read from it. Otherwise a node
//! that cannot read its identity would take itself for a new one.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use milena_runtime::system::platform::read_proc;
use milena_storage::OpenDirectoryError;
use milena_storage::disk::create_data_directory;
use rustix::fs::Access;

/// Creates the directory if there is none, checks that the node may read and write it, and closes
/// it to other users.
pub(super) fn check_directory(path: &Path) -> Result<(), OpenDirectoryError> {
    let failed = |path: &Path, error| OpenDirectoryError::Io { path: path.to_owned(), error };
    let meta = path.join("meta.properties");
    if !meta.exists() {
        check_mounted(path).map_err(|error| failed(path, error))?;
    }
    create_data_directory(path).map_err(|error| failed(path, explain_conflict(path, error)))?;
    let access = rustix::fs::access(path, Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK);
    match access.map_err(io::Error::from) {
        // Other errors may come from a sandbox that denies the call itself.
        Err(error) if matches!(error.raw_os_error(), Some(EACCES | EROFS | EIO)) => {
            return Err(failed(path, error));
        }
        _ => {}
    }
    close_to_others(path);
    match File::open(&meta) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failed(&meta, error)),
        _ => Ok(()),
    }
}

/// The directory holds records and password hashes. One with the sticky bit, such as `/tmp`, is
/// shared on purpose, and only its owner can change a directory.
fn close_to_others(path: &Path) {
    const STICKY: u32 = 0o1000;
    const OF_OTHERS: u32 = 0o007;
    let Ok(mode) = fs::metadata(path).map(|it| it.permissions().mode() & 0o7777) else { return };
    if mode & OF_OTHERS != 0
        && mode & STICKY == 0
        && fs::set_permissions(path, Permissions::from_mode(mode & !OF_OTHERS)).is_ok()
    {
        info!(path = %path.display(), "closed the data directory to other users");
    }
}

const EACCES: i32 = rustix::io::Errno::ACCESS.raw_os_error();
const EROFS: i32 = rustix::io::Errno::ROFS.raw_os_error();
const EIO: i32 = rustix::io::Errno::IO.raw_os_error();

/// Returns advice for the operator on a data directory error.
pub(super) fn next_step(error: &io::Error) -> String {
    match error.kind() {
        ErrorKind::PermissionDenied => format!(
            "give the node's user (uid {}) permission to read and write it, or set log.dirs to \
             another directory",
            rustix::process::geteuid().as_raw()
        ),
        ErrorKind::ReadOnlyFilesystem => {
            "mount it read-write; if the kernel made it read-only, `dmesg` shows why".to_owned()
        }
        ErrorKind::NotADirectory => "set log.dirs to a directory".to_owned(),
        ErrorKind::NotFound => "mount its disk, or correct log.dirs".to_owned(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "free some space".to_owned(),
        _ => "check the disk, or replace it (docs/operate/disk-failures.md)".to_owned(),
    }
}

/// `mkdir` reports both a file and a dangling link as "File exists".
fn explain_conflict(path: &Path, error: io::Error) -> io::Error {
    if error.kind() != ErrorKind::AlreadyExists {
        return error;
    }
    let mut missing = path.ancestors().filter(|ancestor| !ancestor.exists());
    match missing.find_map(|ancestor| fs::read_link(ancestor).ok()) {
        Some(target) => {
            let cause = format!("a symbolic link leads to {}, which is missing", target.display());
            io::Error::new(ErrorKind::NotFound, cause)
        }
        None => rustix::io::Errno::NOTDIR.into(),
    }
}

/// An empty mount point looks like a replaced disk, and would fill the file system below it.
fn check_mounted(path: &Path) -> io::Result<()> {
    let (Ok(fstab), Some(mounts), Ok(path)) =
        (fs::read_to_string("/etc/fstab"), read_proc("self/mounts"), std::path::absolute(path))
    else {
        return Ok(());
    };
    let Some(point) = find_missing_mount(&path, &fstab, &mounts) else { return Ok(()) };
    let cause = format!("{} is listed in /etc/fstab but not mounted", point.display());
    Err(io::Error::new(ErrorKind::NotFound, cause))
}

/// The innermost mount point of `fstab` above a path, unless something is mounted there or between
/// it and the path.
fn find_missing_mount(path: &Path, fstab: &str, mounts: &str) -> Option<PathBuf> {
    let innermost = |table: &str| {
        let entries = table.lines().filter(|line| !line.trim_start().starts_with('#'));
        let points = entries.filter_map(|line| line.split_whitespace().nth(1));
        let points = points.map(|point| PathBuf::from(point.replace("\\040", " ")));
        points.filter(|point| path.starts_with(point)).max_by_key(|it| it.components().count())
    };
    // The kernel lists a mount point with its links resolved.
    let expected = innermost(fstab).filter(|point| {
        point.parent().is_some() && fs::canonicalize(point).ok().is_none_or(|real| real == *point)
    })?;
    let is_mounted = innermost(mounts).is_some_and(|mounted| mounted.starts_with(&expected));
    (!is_mounted).then_some(expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_of_fstab_that_is_absent_is_found() {
        let fstab = "/dev/a / ext4 defaults\n/dev/b /disk1 xfs defaults\n/dev/c /disk\\0402 xfs \
                     nofail\n#/dev/d /disk3 xfs defaults\n/dev/e none swap sw\n";
        let mounts = "/dev/a / ext4 rw 0 0\n/dev/b /disk1 xfs rw 0 0\n";
        let missing = |path: &str| find_missing_mount(Path::new(path), fstab, mounts);
        assert_eq!(missing("/disk 2/milena"), Some(PathBuf::from("/disk 2")));
        for path in ["/disk1/milena", "/disk3/milena", "/disk 22", "/var/lib/milena"] {
            assert_eq!(missing(path), None, "{path}");
        }
    }
}
