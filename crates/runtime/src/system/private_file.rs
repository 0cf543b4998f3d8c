//! Files that only the user of the node may read.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use milena_storage::disk::create_data_directory;

use super::blocking_calls::{check_may_block, off_worker};

/// Replaces a file, durably. A crash leaves the old or the new one.
///
/// # Errors
/// When the write fails; the old file is then kept.
pub fn replace(path: &Path, text: &str) -> io::Result<()> {
    replace_bytes(path, text.as_bytes())
}

/// As [`replace`], for content that is not text.
///
/// # Errors
/// When the write fails; the old file is then kept.
pub fn replace_bytes(path: &Path, bytes: &[u8]) -> io::Result<()> {
    off_worker(|| {
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let directory = directory.unwrap_or(Path::new("."));
        create_data_directory(directory)?;
        // `authority.pem` and `authority.key` may be replaced at the same time.
        let temporary = path.with_added_extension("tmp");
        // A file left by a crash may have been created by another program, with other permissions.
        remove(&temporary)?;
        let mut file =
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        File::open(directory)?.sync_all()
    })
}

/// Whether every user of this machine can open files in a directory whose names they know.
pub fn is_open_to_all(directory: &Path) -> bool {
    check_may_block("read a state file");
    let may_pass = |path: &Path| {
        fs::metadata(path).is_ok_and(|metadata| metadata.permissions().mode() & 0o001 != 0)
    };
    directory.canonicalize().is_ok_and(|path| path.ancestors().all(may_pass))
}

/// Removes a file, if there is one.
pub fn remove(path: &Path) -> io::Result<()> {
    match off_worker(|| fs::remove_file(path)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_that_differ_in_their_extension_are_replaced_independently() {
        let root = tempfile::tempdir().unwrap();
        std::thread::scope(|scope| {
            for name in ["authority.pem", "authority.key"] {
                let path = root.path().join(name);
                scope.spawn(move || {
                    for _ in 0..20 {
                        replace(&path, name).unwrap();
                        assert_eq!(fs::read_to_string(&path).unwrap(), name);
                    }
                });
            }
        });
    }

    /// The warning about readable password hashes takes the parent directories into account.
    #[test]
    fn a_directory_is_open_if_all_above_it_are() {
        let root = tempfile::tempdir().unwrap();
        let log = root.path().join("log");
        fs::create_dir(&log).unwrap();
        let is_reachable = is_open_to_all(root.path().parent().unwrap());
        let set = |path: &Path, mode| {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        };
        for (above, own, is_open) in
            [(0o755, 0o755, true), (0o750, 0o755, false), (0o755, 0o750, false)]
        {
            set(root.path(), above);
            set(&log, own);
            assert_eq!(is_open_to_all(&log), is_open && is_reachable, "{above:o} {own:o}");
        }
    }
}
