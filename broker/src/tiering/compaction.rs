//! Compacts a leader's objects in the bucket, one object per step, so that uploads go on.
//!
//! Only objects that have left the leader's disk are compacted. Otherwise a tombstone could expire
//! in the bucket while consumers still read the older values of its key from the disk. Results are
//! committed from the oldest on, and small ones are merged.

use std::sync::Arc;

use bytes::Bytes;
use milena_cluster::configs::{ConfigResolver, broker_keys, topic_keys};
use milena_cluster::tier::{Change, Manifest, ObjectId, RemoteCompaction, TierObject};
use milena_protocol::ids::{Offset, Timestamp};
use milena_storage::{
    AbortedTransaction, CompactionBudget, DetachedCompaction, DetachedPass, FilteredBatches,
    ReadError,
};
use milena_tier::{MAX_OBJECT_BYTES, ObjectContent, TierWriter};
use tokio::sync::OwnedSemaphorePermit;

use super::error::{TieringError, on_disk};
use super::reader::aborted_transaction;
use super::remote_log::RemoteLog;
use super::state::Tiering;
use super::upload::aborted_range;
use crate::system::clock::WallClock;

/// A result of this size is not merged with the next.
const MERGED_BYTES: usize = MAX_OBJECT_BYTES / 2;

#[derive(Debug, Default)]
pub(super) struct Compactor {
    pass: Option<Pass>,
    /// When a tombstone expires; `None` until a pass or the first check of this leader.
    next_horizon: Option<Timestamp>,
}

#[derive(Debug)]
struct Pass {
    compaction: DetachedCompaction,
    /// The objects whose keys are not in the map yet, oldest last.
    dirty: Vec<TierObject>,
    /// The objects that are not filtered yet, oldest last.
    unfiltered: Vec<TierObject>,
    /// The filtered objects that are not replaced yet, and what is left of them.
    merged: Vec<TierObject>,
    result: FilteredBatches,
    /// A broker has memory for one offset map.
    _turn: OwnedSemaphorePermit,
}

impl Compactor {
    pub(super) fn is_running(&self) -> bool {
        self.pass.is_some()
    }

    /// Starts a pass if one is due, and no other partition of the broker has one.
    pub(super) fn begin_if_due(&mut self, tiering: &Tiering, log: &RemoteLog, manifest: &Manifest) {
        let topic = log.partition.topic();
        let settings = tiering.resolve(|resolver| settings(resolver, topic));
        let Some((policy, budget)) = settings.filter(|_| self.pass.is_none()) else { return };
        let now = WallClock.now();
        // An earlier leader may have left tombstones, which expire within this time.
        let unknown = Timestamp(now.0.saturating_add(policy.delete_retention_ms));
        let has_expired = *self.next_horizon.get_or_insert(unknown) <= now;
        let local_start = log.partition.reader().offsets().local_start_offset;
        let objects = policy.plan(manifest, local_start, has_expired, now);
        let Some(end) = objects.last().map(|object| object.end_offset) else { return };
        let Ok(turn) = Arc::clone(&tiering.compaction_turn).try_acquire_owned() else { return };
        let start = manifest.compacted_end.max(manifest.log_start).min(end);
        let pass = DetachedPass {
            dirty: start..end,
            now,
            delete_retention_ms: policy.delete_retention_ms,
            pinned_markers: manifest.aborted.iter().map(|it| it.last_offset).collect(),
        };
        let unfiltered: Vec<TierObject> = objects.iter().rev().copied().collect();
        self.pass = Some(Pass {
            compaction: DetachedCompaction::new(pass, &budget),
            dirty: unfiltered.iter().copied().filter(|object| object.end_offset > start).collect(),
            unfiltered,
            merged: Vec::new(),
            result: FilteredBatches::default(),
            _turn: turn,
        });
    }

    /// Processes one object. A failure ends the pass; what it has committed stays.
    pub(super) async fn step(
        &mut self,
        tiering: &Tiering,
        log: &RemoteLog,
        writer: &mut TierWriter,
    ) -> Result<(), TieringError> {
        let Some(mut pass) = self.pass.take() else { return Ok(()) };
        let manifest = Arc::clone(writer.manifest());
        let oldest = pass.merged.first().or(pass.unfiltered.last());
        let is_compacted = tiering.resolve(|it| settings(it, log.partition.topic())).is_some();
        if !is_compacted || oldest.is_none_or(|object| object.end_offset <= manifest.log_start) {
            return Ok(());
        }
        if let Some(object) = pass.dirty.pop() {
            let learn: Visit = |pass, records, aborted| pass.compaction.learn(records, aborted);
            let has_room;
            (pass, has_room) = visit(tiering, &manifest, &object, pass, learn).await?;
            if !has_room {
                pass.dirty.clear();
                pass.unfiltered.retain(|later| later.end_offset <= object.end_offset);
            } else if pass.dirty.is_empty() {
                pass.compaction.finish_learning();
            }
        } else if let Some(object) = pass.unfiltered.pop() {
            pass = filter(tiering, log, writer, pass, object).await?;
        }
        if pass.unfiltered.is_empty() {
            self.next_horizon = Some(pass.compaction.next_horizon().unwrap_or(Timestamp(i64::MAX)));
        } else {
            self.pass = Some(pass);
        }
        Ok(())
    }
}

fn settings(
    resolver: &ConfigResolver<'_>,
    topic: &str,
) -> Option<(RemoteCompaction, CompactionBudget)> {
    let is_compacted = resolver.topic(topic, topic_keys::CLEANUP_POLICY).compact
        && resolver.broker(broker_keys::LOG_CLEANER_ENABLE);
    is_compacted.then(|| {
        let policy = RemoteCompaction {
            min_dirty_ratio: resolver.topic(topic, topic_keys::MIN_CLEANABLE_DIRTY_RATIO),
            min_lag_ms: resolver.topic(topic, topic_keys::MIN_COMPACTION_LAG_MS),
            max_lag_ms: resolver.topic(topic, topic_keys::MAX_COMPACTION_LAG_MS),
            delete_retention_ms: resolver.topic(topic, topic_keys::DELETE_RETENTION_MS),
        };
        let budget = CompactionBudget {
            dedupe_buffer_bytes: resolver.broker(broker_keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE),
            load_factor: resolver.broker(broker_keys::LOG_CLEANER_IO_BUFFER_LOAD_FACTOR),
            ..CompactionBudget::default()
        };
        (policy, budget)
    })
}

/// Processes consecutive batches, and returns whether to go on.
type Visit = fn(&mut Pass, &[u8], &[AbortedTransaction]) -> Result<bool, ReadError>;

/// Reads an object block by block. Returns whether all of it was visited.
async fn visit(
    tiering: &Tiering,
    manifest: &Manifest,
    object: &TierObject,
    mut pass: Pass,
    visit: Visit,
) -> Result<(Pass, bool), TieringError> {
    let reader = &tiering.bucket()?.reader;
    let (mut from, mut goes_on) = (object.base_offset, true);
    while goes_on && from < object.end_offset {
        let slice = reader.read(manifest, from, usize::MAX).await?;
        let Some(slice) = slice.filter(|it| it.end_offset <= object.end_offset) else { break };
        from = slice.end_offset;
        (goes_on, pass) = on_disk(move || {
            let aborted: Vec<_> = slice.aborted.iter().map(aborted_transaction).collect();
            Ok((visit(&mut pass, &slice.records, &aborted)?, pass))
        })
        .await?;
    }
    Ok((pass, goes_on))
}

/// Filters an object, and replaces it, with those before it, once the result is large enough.
async fn filter(
    tiering: &Tiering,
    log: &RemoteLog,
    writer: &mut TierWriter,
    mut pass: Pass,
    object: TierObject,
) -> Result<Pass, TieringError> {
    let (manifest, mut earlier) = (Arc::clone(writer.manifest()), std::mem::take(&mut pass.result));
    let filter: Visit = |pass, records, aborted| {
        pass.compaction.filter(records, aborted, &mut pass.result).map(|()| true)
    };
    (pass, _) = visit(tiering, &manifest, &object, pass, filter).await?;
    // A large object is not rewritten just to take up small ones.
    if pass.result.records.len() >= MERGED_BYTES {
        let merged = std::mem::take(&mut pass.merged);
        replace(tiering, log, writer, &merged, earlier, None).await?;
    } else {
        earlier.records.append(&mut pass.result.records);
        earlier.aborted.append(&mut pass.result.aborted);
        earlier.is_changed |= pass.result.is_changed;
        pass.result = earlier;
    }
    pass.merged.push(object);
    let clean_end = pass.unfiltered.is_empty().then(|| pass.compaction.clean_end());
    if pass.result.records.len() >= MERGED_BYTES || clean_end.is_some() {
        let (merged, result) = (std::mem::take(&mut pass.merged), std::mem::take(&mut pass.result));
        replace(tiering, log, writer, &merged, result, clean_end).await?;
    }
    Ok(pass)
}

/// Swaps consecutive objects for one. The last swap of a pass commits its `clean_end`.
async fn replace(
    tiering: &Tiering,
    log: &RemoteLog,
    writer: &mut TierWriter,
    old: &[TierObject],
    mut result: FilteredBatches,
    clean_end: Option<Offset>,
) -> Result<(), TieringError> {
    let (Some(first), Some(last)) = (old.first(), old.last()) else { return Ok(()) };
    let compacted_end = clean_end.unwrap_or(Offset::ZERO);
    if old.len() == 1 && !result.is_changed && compacted_end <= writer.manifest().compacted_end {
        return Ok(());
    }
    let bytes = result.records.len() as u64;
    let _turn = tiering.admit(bytes).await;
    result.aborted.dedup();
    let content = ObjectContent {
        base_offset: first.base_offset,
        end_offset: last.end_offset,
        records: Some(Bytes::from(result.records))
            .into_iter()
            .filter(|it| !it.is_empty())
            .collect(),
        aborted: result.aborted.iter().map(aborted_range).collect(),
        producers: tiering.bucket()?.reader.producers(log.id(), last).await?,
    };
    let uploaded = writer.upload(content).await;
    log.copy.count(uploaded.is_ok().then_some(bytes));
    tiering.copy_quota.charge(bytes, tiering.copy_rate());
    let mut new = uploaded?;
    if new.max_timestamp.0 < 0 && bytes > 0 {
        new.max_timestamp = old.iter().map(|it| it.max_timestamp).max().unwrap_or(Timestamp::NONE);
    }
    let old: Vec<ObjectId> = old.iter().map(|object| object.id).collect();
    writer.commit(&Change::Replace { old, new: vec![new], compacted_end }).await?;
    log.delete_removed(writer).await
}
