//! The active controller's work in the bucket: it saves the metadata after each change, and deletes
//! the objects of deleted topics.
//!
//! A topic is purged only after the bucket has metadata that says so. A controller that has lost
//! the bucket to a restored cluster therefore deletes nothing that the new cluster needs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_cluster::configs::broker_keys;
use milena_cluster::tier::{
    BucketOwner, DeletedTopic, SavedCluster, SavedMetadata, is_bucket_unused, settings_revision,
};
use milena_protocol::ids::{Offset, Uuid};
use milena_runtime::jobs::{Job, JobError, Step};
use milena_runtime::system::blocking;
use milena_runtime::system::entropy::new_uuid;
use milena_runtime::telemetry::backup::BackupTask;
use milena_tier::TierError;
use milena_tier::backup::{EmptyBucket, create_cluster, load_cluster, purge_topic, save_cluster};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::broker::Broker;

/// The longest pause between two checks for changes.
const MAX_INTERVAL: Duration = Duration::from_secs(2);
/// The longest pause between two checks that the bucket still has the saved metadata.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The pause before a purged topic is purged again. It doubles until it exceeds the second value.
const FIRST_REPEAT_PAUSE: Duration = Duration::from_secs(2);
const MAX_REPEAT_PAUSE: Duration = Duration::from_secs(3600);

/// For each purged topic, the start and length of the pause before its next purge, and the rest.
type Repeats = BTreeMap<Uuid, (Instant, Duration, Backoff)>;

/// What this controller has last saved.
struct Saved {
    offset: Offset,
    revision: Offset,
    metadata: SavedMetadata,
    /// When it was last known to be in the bucket.
    checked_at: Instant,
}

impl Saved {
    /// False if an earlier version has been put back, or a copy has saved other topics or settings.
    fn has_settings_in(&self, stored: &SavedCluster) -> bool {
        let own = self.metadata.topics.iter().map(|topic| (topic.id, &topic.overrides));
        stored.metadata_offset >= self.revision
            && own.eq(stored.metadata.topics.iter().map(|topic| (topic.id, &topic.overrides)))
    }
}

/// Saves the metadata whenever this node is the active controller.
pub(super) struct MetadataBackup {
    broker: Arc<Broker>,
    saved: Option<Saved>,
    /// The topics that the saved metadata allows to purge.
    purgeable: Arc<Mutex<Vec<Uuid>>>,
}

impl MetadataBackup {
    pub(super) fn new(broker: &Arc<Broker>) -> Self {
        Self { broker: broker.clone(), saved: None, purgeable: Arc::default() }
    }
}

impl Job for MetadataBackup {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let broker = &self.broker;
            let keys =
                broker.tiering.refresh_credentials(&broker.resolver(&broker.metadata.image()));
            let keys = note(broker, BackupTask::Keys, keys.err().map(|error| error.to_string()));
            let (local, board) = (&broker.controllers.local, &broker.metrics.observed.tier_backup);
            if !local.is_active() {
                self.saved = None;
                return keys;
            }
            let error = save(broker, &mut self.saved, &self.purgeable).await.err();
            let saved = note(broker, BackupTask::Metadata, error.map(|error| error.to_string()));
            let failure = board.failure(BackupTask::Metadata).or(board.failure(BackupTask::Purge));
            let failure = failure.map(|failure| format!("node {} {failure}", broker.node_id));
            let _ = local.call(move |controller, _| controller.report_tier_failure(failure)).await;
            keys.and(saved)
        })
    }

    fn pause(&self) -> Option<Duration> {
        Some(controller_interval(&self.broker))
    }
}

/// A job of its own, because a large topic takes long to purge, which must not delay the next save.
pub(super) struct TopicPurge {
    broker: Arc<Broker>,
    purgeable: Arc<Mutex<Vec<Uuid>>>,
    repeats: Repeats,
}

impl TopicPurge {
    pub(super) fn after(backup: &MetadataBackup) -> Self {
        let (broker, purgeable) = (backup.broker.clone(), backup.purgeable.clone());
        Self { broker, purgeable, repeats: Repeats::new() }
    }
}

impl Job for TopicPurge {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            repeat_purges(&self.broker, &mut self.repeats).await;
            let result = purge(&self.broker, &self.purgeable, &mut self.repeats).await;
            note(&self.broker, BackupTask::Purge, result.err().map(|error| error.to_string()))
        })
    }

    fn pause(&self) -> Option<Duration> {
        Some(controller_interval(&self.broker))
    }
}

/// Records the result of an attempt under the findings of the backup.
pub(super) fn note(
    broker: &Broker,
    task: BackupTask,
    error: Option<String>,
) -> Result<(), JobError> {
    let result = if error.is_some() { Err(JobError::already_reported()) } else { Ok(()) };
    broker.metrics.observed.tier_backup.note(task, error);
    result
}

/// The pause between two steps of the active controller's jobs.
pub(super) fn controller_interval(broker: &Broker) -> Duration {
    upload_interval(broker).min(MAX_INTERVAL)
}

pub(super) fn upload_interval(broker: &Broker) -> Duration {
    broker.resolver(&broker.metadata.image()).broker(broker_keys::MILENA_TIER_UPLOAD_INTERVAL_MS)
}

async fn save(
    broker: &Arc<Broker>,
    saved: &mut Option<Saved>,
    purgeable: &Mutex<Vec<Uuid>>,
) -> Result<(), TierError> {
    let controller = &broker.controllers.local;
    // The controller's calls fail only when it stops being active.
    let Ok(image) = controller.committed().await else { return Ok(()) };
    if image.admits_kafka() {
        return Ok(());
    }
    maintain(broker, Vec::new()).await;
    if saved.is_none() && BucketOwner::of(&image).is_some() {
        // The token takes seconds, in which the metadata to save would become outdated.
        broker.tiering.take_token().await?;
    }
    let Ok(image) = controller.committed().await else { return Ok(()) };
    let Some(owner) = BucketOwner::of(&image) else { return Ok(()) };
    forget_if_lost(broker, owner, saved).await;
    let offset = image.offset();
    if saved.as_ref().is_some_and(|saved| saved.offset == offset) {
        return Ok(());
    }
    let (is_unused, revision) = (is_bucket_unused(&image), settings_revision(&image));
    let may_adopt =
        is_unused || broker.resolver(&image).broker(broker_keys::MILENA_TIER_OVERWRITE_BUCKET);
    let shared = Arc::clone(broker);
    let reading = blocking::spawn(move || {
        let purging = DeletedTopic::all(&image).filter(|deleted| deleted.is_purging);
        let purging: Vec<Uuid> = purging.map(|deleted| deleted.topic.id).collect();
        (SavedMetadata::of(&shared.resolver(&image)), purging)
    });
    let Ok((metadata, purging)) = reading.await else { return Ok(()) };
    let cluster = SavedCluster {
        owner,
        cluster_id: broker.cluster_id.clone(),
        metadata_offset: offset,
        saved_at: broker.clock.now(),
        metadata,
    };
    // A flush waits for the revision, even if the settings have returned to the saved ones.
    let unchanged =
        saved.take().filter(|it| it.revision == revision && it.metadata == cluster.metadata);
    if unchanged.is_none() {
        let empty = if may_adopt { EmptyBucket::Adopt } else { EmptyBucket::Reject };
        match (broker.tiering.take_token().await?, broker.tiering.store()) {
            (false, Some(store)) => create_cluster(&*store, &cluster, empty).await?,
            _ => save_cluster(&*broker.tiering.probed_store().await?, &cluster, empty).await?,
        }
    }
    if is_unused {
        let _ = controller.call(|controller, _| controller.note_bucket_used()).await;
    }
    let checked_at = unchanged.map_or_else(Instant::now, |saved| saved.checked_at);
    *saved = Some(Saved { offset, revision, metadata: cluster.metadata, checked_at });
    *purgeable.lock() = purging;
    Ok(())
}

/// Reads the saved metadata from time to time. If that fails, the next save repairs it or reports
/// why. Otherwise an idle cluster would seem healthy without a backup.
async fn forget_if_lost(broker: &Broker, owner: BucketOwner, saved: &mut Option<Saved>) {
    let interval = upload_interval(broker).clamp(MAX_INTERVAL, MAX_CHECK_INTERVAL);
    let is_doubted = broker.tiering.is_token_missing();
    let due = saved.as_mut().filter(|saved| is_doubted || saved.checked_at.elapsed() >= interval);
    let (Some(due), Some(store)) = (due, broker.tiering.store()) else { return };
    match load_cluster(&*store).await {
        Ok(Some(stored)) if stored.owner == owner && due.has_settings_in(&stored) => {
            due.checked_at = Instant::now();
        }
        _ => *saved = None,
    }
}

/// Purges topics, and forgets those in which a pass has found nothing.
async fn purge(
    broker: &Broker,
    purgeable: &Mutex<Vec<Uuid>>,
    repeats: &mut Repeats,
) -> Result<(), TierError> {
    let topic_ids = purgeable.lock().clone();
    // A topic that cannot be purged must not hold up the others.
    let mut result = Ok(());
    for topic_id in topic_ids {
        if !broker.controllers.local.is_active() {
            break;
        }
        match purge_topic(&*broker.tiering.probed_store().await?, topic_id).await {
            Ok(0) => {
                let mut pauses = Backoff::new(FIRST_REPEAT_PAUSE, Duration::MAX);
                repeats.insert(topic_id, (Instant::now(), pauses.next_delay(), pauses));
                maintain(broker, vec![topic_id]).await;
            }
            Ok(objects) => {
                info!(%topic_id, objects, "purged a deleted topic");
            }
            Err(error) => result = Err(error),
        }
    }
    result
}

/// Deletes what a paused leader, or a write that took effect late, has added to purged topics.
/// A purged topic never returns, so this is safe even on an inactive controller.
async fn repeat_purges(broker: &Broker, repeats: &mut Repeats) {
    let Some(store) = broker.tiering.store() else { return };
    for (topic_id, (since, pause, pauses)) in repeats.iter_mut() {
        if since.elapsed() < *pause {
            continue;
        }
        if purge_topic(&*store, *topic_id).await.is_err() {
            break;
        }
        (*since, *pause) = (Instant::now(), pauses.next_delay());
    }
    repeats.retain(|_, (_, pause, _)| *pause <= MAX_REPEAT_PAUSE);
}

async fn maintain(broker: &Broker, purged: Vec<Uuid>) {
    let (local, fresh_id) = (&broker.controllers.local, new_uuid());
    let now = broker.metadata.clock().undoubted_time();
    let call = local.call(move |controller, _| controller.maintain_tier(now, fresh_id, &purged));
    if let Err(error) = call.await {
        debug!(%error, "cannot update the metadata about the bucket");
    }
}
