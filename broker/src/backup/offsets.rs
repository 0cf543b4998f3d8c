//! Saves the offsets of the consumer groups that this broker coordinates.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::group::{GroupRequest, Reply};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::tier::{BucketOwner, SavedOffset};
use milena_protocol::api::offset_fetch::OffsetFetchRequestGroup;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_tier::TierError;
use milena_tier::backup::{check_owner, save_offsets};
use tokio::time::Instant;

use super::metadata::upload_interval;
use crate::broker::Broker;
use crate::telemetry::backup::BackupTask;

/// The longest pause between two saves.
const MAX_INTERVAL: Duration = Duration::from_secs(60);
/// The pause between two checks of unchanged offsets, in upload intervals.
const CHECK_INTERVALS: u32 = 12;
/// How long the active controller may take to give the cluster its identity.
const OWNER_TIMEOUT: Duration = Duration::from_secs(30);

/// Saves the offsets periodically, if they have changed.
pub async fn keep_offsets_saved(broker: Arc<Broker>) {
    let started_at = Instant::now();
    let mut checked_at = started_at;
    loop {
        if checked_at.elapsed() >= upload_interval(&broker).saturating_mul(CHECK_INTERVALS) {
            // The next save reads every object, and so finds those that are lost or damaged.
            broker.tiering.saved_offsets.lock().await.clear();
            checked_at = Instant::now();
        }
        tokio::time::sleep(upload_interval(&broker).min(MAX_INTERVAL)).await;
        let mut error = save_changed(&broker).await.err().map(|it| it.to_string());
        if BucketOwner::of(&broker.metadata.image()).is_none()
            && started_at.elapsed() > OWNER_TIMEOUT
        {
            let advice = "the active controller does not use the bucket; set milena.tier.url on \
                          every controller, and run `milena cluster features upgrade --all`";
            error = Some(advice.to_owned());
        }
        broker.metrics.observed.tier_backup.note(BackupTask::Offsets, error);
    }
}

/// Returns whether the offsets of every coordinator on this broker are saved now. One that is
/// loading or has just moved is left for the next call.
pub(super) async fn save_changed(broker: &Broker) -> Result<bool, TierError> {
    let mut hashes = broker.tiering.saved_offsets.lock().await;
    let image = broker.metadata.image_owned();
    let Some(owner) = BucketOwner::of(&image) else { return Ok(false) };
    let Some(topic) = image.topic(broker.coordinators.groups.topic()) else { return Ok(true) };
    let (mut is_complete, mut is_checked) = (true, false);
    let led = topic.partitions().filter(|(_, partition)| partition.leader == broker.node_id);
    let led: Vec<_> = led.map(|(index, partition)| (index, partition.leader_epoch)).collect();
    for (index, epoch) in led {
        let Some(offsets) = committed_offsets(broker, &image, index).await else {
            is_complete = false;
            continue;
        };
        let mut hasher = DefaultHasher::new();
        (epoch, &offsets).hash(&mut hasher);
        if hashes.get(&index) != Some(&hasher.finish()) {
            let store = broker.tiering.probed_store().await?;
            if !std::mem::replace(&mut is_checked, true) {
                check_owner(&*store, owner).await?;
            }
            save_offsets(&*store, owner, index, epoch, &offsets).await?;
            hashes.insert(index, hasher.finish());
        }
    }
    Ok(is_complete)
}

async fn committed_offsets(
    broker: &Broker,
    image: &MetadataImage,
    index: PartitionIndex,
) -> Option<Vec<SavedOffset>> {
    let shard = broker.coordinators.groups.of_partition(index).await.ok()?;
    let list = GroupRequest::List { states: Vec::new(), types: Vec::new() };
    let Reply::List(groups) = shard.ask(list).await.ok()? else { return None };
    let mut offsets = Vec::new();
    for group in groups {
        let all = OffsetFetchRequestGroup {
            group_id: group.group_id,
            topics: None,
            ..Default::default()
        };
        let Reply::Fetch(found) = shard.ask(GroupRequest::Fetch(all, false)).await.ok()? else {
            return None;
        };
        for topic in found.topics {
            let Some(topic_id) = image.topic(&topic.name).map(|topic| topic.id()) else { continue };
            let committed =
                topic.partitions.into_iter().filter(|it| it.committed_offset >= Offset::ZERO);
            offsets.extend(committed.map(|partition| SavedOffset {
                group: found.group_id.clone(),
                topic_id,
                partition: partition.partition_index,
                offset: partition.committed_offset,
                metadata: partition.metadata.unwrap_or_default(),
            }));
        }
        tokio::task::yield_now().await;
    }
    Some(offsets)
}
