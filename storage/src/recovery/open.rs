//! Builds a log's state from its files.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::partition::TopicPartition;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;

use super::damage::{KeptDamage, ProvenEnd};
use super::files::LogFiles;
use super::headers::HeaderReader;
use super::indexes::load_sealed;
use super::rules::RecoveryRules;
use super::scan::LogRecovery;
use super::scan_start::ScanStart;
use super::target::RecoveryTarget;
use crate::disk::paths::{broken_link, create_segment_file};
use crate::environment::DirectoryEnvironment;
use crate::error::{OpenLogError, StorageError};
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::index::producers::ProducerStateManager;
use crate::log::buffering::Buffering;
use crate::log::damage::LogDamage;
use crate::log::derived::epochs_check::ProvenEpochs;
use crate::log::derived::leader_epochs::{UnreadLog, read_stored_epochs};
use crate::log::derived::log_start;
use crate::log::evidence::FileEnding;
use crate::log::growth_rate::{GrowthPace, NextSegment};
use crate::log::producer_replay::SavedProducers;
use crate::log::remote_bounds::RemoteBounds;
use crate::log::state::{InitialLogState, LogState, LogTail, SavedSnapshots};
use crate::marks::{LogMark, PageCache, StoredMarks};
use crate::segment::{Segment, SegmentFileKind, TimestampOffset, holes};

/// Opens a log whose directory exists.
pub(crate) fn recover<R: RecoveryRules>(
    environment: &Arc<DirectoryEnvironment>,
    mut target: RecoveryTarget,
) -> Result<LogState, OpenLogError> {
    let key = TopicPartition::new(&*target.topic, target.partition);
    // This process may have had the log open before, and the previous one a log of that name.
    if target.is_new { environment.settle(&key) } else { environment.settle_own_writes(&key) }?;
    let directory = Arc::clone(&target.directory);
    let number = environment.next_log();
    let mut files = LogFiles::default();
    if !target.is_new {
        check_access(&directory, Access::WRITE_OK)?;
        files = LogFiles::settled(environment, &mut target)
            .map_err(|error| io_error(&directory, error))?;
        if target.marks.log_start.is_none() && files.has_log_start {
            let name = (&*target.topic, target.partition);
            target.marks.log_start =
                log_start::restore(environment, &directory, name, target.topic_id)?;
        }
    }
    files.replace_missing_start(environment, &directory, target.marks.log_start)?;
    let mut segments: Vec<Arc<Segment>> = Vec::with_capacity(files.logs.len().max(1));
    for base_offset in &files.logs {
        let path = SegmentFileKind::Log.path(&directory, *base_offset);
        let failed = |error| io_error(&path, broken_link(&path).unwrap_or(error));
        let size = std::fs::metadata(&path).map_err(failed)?.len();
        let is_active = Some(base_offset) == files.logs.last();
        let write = if is_active { Access::WRITE_OK } else { Access::empty() };
        check_access(&path, Access::READ_OK | write)?;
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
    let stored_epochs = read_stored_epochs(&directory);
    let mut headers = HeaderReader::default();
    let start = ScanStart::choose::<R>(
        environment,
        &segments,
        &target,
        stored_epochs.as_ref(),
        &mut headers,
    );
    let log_start = target.marks.log_start.unwrap_or(Offset::ZERO);
    let (is_compacted, manifest) = (target.is_compacted(), std::mem::take(&mut files.manifest));
    let is_hole = |segment: &Segment, gap: &Range<Offset>| {
        let readable = gap.start.max(log_start)..gap.end;
        !readable.is_empty()
            && (!is_compacted
                || manifest.has_batch_in(&readable)
                || holes::had_records(&directory, segment.base_offset, gap))
    };
    let (marks, page_cache) = (target.stored, environment.marks.page_cache);
    let witnesses = if R::CHECKS_BATCHES_AGAINST_MARKS { marks } else { StoredMarks::default() };
    let proven_epochs = stored_epochs.as_ref().and_then(|stored| {
        ProvenEpochs::read(&directory, files.has_epochs_check, stored, witnesses)
    });
    let proven = ProvenEnd {
        offset: target.proven_end().max(start.offset),
        marks: witnesses,
        proven_epochs: proven_epochs.as_ref(),
        stored_epochs: stored_epochs.as_ref(),
        synced_end: target.marks.recovery_point,
        is_rest_unsynced: R::EXPECTS_TORN_WRITES
            && page_cache == PageCache::Lost
            && marks.written.is_none()
            && marks.durable.is_some(),
        // Written marks do not outlive a page cache that is known to be lost.
        may_lack_writes: page_cache != PageCache::Intact
            || marks.written.is_none() && marks.durable.is_some(),
        keeps_damage: R::KEEPS_DAMAGE && !target.is_copy,
    };
    let mut recovery = LogRecovery {
        environment,
        directory: Arc::clone(&directory),
        kinds: files.kinds,
        headers,
        index_interval_bytes: target.config.index_interval_bytes as usize,
        epochs: LeaderEpochHistory::default(),
        proven,
        is_hole: &is_hole,
        is_cache_intact: start.mark.is_some() && start.mark == target.marks.tail
            || page_cache == PageCache::Intact && marks.written.is_some(),
        producers: ProducerStateManager::default(),
        largest: TimestampOffset::NONE,
        bytes_since_index: 0,
        confirmed_position: 0,
        is_trimmed: true,
        trimmed: Vec::new(),
        kept: Vec::new(),
        damage: None,
        evidence: files.evidence,
    };
    files.drop_windows(environment, &directory, start.mark.map(|mark| mark.offset))?;
    for segment in segments.iter().take(start.segment) {
        let loaded = load_sealed(environment, segment, recovery.index_interval_bytes);
        environment.check_io("read an index", loaded)?;
    }
    let unread = UnreadLog { environment, segments: &segments, log_start, end: start.offset };
    let checksum = start.mark.and_then(|mark| mark.epochs_checksum).or_else(|| {
        let proven = proven_epochs.as_ref().filter(|it| it.end >= start.offset)?;
        Some(proven.epochs.checksum_below(start.offset))
    });
    let (epochs, are_epochs_rebuilt) = unread.load_epochs(stored_epochs.as_ref(), checksum)?;
    recovery.epochs = epochs;
    if start.mark.is_none_or(|mark| mark.has_producers) {
        let (windows, snapshots) = (&files.windows, &files.snapshots);
        // With a tail mark there should be `.producers`. Without one, the scan reads those batches.
        let reads_before_snapshot = start.mark.is_some();
        let saved = SavedProducers { windows, snapshots, is_hole: &is_hole, reads_before_snapshot };
        recovery.producers = saved.replay(environment, &segments, start.offset)?;
    }
    let (log_end, scanned_bytes) = recovery.scan(&mut segments, start)?;
    drop(recovery.headers);
    if !R::DOUBTS_PRODUCERS {
        recovery.producers.accept_doubt();
    }
    files.drop_snapshots_after(environment, &directory, log_end)?;

    let first = segments.first().map_or(Offset::ZERO, |segment| segment.base_offset);
    let log_start = target.marks.log_start.unwrap_or(first).max(first).min(log_end);
    let recovery_point = target.marks.recovery_point.unwrap_or(first).max(first).min(log_end);
    let committed =
        [marks.written, marks.durable].into_iter().flatten().map(|it| it.committed).max();
    let acknowledged = target.marks.high_watermark.max(committed);
    let high_watermark = acknowledged.unwrap_or(log_start).max(log_start).min(log_end);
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
    let stored = || log_start::read_tier_start(environment, &directory, target.topic_id);
    let stored = files.has_tier_start.then(stored).flatten();
    let tier_start = stored.map_or(log_start, |start| start.min(log_start));
    let is_tiered = target.config.local_retention.is_some();
    let remote = RemoteBounds::new(is_tiered.then_some(tier_start), log_end, files.has_tier_start);
    if stored.is_none() && (files.has_tier_start || tier_start > Offset::ZERO) {
        remote.assume_start();
    }
    recovery.epochs.advance_start(tier_start);
    let bases: Vec<Offset> = segments.iter().map(|segment| segment.base_offset).collect();
    let saving = SavedSnapshots {
        loose_snapshot: files.snapshots.iter().rev().copied().find(|at| !bases.contains(at)),
        windows: std::mem::take(&mut files.windows),
    };
    let mut evidence = recovery.evidence;
    evidence.is_linked |= target.is_link;
    evidence.is_end_proven = marks.written.is_some_and(|mark| mark.end == log_end)
        || proven.is_rest_unsynced && !begins_empty;
    let damage = recovery.damage.map(|damage| LogDamage {
        may_be_missed: damage.from < proven.offset
            || acknowledged > Some(damage.from)
            || !evidence.is_end_proven && (damage.end > damage.from || damage.later_segments > 0),
        ..damage
    });
    if begins_empty && !target.is_new {
        evidence.ending = FileEnding::Broken;
    }
    files.note_missing_segments(&segments, log_start, &mut evidence);
    evidence.gap = evidence.gap.filter(|gap| !is_compacted && (first..log_end).contains(gap));
    // The other replicas may lack these records, so that only a truncation can remove the damage.
    let uncommitted = |it: &&KeptDamage| !it.is_header_only && it.offsets.end > high_watermark;
    if let Some(damage) = recovery.kept.iter().find(uncommitted) {
        evidence.note_gap(damage.offsets.start.max(log_start));
    }
    // Other programs and earlier releases do not checkpoint the start that retention leaves.
    let known_start = target.marks.log_start.unwrap_or(Offset::ZERO);
    let is_retention =
        evidence.has_deleted_segments || manifest.was_intact && !evidence.is_marked_incomplete;
    if first > known_start && evidence.has_reached_offset && !is_retention {
        evidence.is_start_lost = files.indexes.iter().any(|base| *base < first);
        if evidence.is_start_lost || !environment.checkpoints.is_inherited {
            evidence.note_gap(known_start);
        }
    }
    let active = segments.last().map_or((log_end, 0), |it| (it.base_offset, it.size()));
    let followed = marks.highest().filter(|mark| mark.end <= log_end);
    let mark = LogMark {
        committed: high_watermark,
        followed_epoch: followed.map_or(LeaderEpoch::NONE, |mark| mark.followed_epoch),
        ..LogMark::at(active, log_end, &recovery.epochs)
    };
    let slot = environment.marks.slot(&*environment.disk, target.id());
    let mark_slot = match environment.check_io("add a log to the marks", slot) {
        // Records must stay readable on a full disk.
        Err(StorageError::Full) => None,
        slot => slot?,
    };
    let tail = LogTail {
        writer: None,
        active: None,
        config: environment.configs.share(target.config),
        mark,
        buffering: Buffering::default(),
        is_trimmed: recovery.is_trimmed,
        is_parked: false,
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
    let (kept, foreign_tail) = (recovery.kept, target.marks.foreign_tail);
    let epochs = recovery.epochs;
    let beginning = InitialLogState {
        topic: target.topic,
        topic_id: target.topic_id,
        partition: target.partition,
        number,
        directory,
        segments,
        manifest,
        epochs,
        tail,
        mark_slot,
        saving,
        log_start,
        remote,
        log_end,
        high_watermark,
        recovery_point: marks.durable.map_or(first, |it| it.end).max(recovery_point).min(log_end),
        unsaved_bytes: scanned_bytes,
        damage,
        evidence,
        repairs: target.repairs,
    };
    let state = LogState::new(Arc::clone(environment), beginning);
    if let Some(foreign) = foreign_tail {
        state.update_checkpoints(|marks| (marks.tail, marks.foreign_tail) = (start.mark, None));
        if foreign.offset > log_end {
            environment.checkpoints.mark_outdated();
        }
    }
    files.suspects.extend(kept.iter().map(|damage| damage.offsets.start));
    if !target.is_new {
        state.note_inherited();
    }
    state.suspect_at_open(&files.suspects);
    state.suspect_doubted(&state.tail.lock());
    if files.kinds.has(SegmentFileKind::Gaps) {
        environment.check_io("cut gap witnesses", state.active().cut_gap_witnesses(environment))?;
    }
    state.compare_with_manifest()?;
    Ok(state)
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
