//! Runs a move from its start until the copy has caught up.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::ids::{Offset, Timestamp};

use super::error::{MoveError, log_error};
use super::segments::SegmentCopy;
use super::tail;
use crate::directory::LogDirectory;
use crate::directory::move_progress::CopyMark;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::disk::{Disk, OpenMode};
use crate::environment::DirectoryEnvironment;
use crate::environment::checkpoint_store::{LogCheckpoints, TailMark};
use crate::error::StorageError;
use crate::health;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::log::reader::LogReader;
use crate::log::state::{LogState, PARTITION_METADATA, SegmentList};
use crate::log::writer::Log;
use crate::segment::SegmentFileKind;
use crate::segment::manifest;
use crate::space::Purpose;

const EPOCHS: &str = "leader-epoch-checkpoint";

/// A move of a log to another directory, at most one per log at a time. Only
/// [`take_over`](Self::take_over) needs the partition's lock. Its methods block.
#[derive(Debug)]
pub struct LogRelocation {
    pub(super) source: Arc<LogState>,
    pub(super) source_directory: Arc<LogDirectory>,
    pub(super) target: Arc<LogDirectory>,
    /// The directory of the copy.
    pub(super) path: PathBuf,
    pub(super) form: CopyForm,
    /// The log, once the copy has taken over.
    pub(super) successor: Option<Arc<LogState>>,
    /// Everything below was compacted when the first segment was copied.
    first_dirty: Option<Offset>,
    /// The log's truncation count when the copy last matched it.
    pub(super) truncation_count: u64,
}

/// The current form of the copy.
#[derive(Debug)]
pub(super) enum CopyForm {
    /// Files of closed segments.
    Segments(WholeSegments),
    /// A log, to which the tail is appended.
    Log(Log),
    /// Unusable after an error.
    Broken,
}

/// Segments that are in the copy.
#[derive(Debug)]
pub(super) struct WholeSegments {
    end: Offset,
    epochs: LeaderEpochHistory,
    next: Option<SegmentCopy>,
}

impl LogRelocation {
    /// Starts moving a log to another directory, or resumes from an existing copy.
    pub fn begin(
        log: &LogReader,
        source_directory: Arc<LogDirectory>,
        target: Arc<LogDirectory>,
    ) -> Result<Self, MoveError> {
        let source = log.state();
        let (topic, partition) = (&*source.topic, source.partition);
        if target.has_log(topic, partition) {
            let cause = "its directory has a former log of the partition; restart the node";
            return Err(MoveError::Copy(cause.to_owned()));
        }
        if target.conflicting_topic(topic, partition).is_some() {
            return Err(target.case_conflict(topic, partition).into());
        }
        source.segments.begin_copy();
        if !target.has_future_log(topic, source.topic_id, partition) {
            target.remove_future_log(topic, partition).map_err(MoveError::Target)?;
        }
        let path = match target.future_path(topic, partition) {
            Some(path) => path,
            None => target
                .create_future_log(topic, source.topic_id, partition)
                .map_err(MoveError::Target)?,
        };
        let found = CopyMark::read(&**target.disk(), &path);
        let found = found.filter(|mark| mark.source == source_directory.id());
        let epochs = std::fs::read_to_string(path.join(EPOCHS)).ok();
        let mut epochs = epochs.and_then(|text| LeaderEpochHistory::parse(&text));
        let end = found.map_or(Offset::NONE, |mark| mark.whole_until);
        if let Some(epochs) = &mut epochs {
            epochs.truncate_to(end);
        }
        // For a resumed copy it is unknown what was compacted when its first segment was copied, so
        // all of it is compacted again. The checkpoint is kept, to indicate that the log has gaps.
        let known = source.environment.checkpoints.marks(topic, partition).first_dirty;
        let first_dirty = known.map(|dirty| if end == Offset::NONE { dirty } else { Offset::ZERO });
        let segments = WholeSegments { end, epochs: epochs.unwrap_or_default(), next: None };
        let mut relocation = Self {
            source,
            source_directory,
            target,
            path,
            form: CopyForm::Segments(segments),
            successor: None,
            first_dirty,
            // It is unknown how often the log was truncated since the copy was made.
            truncation_count: u64::MAX,
        };
        let synced = relocation.sync_identity();
        relocation.target_io("sync partition metadata", synced)?;
        // Anything after that is incomplete, or belongs to a tail that is copied again.
        relocation.cut_copy(end)?;
        Ok(relocation)
    }

    /// Copies up to about `max_bytes`. Returns the number of bytes copied, which is 0 if the copy
    /// has everything that the log had at the time of the call.
    ///
    /// # Errors
    /// [`MoveError`]. A transient error can be retried; after any other the move must start over.
    pub fn copy(&mut self, max_bytes: usize, now: Timestamp) -> Result<u64, MoveError> {
        loop {
            self.source.ensure_available().map_err(log_error)?;
            match &mut self.form {
                CopyForm::Segments(segments) => {
                    if segments.next.is_none() && !self.begin_segment()? {
                        self.open_copy()?;
                        continue;
                    }
                    let copied = self.copy_segment(max_bytes)?;
                    if copied > 0 {
                        return Ok(copied);
                    }
                }
                CopyForm::Log(copy) => {
                    let count = &mut self.truncation_count;
                    return tail::copy(&self.source, copy, count, (max_bytes, now));
                }
                CopyForm::Broken => return Err(MoveError::Copy("it is broken".to_owned())),
            }
        }
    }

    /// Waits until the target's disk has taken what was copied, if its directory takes appends.
    ///
    /// # Errors
    /// As a sync in the target directory.
    pub fn write_back(&mut self) -> Result<(), MoveError> {
        match &self.form {
            CopyForm::Segments(segments) => {
                let file = segments.next.as_ref().and_then(SegmentCopy::target);
                let written = file.map(|file| self.target.pacer().write_back(file, usize::MAX));
                self.target_io(
                    "copy a segment",
                    written.unwrap_or(Ok(())).map_err(health::as_data_loss),
                )
            }
            CopyForm::Log(copy) => copy.reader().write_back().map_err(MoveError::Target),
            CopyForm::Broken => Ok(()),
        }
    }

    /// Returns the number of offsets that the copy still lacks.
    pub fn offset_lag(&self) -> i64 {
        let start = self.source.log_start();
        self.source.log_end().0.saturating_sub(self.end().max(start).0).max(0)
    }

    /// Estimates the number of bytes left to copy.
    pub fn bytes_left(&self) -> u64 {
        let end = self.end();
        let begun = match &self.form {
            CopyForm::Segments(WholeSegments { next: Some(next), .. }) => Some(next),
            _ => None,
        };
        let from = begun.map_or(end, |next| next.end);
        let behind = match &self.form {
            CopyForm::Log(_) => self.source.bytes_between(end, self.source.log_end()).unwrap_or(0),
            _ => {
                let segments = self.source.segments.load();
                let behind = segments.iter().filter(|segment| segment.base_offset >= from);
                behind.map(|segment| segment.size()).sum()
            }
        };
        behind + begun.map_or(0, SegmentCopy::bytes_left)
    }

    /// Cancels the move and removes the copy.
    ///
    /// # Errors
    /// Fails on a disk error in the target directory; the next start then removes the copy.
    pub fn cancel(mut self) -> Result<(), StorageError> {
        self.close();
        self.source.segments.end_copy();
        let (topic, partition) = (&*self.source.topic, self.source.partition);
        // The topic may have been recreated and be moving here too.
        if self.target.future_path(topic, partition).as_ref() != Some(&self.path) {
            return Ok(());
        }
        self.target.remove_future_log(topic, partition)
    }

    /// Returns the end offset of the copy.
    pub(super) fn end(&self) -> Offset {
        match &self.form {
            CopyForm::Segments(segments) => segments.end,
            CopyForm::Log(copy) => copy.log_end_offset(),
            CopyForm::Broken => Offset::NONE,
        }
    }

    pub(super) fn environment(&self) -> &Arc<DirectoryEnvironment> {
        self.target.environment()
    }

    pub(super) fn target_io<T>(
        &self,
        operation: &'static str,
        result: io::Result<T>,
    ) -> Result<T, MoveError> {
        self.environment().check_io(operation, result).map_err(MoveError::Target)
    }

    /// Syncs the topic id, so that the copy is not mistaken for another topic's after a power loss.
    fn sync_identity(&self) -> io::Result<()> {
        let disk = &*self.environment().disk;
        let file = disk.open(&self.path.join(PARTITION_METADATA), OpenMode::Write)?;
        disk.sync_data(&file).map_err(health::as_data_loss)?;
        disk.sync_directory(&self.environment().root)
    }

    /// Opens the files of the next closed segment. Returns false if only the active one is left.
    fn begin_segment(&mut self) -> Result<bool, MoveError> {
        let source = Arc::clone(&self.source);
        let is_unfinished = source.segments.load().iter().any(|segment| {
            segment.sealed.load(Ordering::Acquire) && !segment.finished.load(Ordering::Acquire)
        });
        if is_unfinished {
            // Brings the files of sealed segments to their final form.
            source.save().map_err(log_error)?;
        }
        // Compaction, retention and truncation wait.
        let _alone = source.segments.lock();
        source.ensure_available().map_err(log_error)?;
        let segments = source.segments.load_full();
        self.agree(&segments)?;
        let CopyForm::Segments(copied) = &mut self.form else { return Ok(false) };
        let index = LogState::segment_index(&segments, copied.end);
        let (Some(segment), Some(next)) = (segments.get(index), segments.get(index + 1)) else {
            return Ok(false);
        };
        if source.may_be_compacted() {
            // In the copy, a hole would look like a gap that compaction has left.
            source.check_sealed_end(segment).map_err(MoveError::Log)?;
        }
        let environment = self.target.environment();
        environment.claim_space(Purpose::Records, segment.size()).map_err(MoveError::Target)?;
        // It may have been sealed since the check above.
        source.environment.write_buffer.write_segment(segment.file_id).map_err(log_error)?;
        let opened = SegmentCopy::open(
            &*source.environment.disk,
            segment,
            next.base_offset,
            self.truncation_count,
            &self.path,
        );
        let opened = source.environment.check_io("open a segment", opened).map_err(log_error)?;
        copied.next = Some(opened);
        Ok(true)
    }

    /// Truncates the copy to a segment boundary of the log, within the range that both share.
    fn agree(&mut self, segments: &SegmentList) -> Result<(), MoveError> {
        let source = Arc::clone(&self.source);
        let CopyForm::Segments(copied) = &self.form else { return Ok(()) };
        let mut end = copied.end;
        if source.segments.truncation_count() != self.truncation_count {
            let epochs = source.epochs.read();
            end = copied.epochs.agreed_end(end, &epochs, source.log_end()).unwrap_or(Offset::NONE);
        }
        self.truncation_count = source.segments.truncation_count();
        // Compaction joins segments, so the one that holds the end may begin before it.
        let index = LogState::segment_index(segments, end);
        let begins_at = segments.get(index).map_or(Offset::ZERO, |segment| segment.base_offset);
        if begins_at != copied.end {
            self.cut_copy(begins_at)?;
        }
        let first = segments.first().map_or(Offset::ZERO, |segment| segment.base_offset);
        self.remove_files(|offset| offset < first)
    }

    /// Discards the copy's contents from an offset on.
    fn cut_copy(&mut self, end: Offset) -> Result<(), MoveError> {
        if let CopyForm::Segments(copied) = &mut self.form {
            copied.end = end;
            copied.epochs.truncate_to(end);
            copied.next = None;
        }
        self.write_mark(end)?;
        self.remove_files(|offset| offset >= end)
    }

    fn write_mark(&self, whole_until: Offset) -> Result<(), MoveError> {
        let mark = CopyMark { source: self.source_directory.id(), whole_until };
        self.target_io("mark a copy", mark.write(&*self.environment().disk, &self.path))
    }

    fn remove_files(&self, is_removed: impl Fn(Offset) -> bool) -> Result<(), MoveError> {
        let disk = &*self.environment().disk;
        let removed = disk.list(&self.path).and_then(|entries| {
            // The copy gets a new manifest when it is opened.
            manifest::remove(disk, &self.path, &entries)?;
            for entry in entries {
                let stem = entry.name.strip_suffix(".tmp").unwrap_or(&entry.name);
                if SegmentFileKind::parse(stem).is_some_and(|(offset, _)| is_removed(offset)) {
                    disk.remove_file(&self.path.join(&entry.name))?;
                }
            }
            Ok(())
        });
        self.target_io("remove a partial copy", removed)
    }

    fn copy_segment(&mut self, max_bytes: usize) -> Result<u64, MoveError> {
        let CopyForm::Segments(copied) = &mut self.form else { return Ok(0) };
        let Some(next) = &mut copied.next else { return Ok(0) };
        let environment = Arc::clone(self.target.environment());
        match next.copy(&*environment.disk, max_bytes) {
            Ok(0) => {}
            Ok(bytes) => return Ok(bytes),
            // The segment was truncated.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                copied.next = None;
                return Ok(0);
            }
            Err(error) => {
                if let Some(damage) = next.find_damage() {
                    let error = self.source.environment.check_io("copy a segment", Err(damage));
                    return error.map_err(log_error);
                }
                return self.target_io("copy a segment", Err(error));
            }
        }
        let Some(whole) = copied.next.take() else { return Ok(0) };
        let end = whole.end;
        {
            let _alone = self.source.segments.lock();
            // The copy keeps its own epochs then: they show which of its segments are outdated.
            if self.source.segments.truncation_count() != whole.truncation_count {
                return Ok(0);
            }
            copied.epochs = self.source.epochs.read().clone();
            copied.epochs.truncate_to(end);
        }
        copied.end = end;
        let text = copied.epochs.render();
        let disk = &*environment.disk;
        let named = whole.finish(disk).and_then(|()| write_epochs(disk, &self.path, &text));
        self.target_io("finish a copied segment", named)?;
        self.write_mark(end)?;
        Ok(0)
    }

    /// Opens the copy as a log, with a new segment after the completely copied ones.
    fn open_copy(&mut self) -> Result<(), MoveError> {
        let CopyForm::Segments(copied) = &self.form else { return Ok(()) };
        let (source, end) = (Arc::clone(&self.source), copied.end);
        let environment = Arc::clone(self.environment());
        let disk = &*environment.disk;
        let text = copied.epochs.render();
        let made = disk
            .open(&SegmentFileKind::Log.path(&self.path, end), OpenMode::Replace)
            .and_then(|_| write_epochs(disk, &self.path, &text));
        self.target_io("create a segment", made)?;
        // The producer state is taken from the log at the end. Until then, this snapshot provides
        // the start of transactions that are aborted in the tail.
        let snapshot = SegmentFileKind::Snapshot;
        if let Ok(bytes) = std::fs::read(snapshot.path(&source.directory, end)) {
            let path = snapshot.path(&self.path, end);
            let copied =
                checkpoint::replace_atomically(disk, &path, &bytes, DurabilityLevel::ProcessCrash);
            self.target_io("copy a snapshot", copied)?;
        }
        let marks = LogCheckpoints {
            foreign_tail: None,
            recovery_point: Some(end),
            log_start: Some(source.log_start().min(end)),
            high_watermark: Some(source.high_watermark().min(end)),
            first_dirty: self.first_dirty.map(|offset| offset.min(end)),
            tail: Some(TailMark {
                topic_id: source.topic_id,
                offset: end,
                segment: end,
                position: 0,
                has_producers: true,
                largest_timestamp: Timestamp::NONE,
                largest_offset: Offset::NONE,
                epochs_checksum: None,
            }),
        };
        let config = (*source.config.load_full()).clone();
        let copy = self.target.open_future_log(&source, &self.path, marks, config)?;
        if copy.damage().is_some() || copy.log_end_offset() != end {
            self.target.close_future_log(copy);
            self.cut_copy(Offset::NONE)?;
            return Err(MoveError::Copy(format!("it does not end at {end}")));
        }
        self.form = CopyForm::Log(copy);
        Ok(())
    }

    pub(super) fn close(&mut self) {
        if let CopyForm::Log(copy) = std::mem::replace(&mut self.form, CopyForm::Broken) {
            self.target.close_future_log(copy);
        }
    }
}

/// Keeps the copy, so that the move can resume.
impl Drop for LogRelocation {
    fn drop(&mut self) {
        self.close();
    }
}

fn write_epochs(disk: &dyn Disk, log: &Path, text: &str) -> io::Result<()> {
    checkpoint::replace_atomically(
        disk,
        &log.join(EPOCHS),
        text.as_bytes(),
        DurabilityLevel::PowerLoss,
    )
}
