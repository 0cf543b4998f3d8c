//! Finds which of a node's directories has a log, even after an interrupted move.

use std::sync::Arc;

use milena_protocol::ids::{PartitionIndex, Uuid};

use crate::directory::LogDirectory;
use crate::directory::move_progress::MoveMark;
use crate::error::{OpenLogError, StorageError};

#[derive(Clone, Debug)]
pub struct LogLocation {
    pub directory: Arc<LogDirectory>,
    /// Only a copy of the log was left, which may lack the newest records.
    pub is_orphan: bool,
}

/// Finds the directory that has a log, and completes or rolls back an interrupted move, so that no
/// other directory has it afterwards. Returns `None` if there is no such log. Call it before
/// opening the log, which then also gets the undelivered records of the other directories.
///
/// If several have it for no known reason, for example because an operator copied it, the directory
/// with the id `named` wins, otherwise the first; the other logs are quarantined. Offline
/// directories are ignored.
pub fn locate_log(
    directories: &[Arc<LogDirectory>],
    (topic, topic_id, partition): (&str, Uuid, PartitionIndex),
    named: Option<Uuid>,
) -> Result<Option<LogLocation>, OpenLogError> {
    let has_log = |directory: &&Arc<LogDirectory>| {
        !directory.is_offline() && directory.has_log(topic, partition)
    };
    let found = |directory: &Arc<LogDirectory>, is_orphan| {
        Some(LogLocation { directory: Arc::clone(directory), is_orphan })
    };
    if let [only] = directories {
        return Ok(found(only, false).filter(|it| has_log(&&it.directory)));
    }
    LogDirectory::share_undelivered_records(directories);
    let mut successor = None;
    for directory in directories.iter().filter(has_log) {
        match directory.move_mark(topic, partition) {
            Some(MoveMark::CopyOf(_)) => directory.set_copy_apart(topic, partition)?,
            Some(MoveMark::SuccessorOf(Uuid::ZERO)) if successor.is_some() => {}
            Some(MoveMark::SuccessorOf(old)) => successor = Some((directory, old)),
            None => {}
        }
    }
    if let Some((directory, old)) = successor {
        // A kill may have left the mark unsynced.
        directory.environment().sync_directory(&directory.log_path(topic, partition))?;
        for outdated in directories.iter().filter(has_log).filter(|it| it.id() != directory.id()) {
            // A damaged mark does not say which log it has replaced.
            if outdated.id() == old {
                outdated.delete_log(topic, partition)?;
            } else {
                outdated.quarantine_log(topic, partition)?;
            }
            outdated.sync_names()?;
        }
        directory.forget_move(topic, partition)?;
    }
    let holders: Vec<_> = directories.iter().filter(has_log).collect();
    let Some(first) = holders.first() else {
        let mut all = directories.iter();
        let Some(orphan) = all.find(|it| it.has_future_log(topic, topic_id, partition)) else {
            return Ok(None);
        };
        orphan.promote_orphan(topic, partition)?;
        return Ok(found(orphan, true));
    };
    // An unreadable one may have the mark that says which is newer.
    for holder in holders.iter().filter(|_| holders.len() > 1) {
        let path = holder.log_path(topic, partition);
        if let Err(error) = std::fs::read_dir(&path)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            let reason = format!("cannot read {}: {error}", path.display());
            return Err(StorageError::Offline { reason }.into());
        }
    }
    let mut kept = holders.iter().find(|it| Some(it.id()) == named).unwrap_or(first);
    // Quarantining the target of a link would break the link.
    let path = |directory: &LogDirectory| directory.log_path(topic, partition);
    if holders.len() > 1
        && let Ok(target) = path(kept).canonicalize()
    {
        let is_target = |it: &&&Arc<LogDirectory>| {
            !path(it).is_symlink() && path(it).canonicalize().is_ok_and(|real| real == target)
        };
        kept = holders.iter().find(is_target).unwrap_or(kept);
    }
    for other in holders.iter().filter(|it| it.id() != kept.id()) {
        other.quarantine_log(topic, partition)?;
    }
    Ok(found(kept, false))
}
