//! What each leader of a promoted mirror writes before the first record.
//!
//! These batches precede every record of this cluster. So a leader that lacks some of them lacks
//! all records too, and writes the rest.

use milena_cluster::mirror::role::PromotionDuties;
use milena_protocol::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use milena_protocol::record::batch::patch;
use milena_protocol::record::control::{ControlType, end_transaction_marker};
use milena_storage::{ActiveProducer, AppendError, Log};

use crate::replicas::planted::MirrorBug;

/// Where the source's records end in a log that has begun `promoted` or a later epoch. It is the
/// log start once they have expired.
pub(crate) fn switch_offset(log: &Log, promoted: LeaderEpoch) -> Option<Offset> {
    log.reader().end_offset_for_epoch(LeaderEpoch(promoted.0 - 1)).map(|(_, end)| end)
}

/// Ends the source's open transactions, clears the producers whose ids a local one may have, and
/// extends the log to the source's end. The log has begun `epoch`. May block.
pub(crate) fn finish_promotion(
    log: &mut Log,
    duties: PromotionDuties,
    epoch: LeaderEpoch,
    now: Timestamp,
) -> Result<(), AppendError> {
    let Some(switch) = switch_offset(log, duties.epoch) else { return Ok(()) };
    let markers: Vec<_> =
        log.producers().iter().flat_map(|it| markers(it, switch, duties)).collect();
    if !markers.is_empty() && !has_own_records(log, switch) {
        for (producer, producer_epoch, coordinator_epoch) in markers {
            let abort = ControlType::Abort;
            let marker =
                end_transaction_marker(abort, producer, producer_epoch, coordinator_epoch, now);
            let mut marker = marker.expect("a marker is not compressed").to_vec();
            patch::place(&mut marker, log.log_end_offset(), epoch);
            log.append_as_follower(&marker, now)?;
        }
    }
    duties.end_offset.map_or(Ok(()), |end| log.skip_to(end, epoch, now))
}

/// The abort markers for one producer: its id, producer epoch and coordinator epoch.
fn markers(
    producer: &ActiveProducer,
    switch: Offset,
    duties: PromotionDuties,
) -> impl Iterator<Item = (ProducerId, ProducerEpoch, i32)> + use<> {
    let ActiveProducer { producer_id, producer_epoch, coordinator_epoch, .. } = *producer;
    let is_open = producer.transaction_start_offset.is_some_and(|start| start < switch);
    // The marker that clears a producer's state would abort its transaction too.
    let is_ignored = is_open && MirrorBug::NoAbort.is_planted();
    // The next epoch keeps the producer from committing the rest of its transaction.
    let fencing = ProducerEpoch(producer_epoch.0.saturating_add(1));
    let abort = is_open.then_some((producer_id, fencing, coordinator_epoch.max(0)));
    // After a marker without an epoch, a log accepts any epoch and sequence of that id.
    let may_collide = producer_id < duties.earlier_ids_end
        && producer_epoch != ProducerEpoch::NONE
        && !MirrorBug::IdsFromZero.is_planted();
    let clearing = may_collide.then_some((producer_id, ProducerEpoch::NONE, -1));
    abort.into_iter().chain(clearing).filter(move |_| !is_ignored)
}

/// Whether a producer has written since the promotion. Batches that cannot be read count as that.
fn has_own_records(log: &Log, switch: Offset) -> bool {
    let end = log.log_end_offset();
    switch < end && !matches!(log.reader().first_record_from(switch, end, |_| false), Ok(None))
}
