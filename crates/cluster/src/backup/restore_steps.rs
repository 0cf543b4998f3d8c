//! Decides what the first node of a restored cluster does with the saved state, and in which order.
//! Every step can be repeated.

use milena_protocol::ids::{NodeId, Offset, PartitionIndex};
use milena_protocol::metadata_record::MetadataRecord;

use crate::finished_ranges::FinishedRanges;
use crate::metadata::image::{MetadataImage, NEWEST_LEVEL};
use crate::tier::{BucketOwner, SavedMetadata, SavedOffset, SavedTopic};

/// The number of records or partitions in one step, unless a single topic has more.
const BATCH_SIZE: usize = 200;

/// One decision of the controller.
#[derive(Clone, Debug, PartialEq)]
pub enum RestoreStep {
    /// Sets `milena.version`.
    Level(i16),
    /// Also sets the owner of the bucket.
    Records(Vec<MetadataRecord>),
    Topics(Vec<SavedTopic>),
}

/// Whether a node is the only one of a cluster that has nothing but this restore.
pub fn is_new_and_alone(image: &MetadataImage, node: NodeId, owner: BucketOwner) -> bool {
    let is_new = BucketOwner::of(image).map_or(image.topic_count() == 0, |known| known == owner);
    is_new && image.brokers().map(|broker| broker.id).eq([node])
}

/// Returns the steps for a cluster that has started at a level of `milena.version`.
///
/// At level 0, leaders would ignore the bucket and reuse the offsets of its records, so the level
/// comes first. The records have the defaults of the topics, and always one for the producer ids.
pub fn metadata_steps(mut saved: SavedMetadata, level: i16) -> Vec<RestoreStep> {
    let level = level.max(saved.required_level());
    if level >= NEWEST_LEVEL {
        saved.remove_default_minimum();
    }
    saved.restart_grace_periods();
    let mut steps = vec![RestoreStep::Level(level)];
    steps.extend(saved.records.chunks(BATCH_SIZE).map(|it| RestoreStep::Records(it.to_vec())));
    let mut partitions = 0;
    for topic in saved.topics {
        partitions += topic.partition_count;
        match steps.last_mut() {
            Some(RestoreStep::Topics(batch)) if partitions <= BATCH_SIZE => batch.push(topic),
            _ => {
                partitions = topic.partition_count;
                steps.push(RestoreStep::Topics(vec![topic]));
            }
        }
    }
    steps
}

/// Lets share groups start at the beginning of the partitions after their last saved one. These
/// may have been added since, which the coordinator of a restored group cannot know.
pub fn with_added_partitions(saved: &[SavedOffset], image: &MetadataImage) -> Vec<SavedOffset> {
    let mut all = Vec::new();
    for of_topic in saved.chunk_by(|a, b| a.group == b.group && a.topic_id == b.topic_id) {
        all.extend_from_slice(of_topic);
        let Some(last) = of_topic.last() else { continue };
        let count = image.topic_by_id(last.topic_id).map_or(0, |topic| topic.partition_count());
        all.extend((last.partition.0..count).skip(1).map(|index| SavedOffset {
            partition: PartitionIndex(index),
            offset: Offset::ZERO,
            finished: FinishedRanges::default(),
            dropped: FinishedRanges::default(),
            ..last.clone()
        }));
    }
    all
}
