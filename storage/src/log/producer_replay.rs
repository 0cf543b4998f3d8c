//! Rebuilds the state of producers from the newest saved one and the batches after it.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::Batch;

use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;
use crate::index::AbortedTransaction;
use crate::index::producers::{ProducerChange, ProducerStateManager, window};
use crate::log::admission;
use crate::log::intact_batches::{self, SegmentPart};
use crate::log::state::LogState;
use crate::segment::{Segment, SegmentFileKind};

/// The offsets of a log's `.producers` and `.snapshot` files.
pub(crate) struct SavedProducers<'a> {
    pub(crate) windows: &'a [Offset],
    pub(crate) snapshots: &'a [Offset],
    pub(crate) is_hole: HoleCheck<'a>,
    /// Whether to read the batches before a snapshot too, which has only each producer's last one.
    pub(crate) reads_before_snapshot: bool,
}

/// The number of offsets before a snapshot in which a producer may still retry a batch.
const RETRIED_OFFSETS: i64 = 100_000;

/// Tells whether records are missing in the gap at the end of a sealed segment.
pub(crate) type HoleCheck<'a> = &'a dyn Fn(&Segment, &Range<Offset>) -> bool;

impl SavedProducers<'_> {
    /// The producers as of `end`. They are in doubt if a batch that is needed is damaged.
    pub(crate) fn replay(
        &self,
        environment: &DirectoryEnvironment,
        segments: &[Arc<Segment>],
        end: Offset,
    ) -> Result<ProducerStateManager, StorageError> {
        let newest = segments.first().and_then(|first| self.load_newest(first, end));
        let (from, kind, mut producers) =
            newest.unwrap_or((Offset(i64::MIN), SegmentFileKind::Producers, Default::default()));
        if self.reads_before_snapshot && kind == SegmentFileKind::Snapshot {
            let last_two = segments.iter().rev().filter(|it| it.base_offset < from).take(2);
            let start = last_two.last().map_or(from, |segment| segment.base_offset);
            let (offsets, mut recent) =
                (start.max(from.plus(-RETRIED_OFFSETS))..from, Default::default());
            self.apply_batches(environment, segments, offsets, &mut recent)?;
            producers.adopt_recent_batches(&recent);
        }
        self.apply_batches(environment, segments, from..end, &mut producers)?;
        Ok(producers)
    }

    fn apply_batches(
        &self,
        environment: &DirectoryEnvironment,
        segments: &[Arc<Segment>],
        Range { start: from, end }: Range<Offset>,
        producers: &mut ProducerStateManager,
    ) -> Result<(), StorageError> {
        if from >= end {
            return Ok(());
        }
        let first = segments.partition_point(|it| it.base_offset <= from).saturating_sub(1);
        let replayed = segments.iter().enumerate().skip(first);
        for (index, segment) in replayed.take_while(|(_, it)| it.base_offset < end) {
            let next = segments.get(index + 1).map(|next| next.base_offset);
            let bounds = (&**segment, next.unwrap_or(Offset(i64::MAX)));
            let wanted = from.max(segment.base_offset)..end;
            let reached =
                intact_batches::visit_parts(environment, bounds, wanted, &mut |part| match part {
                    SegmentPart::Batch(batch) => _ = apply(producers, batch),
                    SegmentPart::Damage(offsets) => producers.skip_damage(offsets.start),
                })?;
            if let Some(next) = next.filter(|next| reached.max(from) < end.min(*next))
                && (self.is_hole)(segment, &(reached..next))
            {
                producers.skip_damage(reached);
            }
        }
        Ok(())
    }

    /// The newest intact file at or before `end`, in the directory of `segment`.
    fn load_newest(
        &self,
        segment: &Segment,
        end: Offset,
    ) -> Option<(Offset, SegmentFileKind, ProducerStateManager)> {
        let windows = self.windows.iter().map(|offset| (*offset, SegmentFileKind::Producers));
        let snapshots = self.snapshots.iter().map(|offset| (*offset, SegmentFileKind::Snapshot));
        let mut files: Vec<_> = windows.chain(snapshots).filter(|(at, _)| *at <= end).collect();
        // Stable, so `.producers` comes before the snapshot of the same offset, which has less.
        files.sort_by_key(|(offset, _)| Reverse(*offset));
        files.into_iter().find_map(|(offset, kind)| {
            let bytes = std::fs::read(kind.path(&segment.directory, offset)).ok()?;
            let producers = match kind {
                SegmentFileKind::Producers => window::decode(&bytes),
                _ => ProducerStateManager::decode(&bytes),
            };
            Some((offset, kind, producers?))
        })
    }
}

/// The producers of an open log, as of `end`.
pub(crate) fn as_of(state: &LogState, end: Offset) -> Result<ProducerStateManager, StorageError> {
    let environment = &*state.environment;
    let entries = environment.check_io("list a log", environment.disk.list(&state.directory))?;
    let offsets_of = |wanted: SegmentFileKind| -> Vec<Offset> {
        let files = entries.iter().filter_map(|entry| SegmentFileKind::parse(&entry.name));
        files.filter(|(_, kind)| *kind == wanted).map(|(offset, _)| offset).collect()
    };
    let windows = &offsets_of(SegmentFileKind::Producers);
    let snapshots = &offsets_of(SegmentFileKind::Snapshot);
    let is_hole: HoleCheck<'_> = &|segment, gap| state.is_hole(segment, gap);
    let saved = SavedProducers { windows, snapshots, is_hole, reads_before_snapshot: true };
    saved.replay(environment, &state.segments.load_full(), end)
}

/// Applies a stored batch; returns the transaction that it aborts.
pub(crate) fn apply(
    producers: &mut ProducerStateManager,
    batch: &Batch<'_>,
) -> Option<AbortedTransaction> {
    match admission::producer_change(batch, batch.base_offset()) {
        ProducerChange::Marker { marker, aborts } => {
            return producers.end_transaction(&marker, aborts);
        }
        ProducerChange::Write(write) => producers.record_append(&write),
        // Compaction emptied a marker and kept its batch for the producer's epoch.
        ProducerChange::Nothing if batch.producer_id().0 >= 0 && batch.record_count() == 0 => {
            let (id, epoch) = (batch.producer_id(), batch.producer_epoch());
            producers.restore_epoch(id, epoch, batch.max_timestamp());
        }
        ProducerChange::Nothing => {}
    }
    None
}
