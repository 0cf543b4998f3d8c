//! Raises replication factors as a cluster grows. In a cluster that starts with one node, topics
//! have one replica, and would be lost with that node. So a broker adds itself to each partition
//! that has too few replicas.
//!
//! The metadata lists the topics that were created without a replication factor, or restored on too
//! few brokers. To the brokers' own topics (coordinators, audit log, client metrics) only a new
//! node adds itself, because any later removal of a replica is deliberate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::{SAFE_REPLICATION_FACTOR, broker_keys, topic_keys};
use milena_cluster::metadata::image::{
    ConfigResource, MetadataImage, PartitionImage, ZOOKEEPER_TOPIC,
};
use milena_cluster::request_limits::MAX_CHANGES;
use milena_cluster::tier::missing_replicas;
use milena_protocol::api::alter_partition_reassignments::{
    AlterPartitionReassignmentsPartition, AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsTopic,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};
use milena_runtime::jobs::{Failure, Job, JobError, JobSpec, Step};
use milena_runtime::system::entropy::new_uuid;
use milena_schemas::topic::TOPIC as SCHEMAS_TOPIC;
use tokio::time::Instant;

use crate::broker::Broker;
use crate::coordinators::InternalTopic;

/// The shortest pause between two checks: longer than all brokers take to read a change.
const REST: Duration = Duration::from_millis(500);
/// The job is done after this many consecutive checks without a missing replica.
const QUIET_CHECKS: usize = 2;
/// How long the job requests replicas. After that, it only reports those that are missing.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for the controller to start the reassignments.
const TIMEOUT_MS: i32 = 30_000;

/// A topic, and the number of replicas that its partitions need.
type ReplicationTarget<'a> = (&'a str, i16);

/// Starts to add this node as a replica where there are too few. `is_new` says whether this is its
/// first start.
///
/// If several nodes are new at the same time, the last request for a partition wins. So each node
/// checks again after its request.
pub fn add_missing_replicas(broker: &Arc<Broker>, is_new: bool) {
    let job = ReplicaAdditions {
        broker: broker.clone(),
        own_topics: if is_new { own_topics(broker) } else { BTreeMap::new() },
        listed: BTreeMap::new(),
        deadline: None,
        last_error: None,
        quiet_checks: 0,
        pause: None,
    };
    broker.diagnostics.jobs.spawn(JobSpec::auxiliary("internal topic replication"), Box::new(job));
}

/// The brokers' own topics, with their replication factors.
fn own_topics(broker: &Broker) -> BTreeMap<String, i16> {
    let config = &broker.config;
    let mut wanted: Vec<ReplicationTarget<'_>> = vec![
        (
            broker.coordinators.groups.topic(),
            config.get(broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR),
        ),
        (
            broker.coordinators.transactions.topic(),
            config.get(broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR),
        ),
        (
            broker.share.coordinators.topic(),
            config.get(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR),
        ),
        (ZOOKEEPER_TOPIC, config.zookeeper_replication_factor()),
    ];
    let named = [broker_keys::MILENA_AUDIT_TOPIC, broker_keys::MILENA_CLIENT_METRICS_TOPIC];
    let named = named.map(|key| config.get(key));
    let copies = config.explicit(broker_keys::DEFAULT_REPLICATION_FACTOR);
    let copies =
        copies.map_or(SAFE_REPLICATION_FACTOR as i16, |it| i16::try_from(it).unwrap_or(i16::MAX));
    wanted.extend(named.iter().flatten().map(|topic| (topic.as_str(), copies)));
    let image = broker.metadata.image_owned();
    // The topic of another registry, which lacks this setting, keeps its replicas.
    let flush = topic_keys::FLUSH_MESSAGES.name();
    if !config.registry_listeners.is_empty()
        || image.config_entry(ConfigResource::TOPIC, SCHEMAS_TOPIC, flush) == Some("1")
    {
        let factor = config.get(broker_keys::MILENA_SCHEMA_REGISTRY_REPLICATION_FACTOR);
        wanted.push((SCHEMAS_TOPIC, factor));
    }
    wanted.into_iter().map(|(topic, factor)| (topic.to_owned(), factor)).collect()
}

struct ReplicaAdditions {
    broker: Arc<Broker>,
    own_topics: BTreeMap<String, i16>,
    /// Every topic that the metadata has listed. An outdated request of another new node can remove
    /// a replica, and with it the topic from that list.
    listed: BTreeMap<Uuid, i16>,
    /// Set by the first request.
    deadline: Option<Instant>,
    last_error: Option<ErrorCode>,
    quiet_checks: usize,
    pause: Option<Duration>,
}

impl Job for ReplicaAdditions {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.add())
    }

    fn pause(&self) -> Option<Duration> {
        self.pause
    }
}

impl ReplicaAdditions {
    async fn add(&mut self) -> Result<(), JobError> {
        let image = self.broker.metadata.image_owned();
        if !image.is_live(self.broker.node_id) {
            self.pause = Some(REST);
            return Ok(());
        }
        self.pause = None;
        let listed = missing_replicas(&image);
        self.listed.extend(listed.filter_map(|(id, it)| Some((id, i16::try_from(it).ok()?))));
        let listed = self
            .listed
            .iter()
            .filter_map(|(id, factor)| Some((image.topic_by_id(*id)?.name().as_str(), *factor)));
        let own = self.own_topics.iter().map(|(name, factor)| (name.as_str(), *factor));
        let wanted: BTreeMap<&str, i16> = listed.chain(own).collect();
        let topics = additions(&image, self.broker.node_id, &Vec::from_iter(wanted));
        if topics.is_empty() {
            self.quiet_checks += 1;
        } else if Instant::now() < *self.deadline.get_or_insert_with(|| Instant::now() + TIMEOUT) {
            self.quiet_checks = 0;
            self.last_error = begin(&self.broker, topics).await.err();
        } else {
            let error = self.last_error.map(|code| format!(" ({code})")).unwrap_or_default();
            let cause =
                format!("it still has too few replicas{error}; reassign it to more brokers");
            let failures = topics.iter().map(|it| Failure::of_topic(&it.name, &cause).permanent());
            return JobError::check(failures.collect());
        }
        // Jitter keeps nodes that started together from retrying in lockstep.
        let chance = u32::from(new_uuid().0[0]);
        self.pause = (self.quiet_checks < QUIET_CHECKS).then_some(REST + REST * chance / 256);
        Ok(())
    }
}

/// Submits reassignments to the active controller.
///
/// # Errors
/// The first error, if any were rejected.
async fn begin(
    broker: &Broker,
    topics: Vec<AlterPartitionReassignmentsTopic>,
) -> Result<(), ErrorCode> {
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: TIMEOUT_MS,
        allow_replication_factor_change: true,
        topics,
    };
    let response = broker.controllers.active.decided(request).await?;
    let each = response.responses.iter().flat_map(|topic| &topic.partitions);
    let codes: Vec<ErrorCode> = each.map(|partition| partition.error_code).collect();
    let partitions = codes.iter().filter(|code| code.is_none()).count();
    if partitions > 0 {
        info!(partitions, "adding this node as a replica of topics that have too few replicas");
    }
    let rejected = codes.into_iter().chain([response.error_code]).find(|code| !code.is_none());
    rejected.map_or(Ok(()), Err)
}

/// The reassignments that add a node to each partition with too few replicas.
fn additions(
    image: &MetadataImage,
    node: NodeId,
    wanted: &[ReplicationTarget<'_>],
) -> Vec<AlterPartitionReassignmentsTopic> {
    if !image.broker(node).is_some_and(InternalTopic::may_be_on) {
        return Vec::new();
    }
    // The others follow in the next request.
    let mut room = MAX_CHANGES;
    let of_topic = |&(name, copies): &ReplicationTarget<'_>| {
        let partitions = image.topic(name)?.partitions().filter_map(|(index, partition)| {
            let replicas = Some(with_copy(index, partition, node, copies)?);
            Some(AlterPartitionReassignmentsPartition { partition_index: index, replicas })
        });
        let partitions: Vec<_> = partitions.take(room).collect();
        room -= partitions.len();
        let name = Text::from(name);
        (!partitions.is_empty()).then_some(AlterPartitionReassignmentsTopic { name, partitions })
    };
    wanted.iter().filter_map(of_topic).collect()
}

/// The replicas of a partition with this node added; none if there are enough, or the node is one
/// of them. The node becomes the preferred leader of its share of the partitions: of every second
/// one if it is the second replica, and so on.
fn with_copy(
    index: PartitionIndex,
    partition: &PartitionImage,
    node: NodeId,
    copies: i16,
) -> Option<Vec<NodeId>> {
    let mut target: Vec<NodeId> = partition.target_replicas().collect();
    let is_enough = target.len() >= usize::try_from(copies).unwrap_or_default();
    if is_enough || target.contains(&node) {
        return None;
    }
    let others = target.len();
    let is_preferred = usize::try_from(index.0).is_ok_and(|index| index % (others + 1) == others);
    target.insert(if is_preferred { 0 } else { others }, node);
    Some(target)
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{LeaderEpoch, Offset, Uuid};
    use milena_protocol::metadata_record::{
        MetadataRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
    };

    use super::*;

    const OFFSETS: ReplicationTarget<'_> = ("__consumer_offsets", 3);

    fn ids(nodes: &[i32]) -> Vec<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    /// A topic whose partitions are given as replicas, adding replicas and removing replicas.
    fn image(
        name: &str,
        partitions: &[[&[i32]; 3]],
        broker: RegisterBrokerRecord,
    ) -> MetadataImage {
        let topic_id = Uuid::from_u128(7);
        let topic = TopicRecord { name: name.into(), topic_id };
        let mut records: Vec<MetadataRecord> = vec![broker.into(), topic.into()];
        for (index, [replicas, adding, removing]) in (0..).zip(partitions) {
            let partition = PartitionRecord {
                partition_id: PartitionIndex(index),
                topic_id,
                replicas: ids(replicas),
                isr: ids(&replicas[..1]),
                adding_replicas: ids(adding),
                removing_replicas: ids(removing),
                directories: vec![Uuid::ZERO; replicas.len()],
                leader: NodeId(replicas[0]),
                ..Default::default()
            };
            records.push(partition.into());
        }
        let mut image = MetadataImage::default();
        for (offset, record) in (0..).zip(&records) {
            image.replay(Offset(offset), LeaderEpoch(1), record).unwrap();
        }
        image
    }

    fn broker(id: i32) -> RegisterBrokerRecord {
        let log_dirs = vec![Uuid::from_u128(1)];
        RegisterBrokerRecord {
            broker_id: NodeId(id),
            fenced: false,
            log_dirs,
            ..Default::default()
        }
    }

    /// The new replicas of each partition, by its index.
    fn added(
        image: &MetadataImage,
        node: i32,
        wanted: &[ReplicationTarget<'_>],
    ) -> Vec<(i32, Vec<NodeId>)> {
        let topics = additions(image, NodeId(node), wanted);
        let partitions = topics.into_iter().flat_map(|topic| topic.partitions);
        let displayed =
            |it: AlterPartitionReassignmentsPartition| (it.partition_index.0, it.replicas.unwrap());
        partitions.map(displayed).collect()
    }

    /// A new node adds itself without displacing a replica that another new node is adding.
    #[test]
    fn a_new_node_joins_the_replicas_that_a_partition_has_or_gets() {
        let partitions: [[&[i32]; 3]; 6] = [
            [&[1], &[], &[]],
            [&[1, 2], &[2], &[]],
            [&[3, 1], &[3], &[1]],
            [&[1, 2, 3], &[2, 3], &[]],
            [&[1, 4], &[4], &[]],
            [&[1, 4], &[4], &[4]],
        ];
        let image = image(OFFSETS.0, &partitions, broker(4));
        let expected =
            [(0, ids(&[1, 4])), (1, ids(&[1, 2, 4])), (2, ids(&[3, 4])), (5, ids(&[4, 1]))];
        assert_eq!(added(&image, 4, &[OFFSETS]), expected);
    }

    /// The first node of a cluster must not remain the coordinator of all groups.
    #[test]
    fn nodes_that_join_one_after_the_other_lead_their_share() {
        let mut replicas: Vec<Vec<i32>> = vec![vec![1]; 12];
        for node in [2, 3] {
            let partitions: Vec<[&[i32]; 3]> =
                replicas.iter().map(|it| [&it[..], &[], &[]]).collect();
            let image = image(OFFSETS.0, &partitions, broker(node));
            let next = added(&image, node, &[OFFSETS]).into_iter().map(|(_, replicas)| replicas);
            replicas = next.map(|replicas| replicas.iter().map(|id| id.0).collect()).collect();
        }
        let led = |node| replicas.iter().filter(|replicas| replicas[0] == node).count();
        assert_eq!([1, 2, 3].map(led), [4, 4, 4]);
    }

    /// Topics get no more replicas than configured, and none on a cordoned broker.
    #[test]
    fn no_replica_is_added_beyond_the_configuration() {
        let partitions: [[&[i32]; 3]; 1] = [[&[1], &[], &[]]];
        let known = image(OFFSETS.0, &partitions, broker(4));
        assert!(added(&known, 4, &[(OFFSETS.0, 1)]).is_empty());
        assert!(added(&known, 4, &[("__transaction_state", 3)]).is_empty());
        assert!(added(&known, 5, &[OFFSETS]).is_empty(), "it is not registered");
        let cordoned_log_dirs = Some(vec![Uuid::from_u128(1)]);
        let cordoned = RegisterBrokerRecord { cordoned_log_dirs, ..broker(4) };
        assert!(added(&image(OFFSETS.0, &partitions, cordoned), 4, &[OFFSETS]).is_empty());
    }
}
