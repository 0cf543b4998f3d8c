//! Removes records from a leader's manifest, and deletes their objects.

use std::sync::Arc;

use milena_cluster::configs::topic_keys;
use milena_cluster::tier::{Change, LeaderMachine, Round, cut_end};
use milena_protocol::ids::Offset;
use milena_tier::TierWriter;

use super::error::{TieringError, on_disk};
use super::remote_log::RemoteLog;
use super::state::Tiering;

/// Raises the log start by `retention.bytes` and `retention.ms`, and removes the objects below the
/// start that all replicas have confirmed from the manifest, unless a restore still needs them.
pub(super) async fn apply_retention(
    tiering: &Tiering,
    log: &RemoteLog,
    writer: &mut TierWriter,
) -> Result<(), TieringError> {
    let (partition, manifest) = (Arc::clone(&log.partition), Arc::clone(writer.manifest()));
    let (rules, now) = (tiering.cleanup_rules(log), tiering.clock.expiry_time());
    let confirmed = on_disk(log.gate(), move || {
        let pending = partition.reader().bytes_between(manifest.end_offset, Offset(i64::MAX));
        if let Some(end) = rules.expired_end(&manifest, pending, now) {
            partition.raise_log_start(end)?;
        }
        Ok(partition.low_watermark().ok())
    })
    .await?;
    let followed = tiering.followed_start(log, writer.manifest(), confirmed);
    if let Some(change) = writer.manifest().expiry(followed) {
        commit(tiering, log, writer, &change).await?;
    }
    Ok(())
}

/// Commits a change that removes records, and keeps those for the topic's `milena.undo.ms`.
pub(super) async fn commit(
    tiering: &Tiering,
    log: &RemoteLog,
    writer: &mut TierWriter,
    change: &Change,
) -> Result<(), TieringError> {
    let keep = tiering.cleanup_rules(log).keep(tiering.clock.stamp());
    Ok(writer.commit_removal(change, keep).await?)
}

/// Removes the records that the log contradicts from the bucket, and reports them.
pub(super) async fn cut_bucket(
    tiering: &Tiering,
    log: &RemoteLog,
    writer: &mut TierWriter,
    contradicted: Offset,
) -> Result<(), TieringError> {
    let (partition, manifest) = (Arc::clone(&log.partition), Arc::clone(writer.manifest()));
    let keep_until = tiering.conflict_kept_until();
    let mut loss = format!(
        "uploaded offsets {} to {} were replaced, because the leader has other records there; {} \
         lists them for milena.tier.deleted.topic.retention.ms",
        contradicted.max(manifest.log_start),
        manifest.end_offset.plus(-1),
        milena_tier::layout::kept_manifest_key(log.id(), keep_until)
    );
    let policy = tiering.resolve(|it| it.topic(partition.topic(), topic_keys::CLEANUP_POLICY));
    let local_start = partition.reader().offsets().local_start_offset;
    let end = cut_end(&manifest, contradicted, local_start, policy.compact);
    if (policy.compact || manifest.compacted_end > contradicted) && end > manifest.log_start {
        loss += &format!("; compaction may have removed their keys below offset {end}");
    }
    writer.cut(end, keep_until, tiering.cleanup_rules(log).keep(tiering.clock.stamp())).await?;
    on_disk(log.gate(), move || Ok(partition.report_tier_loss(&loss)?)).await
}

/// Deletes the objects that have left the manifest, and from time to time all unlisted ones. A
/// failure is only reported.
pub(super) async fn delete_garbage(
    tiering: &Tiering,
    log: &RemoteLog,
    writer: &mut TierWriter,
    machine: &mut LeaderMachine,
    round: Round,
) {
    let (now, mut swept) = (tiering.clock.expiry_time(), Ok(()));
    if round.sweeps || writer.needs_sweep(now, tiering.cleanup_rules(log).discard(now)) {
        swept = sweep(tiering, log, writer).await.map(|()| machine.note_swept(tiering.instant()));
    }
    let failure = delete_removed(tiering, log, writer).await.and(swept).err();
    machine.note_deletion(tiering.instant(), failure.is_some());
    log.state.lock().delete_error = failure;
}

/// Deletes everything in the folder that is neither listed nor kept.
pub(super) async fn sweep(
    tiering: &Tiering,
    log: &RemoteLog,
    writer: &mut TierWriter,
) -> Result<(), TieringError> {
    let (rules, now) = (tiering.cleanup_rules(log), tiering.clock.expiry_time());
    log.publish(writer.manifest());
    if !rules.keeps_history {
        let swept = writer.sweep(now, rules.discard(now)).await;
        if swept != Ok(0) {
            log.delete.count(swept.is_ok().then_some(0));
        }
        swept?;
    }
    Ok(())
}

/// Deletes the removed objects that nothing keeps, once readers have the new manifest.
pub(super) async fn delete_removed(
    tiering: &Tiering,
    log: &RemoteLog,
    writer: &mut TierWriter,
) -> Result<(), TieringError> {
    log.publish(writer.manifest());
    if tiering.cleanup_rules(log).keeps_history {
        return Ok(());
    }
    let deleted = writer.delete_removed().await;
    if deleted != Ok(0) {
        log.delete.count(deleted.is_ok().then_some(0));
    }
    Ok(deleted.map(drop)?)
}
