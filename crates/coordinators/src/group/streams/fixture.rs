//! Topics and topologies for tests.

use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::streams_group::{
    StreamsGroupTopologySubtopology, StreamsGroupTopologyTopicInfo,
};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use milena_protocol::metadata_record::{MetadataRecord, PartitionRecord, TopicRecord};

pub(super) fn names(names: &[&str]) -> Vec<Text> {
    names.iter().map(|name| (*name).into()).collect()
}

pub(super) fn internal(name: &str, partitions: i32) -> StreamsGroupTopologyTopicInfo {
    let (name, partitions) = (name.into(), PartitionIndex(partitions));
    StreamsGroupTopologyTopicInfo { name, partitions, ..Default::default() }
}

pub(super) fn subtopology(id: &str, source_topics: &[&str]) -> StreamsGroupTopologySubtopology {
    let source_topics = names(source_topics);
    StreamsGroupTopologySubtopology {
        subtopology_id: id.into(),
        source_topics,
        ..Default::default()
    }
}

pub(super) fn topics(topics: &[(&str, i32)]) -> MetadataImage {
    let mut image = MetadataImage::default();
    topics.iter().for_each(|(name, count)| create(&mut image, name, *count));
    image
}

pub(super) fn create(image: &mut MetadataImage, name: &str, count: i32) {
    let known = image.topic(name).map(|topic| (topic.id(), topic.partition_count()));
    let id = Uuid::from_u128(1 + image.topics().count() as u128);
    let (topic_id, first) = known.unwrap_or((id, 0));
    let topic = known.is_none().then(|| TopicRecord { name: name.into(), topic_id }.into());
    let partitions = (first..count).map(|index| -> MetadataRecord {
        let replicas = vec![NodeId(1)];
        PartitionRecord {
            topic_id,
            partition_id: PartitionIndex(index),
            isr: replicas.clone(),
            replicas,
            leader: NodeId(1),
            ..Default::default()
        }
        .into()
    });
    for record in topic.into_iter().chain(partitions) {
        let next = Offset(image.offset().0 + 1);
        image.replay(next, LeaderEpoch(1), &record).expect("a record that fits");
    }
}
