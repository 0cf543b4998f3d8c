//! Checks that the bucket has the records of a log, and not another's.
//!
//! Leader epochs tell the logs of one cluster apart, but a copy of a node writes other records in
//! the same epoch. Logs that have parted stay apart, so the last shared batch decides.
//!
//! Compaction in the bucket can remove that evidence. But a leader compacts only what has left its
//! disk, so if it still has a compacted batch of its own epoch, another writer was at work.

use std::sync::Arc;

use milena_cluster::configs::broker_keys;
use milena_cluster::tier::{Manifest, uploaded_end};
use milena_protocol::ids::{LeaderEpoch, Offset, ProducerId, Sequence};
use milena_protocol::record::run::Batches;
use milena_storage::{ReadError, ReadLimit};

use super::epochs;
use super::error::{TieringError, on_disk};
use super::planted::TieringBug;
use super::remote_log::RemoteLog;
use super::state::Tiering;

/// Returns the end of what the bucket shares with the log; `None` if the object that would show
/// this is damaged or archived. Local retention must still wait until the objects have been
/// checked. A leader passes the epoch in which it is `leading`.
///
/// # Errors
/// [`TieringError::Contradicted`] if the records differ.
pub(super) async fn confirmed_end(
    tiering: &Tiering,
    log: &Arc<RemoteLog>,
    manifest: &Arc<Manifest>,
    leading: Option<LeaderEpoch>,
) -> Result<Option<Offset>, TieringError> {
    if manifest.sequence == 0 {
        return Ok(None);
    }
    let (shared, stored) = (Arc::clone(log), Arc::clone(manifest));
    // What a copy of this node has written is no evidence against the log.
    let repairing = leading.filter(|_| !tiering.has_rival() && !tiering.overrules_rival(log));
    let end = on_disk(log.gate(), move || {
        shared.recover_epochs(&stored)?;
        if let Some(epoch) = repairing {
            epochs::repair(&shared, &stored, epoch)?;
        }
        Ok(shared.with_local_log(|local| uploaded_end(&stored, local)))
    })
    .await?;
    if log.partition.reader().uploaded_end() != Some(end) {
        // The log wins then, so nothing is lost by doubting the bucket.
        let may_overwrite = tiering.setting(broker_keys::MILENA_TIER_OVERWRITE_BUCKET);
        let is_suspect = |written_in| {
            leading.is_some_and(|epoch| epoch == written_in || may_overwrite)
                && !TieringBug::CompactionHidesCopy.is_planted()
        };
        let contradicted = Err(TieringError::Contradicted(end.plus(-1)));
        match compare_batch(tiering, log, manifest, end.plus(-1)).await {
            Ok(_) if TieringBug::EpochsProveRecords.is_planted() => {}
            Ok(Comparison::Different) => return contradicted,
            Ok(Comparison::Compacted(written_in)) if is_suspect(written_in) => return contradicted,
            Ok(_) => {}
            Err(TieringError::Bucket(it)) if it.is_damage() || it.is_denied() => return Ok(None),
            Err(error) => return Err(error),
        }
    }
    Ok(Some(end))
}

/// Returns an offset up to which the bucket has the log's records, given that it has another one at
/// `contradicted`. What has left the disk was confirmed before.
pub(super) async fn agreed_end(
    tiering: &Tiering,
    log: &RemoteLog,
    manifest: &Manifest,
    contradicted: Offset,
) -> Result<Offset, TieringError> {
    let local_start = log.partition.reader().offsets().local_start_offset;
    for end in manifest.objects_from(local_start).iter().rev().map(|object| object.end_offset) {
        if end <= contradicted
            && compare_batch(tiering, log, manifest, end.plus(-1)).await? == Comparison::Same
        {
            return Ok(end);
        }
    }
    Ok(local_start)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Same,
    Different,
    /// The disk has the batch as it was written in this epoch, and the bucket has less of it.
    Compacted(LeaderEpoch),
    /// The batch has expired, or is missing, damaged or compacted on the disk.
    Unknown,
}

async fn compare_batch(
    tiering: &Tiering,
    log: &RemoteLog,
    manifest: &Manifest,
    offset: Offset,
) -> Result<Comparison, TieringError> {
    let reader = log.partition.reader().clone();
    if offset < manifest.log_start.max(reader.offsets().local_start_offset) {
        return Ok(Comparison::Unknown);
    }
    let local = on_disk(log.gate(), move || {
        let read = reader.read_blocking(offset, ReadLimit::new(reader.offsets().log_end_offset, 0));
        match read {
            Ok(slice) => Ok(fingerprint(&slice.records, offset)),
            Err(error @ ReadError::Storage(_)) => Err(error.into()),
            Err(_) => Ok(None),
        }
    });
    let Some(local) = local.await? else { return Ok(Comparison::Unknown) };
    let stored = tiering.bucket()?.reader.read(manifest, offset, 0).await?;
    let stored = stored.and_then(|slice| fingerprint(&slice.records, offset));
    Ok(match stored {
        Some(stored) if stored.header != local.header => Comparison::Different,
        Some(stored) if stored.crc == local.crc => Comparison::Same,
        _ if !local.is_original => Comparison::Unknown,
        Some(stored) if stored.is_original => Comparison::Different,
        _ => Comparison::Compacted(local.leader_epoch),
    })
}

struct Fingerprint {
    /// What compaction keeps: the base and last offset, the producer and its sequence.
    header: (Offset, Offset, ProducerId, Sequence),
    leader_epoch: LeaderEpoch,
    crc: u32,
    /// Whether the batch is as it was written.
    is_original: bool,
}

/// Describes the first batch, if it is intact and holds `offset`.
fn fingerprint(batches: &[u8], offset: Offset) -> Option<Fingerprint> {
    let batch = Batches::new(batches).next()?;
    let (base, last) = (batch.base_offset(), batch.last_offset());
    let is_original = batch.record_count().checked_sub(1) == Some(batch.last_offset_delta())
        && !batch.attributes().has_delete_horizon();
    ((base..=last).contains(&offset) && batch.verify_crc().is_ok()).then(|| Fingerprint {
        header: (base, last, batch.producer_id(), batch.base_sequence()),
        leader_epoch: batch.leader_epoch(),
        crc: batch.crc(),
        is_original,
    })
}
