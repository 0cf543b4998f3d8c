//! Rebuilds the state of producers from the newest saved one and the batches after it.

use std::cmp::Reverse;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::Batch;

use crate::disk::small_file;
use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;
use crate::index::AbortedTransaction;
use crate::index::producers::{ProducerChange, ProducerStateManager, window};
use crate::log::admission;
use crate::log::intact_batches::{self, SegmentPart};
use crate::log::state::LogState;
use crate::producer_budget::ProducerAccount;
use crate::segment::{Segment, SegmentFileKind};

/// The offsets of a log's `.producers` and `.snapshot` files.
pub(crate) struct SavedProducers<'a> {
    pub(crate) windows: &'a [Offset],
    pub(crate) snapshots: &'a [Offset],
    pub(crate) is_hole: HoleCheck<'a>,
    /// Whether to read the batches before a snapshot too, which has only each producer's last one.
    pub(crate) reads_before_snapshot: bool,
    /// Empty. The result is counted in a copy of it.
    pub(crate) account: ProducerAccount,
}

/// The offset, kind and content of one such file.
type SavedState = (Offset, SegmentFileKind, ProducerStateManager);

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
        self.replay_from(self.load_newest(segments, end), environment, segments, end)
    }

    fn replay_from(
        &self,
        newest: Option<SavedState>,
        environment: &DirectoryEnvironment,
        segments: &[Arc<Segment>],
        end: Offset,
    ) -> Result<ProducerStateManager, StorageError> {
        let (from, kind, mut producers) = newest.unwrap_or_else(|| {
            let none = ProducerStateManager::new(self.account.clone());
            (Offset(i64::MIN), SegmentFileKind::Producers, none)
        });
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
        offsets: Range<Offset>,
        producers: &mut ProducerStateManager,
    ) -> Result<(), StorageError> {
        visit_log(environment, (segments, self.is_hole), offsets, &mut |part| match part {
            SegmentPart::Batch(batch) => _ = apply(producers, batch),
            SegmentPart::Damage(offsets) => producers.skip_damage(offsets.start),
        })
    }

    /// The newest intact file at or before `end`.
    fn load_newest(&self, segments: &[Arc<Segment>], end: Offset) -> Option<SavedState> {
        let segment = segments.first()?;
        let windows = self.windows.iter().map(|offset| (*offset, SegmentFileKind::Producers));
        let snapshots = self.snapshots.iter().map(|offset| (*offset, SegmentFileKind::Snapshot));
        let mut files: Vec<_> = windows.chain(snapshots).filter(|(at, _)| *at <= end).collect();
        // Stable, so `.producers` comes before the snapshot of the same offset, which has less.
        files.sort_by_key(|(offset, _)| Reverse(*offset));
        files.into_iter().find_map(|(offset, kind)| {
            Some((offset, kind, load(&segment.directory, kind, offset, &self.account)?))
        })
    }
}

/// Visits the batches of a range of offsets, and the damage and holes among them.
pub(crate) fn visit_log(
    environment: &DirectoryEnvironment,
    (segments, is_hole): (&[Arc<Segment>], HoleCheck<'_>),
    Range { start: from, end }: Range<Offset>,
    visit: &mut dyn FnMut(SegmentPart<'_>),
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
        let reached = intact_batches::visit_parts(environment, bounds, wanted, visit)?;
        if let Some(next) = next.filter(|next| reached.max(from) < end.min(*next))
            && is_hole(segment, &(reached..next))
        {
            visit(SegmentPart::Damage(reached..next));
        }
    }
    Ok(())
}

/// Reads a saved state; `None` if it is damaged, or the file is of another kind.
fn load(
    directory: &Path,
    kind: SegmentFileKind,
    offset: Offset,
    account: &ProducerAccount,
) -> Option<ProducerStateManager> {
    let read = || small_file::read(&kind.path(directory, offset)).ok();
    match kind {
        SegmentFileKind::Producers => window::decode(&read()?, account.clone()),
        SegmentFileKind::Snapshot => ProducerStateManager::decode_for(&read()?, account.clone()),
        _ => None,
    }
}

/// The first state at or after `from` that was not derived around damage, with its offset.
pub(crate) fn first_known_from(
    state: &LogState,
    from: Offset,
) -> Result<Option<(Offset, ProducerStateManager)>, StorageError> {
    let environment = &*state.environment;
    let entries = environment.check_io("list a log", environment.disk.list(&state.directory))?;
    let mut files: Vec<_> =
        entries.iter().filter_map(|it| SegmentFileKind::parse(&it.name)).collect();
    files.retain(|(offset, _)| (from..=state.log_end()).contains(offset));
    files.sort_by_key(|(offset, _)| *offset);
    let account = environment.producer_account(state.config.load().producer_id_expiration_ms);
    let saved = files
        .into_iter()
        .find_map(|(at, kind)| Some((at, load(&state.directory, kind, at, &account)?)));
    Ok(saved.or_else(|| {
        let tail = state.tail.lock();
        tail.producers.doubt().is_none().then(|| (state.log_end(), tail.producers.clone()))
    }))
}

/// The producers of an open log, as of `end`.
pub(crate) fn as_of(state: &LogState, end: Offset) -> Result<ProducerStateManager, StorageError> {
    Ok(saved_since(state, Offset(i64::MIN), end)?.0)
}

/// Like [`as_of`], without the states that were saved below `least`. Also returns whether it has
/// found an intact one.
pub(crate) fn saved_since(
    state: &LogState,
    least: Offset,
    end: Offset,
) -> Result<(ProducerStateManager, bool), StorageError> {
    let environment = &*state.environment;
    let entries = environment.check_io("list a log", environment.disk.list(&state.directory))?;
    let offsets_of = |wanted: SegmentFileKind| -> Vec<Offset> {
        let files = entries.iter().filter_map(|entry| SegmentFileKind::parse(&entry.name));
        files.filter(|(at, kind)| *kind == wanted && *at >= least).map(|(at, _)| at).collect()
    };
    let windows = &offsets_of(SegmentFileKind::Producers);
    let snapshots = &offsets_of(SegmentFileKind::Snapshot);
    let is_hole: HoleCheck<'_> = &|segment, gap| state.is_hole(segment, gap);
    let account = environment.producer_account(state.config.load().producer_id_expiration_ms);
    let saved =
        SavedProducers { windows, snapshots, is_hole, reads_before_snapshot: true, account };
    let segments = state.segments.load_full();
    let newest = saved.load_newest(&segments, end);
    let is_found = newest.is_some();
    Ok((saved.replay_from(newest, environment, &segments, end)?, is_found))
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
