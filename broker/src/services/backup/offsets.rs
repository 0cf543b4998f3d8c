//! Saves the offsets of the groups that this broker coordinates.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use milena_cluster::backup::{OffsetReading, OffsetSaver, ReadingTime};
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::tier::{BucketOwner, SavedOffset};
use milena_coordinators::group::{GroupRequest, Reply};
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::api::offset_fetch::OffsetFetchRequestGroup;
use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp};
use milena_reports::tier::{SaveOffsetsQuery, SavedCoordinators};
use milena_tier::TierError;
use milena_tier::backup::{check_owner, save_offsets, save_versions, stored_coordinators};
use milena_tier::layout::{GroupKind, LETTER_NOTES};
use milena_tier::store::Store;
use tokio::time::timeout;

use super::letter_notes;
use super::outputs::{output_topics, upload_topics};
use super::uploads::{QUERY_TIMEOUT, query_peer};
use super::versions::reading_time;
use crate::broker::Broker;
use crate::services::share::persister::ALL_RANGES;

/// Where the offsets have come from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Groups,
    Bucket,
}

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
    save(broker, Source::Groups).await
}

/// Saves the offsets of this broker's coordinators on request. Returns all or none of those.
pub async fn save_own_offsets(broker: &Broker) -> SavedCoordinators {
    let before = led_coordinators(broker, &broker.metadata.image());
    if !matches!(timeout(QUERY_TIMEOUT, save_changed(broker)).await, Ok(Ok(true))) {
        return Vec::new();
    }
    let mut led = led_coordinators(broker, &broker.metadata.image());
    led.retain(|coordinator| before.contains(coordinator));
    led.into_iter().map(|(index, epoch)| (index.0, epoch.0)).collect()
}

/// Has all live brokers save their offsets, and returns the coordinators that have done so at once.
pub(super) async fn save_everywhere(broker: &Broker) -> Vec<(PartitionIndex, LeaderEpoch)> {
    let image = broker.metadata.image_owned();
    let others = image.brokers().filter(|it| !it.fenced && it.id != broker.node_id);
    let others = Vec::from_iter(others.map(|it| query_peer(broker, it.id, SaveOffsetsQuery)));
    let (others, own) = tokio::join!(join_all(others), save_own_offsets(broker));
    let saved = others.into_iter().flatten().flatten().chain(own);
    saved.map(|(index, epoch)| (PartitionIndex(index), LeaderEpoch(epoch))).collect()
}

/// As [`save_changed`], for offsets that have just come from the bucket, and so need no upload.
pub(super) async fn save_restored(broker: &Broker) -> Result<bool, TierError> {
    save(broker, Source::Bucket).await
}

/// The time that the horizon must pass until a restore takes this broker's saved offsets.
pub(super) async fn last_read_at(broker: &Broker) -> Option<Timestamp> {
    broker.saved_offsets.lock().await.values().filter_map(OffsetSaver::last_read_at).max()
}

async fn save(broker: &Broker, source: Source) -> Result<bool, TierError> {
    let mut savers = broker.saved_offsets.lock().await;
    let image = broker.metadata.image_owned();
    let Some(owner) = BucketOwner::of(&image) else { return Ok(false) };
    let led = led_coordinators(broker, &image);
    let (mut changed, mut is_complete) = (BTreeMap::<_, Vec<_>>::new(), true);
    for kind in GroupKind::ALL {
        let saver = savers.entry(kind).or_default();
        saver.retain(|index| index == LETTER_NOTES.1 || led.iter().any(|it| it.0 == index));
        for &(coordinator, epoch) in &led {
            let offsets = match kind {
                GroupKind::Consumer => committed_offsets(broker, &image, coordinator).await,
                GroupKind::Share => share_start_offsets(broker, &image, coordinator).await,
            };
            match offsets.map(|offsets| OffsetReading { coordinator, epoch, offsets }) {
                None => is_complete = false,
                Some(reading) if saver.is_saved(&reading, broker.clock.now()) => {}
                Some(reading) => changed.entry(kind).or_default().push(reading),
            }
        }
    }
    if !changed.is_empty() {
        let time = match source {
            Source::Groups => reading_time(broker, &image).await,
            Source::Bucket => ReadingTime { at: broker.clock.now(), is_restored: true },
        };
        let store = broker.tiering.probed_store().await?;
        check_owner(&*store, owner).await?;
        for (kind, mut readings) in changed {
            let (folder, saver) = ((owner, kind), savers.entry(kind).or_default());
            if !image.is_upgrade_finished() {
                is_complete &= overwrite(broker, &*store, folder, &mut readings, source).await?;
            }
            save_versions(&*store, folder, saver, &readings, time).await?;
        }
    }
    if source == Source::Groups && letter_notes::has_notes(&image) {
        let saver = savers.entry(LETTER_NOTES.0).or_default();
        is_complete &= letter_notes::save(broker, owner, saver).await?;
    }
    Ok(is_complete)
}

/// Saves offsets where the previous release reads them, and returns whether it has saved all. Its
/// restore takes these at once, so the outputs of share groups are uploaded first. Readings that
/// must wait for that are removed.
async fn overwrite(
    broker: &Broker,
    store: &dyn Store,
    (owner, kind): (BucketOwner, GroupKind),
    readings: &mut Vec<OffsetReading>,
    source: Source,
) -> Result<bool, TierError> {
    let outputs = |reading: &OffsetReading| match (kind, source) {
        (GroupKind::Share, Source::Groups) => output_topics(broker, &reading.offsets),
        _ => BTreeSet::new(),
    };
    let all: BTreeSet<Text> = readings.iter().flat_map(outputs).collect();
    let failed = upload_topics(broker, all).await;
    if let Some(topic) = failed.first() {
        warn!(%topic, "the backup of share groups waits for the upload of this topic");
    }
    readings.retain(|reading| outputs(reading).is_disjoint(&failed));
    for OffsetReading { coordinator, epoch, offsets } in readings.iter() {
        save_offsets(store, owner, (kind, *coordinator), *epoch, offsets).await?;
    }
    Ok(failed.is_empty())
}

/// Makes the next [`save_changed`] write the objects that the bucket has lost.
pub(super) async fn forget_lost_offsets(
    broker: &Broker,
    image: &MetadataImage,
) -> Result<(), TierError> {
    let (Some(store), Some(owner)) = (broker.tiering.store(), BucketOwner::of(image)) else {
        return Ok(());
    };
    let mut savers = broker.saved_offsets.lock().await;
    for (kind, saver) in savers.iter_mut() {
        if saver.has_any_offsets() {
            saver.forget_lost(&stored_coordinators(&*store, owner, *kind).await?);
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
                ..SavedOffset::default()
            }));
        }
        milena_runtime::system::tasks::yield_now().await;
    }
    Some(offsets)
}

/// For each share group, the first offsets whose delivery is not complete, what it has finished
/// beyond them, and what it has dropped before them.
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
                offsets.push(SavedOffset {
                    group: key.group,
                    topic_id,
                    partition,
                    offset,
                    metadata: Text::default(),
                    finished: state.finished.unwrap_or_default(),
                    dropped: FinishedRanges::from_packed(state.dropped),
                });
            }
        }
    }
    Some(offsets)
}
