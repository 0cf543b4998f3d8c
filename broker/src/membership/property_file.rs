//! Small files beside the metadata log, with lines `key=value`. A crash leaves the old or the new
//! file.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use milena_storage::disk::create_data_directory;

/// The text of a file; none if there is no such file.
///
/// # Errors
/// When it cannot be read.
pub(super) fn read(directory: &Path, name: &str) -> io::Result<Option<String>> {
    match milena_auth::text::read(directory.join(name)) {
        Ok(text) => Ok(Some(text)),
        // Errors of the directory itself are reported when it is opened.
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) =>
        {
            Ok(None)
        }
        Err(error) => Err(with_path(directory, name, &error)),
    }
}

fn with_path(directory: &Path, name: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", directory.join(name).display()))
}

/// The value of a key.
pub(super) fn value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let mut lines = text.lines().filter_map(|line| line.split_once('='));
    lines.find(|(name, _)| *name == key).map(|(_, value)| value)
}

/// Replaces a file, durably.
///
/// # Errors
/// When the write fails; the old file is then kept.
pub(super) fn replace(directory: &Path, name: &str, text: &str) -> io::Result<()> {
    write_and_rename(directory, name, text).map_err(|error| with_path(directory, name, &error))
}

fn write_and_rename(directory: &Path, name: &str, text: &str) -> io::Result<()> {
    create_data_directory(directory)?;
    let temporary = directory.join(format!("{name}.tmp"));
    let mut file = File::create(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, directory.join(name))?;
    File::open(directory)?.sync_all()
}

/// Removes a file, durably, if there is one.
///
/// # Errors
/// On a disk error.
pub(super) fn remove(directory: &Path, name: &str) -> io::Result<()> {
    match fs::remove_file(directory.join(name)) {
        Ok(()) => File::open(directory)?.sync_all(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(with_path(directory, name, &error)),
    }
}
