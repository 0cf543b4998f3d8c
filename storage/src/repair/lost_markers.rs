//! The transaction markers among records that are given up.
//!
//! Without a marker, the producer's next one would also decide the transaction before it. So each
//! transaction that may have ended there gets a new one, which aborts unless it is known to have
//! committed.

use std::ops::Range;

use milena_protocol::ids::{Offset, ProducerEpoch, ProducerId, Timestamp};
use milena_protocol::record::batch::{ATTRIBUTES_POSITION, Batch, CRC_POSITION};
use milena_protocol::record::control::{ControlType, end_transaction_marker};

use super::fill::Markers;
use super::outcomes::{OpenOutcome, find_outcomes, may_span_files};
use crate::error::StorageError;
use crate::index::AbortedTransaction;
use crate::index::producers::ActiveProducer;
use crate::log::producer_replay;
use crate::log::state::LogState;
use crate::segment::batch_check::DamagedRange;
use crate::segment::gap_witness::GapWitness;

/// The size of a batch with a transaction marker.
pub(super) const MARKER_BYTES: usize = 78;
/// The positions of a batch's first and largest timestamp, which are equal in a marker.
const TIMESTAMP_POSITIONS: [usize; 2] = [27, 35];
const COORDINATOR_EPOCH_POSITION: usize = 73;

/// What giving up a range means for the transactions that are open before it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SkipPlan {
    /// The transactions whose outcome is unknown, which are aborted, with their intact offsets.
    pub undecided: Vec<(ProducerId, Range<Offset>)>,
    /// Whether more transactions need a marker than the range has offsets. It cannot be skipped.
    pub lacks_offsets: bool,
    pub(super) markers: Markers,
}

/// Chooses the markers for the `lost` part of a range that begins with the bytes `head`. `aborts`
/// is the index of its segment.
pub(super) fn plan_skip(
    state: &LogState,
    (damage, head): (&DamagedRange, &[u8]),
    lost: &Range<Offset>,
    aborts: &[AbortedTransaction],
) -> Result<SkipPlan, StorageError> {
    let (len, mut plan) = (damage.bytes.end - damage.bytes.start, SkipPlan::default());
    let is_one_offset = damage.offsets.start.plus(1) == damage.offsets.end;
    let is_one_batch = GapWitness::of_header(0, head).is_some_and(|it| u64::from(it.bytes) == len);
    if len != MARKER_BYTES as u64 && is_one_batch && !may_span_files(state, damage) {
        return Ok(plan);
    }
    let before = producer_replay::as_of(state, lost.start)?;
    let mut open = before.active();
    // After a partial repair, the damaged bytes still begin with the batches that it has replaced.
    let is_own_head = len <= MARKER_BYTES as u64 || head.starts_with(&lost.start.0.to_be_bytes());
    if is_one_offset
        && is_own_head
        && let Some(marker) = correct_marker(head).or_else(|| match_marker(head, &open))
    {
        plan.markers.insert(lost.start, marker);
        return Ok(plan);
    }
    for abort in aborts.iter().filter(|it| lost.contains(&it.last_offset)) {
        let known = open.iter_mut().find(|it| it.producer_id == abort.producer_id);
        let marker = new_marker(ControlType::Abort, abort.producer_id, known.as_deref());
        plan.markers.insert(abort.last_offset, marker);
        if let Some(producer) = known.filter(|_| abort.first_offset < lost.start) {
            producer.transaction_start_offset = None;
        }
    }
    open.retain(|it| it.transaction_start_offset.is_some());
    let mut outcomes = find_outcomes(state, lost, open)?;
    let free = (lost.start.0..lost.end.0).map(Offset).filter(|it| !plan.markers.contains_key(it));
    let free: Vec<Offset> = free.take(outcomes.len()).collect();
    if before.doubt().is_none()
        && outcomes.iter().filter(|it| it.is_marker_lost).count() == free.len()
    {
        // Every offset is accounted for, so the other transactions continue.
        outcomes.retain(|it| it.is_marker_lost);
    }
    plan.lacks_offsets = outcomes.iter().filter(|it| !it.joins_abort).count() > free.len();
    // A marker has to precede its producer's next transaction, which may begin in the range.
    outcomes.sort_by_key(|it| (it.joins_abort, it.next_start));
    for (index, OpenOutcome { producer, is_committed, .. }) in outcomes.into_iter().enumerate() {
        let id = producer.producer_id;
        let kind = if is_committed { ControlType::Commit } else { ControlType::Abort };
        plan.markers.extend(free.get(index).map(|at| (*at, new_marker(kind, id, Some(&producer)))));
        if let Some(first) = producer.transaction_start_offset.filter(|_| !is_committed) {
            let end = before.last_offset_of(id).map_or(lost.start, |last| last.plus(1));
            plan.undecided.push((id, first..end));
        }
    }
    Ok(plan)
}

/// Returns a marker that keeps the producer's epochs, on which fencing and retries depend.
fn new_marker(kind: ControlType, id: ProducerId, known: Option<&ActiveProducer>) -> Vec<u8> {
    let (epoch, coordinator, timestamp) = known
        .map_or((ProducerEpoch(0), 0, Timestamp::NONE), |it| {
            (it.producer_epoch, it.coordinator_epoch.max(0), it.last_timestamp)
        });
    let marker = end_transaction_marker(kind, id, epoch, coordinator, timestamp);
    marker.expect("a marker has one small record").to_vec()
}

/// Returns the marker from which `remains` differ in one bit of or under the checksum.
fn correct_marker(remains: &[u8]) -> Option<Vec<u8>> {
    (8 * CRC_POSITION..8 * MARKER_BYTES).find_map(|bit| {
        let mut bytes = remains.to_vec();
        *bytes.get_mut(bit / 8)? ^= 1 << (bit % 8);
        let (batch, _) = Batch::parse(&bytes).ok()?;
        let is_marker = batch.attributes().is_control() && batch.verify_crc().is_ok();
        is_marker.then(|| batch.bytes().to_vec())
    })
}

/// Returns the marker of an open transaction that has the checksum in `remains`.
fn match_marker(remains: &[u8], producers: &[ActiveProducer]) -> Option<Vec<u8>> {
    let checksum = CRC_POSITION..ATTRIBUTES_POSITION;
    let stated = i32::from_be_bytes(*remains.get(COORDINATOR_EPOCH_POSITION..)?.first_chunk()?);
    let open = producers.iter().filter(|it| it.transaction_start_offset.is_some());
    // Four fields have two possible values each.
    open.flat_map(|it| (0..16_usize).map(move |choice| (it, choice))).find_map(
        |(producer, choice)| {
            let at = *TIMESTAMP_POSITIONS.get(choice & 1)?;
            let timestamp = Timestamp(i64::from_be_bytes(*remains.get(at..)?.first_chunk()?));
            let kind = if choice & 2 == 0 { ControlType::Commit } else { ControlType::Abort };
            let epoch =
                ProducerEpoch(producer.producer_epoch.0.checked_add(i16::from(choice & 4 != 0))?);
            let coordinator =
                if choice & 8 == 0 { stated } else { producer.coordinator_epoch.max(0) };
            let marker =
                end_transaction_marker(kind, producer.producer_id, epoch, coordinator, timestamp)
                    .ok()?;
            (marker.get(checksum.clone()) == remains.get(checksum.clone())).then(|| marker.to_vec())
        },
    )
}
