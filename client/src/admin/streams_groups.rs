//! Streams groups (KIP-1071): their topology and task assignment.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::api::streams_group_describe::{
    StreamsGroupDescribeGroup, StreamsGroupDescribeMember, StreamsGroupDescribeNode,
    StreamsGroupDescribeRequest, StreamsGroupDescribeTaskIds,
};
use milena_protocol::codec::Text;
use milena_protocol::ids::{NodeId, PartitionIndex};

use super::ask::Admin;
use super::described_group::{DescribedGroup, GroupMember, TopicPartition, is_found, not_found};
use crate::connection::Connection;
use crate::error::ClientError;

/// A streams group: the instances of a Kafka Streams application.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamsGroup {
    /// The group id.
    pub group: String,
    /// The group state, such as `Stable`.
    pub state: String,
    /// The task assignor; empty if the broker does not report it.
    pub assignor: String,
    /// The node id of the group coordinator.
    pub coordinator: NodeId,
    /// The epoch of its topology.
    pub topology_epoch: i32,
    /// The parts of its topology.
    pub subtopologies: Vec<Subtopology>,
    /// The current members.
    pub members: Vec<StreamsMember>,
}

/// A part of a topology. It runs as one task for each partition that it reads.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subtopology {
    /// The subtopology id.
    pub id: String,
    /// The topics that it reads, internal ones included.
    pub sources: Vec<String>,
    /// The changelog topics of its state stores.
    pub changelogs: Vec<String>,
    /// Its nodes, if a member has described them, as Kafka Streams 4.4 applications do.
    pub nodes: Vec<TopologyNode>,
}

/// A source, a processor or a sink.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopologyNode {
    /// The name of the node in the topology.
    pub name: String,
    /// The topics that a source reads, or the one that a sink writes.
    pub topics: Vec<String>,
    /// The state stores that a processor uses.
    pub stores: Vec<String>,
    /// The names of the downstream nodes.
    pub successors: Vec<String>,
}

/// A task: a subtopology applied to one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct StreamsTask {
    /// The id of the subtopology.
    pub subtopology: String,
    /// The partition that the task reads from each source topic.
    pub partition: PartitionIndex,
}

/// A member of a streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamsMember {
    /// The member id.
    pub member_id: String,
    /// The group instance id, if this is a static member.
    pub instance_id: Option<String>,
    /// The member's `client.id`.
    pub client_id: String,
    /// The host from which it connects.
    pub host: String,
    /// The id of the process in which the member is a thread.
    pub process_id: String,
    /// The member's active tasks.
    pub active: BTreeSet<StreamsTask>,
    /// The member's standby tasks: tasks of other members whose state stores it keeps up to date.
    pub standby: BTreeSet<StreamsTask>,
}

impl Admin {
    /// Describes a streams group with its topology and tasks.
    ///
    /// # Errors
    /// When the streams group does not exist, or its coordinator does not respond.
    pub async fn describe_streams_group(&self, group: &str) -> Result<StreamsGroup, ClientError> {
        self.retry_on_coordinator(|| self.try_describe_streams_group(group)).await
    }

    async fn try_describe_streams_group(&self, group: &str) -> Result<StreamsGroup, ClientError> {
        let (coordinator, connection) = self.client.coordinator(group).await?;
        let found = describe(&connection, coordinator, group).await?;
        found.ok_or_else(|| not_found().of(format!("streams group {group}")))
    }
}

/// Describes a streams group; `None` if the broker knows no such group.
pub(super) async fn describe(
    connection: &Connection,
    coordinator: NodeId,
    group: &str,
) -> Result<Option<StreamsGroup>, ClientError> {
    if connection.version_of::<StreamsGroupDescribeRequest>().is_err() {
        return Ok(None);
    }
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![group.into()],
        include_topology_description: true,
        ..Default::default()
    };
    let response = connection.ask(&request).await?;
    let Some(found) = response.groups.into_iter().next() else { return Ok(None) };
    let is_found = is_found(group, found.error_code, found.error_message.as_deref())?;
    Ok(is_found.then(|| streams_group(found, coordinator)))
}

fn streams_group(found: StreamsGroupDescribeGroup, coordinator: NodeId) -> StreamsGroup {
    let epoch = found.topology.as_ref().map_or(0, |topology| topology.epoch);
    let parts = found.topology.and_then(|topology| topology.subtopologies).unwrap_or_default();
    let described = found.topology_description.map(|it| it.subtopologies).unwrap_or_default();
    let nodes: BTreeMap<Text, Vec<TopologyNode>> = described
        .into_iter()
        .map(|part| (part.subtopology_id, part.nodes.iter().map(topology_node).collect()))
        .collect();
    let subtopologies = parts.into_iter().map(|part| {
        let internal = part.repartition_source_topics.iter().map(|topic| topic.name.to_string());
        Subtopology {
            nodes: nodes.get(&part.subtopology_id).cloned().unwrap_or_default(),
            id: part.subtopology_id.to_string(),
            sources: part.source_topics.iter().map(ToString::to_string).chain(internal).collect(),
            changelogs: part.state_changelog_topics.iter().map(|it| it.name.to_string()).collect(),
        }
    });
    StreamsGroup {
        group: found.group_id.to_string(),
        state: found.group_state.to_string(),
        assignor: found.assignor_name.map(|name| name.to_string()).unwrap_or_default(),
        coordinator,
        topology_epoch: epoch,
        subtopologies: subtopologies.collect(),
        members: found.members.into_iter().map(streams_member).collect(),
    }
}

fn topology_node(node: &StreamsGroupDescribeNode) -> TopologyNode {
    let names = |names: &[Text]| names.iter().map(ToString::to_string).collect();
    let sink = node.sink_topic.iter().map(ToString::to_string);
    TopologyNode {
        name: node.name.to_string(),
        topics: node.source_topics.iter().map(ToString::to_string).chain(sink).collect(),
        stores: names(&node.stores),
        successors: names(&node.successors),
    }
}

fn streams_member(member: StreamsGroupDescribeMember) -> StreamsMember {
    let tasks = |ids: &[StreamsGroupDescribeTaskIds]| {
        let each = ids.iter().flat_map(|ids| {
            ids.partitions.iter().map(|partition| StreamsTask {
                subtopology: ids.subtopology_id.to_string(),
                partition: *partition,
            })
        });
        each.collect()
    };
    StreamsMember {
        active: tasks(&member.assignment.active_tasks),
        standby: tasks(&member.assignment.standby_tasks),
        member_id: member.member_id.to_string(),
        instance_id: member.instance_id.map(|id| id.to_string()),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        process_id: member.process_id.to_string(),
    }
}

impl From<StreamsGroup> for DescribedGroup {
    /// Assigns each member the partitions that its active tasks may read. If a subtopology reads
    /// topics with different partition counts, some of these partitions do not exist.
    fn from(group: StreamsGroup) -> Self {
        let sources: BTreeMap<&str, &[String]> =
            group.subtopologies.iter().map(|it| (it.id.as_str(), it.sources.as_slice())).collect();
        let assigned = |member: &StreamsMember| -> BTreeSet<TopicPartition> {
            let each = member.active.iter().flat_map(|task| {
                let topics = sources.get(task.subtopology.as_str()).copied().unwrap_or_default();
                topics.iter().map(|topic| (topic.clone(), task.partition))
            });
            each.collect()
        };
        let members = group.members.iter().map(|member| GroupMember {
            assigned: assigned(member),
            member_id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
        });
        Self {
            members: members.collect(),
            group: group.group,
            state: group.state,
            kind: "streams",
            assignor: group.assignor,
            coordinator: group.coordinator,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This lets the lag of an application be shown with the member that reads each partition.
    #[test]
    fn a_task_reads_its_partition_of_every_source() {
        let task = |subtopology: &str, partition| StreamsTask {
            subtopology: subtopology.to_owned(),
            partition: PartitionIndex(partition),
        };
        let part = |id: &str, sources: &[&str]| Subtopology {
            id: id.to_owned(),
            sources: sources.iter().map(|&topic| topic.to_owned()).collect(),
            changelogs: Vec::new(),
            nodes: Vec::new(),
        };
        let member = StreamsMember {
            member_id: "m".to_owned(),
            instance_id: None,
            client_id: "c".to_owned(),
            host: "/127.0.0.1".to_owned(),
            process_id: "p".to_owned(),
            active: [task("0", 1), task("1", 0)].into(),
            standby: [task("1", 1)].into(),
        };
        let group = StreamsGroup {
            group: "g".to_owned(),
            state: "Stable".to_owned(),
            assignor: "sticky".to_owned(),
            coordinator: NodeId(1),
            topology_epoch: 0,
            subtopologies: vec![part("0", &["a", "b"]), part("1", &["c"])],
            members: vec![member],
        };
        let place = |topic: &str, partition| (topic.to_owned(), PartitionIndex(partition));
        let described = DescribedGroup::from(group);
        let expected = [place("a", 1), place("b", 1), place("c", 0)];
        assert_eq!((described.kind, &described.members[0].assigned), ("streams", &expected.into()));
    }
}
