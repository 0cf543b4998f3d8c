//! Checks that the bucket has the records of a log, and not another's.
//!
//! Leader epochs tell the logs of one cluster apart, but a copy of a node writes other records in
//! the same epoch. Logs that have parted stay apart, so the last shared batch decides.

use std::sync::Arc;

use milena_cluster::tier::{Manifest, uploaded_end};
use milena_protocol::ids::{Offset, ProducerId, Sequence};
use milena_protocol::record::run::Batches;
use milena_storage::{ReadError, ReadLimit};

use super::error::{TieringError, on_disk};
use super::planted::TieringBug;
use super::remote_log::RemoteLog;
use super::state::Tiering;

/// Returns the end of what the bucket shares with the log; `None` if the object that would show
/// this is damaged or archived. Local retention must still wait until the objects have been
/// checked.
///
/// # Errors
/// [`TieringError::Contradicted`] if the records differ.
pub(super) async fn confirmed_end(
    tiering: &Tiering,
    log: &Arc<RemoteLog>,
    manifest: &Arc<Manifest>,
) -> Result<Option<Offset>, TieringError> {
    if manifest.sequence == 0 {
        return Ok(None);
    }
    let (shared, stored) = (Arc::clone(log), Arc::clone(manifest));
    let end = on_disk(move || {
        shared.recover_epochs(&stored)?;
        Ok(shared.with_local_log(|local| uploaded_end(&stored, local)))
    })
    .await?;
    if log.partition.reader().uploaded_end() != Some(end) {
        match has_same_batch(tiering, log, manifest, end.plus(-1)).await {
            Ok(Some(false)) if TieringBug::EpochsProveRecords.is_planted() => {}
            Ok(Some(false)) => return Err(TieringError::Contradicted(end.plus(-1))),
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
            && has_same_batch(tiering, log, manifest, end.plus(-1)).await? == Some(true)
        {
            return Ok(end);
        }
    }
    Ok(local_start)
}

/// Compares the batches that hold an offset. `None` if a tier lacks it, if it is damaged on the
/// disk, or if compaction has changed a batch whose header agrees.
async fn has_same_batch(
    tiering: &Tiering,
    log: &RemoteLog,
    manifest: &Manifest,
    offset: Offset,
) -> Result<Option<bool>, TieringError> {
    let reader = Arc::clone(log.partition.reader());
    if offset < manifest.log_start.max(reader.offsets().local_start_offset) {
        return Ok(None);
    }
    let local = on_disk(move || {
        let read = reader.read_blocking(offset, ReadLimit::new(reader.offsets().log_end_offset, 0));
        match read {
            Ok(slice) => Ok(fingerprint(&slice.records, offset)),
            Err(error @ ReadError::Storage(_)) => Err(error.into()),
            Err(_) => Ok(None),
        }
    });
    let Some(local) = local.await? else { return Ok(None) };
    let stored = tiering.bucket()?.reader.read(manifest, offset, 0).await?;
    let stored = stored.and_then(|slice| fingerprint(&slice.records, offset));
    Ok(stored.and_then(|stored| match stored.header == local.header {
        true => Some(stored.crc? == local.crc?),
        false => Some(false),
    }))
}

struct Fingerprint {
    /// What compaction keeps: the base and last offset, the producer and its sequence.
    header: (Offset, Offset, ProducerId, Sequence),
    /// `None` unless the batch is as it was written.
    crc: Option<u32>,
}

/// Describes the first batch, if it is intact and holds `offset`.
fn fingerprint(batches: &[u8], offset: Offset) -> Option<Fingerprint> {
    let batch = Batches::new(batches).next()?;
    let (base, last) = (batch.base_offset(), batch.last_offset());
    let is_original = batch.record_count().checked_sub(1) == Some(batch.last_offset_delta())
        && !batch.attributes().has_delete_horizon();
    ((base..=last).contains(&offset) && batch.verify_crc().is_ok()).then(|| Fingerprint {
        header: (base, last, batch.producer_id(), batch.base_sequence()),
        crc: is_original.then(|| batch.crc()),
    })
}
