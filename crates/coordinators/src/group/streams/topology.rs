//! The topology that the members of a streams group run, in the form of its record.

use std::collections::BTreeSet;

use milena_cluster::metadata::topic_names;
use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatCopartitionGroup, StreamsGroupHeartbeatKeyValue,
    StreamsGroupHeartbeatSubtopology, StreamsGroupHeartbeatTopicInfo,
    StreamsGroupHeartbeatTopology,
};
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::streams_group::{
    StreamsGroupTopologyCopartitionGroup, StreamsGroupTopologySubtopology,
    StreamsGroupTopologyTopicConfig, StreamsGroupTopologyTopicInfo, StreamsGroupTopologyValue,
};
use milena_protocol::error_code::ErrorCode;

use crate::group::decision::GroupError;
use crate::heap::NAME_BYTES;

/// The brokers' internal topics, which no application may use.
const INTERNAL_TOPICS: [&str; 3] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state"];
const MAX_SUBTOPOLOGIES: usize = 1_000;
const MAX_TOPIC_REFERENCES: usize = 10_000;
/// The longest id of a subtopology, in bytes. Each of its tasks repeats it.
const MAX_SUBTOPOLOGY_ID_BYTES: usize = 255;

/// Reads the topology in a request.
///
/// # Errors
/// INVALID_REQUEST (42) for unsupported features, STREAMS_INVALID_TOPOLOGY (130).
pub(super) fn read(
    topology: &StreamsGroupHeartbeatTopology,
) -> Result<StreamsGroupTopologyValue, GroupError> {
    let topology = StreamsGroupTopologyValue {
        epoch: topology.epoch,
        subtopologies: topology.subtopologies.iter().map(subtopology).collect(),
    };
    if topology.subtopologies.iter().any(|it| !it.source_topic_regex.is_empty()) {
        let message = "Regular expressions for source topics are not supported.";
        return Err(GroupError::new(ErrorCode::INVALID_REQUEST, message));
    }
    let invalid = |message| Err(GroupError::new(ErrorCode::STREAMS_INVALID_TOPOLOGY, message));
    for name in topics(&topology) {
        if INTERNAL_TOPICS.contains(&&**name) {
            return invalid(format!("Topic {name} is internal, so a topology cannot use it."));
        }
        if let Err(why) = topic_names::check_name(name) {
            return invalid(format!("Topic {name:?} of the topology has an invalid name: {why}"));
        }
    }
    let changelogs = topology.subtopologies.iter().flat_map(|it| &it.state_changelog_topics);
    if let Some(fixed) = changelogs.into_iter().find(|topic| topic.partitions.0 != 0) {
        return invalid(format!(
            "Changelog topic {} must have no partition count of its own, but has {}.",
            fixed.name, fixed.partitions
        ));
    }
    Ok(topology)
}

/// Checks the size of a topology that a group is about to adopt.
///
/// # Errors
/// STREAMS_INVALID_TOPOLOGY with the limit that it exceeds.
pub(super) fn check_size(topology: &StreamsGroupTopologyValue) -> Result<(), GroupError> {
    let parts = &topology.subtopologies;
    let references = parts.iter().map(|it| {
        sources(it).count() + it.repartition_sink_topics.len() + it.state_changelog_topics.len()
    });
    let longest_id = parts.iter().map(|it| it.subtopology_id.len()).max().unwrap_or(0);
    for (count, limit, what) in [
        (parts.len(), MAX_SUBTOPOLOGIES, "subtopologies"),
        (references.sum(), MAX_TOPIC_REFERENCES, "topic references"),
        (longest_id, MAX_SUBTOPOLOGY_ID_BYTES, "bytes in a subtopology id"),
    ] {
        if count > limit {
            let message = format!("The topology has {count} {what}, and the limit is {limit}.");
            return Err(GroupError::new(ErrorCode::STREAMS_INVALID_TOPOLOGY, message));
        }
    }
    Ok(())
}

pub(super) fn topics(topology: &StreamsGroupTopologyValue) -> BTreeSet<&Text> {
    let each = topology.subtopologies.iter().flat_map(|it| {
        let internal = it.repartition_source_topics.iter().chain(&it.state_changelog_topics);
        let names = it.source_topics.iter().chain(&it.repartition_sink_topics);
        names.chain(internal.map(|topic| &topic.name))
    });
    each.collect()
}

/// The topics whose records a subtopology processes.
pub(super) fn sources(
    subtopology: &StreamsGroupTopologySubtopology,
) -> impl Iterator<Item = &Text> {
    let repartitioned = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartitioned)
}

pub(super) fn bytes(topology: &StreamsGroupTopologyValue) -> usize {
    let topic = |topic: &StreamsGroupTopologyTopicInfo| {
        let configs = topic.topic_configs.iter().map(|it| it.key.len() + it.value.len() + 10);
        topic.name.len() + 20 + configs.sum::<usize>()
    };
    let each = topology.subtopologies.iter().map(|it| {
        let internal = it.repartition_source_topics.iter().chain(&it.state_changelog_topics);
        let names = it.source_topics.iter().chain(&it.repartition_sink_topics);
        let groups = it.copartition_groups.iter();
        let groups =
            groups.map(|it| 10 + 2 * (it.source_topics.len() + it.repartition_source_topics.len()));
        let names = names.map(|name| name.len() + 5);
        it.subtopology_id.len() + 50 + internal.map(topic).chain(names).chain(groups).sum::<usize>()
    });
    each.sum()
}

/// The memory of a topology, and of the partition counts that are derived from it.
pub(super) fn heap_bytes(topology: &StreamsGroupTopologyValue) -> usize {
    let names = topology.subtopologies.iter().map(|it| {
        let internal = it.repartition_source_topics.iter().chain(&it.state_changelog_topics);
        let internal: usize = internal.map(|topic| 2 + topic.topic_configs.len()).sum();
        let topics = it.source_topics.len() + it.repartition_sink_topics.len();
        3 + topics + internal + it.copartition_groups.len()
    });
    bytes(topology) + names.sum::<usize>() * NAME_BYTES
}

fn subtopology(said: &StreamsGroupHeartbeatSubtopology) -> StreamsGroupTopologySubtopology {
    let names = |names: &[Text]| names.iter().map(Text::detach).collect();
    StreamsGroupTopologySubtopology {
        subtopology_id: said.subtopology_id.detach(),
        source_topics: names(&said.source_topics),
        source_topic_regex: names(&said.source_topic_regex),
        state_changelog_topics: said.state_changelog_topics.iter().map(topic).collect(),
        repartition_sink_topics: names(&said.repartition_sink_topics),
        repartition_source_topics: said.repartition_source_topics.iter().map(topic).collect(),
        copartition_groups: said.copartition_groups.iter().map(copartition_group).collect(),
    }
}

fn topic(said: &StreamsGroupHeartbeatTopicInfo) -> StreamsGroupTopologyTopicInfo {
    let config = |said: &StreamsGroupHeartbeatKeyValue| StreamsGroupTopologyTopicConfig {
        key: said.key.detach(),
        value: said.value.detach(),
    };
    StreamsGroupTopologyTopicInfo {
        name: said.name.detach(),
        partitions: said.partitions,
        replication_factor: said.replication_factor,
        topic_configs: said.topic_configs.iter().map(config).collect(),
    }
}

fn copartition_group(
    said: &StreamsGroupHeartbeatCopartitionGroup,
) -> StreamsGroupTopologyCopartitionGroup {
    StreamsGroupTopologyCopartitionGroup {
        source_topics: said.source_topics.clone(),
        source_topic_regex: said.source_topic_regex.clone(),
        repartition_source_topics: said.repartition_source_topics.clone(),
    }
}
