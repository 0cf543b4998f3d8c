//! Small files beside the metadata log, with lines `key=value`. A crash leaves the old or the new
//! file.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use milena_runtime::system::blocking_calls::off_worker;
use milena_storage::RealDisk;
use milena_storage::disk::create_data_directory;
use milena_storage::state_files::StateFile;

/// Reads and parses a file; none if there is no such file.
///
/// # Errors
/// When it cannot be read or is damaged. The message for the latter ends with `advice`.
pub(super) fn read<T>(
    directory: &Path,
    (file, advice): (StateFile, &str),
    parse: impl FnOnce(&str) -> Option<T>,
) -> io::Result<Option<T>> {
    off_worker(|| {
        file.read(&RealDisk, directory, parse).map_err(|damaged| match damaged.cause.kind() {
            kind @ io::ErrorKind::InvalidData => {
                io::Error::new(kind, format!("{damaged}; {advice}"))
            }
            kind => io::Error::new(kind, damaged.to_string()),
        })
    })
}

fn with_path(directory: &Path, file: StateFile, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", file.path(directory).display()))
}

pub(super) fn value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let mut lines = text.lines().filter_map(|line| line.split_once('='));
    lines.find(|(name, _)| *name == key).map(|(_, value)| value)
}

/// Replaces a file, durably.
///
/// # Errors
/// When the write fails; the old file is then kept.
pub(super) fn replace(directory: &Path, file: StateFile, text: &str) -> io::Result<()> {
    off_worker(|| {
        create_data_directory(directory)
            .and_then(|()| file.replace(&RealDisk, directory, text))
            .map_err(|error| with_path(directory, file, &error))
    })
}

/// Removes a file, durably, if there is one.
pub(super) fn remove(directory: &Path, file: StateFile) -> io::Result<()> {
    off_worker(|| match fs::remove_file(file.path(directory)) {
        Ok(()) => File::open(directory)?.sync_all(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(with_path(directory, file, &error)),
    })
}
