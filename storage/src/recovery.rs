//! Opening a log: finding out what it holds while reading as little as possible.
//!
//! Where reading starts:
//!
//! * Behind the tail mark, if this kernel wrote it and the log may go on there: the page cache is
//!   what it was, so everything before the mark is as whole as when the mark was made.
//! * Else at the beginning of the segment that holds the recovery point: everything before that
//!   was synced.
//!
//! From there on every batch must parse, follow the one before and match its checksum. The log ends
//! before the first one that does not. Bytes behind that are kept in files with the suffix
//! `.quarantined` if they are not zeros, and so are later segments. Nothing is deleted, and the log
//! reports what was given up. Indexes, epochs and producers are rebuilt from the batches that are
//! read.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::record::batch::{Batch, HEADER_BYTES, LOG_OVERHEAD_BYTES, MAGIC_POSITION};

use crate::admission;
use crate::batch_check::BatchPrefix;
use crate::config::LogConfig;
use crate::damage::LogDamage;
use crate::derived::leader_epochs::UnreadLog;
use crate::derived::log_start;
use crate::disk::paths::{broken_link, create_segment_file, unused_name};
use crate::disk::{DirectoryEntry, Disk, OpenMode};
use crate::environment::DirectoryEnvironment;
use crate::epochs::LeaderEpochHistory;
use crate::error::{OpenLogError, StorageError};
use crate::evidence::{FileEnding, RecoveryEvidence};
use crate::growth::{GrowthPace, NextSegment};
use crate::holes;
use crate::index::{AbortedTransaction, OffsetIndex, TimeIndex, TransactionIndex};
use crate::ledger::{LogCheckpoints, TailMark};
use crate::manifest::SegmentManifest;
use crate::map::SegmentMap;
use crate::misnamed::SegmentNames;
use crate::producers::{ProducerChange, ProducerStateManager, window};
use crate::segment::{Segment, SegmentFileKind, TimestampOffset};
use crate::state::{InitialLogState, LogState, LogTail, SavedSnapshots};
use crate::swap;

/// What a file that recovery puts aside is called.
const QUARANTINED_SUFFIX: &str = ".quarantined";
/// What the length field of a batch says that has no record.
const SMALLEST_LENGTH: usize = HEADER_BYTES - LOG_OVERHEAD_BYTES;

/// Which log to open.
pub(crate) struct RecoveryTarget {
    pub(crate) topic: Arc<str>,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: PartitionIndex,
    pub(crate) directory: Arc<Path>,
    pub(crate) config: LogConfig,
    pub(crate) marks: LogCheckpoints,
    pub(crate) is_new: bool,
    /// Whether `directory` is a symbolic link.
    pub(crate) is_link: bool,
    /// What was repaired so far.
    pub(crate) repairs: Vec<String>,
}

impl RecoveryTarget {
    /// Whether compaction may have left gaps.
    fn is_compacted(&self) -> bool {
        self.config.cleanup.compact || self.marks.first_dirty.is_some()
    }
}

struct LogRecovery<'r> {
    environment: &'r DirectoryEnvironment,
    directory: Arc<Path>,
    index_interval_bytes: usize,
    epochs: LeaderEpochHistory,
    producers: ProducerStateManager,
    largest: TimestampOffset,
    bytes_since_index: usize,
    is_trimmed: bool,
    /// The base offsets of the segments whose files were cut, in order.
    trimmed: Vec<Offset>,
    damage: Option<LogDamage>,
    evidence: RecoveryEvidence,
}

/// Opens a log whose directory exists.
pub(crate) fn recover(
    environment: &Arc<DirectoryEnvironment>,
    mut target: RecoveryTarget,
) -> Result<LogState, OpenLogError> {
    let directory = Arc::clone(&target.directory);
    let number = environment.next_log();
    let mut files = LogFiles::default();
    if !target.is_new {
        files = LogFiles::settled(environment, &mut target)
            .map_err(|error| io_error(&directory, error))?;
        if target.marks.log_start.is_none() && files.has_log_start {
            let name = (&*target.topic, target.partition);
            target.marks.log_start =
                log_start::restore(environment, &directory, name, target.topic_id);
        }
    }
    files.replace_missing_start(environment, &directory, target.marks.log_start)?;
    let mut segments: Vec<Arc<Segment>> = Vec::with_capacity(files.logs.len().max(1));
    for base_offset in &files.logs {
        let path = SegmentFileKind::Log.path(&directory, *base_offset);
        let failed = |error| io_error(&path, broken_link(&path).unwrap_or(error));
        let size = std::fs::metadata(&path).map_err(failed)?.len();
        segments.push(Arc::new(Segment::new(
            environment,
            number,
            Arc::clone(&directory),
            *base_offset,
            size,
        )));
    }
    let begins_empty = segments.is_empty();
    if begins_empty {
        let base_offset = target.marks.log_start.unwrap_or(Offset::ZERO);
        let path = SegmentFileKind::Log.path(&directory, base_offset);
        let created = create_segment_file(&*environment.disk, &path);
        environment.check_io("create a segment", created)?;
        let segment = Segment::new(environment, number, Arc::clone(&directory), base_offset, 0);
        segments.push(Arc::new(segment));
    }
    let mut recovery = LogRecovery {
        environment,
        directory: Arc::clone(&directory),
        index_interval_bytes: target.config.index_interval_bytes as usize,
        epochs: LeaderEpochHistory::default(),
        producers: ProducerStateManager::default(),
        largest: TimestampOffset::NONE,
        bytes_since_index: 0,
        is_trimmed: true,
        trimmed: Vec::new(),
        damage: None,
        evidence: files.evidence,
    };
    let start = ScanStart::choose(&segments, &target);
    files.drop_windows(environment, &directory, start.mark.map(|mark| mark.offset))?;
    for segment in segments.iter().take(start.segment) {
        let loaded = load_sealed(environment, segment, recovery.index_interval_bytes);
        environment.check_io("read an index", loaded)?;
    }
    let log_start = target.marks.log_start.unwrap_or(Offset::ZERO);
    let unread = UnreadLog { environment, segments: &segments, log_start, end: start.offset };
    let (epochs, are_epochs_rebuilt) =
        unread.load_epochs(&directory, start.mark.and_then(|mark| mark.epochs_checksum))?;
    recovery.epochs = epochs;
    recovery.load_producers(&segments, &files, start)?;
    let (log_end, scanned_bytes) = recovery.scan(&mut segments, start)?;

    let first = segments.first().map_or(Offset::ZERO, |segment| segment.base_offset);
    let log_start = target.marks.log_start.unwrap_or(first).max(first).min(log_end);
    let recovery_point = target.marks.recovery_point.unwrap_or(first).max(first).min(log_end);
    let high_watermark = target.marks.high_watermark.unwrap_or(log_start);
    for segment in segments.iter().rev().skip(1) {
        segment.sealed.store(true, Ordering::Release);
        // The save thread syncs what was trimmed, before the recovery point may pass it.
        let is_trimmed = recovery.trimmed.binary_search(&segment.base_offset).is_ok();
        segment.finished.store(!is_trimmed, Ordering::Release);
    }
    if start.offset <= first
        && target.marks.recovery_point.is_none()
        && target.config.cleanup.compact
    {
        // All epochs come from the batches, and compaction may have removed the first ones.
        recovery.epochs.extend_first_to(first);
    }
    recovery.epochs.advance_start(log_start);
    let bases: Vec<Offset> = segments.iter().map(|segment| segment.base_offset).collect();
    let saving = SavedSnapshots {
        loose_snapshot: files.snapshots.iter().rev().copied().find(|at| !bases.contains(at)),
        windows: std::mem::take(&mut files.windows),
    };
    let acknowledged = target.marks.high_watermark;
    let damage = recovery.damage.map(|damage| LogDamage {
        may_be_missed: damage.end > damage.from
            || damage.later_segments > 0
            || acknowledged > Some(damage.from),
        ..damage
    });
    let mut evidence = recovery.evidence;
    evidence.is_linked |= target.is_link;
    if begins_empty && !target.is_new {
        evidence.ending = FileEnding::Broken;
    }
    files.note_missing_segments(&segments, log_start, &mut evidence);
    let is_compacted = target.is_compacted();
    evidence.gap = evidence.gap.filter(|gap| !is_compacted && (first..log_end).contains(gap));
    // Other programs and earlier releases do not checkpoint the start that retention leaves.
    let known_start = target.marks.log_start.unwrap_or(Offset::ZERO);
    let is_retention = evidence.has_deleted_segments
        || files.manifest.was_intact && !evidence.is_marked_incomplete;
    if first > known_start && evidence.has_reached_offset && !is_retention {
        evidence.is_start_lost = files.indexes.iter().any(|base| *base < first);
        if evidence.is_start_lost || !environment.checkpoints.is_inherited {
            evidence.note_gap(known_start);
        }
    }
    let tail = LogTail {
        writer: None,
        is_trimmed: recovery.is_trimmed,
        producers: recovery.producers,
        producers_changed: scanned_bytes > 0,
        // The file may lack the newest epochs, or not be durable.
        epochs_changed: are_epochs_rebuilt
            || recovery
                .epochs
                .entries()
                .last()
                .is_some_and(|last| last.start_offset >= recovery_point.min(start.offset)),
        bytes_since_index: recovery.bytes_since_index,
        largest: recovery.largest,
        first_timestamp: None,
        created_at: Timestamp::NONE,
        pace: GrowthPace::new(),
        next: NextSegment::default(),
        snapshots: Vec::new(),
    };
    let beginning = InitialLogState {
        config: target.config,
        topic: target.topic,
        topic_id: target.topic_id,
        partition: target.partition,
        number,
        directory,
        segments,
        manifest: files.manifest,
        epochs: recovery.epochs,
        tail,
        saving,
        log_start,
        log_end,
        high_watermark: high_watermark.max(log_start).min(log_end),
        recovery_point,
        unsaved_bytes: scanned_bytes,
        damage,
        evidence,
        repairs: target.repairs,
    };
    let state = LogState::new(Arc::clone(environment), beginning);
    state.suspect_at_open(&files.suspects);
    state.compare_with_manifest()?;
    Ok(state)
}

/// Rebuilds the producers of a log that was cut, from snapshots and the batches behind them.
pub(crate) fn replay_producers(state: &LogState, tail: &mut LogTail) -> Result<(), StorageError> {
    let environment = &*state.environment;
    let files =
        environment.check_io("list a log", LogFiles::list(environment, &state.directory))?;
    let mut recovery = LogRecovery {
        environment,
        directory: Arc::clone(&state.directory),
        index_interval_bytes: usize::MAX,
        epochs: LeaderEpochHistory::default(),
        producers: ProducerStateManager::default(),
        largest: TimestampOffset::NONE,
        bytes_since_index: 0,
        is_trimmed: true,
        trimmed: Vec::new(),
        damage: None,
        evidence: files.evidence,
    };
    recovery.replay_to(&state.segments.load_full(), &files, state.log_end())?;
    tail.producers = recovery.producers;
    Ok(())
}

/// Whether a log's directory has anything in it that may be a record.
pub(crate) fn holds_records(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    for entry in disk.list(directory)? {
        if matches!(SegmentFileKind::parse(&entry.name), Some((_, SegmentFileKind::Log)))
            && std::fs::metadata(directory.join(&entry.name))?.len() > 0
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The files in a log's directory, by kind.
#[derive(Default)]
struct LogFiles {
    logs: Vec<Offset>,
    /// Offsets in segments that may be damaged.
    suspects: Vec<Offset>,
    snapshots: Vec<Offset>,
    /// Files of all that is known of producers.
    windows: Vec<Offset>,
    /// The base offsets of time indexes, which every sealed segment with timestamps has.
    indexes: Vec<Offset>,
    /// Whether there is a second copy of the log start offset.
    has_log_start: bool,
    manifest: SegmentManifest,
    evidence: RecoveryEvidence,
}

impl LogFiles {
    /// Creates empty files for the first segments if they are listed and missing. The log then
    /// keeps its start offset, and they are repaired like emptied ones.
    fn replace_missing_start(
        &mut self,
        environment: &DirectoryEnvironment,
        directory: &Path,
        log_start: Option<Offset>,
    ) -> Result<(), StorageError> {
        let Some(first) = self.logs.first() else { return Ok(()) };
        let missing = log_start.unwrap_or(Offset::ZERO)..*first;
        let listed = self.manifest.entries().into_values();
        let listed = listed.filter(|entry| missing.contains(&entry.last_offset));
        let bases: Vec<Offset> = listed.map(|entry| entry.base_offset).collect();
        for base in &bases {
            let path = SegmentFileKind::Log.path(directory, *base);
            let created = create_segment_file(&*environment.disk, &path);
            environment.check_io("create a segment", created)?;
        }
        self.logs.splice(..0, bases);
        Ok(())
    }

    /// Notes sealed segments that are empty, or of which only an index is left.
    fn note_missing_segments(
        &self,
        segments: &[Arc<Segment>],
        log_start: Offset,
        evidence: &mut RecoveryEvidence,
    ) {
        for pair in segments.windows(2) {
            if let [segment, next] = pair
                && segment.size() == 0
                && next.base_offset > log_start
            {
                evidence.note_gap(segment.base_offset.max(log_start));
            }
        }
        let is_orphan = |base: &&Offset| self.logs.binary_search(base).is_err();
        for base in self.indexes.iter().filter(is_orphan).filter(|base| **base >= log_start) {
            evidence.note_gap(*base);
        }
    }

    /// Finishes or undoes an interrupted replacement of segments, and lists the files after that.
    /// Only to be used while a log is opened: later, such files may belong to a compaction that
    /// runs.
    fn settled(
        environment: &DirectoryEnvironment,
        target: &mut RecoveryTarget,
    ) -> io::Result<Self> {
        let (disk, directory) = (&*environment.disk, &*Arc::clone(&target.directory));
        let mut entries = disk.list(directory)?;
        if swap::recover_swaps(disk, directory, &entries)? {
            entries = disk.list(directory)?;
        }
        let manifest = SegmentManifest::open(disk, directory, &entries)?;
        let names = SegmentNames {
            directory,
            entries: &entries,
            manifest: manifest.entries(),
            last_saved: target.marks.tail.map(|mark| mark.segment),
            is_compacted: target.is_compacted(),
        };
        let renamed = names.restore(disk)?;
        if !renamed.is_empty() {
            entries = disk.list(directory)?;
            target.repairs.extend(renamed);
        }
        let suspects = holes::prepare_directory(disk, directory, &entries)?;
        // There may be thousands, and each unlink may wait for a busy disk.
        for entry in entries.iter().filter(|entry| is_discarded(&entry.name)) {
            environment.maintenance.schedule_unlink(None, directory.join(&entry.name));
        }
        Ok(Self { suspects, manifest, ..Self::sort(environment, directory, entries)? })
    }

    fn list(environment: &DirectoryEnvironment, directory: &Path) -> io::Result<Self> {
        Self::sort(environment, directory, environment.disk.list(directory)?)
    }

    fn sort(
        environment: &DirectoryEnvironment,
        directory: &Path,
        entries: Vec<DirectoryEntry>,
    ) -> io::Result<Self> {
        let (mut files, mut checks) = (Self::default(), Vec::new());
        for entry in entries {
            files.evidence.note_entry(&entry);
            files.has_log_start |= entry.name == log_start::FILE_NAME;
            match SegmentFileKind::parse(&entry.name) {
                Some((offset, SegmentFileKind::Log)) => files.logs.push(offset),
                Some((offset, SegmentFileKind::Snapshot)) => files.snapshots.push(offset),
                Some((offset, SegmentFileKind::Producers)) => files.windows.push(offset),
                Some((offset, SegmentFileKind::TransactionCheck)) => checks.push(offset),
                Some((offset, SegmentFileKind::TimeIndex)) => files.indexes.push(offset),
                Some(_) => {}
                None => remove_leftover(environment, &directory.join(&entry.name), &entry.name)?,
            }
        }
        files.logs.sort_unstable();
        // A broker that does not know these files leaves them when it removes their segments.
        for offset in checks.into_iter().filter(|at| files.logs.binary_search(at).is_err()) {
            let path = SegmentFileKind::TransactionCheck.path(directory, offset);
            environment.disk.remove_file(&path)?;
        }
        files.snapshots.sort_unstable();
        files.windows.sort_unstable();
        Ok(files)
    }

    /// Removes the files of producers except the one of the tail mark: they may describe batches
    /// that are not in the log any more.
    fn drop_windows(
        &mut self,
        environment: &DirectoryEnvironment,
        directory: &Path,
        mark: Option<Offset>,
    ) -> Result<(), StorageError> {
        for offset in self.windows.extract_if(.., |offset| Some(*offset) != mark) {
            let removed =
                environment.disk.remove_file(&SegmentFileKind::Producers.path(directory, offset));
            environment.check_io("remove a file of producers", removed)?;
        }
        Ok(())
    }

    /// The files that describe producers at or before an offset, the best one first.
    fn producers_before(&self, end: Offset) -> Vec<(Offset, SegmentFileKind)> {
        let windows = self.windows.iter().map(|offset| (*offset, SegmentFileKind::Producers));
        let snapshots = self.snapshots.iter().map(|offset| (*offset, SegmentFileKind::Snapshot));
        let mut found: Vec<_> = windows.chain(snapshots).filter(|(at, _)| *at <= end).collect();
        // Stable, so ours comes before the snapshot of the same offset, which tells less.
        found.sort_by_key(|(offset, _)| std::cmp::Reverse(*offset));
        found
    }
}

/// Whether this is the name of a removed segment's file that waits to be unlinked.
fn is_discarded(name: &str) -> bool {
    name.strip_suffix(".deleted").and_then(SegmentFileKind::parse).is_some()
}

/// Removes a new file that never got its name because of a crash. Other unknown files stay.
fn remove_leftover(environment: &DirectoryEnvironment, path: &Path, name: &str) -> io::Result<()> {
    let is_ours = [".truncated", ".tmp"].iter().any(|suffix| {
        let Some(stem) = name.strip_suffix(suffix) else { return false };
        SegmentFileKind::parse(stem).is_some() || stem == "leader-epoch-checkpoint"
    });
    if is_ours { environment.disk.remove_file(path) } else { Ok(()) }
}

/// Where reading starts.
#[derive(Clone, Copy)]
struct ScanStart {
    segment: usize,
    position: u64,
    offset: Offset,
    mark: Option<TailMark>,
    recovery_point: Option<Offset>,
}

impl ScanStart {
    fn choose(segments: &[Arc<Segment>], target: &RecoveryTarget) -> Self {
        let recovery_point = target.marks.recovery_point;
        if let Some(mark) = target.marks.tail.filter(|mark| mark.topic_id == target.topic_id) {
            let found = segments.iter().position(|segment| segment.base_offset == mark.segment);
            if let Some(segment) = found
                && segments.get(segment).is_some_and(|segment| may_continue_at(segment, &mark))
            {
                let TailMark { position, offset, .. } = mark;
                return Self { segment, position, offset, mark: Some(mark), recovery_point };
            }
        }
        let point = recovery_point.unwrap_or(Offset::ZERO);
        // A segment that ends right at the point may have been sealed since, and not trimmed.
        let count = segments.partition_point(|segment| segment.base_offset < point);
        let segment = count.saturating_sub(1);
        let offset = segments.get(segment).map_or(Offset::ZERO, |segment| segment.base_offset);
        Self { segment, position: 0, offset, mark: None, recovery_point }
    }
}

/// Whether a segment may go on at a tail mark: with a batch of later offsets, with part of one that
/// was being written when the process was killed, or with space that was never written. It may not
/// where the log's files were replaced since, such as by a backup; the mark would cut a batch.
fn may_continue_at(segment: &Segment, mark: &TailMark) -> bool {
    let Some(left) = segment.size().checked_sub(mark.position) else { return false };
    let mut head = [0; MAGIC_POSITION + 1];
    if left < head.len() as u64 {
        return true;
    }
    let read = File::open(segment.path(SegmentFileKind::Log))
        .and_then(|file| file.read_exact_at(&mut head, mark.position));
    if read.is_err() {
        // The scan meets the same error, and tells of it.
        return true;
    }
    let [a, b, c, d, e, f, g, h, i, j, k, l, .., magic] = head;
    let base_offset = i64::from_be_bytes([a, b, c, d, e, f, g, h]);
    let length = i32::from_be_bytes([i, j, k, l]);
    (base_offset == 0 || base_offset >= mark.offset.0)
        && (length == 0 || usize::try_from(length).is_ok_and(|length| length >= SMALLEST_LENGTH))
        && matches!(magic, 0 | 2)
}

impl LogRecovery<'_> {
    fn load_producers(
        &mut self,
        segments: &[Arc<Segment>],
        files: &LogFiles,
        start: ScanStart,
    ) -> Result<(), StorageError> {
        if start.mark.is_some_and(|mark| !mark.has_producers) {
            return Ok(());
        }
        self.replay_to(segments, files, start.offset)
    }

    /// Producers as of `end`: the newest whole snapshot or file of ours at or before it, and the
    /// batches between.
    fn replay_to(
        &mut self,
        segments: &[Arc<Segment>],
        files: &LogFiles,
        end: Offset,
    ) -> Result<(), StorageError> {
        let mut from = Offset(i64::MIN);
        for (offset, kind) in files.producers_before(end) {
            let read = std::fs::read(kind.path(&self.directory, offset)).ok();
            let decode = if kind == SegmentFileKind::Producers {
                window::decode
            } else {
                ProducerStateManager::decode
            };
            if let Some(producers) = read.and_then(|bytes| decode(&bytes)) {
                self.producers = producers;
                from = offset;
                break;
            }
        }
        if from >= end {
            return Ok(());
        }
        for (index, segment) in segments.iter().enumerate() {
            let next = segments.get(index + 1).map_or(Offset(i64::MAX), |next| next.base_offset);
            if next <= from || segment.base_offset >= end {
                continue;
            }
            self.visit(segment, end, |recovery, batch| {
                if batch.base_offset() >= from {
                    recovery.update_producer_state(batch);
                }
            })?;
        }
        Ok(())
    }

    /// Visits the batches of a segment that begin before `end`. They were checked before, or
    /// will be; the first that cannot be read ends the visit.
    fn visit(
        &mut self,
        segment: &Segment,
        end: Offset,
        mut visitor: impl FnMut(&mut Self, &Batch<'_>),
    ) -> Result<(), StorageError> {
        let Some(map) = segment.map(self.environment)? else { return Ok(()) };
        let limit = segment.limit(&map);
        let mut position = 0;
        while let Ok(Some(batch)) = segment.batch_at(&map, position, limit) {
            if batch.base_offset() >= end {
                break;
            }
            visitor(self, &batch);
            position += batch.total_bytes();
        }
        segment.ensure_intact(self.environment, &map)
    }

    fn update_producer_state(&mut self, batch: &Batch<'_>) -> Option<AbortedTransaction> {
        match admission::producer_change(batch, batch.base_offset()) {
            ProducerChange::Marker { marker, aborts } => {
                return self.producers.end_transaction(&marker, aborts);
            }
            ProducerChange::Write(write) => self.producers.record_append(&write),
            // Compaction emptied a marker and kept its batch for the producer's epoch.
            ProducerChange::Nothing if batch.producer_id().0 >= 0 && batch.record_count() == 0 => {
                self.producers.restore_epoch(
                    batch.producer_id(),
                    batch.producer_epoch(),
                    batch.max_timestamp(),
                );
            }
            ProducerChange::Nothing => {}
        }
        None
    }

    /// Reads everything from `start` on; returns the log's end and how many bytes were read.
    fn scan(
        &mut self,
        segments: &mut Vec<Arc<Segment>>,
        start: ScanStart,
    ) -> Result<(Offset, u64), StorageError> {
        let mut next_offset = start.offset;
        let mut scanned_bytes = 0;
        let mut index = start.segment;
        while let Some(segment) = segments.get(index).cloned() {
            let is_first = index == start.segment;
            let from = if is_first { start.position } else { 0 };
            self.largest = match start.mark {
                Some(mark) if is_first => TimestampOffset {
                    timestamp: mark.largest_timestamp,
                    offset: mark.largest_offset,
                },
                _ => TimestampOffset::NONE,
            };
            next_offset = next_offset.max(segment.base_offset);
            let synced = start.recovery_point.filter(|_| index + 1 == segments.len());
            let end = self.scan_segment(&segment, from, &mut next_offset, synced)?;
            scanned_bytes += end - from;
            let follower = segments.get(index + 1).map(|next| next.base_offset);
            let is_clean = end == segment.size();
            if follower.is_none() && !is_clean {
                let path = segment.path(SegmentFileKind::Log);
                let ending = FileEnding::of(&path, end, segment.size());
                self.evidence.ending =
                    self.environment.check_io("read the end of a log", ending)?;
            }
            if follower.is_none() && start.mark.is_some() && self.ends_in_zeros(&segment, end)? {
                self.is_trimmed = is_clean;
            } else {
                self.truncate_segment(&segment, end, next_offset)?;
                self.evidence.is_trimmed = !is_clean;
            }
            segment.set_size(end);
            // A gap before the next segment is allowed only if this one's file was in its final
            // form: compaction leaves such gaps.
            // A power cut can also keep the names of later segments and none of their records.
            let is_unsynced = start.mark.is_none() && Some(next_offset) >= start.recovery_point;
            let is_end = !is_clean
                || is_unsynced && segments.iter().skip(index + 1).all(|later| later.size() == 0);
            if follower.is_some_and(|base| base < next_offset || base > next_offset && is_end) {
                self.note_damage(&segment, end, next_offset);
                self.quarantine_from(segments, index + 1)?;
                break;
            }
            if follower > Some(next_offset) {
                self.evidence.note_gap(next_offset);
            }
            if follower.is_some() {
                *segment.largest.lock() = Some(self.largest);
                segment.note_time(self.largest);
                let persisted = segment.persist_indexes(self.environment);
                self.environment.check_io("write an index", persisted)?;
                segment.release_index_memory();
            }
            index += 1;
        }
        Ok((next_offset, scanned_bytes))
    }

    /// Reads one segment from a position on and rebuilds its indexes behind it; returns where
    /// its last good batch ends. `synced` is an offset at which the segment once ended.
    fn scan_segment(
        &mut self,
        segment: &Segment,
        from: u64,
        next_offset: &mut Offset,
        synced: Option<Offset>,
    ) -> Result<u64, StorageError> {
        self.bytes_since_index = 0;
        let is_whole = from == segment.size();
        let disk = &*self.environment.disk;
        let indexes = load_indexes(disk, segment, from, *next_offset, is_whole && from > 0);
        self.environment.check_io("read an index", indexes)?;
        if is_whole {
            return Ok(from);
        }
        let map = {
            let opened = File::open(segment.path(SegmentFileKind::Log));
            let len = usize::try_from(segment.size()).unwrap_or(usize::MAX);
            let map = opened.and_then(|file| SegmentMap::read_only(&file, len));
            self.environment.check_io("map a segment", map)?
        };
        let mut position = usize::try_from(from).unwrap_or(usize::MAX);
        while let Ok(Some(batch)) = segment.batch_at(&map, position, map.published()) {
            let follows = batch.base_offset() >= *next_offset
                && batch.last_offset_delta() >= 0
                && batch.last_offset().0 < i64::MAX
                && self.epochs.latest().is_none_or(|latest| batch.leader_epoch() >= latest);
            if !follows || batch.verify_crc().is_err() {
                break;
            }
            let following = map.bytes(position + batch.total_bytes()..map.published());
            // The checksum covers neither the base offset nor the leader epoch.
            let has_moved = match BatchPrefix::decode(following.unwrap_or_default()) {
                Some(next) => next.exposes(&batch, *next_offset, self.epochs.latest()),
                None => {
                    let count = i64::from(batch.last_offset_delta()) + 1;
                    batch.base_offset() > *next_offset && synced == Some(next_offset.plus(count))
                }
            };
            if has_moved {
                break;
            }
            self.epochs.assign(batch.leader_epoch(), batch.base_offset());
            if let Some(aborted) = self.update_producer_state(&batch) {
                segment.with_transactions(|index| index.push(aborted));
            }
            self.largest.observe(batch.max_timestamp(), batch.last_offset());
            segment.observe(batch.record_count());
            if self.bytes_since_index > self.index_interval_bytes && position > 0 {
                segment.index(batch.last_offset(), position, self.largest);
                self.bytes_since_index = 0;
            }
            self.bytes_since_index += batch.total_bytes();
            *next_offset = batch.next_offset();
            position += batch.total_bytes();
        }
        // The log must not be cut at a page that could not be read.
        segment.ensure_intact(self.environment, &map)?;
        segment.set_checked_from(from);
        Ok(position as u64)
    }

    /// Whether nothing was written behind the last good batch, if this kernel saw all writes: a
    /// batch is written from its head on. Such a file is trimmed later, when its log is idle,
    /// because cutting off allocated pages costs more than the rest of opening a log.
    fn ends_in_zeros(&self, segment: &Segment, end: u64) -> Result<bool, StorageError> {
        let mut head = [0; HEADER_BYTES];
        let left = usize::try_from(segment.size() - end).unwrap_or(usize::MAX);
        let Some(head) = head.get_mut(..left.min(HEADER_BYTES)) else { return Ok(false) };
        let read = File::open(segment.path(SegmentFileKind::Log))
            .and_then(|file| file.read_exact_at(head, end))
            .map(|()| head.iter().all(|byte| *byte == 0));
        self.environment.check_io("read the end of a log", read)
    }

    /// Cuts a segment's file behind its last good batch.
    fn truncate_segment(
        &mut self,
        segment: &Segment,
        end: u64,
        next_offset: Offset,
    ) -> Result<(), StorageError> {
        let file_bytes = segment.size();
        if end == file_bytes {
            return Ok(());
        }
        let path = segment.path(SegmentFileKind::Log);
        let disk = &*self.environment.disk;
        let mut damage = None;
        let mut cut = || -> io::Result<()> {
            let file = disk.open(&path, OpenMode::Write)?;
            let len = usize::try_from(file_bytes).unwrap_or(usize::MAX);
            let map = SegmentMap::read_only(&file, len)?;
            let start = usize::try_from(end).unwrap_or(usize::MAX);
            let rest = map.bytes(start..len).unwrap_or_default();
            // Zeros where a header belongs are space that was never written, so the rest need not
            // be read.
            let is_torn = rest.iter().take(HEADER_BYTES).any(|byte| *byte != 0);
            if is_torn && let Some(kept) = rest.get(..written_bytes(rest)) {
                let stem = self.directory.join(format!("{:020}", next_offset.0));
                let aside = unused_name(&stem, QUARANTINED_SUFFIX);
                let aside = disk.open(&aside, OpenMode::CreateNew)?;
                disk.write_at(&aside, kept, 0)?;
                damage.insert(begin_damage(segment, end, next_offset)).observe(kept);
                disk.sync_data(&aside)?;
            }
            map.ensure_intact()?;
            drop(map);
            disk.set_len(&file, end)
        };
        self.environment.check_io("cut a torn log", cut())?;
        self.damage = self.damage.take().or(damage);
        self.trimmed.push(segment.base_offset);
        Ok(())
    }

    /// Notes that the log is given up from here on, unless it was given up earlier already.
    fn note_damage(&mut self, segment: &Segment, end: u64, next_offset: Offset) {
        self.damage.get_or_insert_with(|| begin_damage(segment, end, next_offset));
    }

    /// Puts segments aside that cannot follow what was read.
    fn quarantine_from(
        &mut self,
        segments: &mut Vec<Arc<Segment>>,
        index: usize,
    ) -> Result<(), StorageError> {
        for segment in segments.drain(index..).rev() {
            if let Some(damage) = &mut self.damage {
                damage.later_segments += 1;
            }
            // An empty file cannot be mapped.
            if let Some(damage) = self.damage.as_mut().filter(|_| segment.size() > 0) {
                let map = File::open(segment.path(SegmentFileKind::Log)).and_then(|file| {
                    let len = usize::try_from(segment.size()).unwrap_or(usize::MAX);
                    SegmentMap::read_only(&file, len)
                });
                let map = self.environment.check_io("map a segment", map)?;
                damage.observe(map.bytes(0..map.published()).unwrap_or_default());
            }
            for kind in SegmentFileKind::ALL {
                let path = segment.path(kind);
                let aside = unused_name(&path, QUARANTINED_SUFFIX);
                match self.environment.disk.rename(&path, &aside) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    renamed => self.environment.check_io("put a segment aside", renamed)?,
                }
            }
        }
        Ok(())
    }
}

fn begin_damage(segment: &Segment, position: u64, from: Offset) -> LogDamage {
    let path = segment.path(SegmentFileKind::Log);
    LogDamage { path, position, from, end: from, later_segments: 0, may_be_missed: false }
}

/// Bytes up to the last that is not zero.
fn written_bytes(bytes: &[u8]) -> usize {
    const STEP: usize = 4096;
    let last = bytes.chunks(STEP).rposition(|chunk| chunk.iter().any(|byte| *byte != 0));
    last.map_or(0, |last| ((last + 1) * STEP).min(bytes.len()))
}

/// Takes over the part of a segment's indexes that lies before what will be read.
fn load_indexes(
    disk: &dyn Disk,
    segment: &Segment,
    from: u64,
    offset: Offset,
    is_whole: bool,
) -> io::Result<()> {
    let read = |kind: SegmentFileKind| match std::fs::read(segment.path(kind)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read,
    };
    let below = segment.relative(offset);
    if is_whole {
        // Nothing will be read, and all that the index file has is below the end.
        let len = std::fs::metadata(segment.path(SegmentFileKind::OffsetIndex))
            .map_or(0, |file| file.len());
        let index = OffsetIndex::with_file(OffsetIndex::entries_in(len));
        segment.offset_index.store(Arc::new(index));
    } else {
        let bytes = read(SegmentFileKind::OffsetIndex)?;
        let entries = OffsetIndex::valid_prefix(&bytes, from);
        shorten(disk, segment, SegmentFileKind::OffsetIndex, bytes.len(), entries * 8)?;
        segment.offset_index.store(Arc::new(OffsetIndex::with_file(entries)));
    }
    let bytes = read(SegmentFileKind::TimeIndex)?;
    let (entries, last) = TimeIndex::valid_prefix(&bytes, below);
    shorten(disk, segment, SegmentFileKind::TimeIndex, bytes.len(), entries * 12)?;
    *segment.time_index.lock() = TimeIndex::with_file(entries, last);
    let transactions = read(SegmentFileKind::TransactionIndex)?;
    segment.verification.set_inherited_bytes(from);
    if !transactions.is_empty() {
        let offset = if from == 0 { Offset(i64::MIN) } else { offset };
        *segment.transactions.lock() = Some(TransactionIndex::decode(&transactions, offset));
    }
    Ok(())
}

/// Cuts an index file, so that what is written behind its good part ends it.
fn shorten(
    disk: &dyn Disk,
    segment: &Segment,
    kind: SegmentFileKind,
    from: usize,
    to: usize,
) -> io::Result<()> {
    if to < from {
        disk.set_len(&disk.open(&segment.path(kind), OpenMode::Write)?, to as u64)?;
    }
    Ok(())
}

/// Loads the indexes of a sealed segment, or rebuilds them if their files are missing.
fn load_sealed(
    environment: &DirectoryEnvironment,
    segment: &Segment,
    interval: usize,
) -> io::Result<()> {
    let len = |kind: SegmentFileKind| std::fs::metadata(segment.path(kind)).map(|file| file.len());
    match (len(SegmentFileKind::OffsetIndex), len(SegmentFileKind::TimeIndex)) {
        (Ok(offsets), Ok(times)) => {
            let entries = OffsetIndex::entries_in(offsets);
            segment.offset_index.store(Arc::new(OffsetIndex::with_file(entries)));
            *segment.time_index.lock() = TimeIndex::with_file(TimeIndex::entries_in(times), None);
        }
        _ if segment.size() > interval as u64 => rebuild(environment, segment, interval)?,
        _ => {}
    }
    Ok(())
}

/// Makes a sealed segment's indexes anew from its batch headers.
fn rebuild(
    environment: &DirectoryEnvironment,
    segment: &Segment,
    interval: usize,
) -> io::Result<()> {
    for kind in [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex] {
        match environment.disk.remove_file(&segment.path(kind)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed?,
        }
    }
    let file = File::open(segment.path(SegmentFileKind::Log))?;
    let map = SegmentMap::read_only(&file, usize::try_from(segment.size()).unwrap_or(usize::MAX))?;
    let mut largest = TimestampOffset::NONE;
    let (mut since, mut position) = (0, 0);
    while let Ok(Some(batch)) = segment.batch_at(&map, position, map.published()) {
        largest.observe(batch.max_timestamp(), batch.last_offset());
        if since > interval {
            segment.index(batch.last_offset(), position, largest);
            since = 0;
        }
        since += batch.total_bytes();
        position += batch.total_bytes();
    }
    map.ensure_intact()?;
    segment.note_time(largest);
    segment.persist_indexes(environment)?;
    segment.release_index_memory();
    Ok(())
}

fn io_error(path: &Path, error: io::Error) -> OpenLogError {
    OpenLogError::Io { path: path.to_owned(), error }
}
