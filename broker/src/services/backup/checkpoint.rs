//! Keeps a broker's part of the cluster's state saved, and notes in the bucket as of when it and
//! the led partitions can be restored.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::TopicTiering;
use milena_cluster::metadata::image::{MetadataImage, ZOOKEEPER_TOPIC};
use milena_cluster::tier::{
    BucketOwner, Checkpoint, SavedTopic, controller_failure, is_bucket_unused, settings_revision,
};
use milena_protocol::ids::{Timestamp, Uuid};
use milena_runtime::jobs::{Job, JobError, Step};
use milena_runtime::telemetry::backup::BackupTask;
use milena_tier::TierError;
use milena_tier::backup::{load_cluster, save_checkpoints};
use milena_tier::layout::{GroupKind, LETTER_NOTES, LETTER_NOTES_BIT};
use tokio::time::Instant;

use super::metadata::{note, upload_interval};
use super::offsets::{led_coordinators, save_changed};
use crate::broker::Broker;

/// The longest pause between two saves, and that until one has succeeded.
const MAX_INTERVAL: Duration = Duration::from_secs(60);
const FIRST_INTERVAL: Duration = Duration::from_secs(5);
/// The pause between two checks of unchanged offsets, in upload intervals.
const CHECK_INTERVALS: u32 = 6;
/// The most checkpoints in an upload interval.
const CHECKPOINTS_PER_INTERVAL: u32 = 4;
/// How long the active controller may take to give the cluster its identity.
const OWNER_TIMEOUT: Duration = Duration::from_secs(30);

/// Saves the offsets periodically if they have changed, and then the checkpoints.
pub(super) struct StateBackup {
    broker: Arc<Broker>,
    started_at: Instant,
    /// When the objects were last compared with the offsets.
    checked_at: Instant,
    /// When the checkpoints were last written.
    noted_at: Option<Instant>,
}

impl Job for StateBackup {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.save())
    }

    fn pause(&self) -> Option<Duration> {
        let failure = self.broker.metrics.observed.tier_backup.failure(BackupTask::Offsets);
        Some(save_pause(upload_interval(&self.broker), self.noted_at.filter(|_| failure.is_none())))
    }
}

impl StateBackup {
    pub(super) fn new(broker: &Arc<Broker>) -> Self {
        let now = Instant::now();
        Self { broker: broker.clone(), started_at: now, checked_at: now, noted_at: None }
    }

    async fn save(&mut self) -> Result<(), JobError> {
        let broker = &*self.broker;
        let interval = upload_interval(broker);
        if self.checked_at.elapsed() >= interval.saturating_mul(CHECK_INTERVALS) {
            // This save reads every object, and so finds those that are lost or damaged.
            broker.tiering.saved_offsets.lock().await.clear();
            self.checked_at = Instant::now();
        }
        let (image, now) = (broker.metadata.image_owned(), broker.clock.now());
        let saved = match save_changed(broker).await {
            // This also shows an idle broker that it has lost the bucket.
            Ok(true) if BucketOwner::of(&image).is_some() && !is_bucket_unused(&image) => {
                are_topics_saved(broker, &image, None).await
            }
            Ok(_) => Ok(false),
            Err(error) => Err(error.to_string()),
        };
        let mut error = saved.clone().err();
        if BucketOwner::of(&image).is_none() && self.started_at.elapsed() > OWNER_TIMEOUT {
            let advice = "the active controller does not use the bucket; set milena.tier.url on \
                          every controller, and run `milena cluster features upgrade --all`";
            error = Some(advice.to_owned());
        }
        note(broker, BackupTask::Offsets, error)?;
        // The active controller reports why the metadata is not saved.
        if saved != Ok(true) {
            return Ok(());
        }
        note_state_saved(broker, now);
        if is_checkpoint_due(interval, self.noted_at, Instant::now()) {
            let result = write_checkpoints(broker).await;
            self.noted_at = Some(Instant::now());
            note(broker, BackupTask::Checkpoints, result.err().map(|it| it.to_string()))?;
        }
        Ok(())
    }
}

fn save_pause(upload_interval: Duration, noted_at: Option<Instant>) -> Duration {
    upload_interval.min(if noted_at.is_some() { MAX_INTERVAL } else { FIRST_INTERVAL })
}

fn is_checkpoint_due(upload_interval: Duration, noted_at: Option<Instant>, now: Instant) -> bool {
    noted_at.is_none_or(|at| now - at >= upload_interval / CHECKPOINTS_PER_INTERVAL)
}

/// Notes that the bucket has all topics, and the offsets that this broker had at a time.
pub(super) fn note_state_saved(broker: &Broker, at: Timestamp) {
    let image = broker.metadata.image();
    if controller_failure(&image).is_none_or(|it| !it.contains(BackupTask::Metadata.work())) {
        broker.tiering.note_state_saved(at);
    }
}

/// Writes this broker's checkpoints. The caller has just found its cluster's topics in the bucket.
pub(super) async fn write_checkpoints(broker: &Broker) -> Result<(), TierError> {
    let image = broker.metadata.image_owned();
    let (Some(owner), Some(at)) = (BucketOwner::of(&image), broker.tiering.state_saved_at()) else {
        return Ok(());
    };
    let mut checkpoints = broker.tiering.checkpoints();
    let saved = broker.tiering.saved_offsets.lock().await.clone();
    for (index, _) in led_coordinators(broker, &image) {
        let has_offsets = |kind: &GroupKind| saved.get(&(*kind, index)).is_some_and(|it| it.1);
        let mut objects: u8 =
            GroupKind::ALL.into_iter().filter(has_offsets).map(GroupKind::bit).sum();
        if index.0 == 0 && saved.get(&LETTER_NOTES).is_some_and(|it| it.1) {
            objects += LETTER_NOTES_BIT;
        }
        checkpoints.push(Checkpoint::of_coordinator(index, objects, at));
    }
    let tree = broker.zookeeper.backup_progress().and_then(|progress| progress.checkpoint);
    checkpoints.extend(tree.map(|it| Checkpoint { complete_at: it.complete_at.min(at), ..it }));
    let store = broker.tiering.probed_store().await?;
    save_checkpoints(&*store, owner, broker.node_id, &checkpoints).await
}

/// Whether the saved metadata has one tiered topic of an image, or all and the ZooKeeper topic.
pub(super) async fn are_topics_saved(
    broker: &Broker,
    image: &MetadataImage,
    topic: Option<&str>,
) -> Result<bool, String> {
    let Some(store) = broker.tiering.store() else { return Ok(false) };
    let saved = load_cluster(&*store).await.map_err(|error| error.to_string())?;
    let Some(saved) = saved.filter(|saved| Some(saved.owner) == BucketOwner::of(image)) else {
        return Err("the bucket does not have this cluster's metadata".to_owned());
    };
    let has_tree = saved.metadata.omitted_topics.iter().any(|it| it.as_str() == ZOOKEEPER_TOPIC);
    if topic.is_none() && !has_tree && image.topic(ZOOKEEPER_TOPIC).is_some() {
        return Ok(false);
    }
    // Equal settings prove nothing: a save of those in between may be on its way. But none replaces
    // metadata of a later offset.
    if saved.metadata_offset < settings_revision(image) {
        return Ok(false);
    }
    let overrides: BTreeMap<Uuid, _> =
        saved.metadata.topics.iter().map(|topic| (topic.id, &topic.overrides)).collect();
    let resolver = broker.resolver(image);
    let mut wanted = TopicTiering::topics(&resolver)
        .filter(|it| topic.is_none_or(|name| it.name().as_str() == name));
    // Settings that keep changing are never saved as the image has them. Later ones do as well.
    let current = broker.metadata.image_owned();
    if settings_revision(&current) > settings_revision(image)
        && (image.offset().plus(1)..=current.offset()).contains(&saved.metadata_offset)
    {
        return Ok(wanted.all(|it| overrides.contains_key(&it.id())));
    }
    Ok(wanted.all(|it| overrides.get(&it.id()) == Some(&&SavedTopic::of(it, &resolver).overrides)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_are_saved_within_a_minute_and_noted_up_to_four_times_in_an_interval() {
        let (seconds, at) = (Duration::from_secs, Instant::now());
        assert_eq!([10, 600].map(|it| save_pause(seconds(it), Some(at))), [10, 60].map(seconds));
        let is_due = |later| is_checkpoint_due(seconds(600), Some(at), at + seconds(later));
        assert_eq!([149, 150].map(is_due), [false, true]);
    }
}
