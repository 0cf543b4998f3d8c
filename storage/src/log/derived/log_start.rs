//! `milena-log-start`: a second copy of a log's start offset, in the log's directory.
//!
//! The batches do not show which of them DeleteRecords deleted. The copy is used only if
//! `log-start-offset-checkpoint` has no valid line for the log. One line: `1 TOPIC_ID OFFSET CRC`,
//! with the CRC-32 of what precedes it. It is synced only where it stands in for that line.
//!
//! `milena-tier-start` has the same format, and holds the start of both tiers of a tiered log.

use std::io;
use std::path::Path;

use milena_protocol::ids::{Offset, PartitionIndex, Uuid};

use crate::disk::checkpoint::DurabilityLevel;
use crate::disk::state_file::DamagedFile;
use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;
use crate::health::is_exhaustion;
use crate::state_files::{LOG_START, StateFile, TIER_START};

/// Puts the start offset of a valid copy back into the checkpoint, and returns it.
pub(crate) fn restore(
    environment: &DirectoryEnvironment,
    directory: &Path,
    (topic, partition): (&str, PartitionIndex),
    topic_id: Uuid,
) -> Result<Option<Offset>, StorageError> {
    let start = match read(environment, &LOG_START, directory, topic_id) {
        // The file may be intact, and without it deleted records would return.
        Err(file) if is_exhaustion(&file.cause) => {
            return environment.check_io("read a log start offset", Err(file.cause));
        }
        read => read.ok().flatten(),
    };
    if start.is_some() {
        environment.checkpoints.update(topic, partition, |marks| marks.log_start = start);
        environment.checkpoints.mark_log_start_changed();
    }
    Ok(start)
}

/// Writes the copy. A full disk is not an error, because the checkpoint has the offset.
pub(crate) fn write(
    environment: &DirectoryEnvironment,
    directory: &Path,
    topic_id: Uuid,
    start: Offset,
) -> Result<(), StorageError> {
    match LOG_START.replace(&*environment.disk, directory, &render(topic_id, start)) {
        // The log was deleted meanwhile.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        written => match environment.check_io("write a log start offset", written) {
            Err(error) if error.is_transient() => Ok(()),
            written => written,
        },
    }
}

/// Writes and syncs the copy, for a log that has no line in the checkpoint yet.
pub(crate) fn write_durably(
    environment: &DirectoryEnvironment,
    directory: &Path,
    topic_id: Uuid,
    start: Offset,
) -> Result<(), StorageError> {
    write_synced(environment, &LOG_START, directory, &render(topic_id, start))
}

/// Removes the copy, for a log that starts again at another offset.
pub(crate) fn remove(
    environment: &DirectoryEnvironment,
    directory: &Path,
) -> Result<(), StorageError> {
    let removed = environment.disk.remove_if_present(&LOG_START.path(directory));
    environment.check_io("remove a log start offset", removed)
}

/// Returns the start of both tiers, if its file is valid.
pub(crate) fn read_tier_start(
    environment: &DirectoryEnvironment,
    directory: &Path,
    topic_id: Uuid,
) -> Option<Offset> {
    read(environment, &TIER_START, directory, topic_id).ok()?
}

/// Writes and syncs the start of both tiers.
pub(crate) fn write_tier_start(
    environment: &DirectoryEnvironment,
    directory: &Path,
    topic_id: Uuid,
    start: Offset,
) -> Result<(), StorageError> {
    write_synced(environment, &TIER_START, directory, &render(topic_id, start))
}

fn write_synced(
    environment: &DirectoryEnvironment,
    file: &StateFile,
    directory: &Path,
    text: &str,
) -> Result<(), StorageError> {
    let durability = DurabilityLevel::PowerLoss;
    match file.frame.replace(&*environment.disk, &file.path(directory), text, durability) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(StorageError::Deleted),
        written => environment.check_io("write a log start offset", written),
    }
}

pub(crate) fn remove_tier_start(
    environment: &DirectoryEnvironment,
    directory: &Path,
) -> Result<(), StorageError> {
    let removed = environment.disk.remove_if_present(&TIER_START.path(directory));
    environment.check_io("remove the start of a tiered log", removed)
}

/// A damaged file has no offset, so nothing is deleted because of it.
fn read(
    environment: &DirectoryEnvironment,
    file: &StateFile,
    directory: &Path,
    topic_id: Uuid,
) -> Result<Option<Offset>, DamagedFile> {
    let parse = |text: &str| {
        let (id, start) = text.split_once(' ')?;
        Some((Uuid::parse(id)?, Offset(start.parse().ok()?)))
    };
    let found = file.read(&*environment.disk, directory, parse)?;
    Ok(found.filter(|(id, _)| *id == topic_id).map(|(_, start)| start))
}

fn render(topic_id: Uuid, start: Offset) -> String {
    format!("{topic_id} {start}")
}
