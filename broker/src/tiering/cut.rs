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
/// it starts after the newest object that has a producer state.
pub(super) async fn start_follower(
    tiering: &Tiering,
    log: &RemoteLog,
    manifest: &Manifest,
    leader_start: Offset,
) -> Result<(), TieringError> {
    let cut = match load_cut_at(tiering, log, manifest, leader_start).await {
        Ok(Some(cut)) => cut,
        // The leader's disk may then have the only intact copy, which must not be skipped.
        Err(error) if error.is_damage() => {
            LogCut { end: leader_start, ..load_cut(tiering, log, manifest, None).await? }
        }
        Err(error) => return Err(error),
        // Retention has passed that offset meanwhile, and the next fetch brings another.
        Ok(None) if (Offset::ZERO..manifest.log_start).contains(&leader_start) => return Ok(()),
        Ok(None) => match manifest.newest_with_producers() {
            Some(object) => load_cut(tiering, log, manifest, Some(object)).await?,
            None => return Ok(()),
        },
    };
    let unbacked = first_unbacked(tiering, log, manifest).await?;
    let (partition, end) = (Arc::clone(&log.partition), cut.end);
    if on_disk(move || Ok(partition.follow_from_cut(&cut, unbacked)?)).await? {
        tracing::debug!(partition = %log.partition, %end, "following after the uploaded records");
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
    let mut cut = load_cut(tiering, log, &manifest, manifest.objects.last()).await?;
    if log.partition.is_blank() && log.partition.reader().offsets().log_end_offset == cut.end {
        // It may have a trim that the manifest lacks. A start that is only assumed falls first.
        let (shared, stored) = (Arc::clone(log), Arc::clone(&manifest));
        on_disk(move || shared.recover_epochs(&stored)).await?;
        let own_start = log.partition.reader().offsets().log_start_offset;
        cut.log_start_offset = cut.log_start_offset.max(own_start);
    }
    let diverged =
        first_unbacked(tiering, log, &manifest).await?.map_or(diverged, |it| it.min(diverged));
    let mut open = cut.producers.producers();
    open.retain(|producer| producer.transaction_start_offset.is_some());
    list_aborts(log, writer, &open, cut.end).await?;
    let partition = Arc::clone(&log.partition);
    on_disk(move || Ok(partition.lead_from_cut(epoch, diverged, &cut, &open)?)).await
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
    let mut open = on_disk(move || Ok(partition.transactions_open_before_disk())).await?;
    let offsets = log.partition.reader().offsets();
    open.retain(|it| must_abort(writer.manifest(), offsets.log_start_offset, transaction_of(it)));
    if open.is_empty() {
        return Ok(());
    }
    list_aborts(log, writer, &open, offsets.log_end_offset).await?;
    let partition = Arc::clone(&log.partition);
    on_disk(move || Ok(partition.abort_before_leading(epoch, &open)?)).await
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

/// Loads the state at a batch boundary within the manifest: that of an earlier object, and the
/// batches after it.
async fn load_cut_at(
    tiering: &Tiering,
    log: &RemoteLog,
    manifest: &Manifest,
    end: Offset,
) -> Result<Option<LogCut>, TieringError> {
    if !(manifest.log_start..manifest.end_offset).contains(&end) {
        return Ok(None);
    }
    let earlier =
        manifest.objects.iter().rfind(|it| it.end_offset <= end && it.producers_bytes > 0);
    let mut cut = load_cut(tiering, log, manifest, earlier).await?;
    let mut from = earlier.map_or(Offset::ZERO, |object| object.end_offset);
    while from < end {
        let read = tiering.bucket()?.reader.read(manifest, from, usize::MAX).await?;
        let Some(slice) = read else { break };
        for batch in Batches::new(&slice.records).take_while(|it| it.last_offset() < end) {
            cut.producers.apply(batch.bytes());
        }
        from = slice.end_offset;
    }
    Ok(Some(LogCut { end, ..cut }))
}

/// Loads the state at the end of an object, or at the end of a manifest without objects.
async fn load_cut(
    tiering: &Tiering,
    log: &RemoteLog,
    manifest: &Manifest,
    object: Option<&TierObject>,
) -> Result<LogCut, TieringError> {
    let producers = match object {
        Some(object) => load_producers_unless_lost(tiering, log, object).await,
        None => Ok(ProducerSnapshot::default()),
    };
    log.cuts.count(producers.is_ok().then_some(0));
    Ok(LogCut {
        log_start_offset: manifest.log_start,
        end: object.map_or(manifest.end_offset, |object| object.end_offset),
        epochs: epoch_entries(manifest),
        producers: producers?,
    })
}

/// One damaged object must not keep a replica from starting. Without the state, a producer's retry
/// can be stored twice. No aborted record appears, because the indexes of the objects list them.
async fn load_producers_unless_lost(
    tiering: &Tiering,
    log: &RemoteLog,
    object: &TierObject,
) -> Result<ProducerSnapshot, TieringError> {
    let error = match load_producers(tiering, log, object).await {
        Err(error) if error.is_damage() => error,
        loaded => return loaded,
    };
    // Retention or compaction may have replaced the object.
    let current = log.reload(&*tiering.bucket()?.store).await?;
    if current.objects.iter().all(|listed| listed.id != object.id) {
        return Err(error);
    }
    log.note_read(object.end_offset.plus(-1), Some(&error));
    Ok(ProducerSnapshot::default())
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
