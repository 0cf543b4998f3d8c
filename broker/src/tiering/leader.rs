//! A leader's part in tiering, for one leader epoch: it claims the manifest, compares its log with
//! it, and then uploads, applies retention and deletes objects.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::{TopicTiering, broker_keys, topic_keys};
use milena_cluster::tier::{
    BucketOwner, Change, Fence, Reconciliation, RemoteRetention, Writer, reconcile,
};
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_tier::TierWriter;
use milena_tier::backup::check_owner;
use tokio::time::Instant;

use super::compaction::Compactor;
use super::cut;
use super::error::{TieringError, on_disk};
use super::remote_log::RemoteLog;
use super::state::Tiering;
use super::upload::Uploader;
use crate::system::clock::WallClock;
use crate::system::entropy;

/// How often the bucket is searched for objects whose upload took effect after it had failed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// How long a leader waits for the store with `milena.tier.wait.for.store=false`.
const OVERRIDE_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest pause of a leader that has stopped leading to adopt the bucket.
const STEP_BACK_PAUSE: Duration = Duration::from_millis(100);
/// The pause of a leader that has nothing left to do.
const IDLE_PAUSE: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub(super) struct TierLeader {
    pub(super) epoch: LeaderEpoch,
    writer: Option<TierWriter>,
    is_reconciled: bool,
    uploader: Uploader,
    compactor: Compactor,
    retained_at: Option<Instant>,
    swept_at: Instant,
}

impl TierLeader {
    pub(super) fn new(epoch: LeaderEpoch) -> Self {
        Self {
            epoch,
            writer: None,
            is_reconciled: false,
            uploader: Uploader::default(),
            compactor: Compactor::default(),
            retained_at: None,
            swept_at: Instant::now(),
        }
    }

    /// Does what is due, and returns the time until the next step. Without `settings`, tiering has
    /// been switched off and the partition's objects are deleted.
    pub(super) async fn step(
        &mut self,
        tiering: &Tiering,
        log: &Arc<RemoteLog>,
        settings: Option<TopicTiering>,
    ) -> Result<Duration, TieringError> {
        let result = match settings {
            Some(_) if log.partition.tier().awaited_epoch().is_some() => {
                self.prepare_to_lead(tiering, log).await.map(|()| Duration::ZERO)
            }
            Some(settings) => self.maintain(tiering, log, settings).await,
            None => self.clear(tiering, log).await.map(|()| IDLE_PAUSE),
        };
        if let Some(writer) = &mut self.writer {
            log.publish(writer.manifest());
            if matches!(&result, Err(TieringError::Bucket(error)) if error.is_fenced()) {
                // It deletes this writer's leftovers, and then fails like the step.
                let _ = writer.sweep().await;
                *self = Self::new(self.epoch);
            }
        }
        result
    }

    /// Lets a replica lead whose log may be behind the bucket. The bucket wins.
    async fn prepare_to_lead(
        &mut self,
        tiering: &Tiering,
        log: &Arc<RemoteLog>,
    ) -> Result<(), TieringError> {
        let (epoch, partition) = (self.epoch, Arc::clone(&log.partition));
        let adopting = self.adopt_bucket(tiering, log);
        if tiering.setting(broker_keys::MILENA_TIER_WAIT_FOR_STORE) {
            adopting.await?;
        } else if !matches!(tokio::time::timeout(OVERRIDE_TIMEOUT, adopting).await, Ok(Ok(()))) {
            tracing::warn!(
                %partition,
                "leading without the bucket, because milena.tier.wait.for.store is false; uploaded \
                 records that this log lacks will be deleted"
            );
        }
        let replicas = Arc::clone(&tiering.replicas);
        on_disk(move || {
            replicas.stop_awaiting_bucket(&partition, epoch);
            Ok(())
        })
        .await
    }

    async fn adopt_bucket(
        &mut self,
        tiering: &Tiering,
        log: &Arc<RemoteLog>,
    ) -> Result<(), TieringError> {
        let _turn = tiering.admit(0).await;
        let writer = claim(&mut self.writer, tiering, log, self.epoch).await?;
        // An empty log starts where the bucket does, even if all records have expired.
        let offset = if log.partition.is_blank() && writer.manifest().end_offset > Offset::ZERO {
            Offset::ZERO
        } else if let Reconciliation::Diverged(offset) = compare(log, writer).await? {
            offset
        } else {
            return cut::abort_uploaded_transactions(log, writer, self.epoch).await;
        };
        cut::restart_leader(tiering, log, writer, (self.epoch, offset)).await
    }

    async fn maintain(
        &mut self,
        tiering: &Tiering,
        log: &Arc<RemoteLog>,
        settings: TopicTiering,
    ) -> Result<Duration, TieringError> {
        if settings.is_copy_disabled {
            log.state.lock().pending_since = None;
        } else {
            self.uploader.observe(tiering, log);
        }
        if !self.is_reconciled {
            let _turn = tiering.admit(0).await;
            let writer = claim(&mut self.writer, tiering, log, self.epoch).await?;
            let found = compare_since_start(log, writer, self.epoch).await?;
            if matches!(found, Reconciliation::Diverged(_))
                && step_back(tiering, log, self.epoch).await?
            {
                return Ok(STEP_BACK_PAUSE);
            }
            continue_bucket(log, writer, found).await?;
            log.partition.tier().note_reconciled(self.epoch);
            self.is_reconciled = true;
        }
        let writer = claim(&mut self.writer, tiering, log, self.epoch).await?;
        let interval = tiering.setting(broker_keys::REMOTE_LOG_MANAGER_TASK_INTERVAL_MS);
        let is_due = self.retained_at.is_none_or(|at| at.elapsed() >= interval);
        if is_due
            || log.partition.reader().offsets().log_start_offset > writer.manifest().end_offset
        {
            let _turn = tiering.admit(0).await;
            apply_retention(tiering, log, writer).await?;
            let must_sweep = writer.needs_sweep() || self.swept_at.elapsed() >= SWEEP_INTERVAL;
            if is_due && must_sweep {
                writer.sweep().await?;
                self.swept_at = Instant::now();
            }
            self.retained_at = Some(Instant::now());
        }
        let mut pause = interval;
        if !settings.is_copy_disabled {
            pause = self.uploader.step(tiering, log, writer, settings).await?.min(interval);
        }
        if is_due || pause.is_zero() {
            log.publish(writer.manifest());
            let (log, manifest) = (Arc::clone(log), Arc::clone(writer.manifest()));
            on_disk(move || {
                if log.partition.reader().uploaded_end() != Some(manifest.end_offset) {
                    log.report_uploaded(&manifest)?;
                }
                Ok(log.partition.retain(WallClock.now())?)
            })
            .await?;
        }
        if is_due {
            self.compactor.begin_if_due(tiering, log, writer.manifest());
        }
        if self.compactor.is_running() {
            let wait = tiering.copy_quota.wait(tiering.copy_rate());
            if wait.is_zero() {
                self.compactor.step(tiering, log, writer).await?;
            }
            pause = pause.min(wait);
        }
        Ok(pause)
    }

    /// Deletes the objects of a partition whose tiering is turned off.
    async fn clear(&mut self, tiering: &Tiering, log: &RemoteLog) -> Result<(), TieringError> {
        (self.is_reconciled, self.compactor) = (false, Compactor::default());
        let Ok(bucket) = tiering.bucket() else { return Ok(()) };
        let _turn = tiering.admit(0).await;
        if self.writer.is_none() && log.reload(&*bucket.store).await?.sequence == 0 {
            return Ok(());
        }
        let writer = claim(&mut self.writer, tiering, log, self.epoch).await?;
        // The start stays, because tiering may resume with the records that are on the disk.
        let log_start = writer.manifest().log_start;
        writer.commit(&Change::Clear { log_start }).await?;
        log.delete_removed(writer).await?;
        writer.sweep().await?;
        Ok(())
    }
}

/// Returns the writer, after claiming the manifest if there is none.
async fn claim<'w>(
    slot: &'w mut Option<TierWriter>,
    tiering: &Tiering,
    log: &RemoteLog,
    leader_epoch: LeaderEpoch,
) -> Result<&'w mut TierWriter, TieringError> {
    if let Some(writer) = slot {
        return Ok(writer);
    }
    let store = tiering.probed_store().await?;
    let owner = BucketOwner::of(&tiering.replicas.image()).unwrap_or_default();
    // A manifest fences its writers, but nothing else guards the creation of one.
    if log.manifest().is_none_or(|manifest| manifest.sequence == 0) {
        check_owner(&*store, owner).await?;
    }
    let fence = Fence { incarnation: owner.incarnation, leader_epoch };
    let writer = Writer { fence, id: entropy::random_u64() };
    let claimed = TierWriter::claim(store, log.id(), log.partition.topic(), writer).await?;
    log.publish(claimed.manifest());
    Ok(slot.insert(claimed))
}

/// Compares the log with the claimed manifest.
async fn compare(
    log: &Arc<RemoteLog>,
    writer: &TierWriter,
) -> Result<Reconciliation, TieringError> {
    let (log, manifest) = (Arc::clone(log), Arc::clone(writer.manifest()));
    on_disk(move || {
        log.report_uploaded(&manifest)?;
        Ok(log.with_local_log(|local| reconcile(&manifest, local)))
    })
    .await
}

/// Compares the log of a serving leader with the manifest. A single node keeps its leader epoch
/// over a restart, so after a start from an old copy the epochs can match although the records
/// differ. But before its first upload, no record of this leadership can be in the bucket.
async fn compare_since_start(
    log: &Arc<RemoteLog>,
    writer: &TierWriter,
    epoch: LeaderEpoch,
) -> Result<Reconciliation, TieringError> {
    let (found, partition) = (compare(log, writer).await?, &log.partition);
    let (start, end) = (partition.leadership_start(), writer.manifest().end_offset);
    let is_ahead = !partition.tier().is_reconciled(epoch)
        && start.max(partition.reader().offsets().log_start_offset) < end
        && !writer.manifest().objects.is_empty();
    Ok(match found {
        Reconciliation::Diverged(offset) if is_ahead => Reconciliation::Diverged(offset.min(start)),
        Reconciliation::Continue if is_ahead => Reconciliation::Diverged(start),
        found => found,
    })
}

/// Makes a leader wait for the bucket, unless it has accepted records. Returns whether it did.
/// Nothing else shows that a node has started from an old copy of its disk.
async fn step_back(
    tiering: &Tiering,
    log: &RemoteLog,
    epoch: LeaderEpoch,
) -> Result<bool, TieringError> {
    let (replicas, partition) = (Arc::clone(&tiering.replicas), Arc::clone(&log.partition));
    on_disk(move || {
        let end = partition.reader().offsets().log_end_offset;
        let has_accepted = partition.leadership_start() < end;
        Ok(!has_accepted && replicas.await_bucket(&partition, epoch))
    })
    .await
}

/// Makes the bucket a prefix of the log of a leader that may have acknowledged records.
async fn continue_bucket(
    log: &Arc<RemoteLog>,
    writer: &mut TierWriter,
    found: Reconciliation,
) -> Result<(), TieringError> {
    let partition = Arc::clone(&log.partition);
    let offsets = partition.reader().offsets();
    match found {
        Reconciliation::Continue => {}
        Reconciliation::Missing { base_offset, end_offset } => {
            return Err(TieringError::Missing(base_offset..end_offset));
        }
        // Cutting there would delete records that only the bucket has.
        Reconciliation::Diverged(offset) if partition.is_only_remote(offset) => {
            return Err(TieringError::Missing(offset..offsets.local_start_offset));
        }
        Reconciliation::Diverged(end_offset) => {
            let last = writer.manifest().end_offset.plus(-1);
            writer.commit(&Change::Cut { end_offset }).await?;
            let loss = format!(
                "uploaded offsets {end_offset} to {last} were deleted from the bucket, because \
                 the leader has other records there"
            );
            let reporter = Arc::clone(&partition);
            on_disk(move || Ok(reporter.report_tier_loss(&loss)?)).await?;
        }
    }
    let start = writer.manifest().log_start;
    on_disk(move || Ok(partition.raise_log_start(start)?)).await
}

/// Raises the log start by `retention.bytes` and `retention.ms`, and deletes the objects below the
/// start that all replicas have confirmed.
async fn apply_retention(
    tiering: &Tiering,
    log: &RemoteLog,
    writer: &mut TierWriter,
) -> Result<(), TieringError> {
    let (partition, manifest) = (Arc::clone(&log.partition), Arc::clone(writer.manifest()));
    let retention = tiering.resolve(|resolver| {
        let topic = partition.topic();
        resolver.topic(topic, topic_keys::CLEANUP_POLICY).delete.then(|| RemoteRetention {
            bytes: resolver.topic(topic, topic_keys::RETENTION_BYTES),
            ms: resolver.topic(topic, topic_keys::RETENTION_MS),
        })
    });
    let confirmed = on_disk(move || {
        if let Some(retention) = retention {
            let reader = partition.reader();
            let pending = reader.bytes_between(manifest.end_offset, Offset(i64::MAX));
            partition.raise_log_start(retention.expired_end(
                &manifest,
                pending,
                WallClock.now(),
            ))?;
        }
        Ok(partition.low_watermark().ok())
    })
    .await?;
    if let Some(log_start) = confirmed.filter(|start| *start > writer.manifest().log_start) {
        writer.commit(&Change::Expire { log_start }).await?;
    }
    log.delete_removed(writer).await
}
