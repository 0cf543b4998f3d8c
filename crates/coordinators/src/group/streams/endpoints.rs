//! Maps the members' tasks to partitions, for interactive queries and for monitoring.

use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatEndpointToPartitions, StreamsGroupHeartbeatResponseEndpoint,
    StreamsGroupHeartbeatTopicPartition,
};
use milena_protocol::partition::TopicPartition;

use super::group::StreamsGroup;
use super::rules::StreamsGroupRules;
use super::task::{TaskRole, by_subtopology};
use super::topology;

impl<R: StreamsGroupRules> StreamsGroup<R> {
    /// Returns a non-negative fingerprint of [`StreamsGroup::endpoints`]. It stays the same as long
    /// as they do, even after the coordinator has moved.
    pub(super) fn endpoint_epoch(&mut self) -> i32 {
        if let Some(known) = self.volatile_state.endpoint_epoch {
            return known;
        }
        // FNV-1a.
        let mut hash = 0x811c_9dc5_u32;
        let mut add = |bytes: &[u8]| {
            for byte in bytes.iter().chain(&[0xff]) {
                hash = (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
            }
        };
        // The topics decide which partitions a task has.
        add(&self.metadata_hash.to_be_bytes());
        for member in self.members.values() {
            let Some(endpoint) = &member.user_endpoint else { continue };
            add(endpoint.host.as_bytes());
            add(&endpoint.port.to_be_bytes());
            for (role, task) in member.assigned.keys() {
                add(&[u8::from(*role == TaskRole::Active)]);
                add(task.subtopology.as_bytes());
                add(&task.partition.0.to_be_bytes());
            }
        }
        let epoch = (hash >> 1).cast_signed();
        self.volatile_state.endpoint_epoch = Some(epoch);
        epoch
    }

    /// Returns the input partitions of the active tasks. Some may not exist.
    pub(crate) fn assigned_partitions(&self) -> Vec<TopicPartition> {
        let tasks = self.members.values().flat_map(|member| member.assigned.keys());
        let active = by_subtopology(tasks, TaskRole::Active);
        let mut assigned = Vec::new();
        for subtopology in self.topology.iter().flat_map(|topology| &topology.subtopologies) {
            let Some(indexes) = active.get(&subtopology.subtopology_id) else { continue };
            for topic in topology::sources(subtopology) {
                assigned.extend(indexes.iter().map(|it| TopicPartition::new(topic.clone(), *it)));
            }
        }
        assigned
    }

    /// Returns the partitions whose state each member with an endpoint hosts.
    pub(super) fn endpoints(
        &self,
        topics: &MetadataImage,
    ) -> Vec<StreamsGroupHeartbeatEndpointToPartitions> {
        let with_endpoint = self
            .members
            .values()
            .filter_map(|member| Some((member, member.user_endpoint.as_ref()?)));
        with_endpoint
            .map(|(member, endpoint)| {
                let partitions = |role| {
                    let tasks = by_subtopology(member.assigned.keys(), role).into_iter();
                    let each = tasks.flat_map(|(id, partitions)| {
                        let subtopologies =
                            self.topology.iter().flat_map(|topology| &topology.subtopologies);
                        let own = subtopologies.filter(move |it| it.subtopology_id == *id);
                        own.flat_map(topology::sources).filter_map(move |name| {
                            // A task can have more partitions than one of its topics.
                            let count = topics.topic(name)?.partition_count();
                            let existing = partitions.iter().filter(|it| it.0 < count).copied();
                            let (topic, partitions) = (name.clone(), existing.collect());
                            Some(StreamsGroupHeartbeatTopicPartition { topic, partitions })
                        })
                    });
                    each.filter(|topic| !topic.partitions.is_empty()).collect()
                };
                StreamsGroupHeartbeatEndpointToPartitions {
                    user_endpoint: StreamsGroupHeartbeatResponseEndpoint {
                        host: endpoint.host.clone(),
                        port: endpoint.port,
                    },
                    active_partitions: partitions(TaskRole::Active),
                    standby_partitions: partitions(TaskRole::Standby),
                }
            })
            .collect()
    }
}
