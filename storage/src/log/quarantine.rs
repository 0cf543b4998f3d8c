//! Keeps the records that a truncation is about to remove, if they may have been acknowledged.
//!
//! | name | content |
//! |---|---|
//! | `<offset>.log.<time>.quarantined` | batches that include committed or acknowledged ones; never deleted |
//! | `<offset>.log.<time>.acknowledged.quarantined` | batches of `acks=1` that a planned change has left behind; never deleted |
//! | `<offset>.log.<time>.unconfirmed.quarantined` | batches above a high watermark that a restart has made stale |
//!
//! `time` is that of the truncation, in milliseconds since 1970. A former leader has unconfirmed
//! batches after most crashes, so the review of what is set aside deletes the expired ones.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use milena_protocol::ids::{Offset, Timestamp};

use crate::disk::{Disk, OpenMode};
use crate::error::StorageError;
use crate::health;
use crate::log::state::LogState;
use crate::log::truncate::find_truncation_point;
use crate::log::writer::Log;
use crate::segment::SegmentFileKind;
use crate::space::Purpose;

pub(crate) const COMMITTED_SUFFIX: &str = ".quarantined";
pub(crate) const ACKNOWLEDGED_SUFFIX: &str = ".acknowledged.quarantined";
const UNCONFIRMED_SUFFIX: &str = ".unconfirmed.quarantined";
/// The minimum retention of unconfirmed batches.
const UNCONFIRMED_RETENTION_MS: i64 = 24 * 60 * 60 * 1000;
/// With this much of a topic's name, that of a file stays below 255 bytes.
const MAX_TOPIC_BYTES: usize = 160;
const COPY_BYTES: usize = 1 << 20;

/// Records that were copied aside before a truncation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuarantinedRecords {
    /// The first offset.
    pub from: Offset,
    pub end: Offset,
    /// Whether they begin below [`Log::acknowledged_end`]. Otherwise it is unknown whether any of
    /// them was committed.
    pub is_committed: bool,
    /// The files that hold them, one for each segment.
    pub files: Vec<PathBuf>,
}

impl Log {
    /// Keeps the records from `offset` on in files beside the log, durably, before the caller
    /// truncates them. Returns `None` if they are known to be unacknowledged, or are kept already.
    /// Blocks.
    ///
    /// # Errors
    /// When the disk fails or is full. Nothing is kept then, and the truncation must wait.
    pub fn quarantine_from(
        &mut self,
        offset: Offset,
        now: Timestamp,
    ) -> Result<Option<QuarantinedRecords>, StorageError> {
        self.quarantine(offset, self.acknowledged_end(), now)
    }

    /// As [`Self::quarantine_from`], after a planned change of leader.
    ///
    /// # Errors
    /// When the disk fails or is full.
    pub fn quarantine_after_handover(
        &mut self,
        offset: Offset,
        now: Timestamp,
    ) -> Result<Option<QuarantinedRecords>, StorageError> {
        self.quarantine_as(ACKNOWLEDGED_SUFFIX, offset, self.acknowledged_end(), now)
    }

    /// Keeps the acknowledged records above the high watermark in the data directory, where they
    /// outlast the log. Returns `None` if there are none. Blocks.
    ///
    /// # Errors
    /// When the disk fails or is full.
    pub fn quarantine_before_removal(
        &mut self,
        now: Timestamp,
    ) -> Result<Option<QuarantinedRecords>, StorageError> {
        let from = self.high_watermark();
        if self.acknowledged_end() <= from {
            return Ok(None);
        }
        // An earlier copy is deleted with the log.
        self.quarantined = None;
        let Some(mut kept) = self.quarantine_after_handover(from, now)? else { return Ok(None) };
        let LogState { environment, topic, topic_id, partition, .. } = &*self.state;
        for (index, file) in kept.files.iter_mut().enumerate() {
            let log = format!("{topic:.MAX_TOPIC_BYTES$}-{partition}.{topic_id}");
            let path =
                environment.root.join(format!("{log}.{}-{index}{ACKNOWLEDGED_SUFFIX}", now.0));
            environment.check_io("quarantine records", environment.disk.rename(file, &path))?;
            *file = path;
        }
        environment.sync_directory(&environment.root)?;
        Ok(Some(kept))
    }

    /// As [`Self::quarantine_from`], with the records below `committed_end` taken as committed.
    pub(crate) fn quarantine(
        &mut self,
        offset: Offset,
        committed_end: Offset,
        now: Timestamp,
    ) -> Result<Option<QuarantinedRecords>, StorageError> {
        self.quarantine_as(COMMITTED_SUFFIX, offset, committed_end, now)
    }

    fn quarantine_as(
        &mut self,
        permanent_suffix: &str,
        offset: Offset,
        committed_end: Offset,
        now: Timestamp,
    ) -> Result<Option<QuarantinedRecords>, StorageError> {
        let (from, end) = (offset.max(self.local_start_offset()), self.log_end_offset());
        let is_committed = from < committed_end;
        // After a failed truncation, records may have been added or committed.
        let is_kept = self.quarantined.as_ref().is_some_and(|(kept, is_permanent)| {
            kept.start <= from && kept.end == end && (*is_permanent || !is_committed)
        });
        if from >= end || is_kept || !(is_committed || from < self.recovered_end) {
            return Ok(None);
        }
        let suffix = if is_committed { permanent_suffix } else { UNCONFIRMED_SUFFIX };
        let state = &self.state;
        let kept = state.environment.space.write_for(self.purpose, 0, || {
            let mut files = Vec::new();
            let kept = keep_from(state, from, (now, suffix), self.purpose, &mut files);
            if kept.is_err() {
                // A file that cannot be removed is only a redundant copy.
                files.iter().for_each(|file| _ = state.environment.disk.remove_file(file));
            }
            kept.map(|()| files)
        });
        let files = kept?;
        self.quarantined = Some((from..end, is_committed));
        Ok(Some(QuarantinedRecords { from, end, is_committed, files }))
    }
}

/// Keeps the batches from an offset on, and adds each file to `files` before it is written.
fn keep_from(
    log: &LogState,
    from: Offset,
    (now, suffix): (Timestamp, &str),
    purpose: Purpose,
    files: &mut Vec<PathBuf>,
) -> Result<(), StorageError> {
    let _alone = log.segments.lock();
    log.ensure_available()?;
    let environment = &log.environment;
    let segments = log.segments.load_full();
    for segment in segments.iter().skip(LogState::segment_index(&segments, from)) {
        let Some(map) = segment.map(environment)? else { continue };
        let (position, offset) = match from > segment.base_offset {
            true => find_truncation_point(log, segment, &map, from)?,
            false => (0, segment.base_offset),
        };
        if position as u64 >= segment.size() {
            continue;
        }
        let at = |time: i64| log.directory.join(format!("{:020}.log.{time}{suffix}", offset.0));
        let path = (now.0..).map(at).find(|path| !path.exists()).unwrap_or_default();
        files.push(path.clone());
        // A hard link preserves a later segment without a copy: no truncation shortens its file.
        environment.write_buffer.write_segment(segment.file_id)?;
        let source = segment.path(SegmentFileKind::Log);
        if segment.base_offset > from && std::fs::hard_link(&source, &path).is_ok() {
            let disk = &*environment.disk;
            let file =
                environment.check_io("open a segment", disk.open(&source, OpenMode::Write))?;
            environment.health.sync_segment("fdatasync", &file, || disk.sync_data(&file))?;
            continue;
        }
        environment.claim_space(purpose, segment.size() - position as u64)?;
        let copied = copy(&*environment.disk, &source, position as u64..segment.size(), &path);
        environment.check_io("quarantine records", copied)?;
    }
    environment.sync_directory(&log.directory)
}

/// Whether a file has quarantined records of any kind.
pub(crate) fn is_quarantined(name: &str) -> bool {
    name.ends_with(COMMITTED_SUFFIX)
}

/// Whether a file has quarantined records that only an operator may delete.
pub(crate) fn is_permanent(name: &str) -> bool {
    is_quarantined(name) && !name.ends_with(UNCONFIRMED_SUFFIX)
}

/// Copies bytes of a file into a new one, and syncs it.
pub(crate) fn copy(
    disk: &dyn Disk,
    source: &Path,
    Range { start, end }: Range<u64>,
    path: &Path,
) -> io::Result<()> {
    let source = File::open(source)?;
    let target = disk.open(path, OpenMode::CreateNew)?;
    let mut buffer = Vec::new();
    for position in (start..end).step_by(COPY_BYTES) {
        let left = usize::try_from(end - position).unwrap_or(usize::MAX);
        buffer.resize(left.min(COPY_BYTES), 0);
        source.read_exact_at(&mut buffer, position)?;
        disk.write_at(&target, &buffer, position - start)?;
    }
    disk.sync_data(&target).map_err(health::as_data_loss)
}

/// Removes unconfirmed batches that have expired. Failures are retried the next time.
pub(crate) fn remove_expired(disk: &dyn Disk, directory: &Path, now: Timestamp) {
    for entry in disk.list(directory).unwrap_or_default() {
        let stem = entry.name.strip_suffix(UNCONFIRMED_SUFFIX);
        let time = stem.and_then(|stem| stem.rsplit_once('.')?.1.parse::<i64>().ok());
        if time.is_some_and(|time| now.0.saturating_sub(time) > UNCONFIRMED_RETENTION_MS) {
            let _ = disk.remove_file(&directory.join(&entry.name));
        }
    }
}
