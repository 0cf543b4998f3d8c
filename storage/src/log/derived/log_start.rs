//! `milena-log-start`: a second copy of a log's start offset, in the log's directory.
//!
//! The batches do not show which of them DeleteRecords deleted. The copy is used only if
//! `log-start-offset-checkpoint` has no valid line for the log. One line: `1 TOPIC_ID OFFSET CRC`,
//! with the CRC-32 of what precedes it. It is never synced.

use std::io;
use std::path::Path;

use milena_protocol::ids::{Offset, PartitionIndex, Uuid};

use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;

pub(crate) const FILE_NAME: &str = "milena-log-start";

/// Puts the start offset of a valid copy back into the checkpoint, and returns it.
pub(crate) fn restore(
    environment: &DirectoryEnvironment,
    directory: &Path,
    (topic, partition): (&str, PartitionIndex),
    topic_id: Uuid,
) -> Option<Offset> {
    let text = std::fs::read_to_string(directory.join(FILE_NAME)).ok()?;
    let start = Offset(text.split(' ').nth(2)?.parse().ok()?);
    if render(topic_id, start) != text {
        return None;
    }
    environment.checkpoints.update(topic, partition, |marks| marks.log_start = Some(start));
    environment.checkpoints.mark_log_start_changed();
    Some(start)
}

/// Writes the copy. A full disk is not an error, because the checkpoint has the offset.
pub(crate) fn write(
    environment: &DirectoryEnvironment,
    directory: &Path,
    topic_id: Uuid,
    start: Offset,
) -> Result<(), StorageError> {
    let (path, text) = (directory.join(FILE_NAME), render(topic_id, start));
    let durability = DurabilityLevel::ProcessCrash;
    match checkpoint::replace_atomically(&*environment.disk, &path, text.as_bytes(), durability) {
        // The log was deleted meanwhile.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        written => match environment.check_io("write a log start offset", written) {
            Err(error) if error.is_transient() => Ok(()),
            written => written,
        },
    }
}

/// Removes the copy, for a log that starts again at another offset.
pub(crate) fn remove(
    environment: &DirectoryEnvironment,
    directory: &Path,
) -> Result<(), StorageError> {
    match environment.disk.remove_file(&directory.join(FILE_NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => environment.check_io("remove a log start offset", removed),
    }
}

fn render(topic_id: Uuid, start: Offset) -> String {
    let fields = format!("1 {topic_id} {start}");
    format!("{fields} {:08x}\n", crc32fast::hash(fields.as_bytes()))
}
