//! Continues a log at the end of the bucket, instead of copying the records before it.

use std::sync::Arc;

use milena_cluster::tier::{Manifest, TierObject, abort_change, must_abort};
use milena_protocol::ids::{LeaderEpoch, Offset, ProducerId};
use milena_protocol::record::run::Batches;
use milena_storage::{ActiveProducer, LogCut, ProducerSnapshot};
use milena_tier::{TierError, TierWriter, first_lost_object, layout};

use super::error::{TieringError, on_disk};
use super::remote_log::{RemoteLog, epoch_entries};
use super::state::Tiering;

/// Starts a follower at `leader_start`, the first offset on the leader's disk. If that is negative,
/// it starts after the newest object.
pub(super) async fn start_follower(
    tiering: &Tiering,
    log: &RemoteLog,
    manifest: &Manifest,
    leader_start: Offset,
) -> Result<(), TieringError> {
    let end = match manifest.objects.last() {
        _ if (manifest.log_start..manifest.end_offset).contains(&leader_start) => leader_start,
        // Retention has passed that offset meanwhile, and the next fetch brings another.
        _ if (Offset::ZERO..manifest.log_start).contains(&leader_start) => return Ok(()),
        Some(object) => object.end_offset,
        None => return Ok(()),
    };
    let cut = load_cut(tiering, log, manifest, end).await?;
    let unbacked = first_unbacked(tiering, log, manifest).await?;
    let partition = Arc::clone(&log.partition);
    if on_disk(log.gate(), move || Ok(partition.tier_cuts().follow_from_cut(&cut, unbacked)?))
        .await?
    {
        debug!(partition = %log.partition, %end, "following after the uploaded records");
    }
    Ok(())
}

/// Replaces the log of a leader that lacks or contradicts the bucket from `diverged` on. The
/// transactions that are open at the bucket's end have lost their outcome, and are aborted.
pub(super) async fn restart_leader(
    tiering: &Tiering,
    log: &Arc<RemoteLog>,
    writer: &mut TierWriter,
    (epoch, diverged): (LeaderEpoch, Offset),
) -> Result<(), TieringError> {
    let manifest = Arc::clone(writer.manifest());
    let end = manifest.objects.last().map_or(manifest.end_offset, |object| object.end_offset);
    let mut cut = load_cut(tiering, log, &manifest, end).await?;
    if log.partition.is_blank() && log.partition.reader().offsets().log_end_offset == cut.end {
        // It may have a trim that the manifest lacks. A start that is only assumed falls first.
        let (shared, stored) = (Arc::clone(log), Arc::clone(&manifest));
        on_disk(log.gate(), move || shared.recover_epochs(&stored)).await?;
        let own_start = log.partition.reader().offsets().log_start_offset;
        cut.log_start_offset = cut.log_start_offset.max(own_start);
    }
    let diverged =
        first_unbacked(tiering, log, &manifest).await?.map_or(diverged, |it| it.min(diverged));
    let mut open = cut.producers.producers();
    // A mirror fetches their markers from its source.
    open.retain(|it| it.transaction_start_offset.is_some() && !log.partition.is_mirror());
    list_aborts(log, writer, &open, cut.end).await?;
    let partition = Arc::clone(&log.partition);
    on_disk(log.gate(), move || {
        Ok(partition.tier_cuts().lead_from_cut(epoch, diverged, &cut, &open)?)
    })
    .await
}

/// The first record on the disk whose object is lost. This replica may have its last copy.
async fn first_unbacked(
    tiering: &Tiering,
    log: &RemoteLog,
    manifest: &Manifest,
) -> Result<Option<Offset>, TieringError> {
    let (store, offsets) = (&*tiering.bucket()?.store, log.partition.reader().offsets());
    if offsets.local_start_offset >= offsets.log_end_offset {
        return Ok(None);
    }
    let later = manifest.objects_from(offsets.local_start_offset);
    let shared = &later[..later.partition_point(|it| it.base_offset < offsets.log_end_offset)];
    let Some((object, error)) = first_lost_object(store, log.id(), shared).await? else {
        return Ok(None);
    };
    // Retention or compaction may have replaced the object.
    match log.reload(store).await?.objects.contains(&object) {
        true => Ok(Some(object.base_offset)),
        false => Err(error.into()),
    }
}

/// Aborts the uploaded transactions whose markers a new leader lacks: it has crashed during
/// [`restart_leader`], or was elected uncleanly soon after [`start_follower`].
pub(super) async fn abort_uploaded_transactions(
    log: &RemoteLog,
    writer: &mut TierWriter,
    epoch: LeaderEpoch,
) -> Result<(), TieringError> {
    let partition = Arc::clone(&log.partition);
    let mut open = on_disk(log.gate(), move || {
        Ok(partition.producer_states().transactions_open_before_disk())
    })
    .await?;
    let offsets = log.partition.reader().offsets();
    open.retain(|it| must_abort(writer.manifest(), offsets.log_start_offset, transaction_of(it)));
    if open.is_empty() || log.partition.is_mirror() {
        return Ok(());
    }
    list_aborts(log, writer, &open, offsets.log_end_offset).await?;
    let partition = Arc::clone(&log.partition);
    on_disk(log.gate(), move || Ok(partition.tier_cuts().abort_before_leading(epoch, &open)?)).await
}

/// Lists transactions as aborted in the manifest, with markers from `first_marker` on. Readers get
/// the list before the markers let them pass those transactions.
async fn list_aborts(
    log: &RemoteLog,
    writer: &mut TierWriter,
    open: &[ActiveProducer],
    first_marker: Offset,
) -> Result<(), TieringError> {
    let change = abort_change(open.iter().map(transaction_of), first_marker);
    writer.commit(&change).await?;
    log.publish(writer.manifest());
    Ok(())
}

fn transaction_of(producer: &ActiveProducer) -> (ProducerId, Option<Offset>) {
    (producer.producer_id, producer.transaction_start_offset)
}

/// Loads the state at a batch boundary of the manifest.
pub(super) async fn load_cut(
    tiering: &Tiering,
    log: &RemoteLog,
    manifest: &Manifest,
    end: Offset,
) -> Result<LogCut, TieringError> {
    let producers = rebuild_producers(tiering, log, manifest, end).await;
    log.cuts.count(producers.is_ok().then_some(0));
    let (log_start_offset, epochs) = (manifest.log_start, epoch_entries(manifest));
    Ok(LogCut { log_start_offset, end, epochs, producers: producers? })
}

/// Returns the producers at a local batch boundary. The bucket replaces a state that the disk has
/// lost: a partial one would hide the transactions whose outcome the disk corrects.
pub(super) async fn producers_at(
    tiering: &Tiering,
    log: &RemoteLog,
    at: Offset,
) -> Result<ProducerSnapshot, TieringError> {
    let reader = log.partition.reader().clone();
    let local = on_disk(log.gate(), move || Ok(reader.producers_at(at)?)).await?;
    if !local.is_partial() {
        return Ok(local);
    }
    let manifest = log.reload(&*tiering.bucket()?.store).await?;
    if manifest.objects.is_empty() {
        return Ok(local);
    }
    if manifest.end_offset < at {
        return Err(TieringError::Missing(manifest.end_offset..at));
    }
    rebuild_producers(tiering, log, &manifest, at).await
}

/// Applies the batches before `end` to the newest intact producer state, so that the retry of
/// every readable batch is recognized. Damage is reported, but keeps no replica from starting.
async fn rebuild_producers(
    tiering: &Tiering,
    log: &RemoteLog,
    manifest: &Manifest,
    end: Offset,
) -> Result<ProducerSnapshot, TieringError> {
    let (mut from, mut producers) = (Offset::ZERO, ProducerSnapshot::default());
    let mut damage = Vec::new();
    for object in manifest.objects.iter().rev() {
        if object.end_offset > end || object.producers_bytes == 0 {
            continue;
        }
        match load_producers(tiering, log, object).await {
            Err(error) if error.is_damage() => damage.push((*object, error)),
            loaded => {
                (from, producers) = (object.end_offset, loaded?);
                break;
            }
        }
    }
    for object in manifest.objects_from(from) {
        if object.base_offset >= end {
            break;
        }
        let error = apply_object(tiering, log, (object, end), &mut producers).await?;
        damage.extend(error.map(|error| (*object, error)));
    }
    if let Some((newest, error)) = damage.first() {
        // Retention or compaction may have replaced the objects.
        let current = log.reload(&*tiering.bucket()?.store).await?;
        if damage.iter().any(|(object, _)| current.objects.iter().all(|it| it.id != object.id)) {
            return Err(error.clone());
        }
        log.note_read(newest.end_offset.plus(-1), Some(error));
    }
    Ok(producers)
}

/// Applies the intact batches of an object that are below `end`. Returns its damage.
async fn apply_object(
    tiering: &Tiering,
    log: &RemoteLog,
    (object, end): (&TierObject, Offset),
    producers: &mut ProducerSnapshot,
) -> Result<Option<TieringError>, TieringError> {
    let (offsets, mut damage) = (object.base_offset..end.min(object.end_offset), None);
    for number in 0..object.block_count.max(1) as usize {
        let read = tiering.bucket()?.reader.read_block(log.id(), object, number).await;
        let block = match read.map_err(TieringError::from) {
            Err(error) if error.is_damage() => {
                // Their markers may be here. The indexes of the objects list those that aborted.
                producers.forget_open_transactions();
                damage = Some(error);
                continue;
            }
            block => block?,
        };
        for batch in Batches::new(&block) {
            if offsets.contains(&batch.last_offset()) {
                producers.apply(batch.bytes());
            }
            if batch.next_offset() >= offsets.end {
                return Ok(damage);
            }
        }
    }
    Ok(damage)
}

pub(super) async fn load_producers(
    tiering: &Tiering,
    log: &RemoteLog,
    object: &TierObject,
) -> Result<ProducerSnapshot, TieringError> {
    let Some(bytes) = tiering.bucket()?.reader.producers(log.id(), object).await? else {
        return Ok(ProducerSnapshot::default());
    };
    ProducerSnapshot::decode(&bytes).ok_or_else(|| {
        let key = layout::object_key(log.id(), object.id);
        TierError::Damaged { key, reason: "its producer state is malformed".to_owned() }.into()
    })
}
