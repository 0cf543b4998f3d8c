//! Finds a log's segments, without reading them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::Offset;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;

use super::files::LogFiles;
use super::target::RecoveryTarget;
use crate::disk::paths::{broken_link, create_segment_file};
use crate::environment::{DirectoryEnvironment, LogNumber};
use crate::error::OpenLogError;
use crate::log::derived::log_start;
use crate::segment::{Segment, SegmentFileKind};

/// Lists the files, and restores the log start offset of `target` if its checkpoint is lost.
pub(super) fn list_files(
    environment: &DirectoryEnvironment,
    target: &mut RecoveryTarget,
) -> Result<LogFiles, OpenLogError> {
    let directory = Arc::clone(&target.directory);
    let mut files = LogFiles::default();
    if !target.is_new {
        check_access(&directory, Access::WRITE_OK)?;
        files =
            LogFiles::settled(environment, target).map_err(|error| io_error(&directory, error))?;
        if target.checkpoints.log_start.is_none() && files.has_log_start {
            let name = (&*target.topic, target.partition);
            target.checkpoints.log_start =
                log_start::restore(environment, &directory, name, target.topic_id)?;
        }
    }
    files.replace_missing_start(environment, &directory, target.checkpoints.log_start)?;
    files.evidence.is_linked |= target.is_link;
    Ok(files)
}

/// Returns the listed segments, or creates the first one.
pub(super) fn open_segments(
    environment: &Arc<DirectoryEnvironment>,
    number: LogNumber,
    target: &RecoveryTarget,
    files: &LogFiles,
) -> Result<Vec<Arc<Segment>>, OpenLogError> {
    let directory = &target.directory;
    let mut segments: Vec<Arc<Segment>> = Vec::with_capacity(files.logs.len().max(1));
    for base_offset in &files.logs {
        let path = SegmentFileKind::Log.path(directory, *base_offset);
        let failed = |error| io_error(&path, broken_link(&path).unwrap_or(error));
        let size = std::fs::metadata(&path).map_err(failed)?.len();
        let is_active = Some(base_offset) == files.logs.last();
        let write = if is_active { Access::WRITE_OK } else { Access::empty() };
        check_access(&path, Access::READ_OK | write)?;
        segments.push(Arc::new(Segment::new(
            environment,
            number,
            Arc::clone(directory),
            *base_offset,
            size,
        )));
    }
    if segments.is_empty() {
        let base_offset = target.checkpoints.log_start.unwrap_or(Offset::ZERO);
        let path = SegmentFileKind::Log.path(directory, base_offset);
        let created = create_segment_file(&*environment.disk, &path);
        environment.check_io("create a segment", created)?;
        let segment = Segment::new(environment, number, Arc::clone(directory), base_offset, 0);
        segments.push(Arc::new(segment));
    }
    Ok(segments)
}

/// A missing permission concerns only this log. Later it would take the whole directory offline.
fn check_access(path: &Path, access: Access) -> Result<(), OpenLogError> {
    match accessat(CWD, path, access, AtFlags::EACCESS) {
        Err(Errno::ACCESS) => Err(io_error(path, Errno::ACCESS.into())),
        // Other errors may come from a sandbox that denies the call itself.
        _ => Ok(()),
    }
}

fn io_error(path: &Path, error: io::Error) -> OpenLogError {
    OpenLogError::Io { path: path.to_owned(), error }
}
