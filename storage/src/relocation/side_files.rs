//! Files beside a log that cannot be derived from its batches, and so move with it.

use std::io;
use std::path::Path;

use super::error::{MoveError, log_error};
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::disk::state_file::remove_trailer;
use crate::error::StorageError;
use crate::health;
use crate::log::quarantine;
use crate::log::state::LogState;
use crate::space::Purpose;
use crate::state_files::{self, FileScope, INCOMPLETE, OnMove, StateFile};

/// Copies the quarantined records, which may be large. With `is_repeated`, it skips the files that
/// the copy has.
pub(super) fn copy_quarantined(
    source: &LogState,
    copy: &LogState,
    is_repeated: bool,
) -> Result<(), MoveError> {
    let (environment, disk) = (&copy.environment, &*copy.environment.disk);
    let entries = source.environment.disk.list(&source.directory);
    let entries = entries.map_err(|error| failure(source, &source.directory, &error))?;
    for entry in entries.iter().filter(|entry| quarantine::is_quarantined(&entry.name)) {
        let (from, to) = (source.directory.join(&entry.name), copy.directory.join(&entry.name));
        if is_repeated && to.exists() {
            continue;
        }
        let failed = |error: io::Error| failure(source, &from, &error);
        let bytes = from.metadata().map_err(failed)?.len();
        if to.exists() {
            disk.remove_file(&to).map_err(failed)?;
        }
        environment.claim_space(Purpose::Records, bytes).map_err(MoveError::Target)?;
        quarantine::copy(disk, &from, 0..bytes, &to).map_err(failed)?;
        disk.sync_directory(&copy.directory).map_err(failed)?;
    }
    Ok(())
}

/// Copies the state files that are declared as [`OnMove::Copied`], and removes outdated ones. The
/// caller then marks the copy as incomplete if the log is.
pub(super) fn copy_markers(source: &LogState, copy: &LogState) -> Result<(), MoveError> {
    let environment = &copy.environment;
    remove_outdated(copy, &INCOMPLETE).map_err(MoveError::Target)?;
    for file in state_files::ALL.iter().filter(|it| it.scope == FileScope::Log(OnMove::Copied)) {
        let (from, to) = (file.path(&source.directory), file.path(&copy.directory));
        let content = match std::fs::read(&from) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                remove_outdated(copy, file).map_err(MoveError::Target)?;
                continue;
            }
            read => read.map_err(|error| failure(source, &from, &error))?,
        };
        let durability = DurabilityLevel::PowerLoss;
        let written = checkpoint::replace_atomically(&*environment.disk, &to, &content, durability);
        environment.check_io("copy a log's marker", written).map_err(MoveError::Target)?;
    }
    Ok(())
}

/// Durably removes a file that an interrupted attempt to take over has left in the copy.
fn remove_outdated(copy: &LogState, file: &StateFile) -> Result<(), StorageError> {
    let (environment, path) = (&copy.environment, file.path(&copy.directory));
    if !environment.check_io("find a log's marker", path.try_exists())? {
        return Ok(());
    }
    let disk = &*environment.disk;
    let removed = remove_trailer(disk, &path).and_then(|()| disk.remove_file(&path));
    environment.check_io("remove a log's marker", removed)?;
    environment.sync_directory(&copy.directory)
}

fn failure(source: &LogState, path: &Path, error: &io::Error) -> MoveError {
    match (source.ensure_available(), health::transient_error("copy a file", error)) {
        (Err(gone), _) => log_error(gone),
        (Ok(()), Some(transient)) => MoveError::Target(transient),
        (Ok(()), None) => MoveError::Copy(format!("{}: {error}", path.display())),
    }
}
