//! Opens a log: gathers the evidence, gets a verdict, and builds the log's state from that.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::partition::TopicPartition;

use super::assess::assess;
use super::files::LogFiles;
use super::gather::ScannedLog;
use super::listing::{list_files, open_segments};
use super::rules::RecoveryRules;
use super::target::RecoveryTarget;
use super::verdict::extent::LogExtent;
use crate::config::LogConfig;
use crate::environment::{DirectoryEnvironment, LogNumber};
use crate::error::{OpenLogError, StorageError};
use crate::log::buffering::Buffering;
use crate::log::damage::LogDamage;
use crate::log::derived::log_start;
use crate::log::growth_rate::{GrowthPace, NextSegment};
use crate::log::remote_bounds::RemoteBounds;
use crate::log::state::{InitialLogState, LogState, LogTail, SavedSnapshots};
use crate::log::writer::Log;
use crate::marks::LogMark;
use crate::segment::SegmentFileKind;

/// Opens a log whose directory exists.
pub(crate) fn recover<R: RecoveryRules>(
    environment: &Arc<DirectoryEnvironment>,
    mut target: RecoveryTarget,
) -> Result<Log, OpenLogError> {
    let RecoveryTarget { checkpoints, marks, is_copy, .. } = target;
    let key = TopicPartition::new(&*target.topic, target.partition);
    // This process may have had the log open before, and the previous one a log of that name.
    if target.is_new { environment.settle(&key) } else { environment.settle_own_writes(&key) }?;
    let number = environment.next_log();
    let mut files = list_files(environment, &mut target)?;
    let segments = open_segments(environment, number, &target, &files)?;
    let scanned = ScannedLog::read::<R>(environment, &target, &mut files, segments)?;

    let findings = scanned.findings(environment, &target, &files);
    let extent = LogExtent::decide(&target.recorded(), scanned.policy, &findings);

    let mut log = Log::new(open_state(environment, number, target, files, scanned, &extent)?);
    if is_copy {
        log.state.replace_stored_marks(marks)?;
    } else {
        assess(&mut log, &checkpoints, marks, extent)?;
    }
    Ok(log)
}

/// Builds the state, and requests a scan of each segment that may be damaged.
fn open_state(
    environment: &Arc<DirectoryEnvironment>,
    number: LogNumber,
    target: RecoveryTarget,
    mut files: LogFiles,
    scanned: ScannedLog,
    extent: &LogExtent,
) -> Result<LogState, StorageError> {
    let (is_new, foreign_tail) = (target.is_new, target.checkpoints.foreign_tail);
    let start = scanned.start;
    files.suspects.extend(scanned.kept.iter().map(|damage| damage.offsets.start));
    seal_segments(&scanned);
    let beginning = initial_state(environment, number, target, &mut files, scanned, extent)?;
    let state = LogState::new(Arc::clone(environment), beginning);
    if let Some(foreign) = foreign_tail {
        state.update_checkpoints(|marks| (marks.tail, marks.foreign_tail) = (start.mark, None));
        if foreign.offset > extent.end {
            environment.checkpoints.mark_outdated();
        }
    }
    if !is_new {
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

fn seal_segments(scanned: &ScannedLog) {
    for segment in scanned.segments.iter().rev().skip(1) {
        segment.sealed.store(true, Ordering::Release);
        // The save thread syncs what was trimmed, before the recovery point may pass it.
        let is_trimmed = scanned.trimmed.binary_search(&segment.base_offset).is_ok();
        segment.finished.store(!is_trimmed, Ordering::Release);
    }
}

fn initial_state(
    environment: &DirectoryEnvironment,
    number: LogNumber,
    target: RecoveryTarget,
    files: &mut LogFiles,
    mut scanned: ScannedLog,
    extent: &LogExtent,
) -> Result<InitialLogState, StorageError> {
    let first = scanned.first();
    if scanned.start.offset <= first
        && target.checkpoints.recovery_point.is_none()
        && target.config.cleanup.compact
    {
        // All epochs come from the batches, and compaction may have removed the first ones.
        scanned.epochs.extend_first_to(first);
    }
    let (tier_start, remote) = read_remote_bounds(environment, &target, files, extent);
    scanned.epochs.advance_start(tier_start);
    let bases: Vec<Offset> = scanned.segments.iter().map(|segment| segment.base_offset).collect();
    let saving = SavedSnapshots {
        loose_snapshot: files.snapshots.iter().rev().copied().find(|at| !bases.contains(at)),
        windows: std::mem::take(&mut files.windows),
    };
    let slot = environment.marks.slot(&*environment.disk, target.id());
    let mark_slot = match environment.check_io("add a log to the marks", slot) {
        // Records must stay readable on a full disk.
        Err(StorageError::Full) => None,
        slot => slot?,
    };
    let tail = initial_tail(environment.configs.share(target.config), &mut scanned, extent);
    let may_be_missed = extent.missed_end.is_some();
    Ok(InitialLogState {
        topic: target.topic,
        topic_id: target.topic_id,
        partition: target.partition,
        number,
        directory: target.directory,
        segments: scanned.segments,
        manifest: std::mem::take(&mut files.manifest),
        epochs: scanned.epochs,
        tail,
        mark_slot,
        saving,
        log_start: extent.start,
        remote,
        log_end: extent.end,
        high_watermark: extent.high_watermark,
        recovery_point: extent.recovery_point,
        unsaved_bytes: scanned.scanned_bytes,
        damage: scanned.damage.map(|damage| LogDamage { may_be_missed, ..damage }),
        evidence: scanned.evidence,
        repairs: target.repairs,
    })
}

/// Also returns the start of both tiers.
fn read_remote_bounds(
    environment: &DirectoryEnvironment,
    target: &RecoveryTarget,
    files: &LogFiles,
    extent: &LogExtent,
) -> (Offset, RemoteBounds) {
    let LogExtent { start: log_start, end: log_end, .. } = *extent;
    let stored = || log_start::read_tier_start(environment, &target.directory, target.topic_id);
    let stored = files.has_tier_start.then(stored).flatten();
    let tier_start = stored.map_or(log_start, |start| start.min(log_start));
    let is_tiered = target.config.local_retention.is_some();
    let remote = RemoteBounds::new(is_tiered.then_some(tier_start), log_end, files.has_tier_start);
    if stored.is_none() && (files.has_tier_start || tier_start > Offset::ZERO) {
        remote.assume_start();
    }
    (tier_start, remote)
}

/// Takes the producers out of `scanned`.
fn initial_tail(config: Arc<LogConfig>, scanned: &mut ScannedLog, extent: &LogExtent) -> LogTail {
    let active = scanned.segments.last().map_or((extent.end, 0), |it| (it.base_offset, it.size()));
    let mark = LogMark {
        committed: extent.high_watermark,
        followed_epoch: extent.followed_epoch,
        ..LogMark::at(active, extent.end, &scanned.epochs)
    };
    let saved_end = extent.saved_end.min(scanned.start.offset);
    LogTail {
        writer: None,
        active: None,
        config,
        mark,
        buffering: Buffering::default(),
        is_trimmed: scanned.is_trimmed,
        is_parked: false,
        producers: std::mem::take(&mut scanned.producers),
        producers_changed: scanned.scanned_bytes > 0,
        are_saved_producers_outdated: false,
        // The file may lack the newest epochs, or not be durable.
        epochs_changed: scanned.are_epochs_rebuilt
            || scanned.epochs.entries().last().is_some_and(|last| last.start_offset >= saved_end),
        bytes_since_index: scanned.bytes_since_index,
        largest: scanned.largest,
        first_timestamp: None,
        created_at: Timestamp::NONE,
        pace: GrowthPace::new(),
        next: NextSegment::default(),
        snapshots: Vec::new(),
    }
}
