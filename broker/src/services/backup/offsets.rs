//! Saves the offsets of the groups that this broker coordinates.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::tier::{BucketOwner, SavedOffset};
use milena_coordinators::group::{GroupRequest, Reply};
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::api::offset_fetch::OffsetFetchRequestGroup;
use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex};
use milena_tier::TierError;
use milena_tier::backup::{check_owner, save_offsets, stored_coordinators};
use milena_tier::layout::GroupKind;

use super::letter_notes;
use super::outputs::{output_topics, upload_topics};
use crate::broker::Broker;
use crate::services::share::persister::ALL_RANGES;

/// The group coordinators on this broker, with their leader epochs.
pub(super) fn led_coordinators(
    broker: &Broker,
    image: &MetadataImage,
) -> Vec<(PartitionIndex, LeaderEpoch)> {
    let all = image.topic(broker.coordinators.groups.topic()).into_iter();
    let led = all.flat_map(|it| it.partitions()).filter(|(_, it)| it.leader == broker.node_id);
    led.map(|(index, partition)| (index, partition.leader_epoch)).collect()
}

/// Returns whether the offsets of every coordinator on this broker are saved now. One that is
/// loading, has just moved or waits for an upload is left for the next call.
pub(super) async fn save_changed(broker: &Broker) -> Result<bool, TierError> {
    save(broker, true).await
}

/// As [`save_changed`], for offsets that have just come from the bucket, and so need no upload.
pub(super) async fn save_restored(broker: &Broker) -> Result<bool, TierError> {
    save(broker, false).await
}

async fn save(broker: &Broker, uploads_outputs: bool) -> Result<bool, TierError> {
    let mut hashes = broker.tiering.saved_offsets.lock().await;
    let image = broker.metadata.image_owned();
    let Some(owner) = BucketOwner::of(&image) else { return Ok(false) };
    let (mut is_complete, mut is_checked) = (true, false);
    let (mut waiting, mut all_outputs) = (Vec::new(), BTreeSet::new());
    let led = led_coordinators(broker, &image).into_iter();
    let parts: Vec<_> = led.flat_map(|it| GroupKind::ALL.map(|kind| (kind, it))).collect();
    for (kind, (index, epoch)) in parts {
        let offsets = match kind {
            GroupKind::Consumer => committed_offsets(broker, &image, index).await,
            GroupKind::Share => share_start_offsets(broker, &image, index).await,
        };
        let Some(offsets) = offsets else {
            is_complete = false;
            continue;
        };
        let mut hasher = DefaultHasher::new();
        (epoch, &offsets).hash(&mut hasher);
        let saved = (hasher.finish(), !offsets.is_empty());
        if hashes.get(&(kind, index)) != Some(&saved) {
            let store = broker.tiering.probed_store().await?;
            if !std::mem::replace(&mut is_checked, true) {
                check_owner(&*store, owner).await?;
            }
            let has_outputs = uploads_outputs && kind == GroupKind::Share;
            let outputs =
                if has_outputs { output_topics(broker, &offsets) } else { BTreeSet::new() };
            if outputs.is_empty() {
                save_offsets(&*store, owner, (kind, index), epoch, &offsets).await?;
                hashes.insert((kind, index), saved);
            } else {
                all_outputs.extend(outputs.iter().cloned());
                waiting.push(((kind, index), epoch, offsets, saved, outputs));
            }
        }
    }
    let failed = upload_topics(broker, all_outputs).await;
    for (part, epoch, offsets, saved, outputs) in waiting {
        if let Some(topic) = outputs.iter().find(|topic| failed.contains(*topic)) {
            warn!(%topic, "the backup of share groups waits for the upload of this topic");
            continue;
        }
        save_offsets(&*broker.tiering.probed_store().await?, owner, part, epoch, &offsets).await?;
        hashes.insert(part, saved);
    }
    if uploads_outputs && letter_notes::has_notes(&image) {
        is_complete &= letter_notes::save(broker, owner, &mut hashes).await?;
    }
    Ok(is_complete && failed.is_empty())
}

/// Makes the next [`save_changed`] write the objects that the bucket has lost.
pub(super) async fn forget_lost_offsets(
    broker: &Broker,
    image: &MetadataImage,
) -> Result<(), TierError> {
    let (Some(store), Some(owner)) = (broker.tiering.store(), BucketOwner::of(image)) else {
        return Ok(());
    };
    let mut hashes = broker.tiering.saved_offsets.lock().await;
    for kind in GroupKind::ALL {
        if hashes.iter().any(|(key, (_, has_offsets))| key.0 == kind && *has_offsets) {
            let stored = stored_coordinators(&*store, owner, kind).await?;
            hashes.retain(|key, (_, has_offsets)| {
                key.0 != kind || !*has_offsets || stored.contains(&key.1)
            });
        }
    }
    Ok(())
}

async fn committed_offsets(
    broker: &Broker,
    image: &MetadataImage,
    index: PartitionIndex,
) -> Option<Vec<SavedOffset>> {
    let shard = broker.coordinators.groups.of_partition(index).await.ok()?;
    let list = GroupRequest::List { states: Vec::new(), types: Vec::new() };
    let Reply::List(groups) = shard.call(list).await.ok()? else { return None };
    let mut offsets = Vec::new();
    for group in groups {
        let all = OffsetFetchRequestGroup {
            group_id: group.group_id,
            topics: None,
            ..Default::default()
        };
        let Reply::Fetch(found) = shard.call(GroupRequest::Fetch(all, false)).await.ok()? else {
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
                finished: FinishedRanges::default(),
            }));
        }
        milena_runtime::system::tasks::yield_now().await;
    }
    Some(offsets)
}

/// For each share group, the first offsets whose delivery is not complete, and what it has finished
/// beyond them.
async fn share_start_offsets(
    broker: &Broker,
    image: &MetadataImage,
    index: PartitionIndex,
) -> Option<Vec<SavedOffset>> {
    let shard = broker.coordinators.groups.of_partition(index).await.ok()?;
    let list = GroupRequest::List { states: Vec::new(), types: vec![Text::from_static("share")] };
    let Reply::List(groups) = shard.call(list).await.ok()? else { return None };
    let mut offsets = Vec::new();
    for group in groups {
        let group = group.group_id;
        let request = GroupRequest::SharePartitions(group.clone());
        let Reply::SharePartitions(known) = shard.call(request).await.ok()? else { return None };
        for (topic_id, mut partitions) in known.0 {
            let Some(topic) = image.topic_by_id(topic_id) else { continue };
            partitions.retain(|index| topic.partition(*index).is_some());
            for partition in partitions {
                let key = SharePartitionKey { group: group.clone(), topic_id, partition };
                let state = broker.share.states.read_finished(&key, ALL_RANGES).await.ok()?;
                let Some(offset) = state.start else { continue };
                let (group, metadata, finished) =
                    (key.group, Text::default(), state.finished.unwrap_or_default());
                offsets.push(SavedOffset {
                    group,
                    topic_id,
                    partition,
                    offset,
                    metadata,
                    finished,
                });
            }
        }
    }
    Some(offsets)
}
