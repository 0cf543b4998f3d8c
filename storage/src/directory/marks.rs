//! Opens the marks of a directory's logs, unless another program has outdated them.

use std::collections::HashMap;
use std::io;
use std::path::Path;

use milena_protocol::partition::TopicIdPartition;

use super::previous_process::LossWitness;
use crate::disk::Disk;
use crate::disk::checkpoint::DurabilityLevel;
use crate::disk::verified_writes::is_full;
use crate::environment::checkpoint_store::{CheckpointFile, CheckpointStore};
use crate::marks::{LogMark, MarkStore};

/// Whether a program that keeps no marks, such as Apache Kafka, was the last to use the directory.
pub(super) fn follows_other_program(
    previous: Option<&LossWitness>,
    checkpoints: &CheckpointStore,
) -> bool {
    checkpoints.outdates_marks || previous.is_some_and(|it| !it.keeps_marks)
}

/// Reads the written marks of the previous process. If its page cache is lost, they are as
/// old as the kernel's last write-back.
pub(super) fn previous_written_marks(
    root: &Path,
    previous: Option<&LossWitness>,
    checkpoints: &CheckpointStore,
) -> HashMap<TopicIdPartition, LogMark> {
    let valid = previous.filter(|_| !follows_other_program(previous, checkpoints));
    let read =
        |it: &LossWitness| MarkStore::read_written(root, (it.directory_id, &it.mount.boot_id));
    valid.map(read).unwrap_or_default()
}

/// Call it before the witness of the previous process is replaced.
///
/// Apache Kafka truncates logs without lowering their marks, and rewrites the recovery points right
/// afterwards.
pub(super) fn open_marks(
    disk: &dyn Disk,
    root: &Path,
    (previous, own): (Option<&LossWitness>, &LossWitness),
    checkpoints: &CheckpointStore,
) -> io::Result<MarkStore> {
    if follows_other_program(previous, checkpoints) {
        MarkStore::discard(disk, root)?;
    }
    if checkpoints.outdates_marks {
        let file = CheckpointFile::RecoveryPoint;
        match checkpoints.write_file(disk, file, DurabilityLevel::PowerLoss) {
            // The next start discards the marks again.
            Err(error) if is_full(&error) => {}
            written => written?,
        }
    }
    let page_cache = own.page_cache_since(previous);
    let marks = MarkStore::open(disk, root, (own.directory_id, &own.mount.boot_id), page_cache)?;
    if !previous.is_some_and(|it| it.has_kept_records_for(own)) {
        marks.doubt_leader_acks();
    }
    Ok(marks)
}
