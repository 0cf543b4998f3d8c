//! What has become of the transactions that are open where lost offsets begin.
//!
//! | evidence | shows |
//! |---|---|
//! | an entry of the transaction index | that one aborted, and where |
//! | a verified index without such an entry | that it did not abort there |
//! | a later producer state | whether it was still open |
//! | the epochs of the producer's next batches | that they belong to another transaction, or to it |

use std::collections::BTreeMap;
use std::ops::Range;

use milena_protocol::ids::{Offset, ProducerId};

use crate::error::StorageError;
use crate::index::AbortedTransaction;
use crate::index::producers::{ActiveProducer, ProducerChange};
use crate::log::admission;
use crate::log::derived::transaction_check;
use crate::log::intact_batches::SegmentPart;
use crate::log::producer_replay::{self, HoleCheck};
use crate::log::state::LogState;
use crate::segment::Segment;
use crate::segment::batch_check::DamagedRange;

/// A transaction whose marker may be lost.
pub(super) struct OpenOutcome {
    pub(super) producer: ActiveProducer,
    /// Whether it is known to have committed. Its outcome is unknown otherwise.
    pub(super) is_committed: bool,
    /// Whether its marker is known to be among the lost offsets.
    pub(super) is_marker_lost: bool,
    /// Whether it aborts anyway, if it gets no marker.
    pub(super) joins_abort: bool,
    /// Where a later transaction of the producer is known to begin.
    pub(super) next_start: Offset,
}

/// What a producer has written after the lost offsets, until its transaction has certainly ended.
#[derive(Clone, Copy, Default)]
struct LaterWrites {
    /// The offset before which the transaction has ended.
    end: Option<Offset>,
    /// Whether the marker there aborts, if there is one.
    aborts: Option<bool>,
    /// Whether further damage precedes that.
    is_interrupted: bool,
    has_records: bool,
    /// Whether the epochs show that the marker is the transaction's own.
    is_same_transaction: bool,
}

/// Returns the transactions of the producers in `open`, except those that need no new marker: a
/// later one has their outcome, or they are still open.
pub(super) fn find_outcomes(
    state: &LogState,
    lost: &Range<Offset>,
    open: Vec<ActiveProducer>,
) -> Result<Vec<OpenOutcome>, StorageError> {
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let later_state = producer_replay::first_known_from(state, lost.end)?;
    let known_at = later_state.as_ref().map(|(offset, _)| *offset);
    let later_producers = later_state.map(|(_, it)| it.active()).unwrap_or_default();
    let end = known_at.unwrap_or_else(|| state.log_end());
    let writes = read_later_writes(state, lost.end..end, &open)?;
    let (recorded_end, aborts) = recorded_aborts(state, lost.start..end);
    let judge = |producer: ActiveProducer| {
        let (id, later) = (producer.producer_id, writes.get(&producer.producer_id)?);
        let still_open = later_producers.iter().find(|it| it.producer_id == id);
        let starts = aborts.iter().filter(|it| it.producer_id == id).map(|it| it.first_offset);
        let next_start = starts
            .chain(still_open.and_then(|it| it.transaction_start_offset))
            .fold(Offset(i64::MAX), Offset::min);
        let (end, is_direct) = (later.end.or(known_at), !later.is_interrupted);
        let has_no_abort = lost.end <= recorded_end;
        let joins_commit = is_direct && later.aborts == Some(false);
        if next_start < lost.start || later.is_same_transaction || has_no_abort && joins_commit {
            return None;
        }
        let is_recorded = end.is_some_and(|end| end <= recorded_end);
        let is_marker_lost = is_direct && end.is_some() && (later.aborts.is_none() || is_recorded);
        let is_committed = is_recorded || has_no_abort && is_marker_lost;
        let joins_abort = !is_committed && is_direct && later.aborts == Some(true);
        Some(OpenOutcome { producer, is_committed, is_marker_lost, joins_abort, next_start })
    };
    Ok(open.into_iter().filter_map(judge).collect())
}

fn read_later_writes(
    state: &LogState,
    offsets: Range<Offset>,
    open: &[ActiveProducer],
) -> Result<BTreeMap<ProducerId, LaterWrites>, StorageError> {
    let mut found: BTreeMap<_, _> = open
        .iter()
        .map(|it| (it.producer_id, (it.producer_epoch, LaterWrites::default())))
        .collect();
    let mut visit = |part: SegmentPart<'_>| {
        let SegmentPart::Batch(batch) = part else {
            return found.values_mut().for_each(|(_, it)| it.is_interrupted |= it.end.is_none());
        };
        let unfinished = found.get_mut(&batch.producer_id()).filter(|(_, it)| it.end.is_none());
        let Some((epoch, later)) = unfinished else { return };
        let bumps = i32::from(batch.producer_epoch().0) - i32::from(epoch.0);
        match admission::producer_change(batch, batch.base_offset()) {
            ProducerChange::Write(_) if bumps > 0 => later.end = Some(batch.base_offset()),
            ProducerChange::Write(_) => later.has_records = true,
            ProducerChange::Marker { aborts, .. } => {
                (later.end, later.aborts) = (Some(batch.next_offset()), Some(aborts));
                // A commit bumps the epoch only if every transaction has its own (KIP-890).
                later.is_same_transaction =
                    !aborts && bumps == 1 && later.has_records && !later.is_interrupted;
            }
            // Compaction has emptied a marker.
            ProducerChange::Nothing => later.is_interrupted = true,
        }
    };
    let segments = state.segments.load_full();
    let is_hole: HoleCheck<'_> = &|segment, gap| state.is_hole(segment, gap);
    producer_replay::visit_log(&state.environment, (&segments, is_hole), offsets, &mut visit)?;
    Ok(found.into_iter().map(|(id, (_, later))| (id, later)).collect())
}

/// Returns how far the indexes are exact from the start of `offsets`, and their entries that far.
fn recorded_aborts(state: &LogState, offsets: Range<Offset>) -> (Offset, Vec<AbortedTransaction>) {
    let segments = state.segments.load_full();
    let (mut end, mut aborts) = (offsets.start, Vec::new());
    for segment in segments.iter().skip(LogState::segment_index(&segments, offsets.start)) {
        if end.min(offsets.end) < segment.base_offset {
            end = end.min(segment.base_offset);
            break;
        }
        end = recorded_end(state, segment);
        segment.with_transactions(|it| it.collect(offsets.start, Offset(i64::MAX), &mut aborts));
    }
    aborts.retain(|it| it.last_offset < end);
    (end, aborts)
}

/// Returns the offset below which a segment's index lists exactly the aborted transactions.
pub(super) fn recorded_end(state: &LogState, segment: &Segment) -> Offset {
    let doubted = state.tail.lock().producers.doubt().map_or(Offset(i64::MAX), |it| it.from);
    let damage = segment.integrity.damage.lock().clone();
    let holes = damage.iter().filter(|it| may_span_files(state, it)).map(|it| it.offsets.start);
    holes.fold(transaction_check::recorded_end(segment, doubted), Offset::min)
}

/// Whether a range may include a missing segment, which had an index of its own.
pub(super) fn may_span_files(state: &LogState, damage: &DamagedRange) -> bool {
    let before_last = damage.offsets.start..damage.offsets.end.plus(-1);
    damage.bytes.is_empty() || state.manifest.has_batch_in(&before_last)
}
