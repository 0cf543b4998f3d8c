//! The cluster: its brokers and its metadata quorum.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_protocol::api::describe_cluster::DescribeClusterRequest;
use milena_protocol::api::describe_quorum::{
    DescribeQuorumListener, DescribeQuorumNode, DescribeQuorumPartition,
    DescribeQuorumReplicaState, DescribeQuorumRequest, DescribeQuorumResponse, DescribeQuorumTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};

use super::ask::Admin;
use crate::connection::{Connection, Feature};
use crate::error::{BoxedResult, ClientError, Refused};
use crate::metadata::host_and_port;

/// The endpoint type of controllers in DescribeCluster (KIP-919).
const CONTROLLERS: i8 = 2;

/// A description of a cluster: its brokers and feature levels.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterDescription {
    /// The cluster id.
    pub cluster_id: String,
    /// The broker that the cluster advertises as controller.
    pub controller: Option<NodeId>,
    /// The brokers, including fenced ones if the responding broker reports them.
    pub brokers: Vec<DescribedBroker>,
    /// The feature levels, as one broker reported them.
    pub features: Vec<Feature>,
}

/// A broker in a [`ClusterDescription`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribedBroker {
    /// The broker's node id.
    pub node_id: NodeId,
    /// The advertised address.
    pub address: String,
    /// The broker's rack, if one is configured.
    pub rack: Option<String>,
    /// Whether it is fenced and may not lead partitions. False if the broker does not report it.
    pub is_fenced: bool,
}

/// The metadata quorum as its leader reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QuorumStatus {
    /// The node id of the leader, which is the active controller.
    pub leader_id: NodeId,
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
    /// The end offset of the committed metadata records.
    pub high_watermark: Offset,
    /// The replicas that vote.
    pub voters: Vec<QuorumReplica>,
    /// The replicas that fetch the log without a vote.
    pub observers: Vec<QuorumReplica>,
    /// The controller listeners of each voter; empty if the broker does not report them.
    pub listeners: BTreeMap<NodeId, Vec<Listener>>,
}

/// The voters of the metadata quorum, as one node knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KnownVoters {
    /// The leader, if the node knows it.
    pub leader_id: Option<NodeId>,
    /// Each voter with its address.
    pub voters: Vec<(NodeId, String)>,
}

/// A listener of a voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The listener name.
    pub name: String,
    /// The host name or IP address.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl Listener {
    /// Returns the address as `HOST:PORT`.
    pub fn address(&self) -> String {
        host_and_port(&self.host, i32::from(self.port))
    }
}

/// A replica of the metadata log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QuorumReplica {
    /// The id of the node that hosts the replica.
    pub node_id: NodeId,
    /// The id of its log directory.
    pub directory_id: Uuid,
    /// The end offset of its log.
    pub log_end_offset: Offset,
    /// When it last fetched; −1 if unknown.
    pub last_fetch: Timestamp,
    /// When it was last caught up with the leader; −1 if unknown.
    pub last_caught_up: Timestamp,
}

impl QuorumStatus {
    /// Builds the request for the status of the metadata quorum.
    pub fn request() -> DescribeQuorumRequest {
        let partition = DescribeQuorumPartition { partition_index: PartitionIndex(0) };
        DescribeQuorumRequest {
            topics: vec![DescribeQuorumTopic {
                topic_name: "__cluster_metadata".into(),
                partitions: vec![partition],
            }],
        }
    }

    /// Parses the response to [`QuorumStatus::request`].
    ///
    /// # Errors
    /// The broker's error, for example if it does not lead the quorum or the caller is not
    /// authorized.
    pub fn read(response: &DescribeQuorumResponse) -> Result<Self, Refused> {
        Refused::check(response.error_code, response.error_message.as_deref())?;
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        let missing = || Refused { code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message: None };
        let partition = partition.ok_or_else(missing)?;
        Refused::check(partition.error_code, partition.error_message.as_deref())?;
        Ok(Self {
            leader_id: partition.leader_id,
            leader_epoch: partition.leader_epoch,
            high_watermark: partition.high_watermark,
            voters: partition.current_voters.iter().map(replica).collect(),
            observers: partition.observers.iter().map(replica).collect(),
            listeners: response.nodes.iter().map(listeners).collect(),
        })
    }

    /// Returns the number of records by which a replica lags the longest log of the quorum.
    pub fn lag(&self, replica: &QuorumReplica) -> i64 {
        let ends = self.voters.iter().chain(&self.observers).map(|one| one.log_end_offset.0);
        ends.max().unwrap_or(0) - replica.log_end_offset.0.max(0)
    }

    /// Returns the voters that were last caught up more than `timeout` ago, according to the
    /// leader.
    pub fn behind(&self, timeout: Duration) -> Vec<NodeId> {
        self.stale_voters(timeout, |voter| voter.last_caught_up)
    }

    /// Returns the voters that last fetched more than `timeout` ago, according to the leader.
    pub fn silent(&self, timeout: Duration) -> Vec<NodeId> {
        self.stale_voters(timeout, |voter| voter.last_fetch)
    }

    /// Returns the time since a node last fetched, according to the leader; `None` if unknown.
    pub fn silent_for(&self, node: NodeId) -> Option<Duration> {
        let all = || self.voters.iter().chain(&self.observers);
        let last_fetch = |id| all().find(|one| one.node_id == id).map(|one| one.last_fetch.0);
        // The leader's own timestamp is the time of the response.
        let (now, last) =
            (last_fetch(self.leader_id)?, last_fetch(node).filter(|last| *last >= 0)?);
        u64::try_from(now.saturating_sub(last)).ok().map(Duration::from_millis)
    }

    /// Returns the voters other than the leader whose timestamp is older than `timeout`.
    fn stale_voters(
        &self,
        timeout: Duration,
        last: impl Fn(&QuorumReplica) -> Timestamp,
    ) -> Vec<NodeId> {
        let leader = self.voters.iter().find(|voter| voter.node_id == self.leader_id);
        // The leader's own timestamp is the time of the response.
        let now = leader.map_or(-1, |leader| leader.last_caught_up.0);
        let timeout = i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX);
        let is_left = |voter: &&QuorumReplica| {
            let last = last(voter).0;
            last < 0 || now.saturating_sub(last) > timeout
        };
        let others = self.voters.iter().filter(|voter| voter.node_id != self.leader_id);
        others.filter(is_left).map(|voter| voter.node_id).collect()
    }
}

impl Admin {
    /// Describes the cluster and its brokers, fenced ones included if the broker reports them.
    ///
    /// # Errors
    /// When no broker responds.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, ClientError> {
        let connection = self.client.any().await?;
        Self::brokers_at(&connection).await
    }

    /// Describes the cluster as one broker sees it.
    pub(super) async fn brokers_at(
        connection: &Connection,
    ) -> Result<ClusterDescription, ClientError> {
        let request = DescribeClusterRequest { include_fenced_brokers: true, ..Default::default() };
        let response = connection.ask(&request).await?;
        Refused::check(response.error_code, response.error_message.as_deref())
            .map_err(|rejected| rejected.of("the cluster"))?;
        let brokers = response.brokers.iter().map(|broker| DescribedBroker {
            node_id: broker.broker_id,
            address: host_and_port(&broker.host, broker.port),
            rack: broker.rack.as_ref().map(ToString::to_string),
            is_fenced: broker.is_fenced,
        });
        Ok(ClusterDescription {
            cluster_id: response.cluster_id.to_string(),
            controller: (response.controller_id.0 >= 0).then_some(response.controller_id),
            brokers: brokers.collect(),
            features: connection.features().to_vec(),
        })
    }

    /// Describes the metadata quorum.
    ///
    /// # Errors
    /// When no broker responds, or the quorum has no leader.
    pub async fn describe_quorum(&self) -> Result<QuorumStatus, ClientError> {
        self.describe_quorum_boxed().await
    }

    fn describe_quorum_boxed(&self) -> BoxedResult<'_, QuorumStatus> {
        Box::pin(async move {
            let response = self.client.ask_any(&QuorumStatus::request()).await?;
            QuorumStatus::read(&response).map_err(|rejected| rejected.of("the metadata quorum"))
        })
    }

    /// Returns the voters as the connected node knows them. Works without a quorum leader.
    ///
    /// # Errors
    /// When the node does not respond or does not report the voters. Brokers do not report
    /// controllers that have their own listener.
    pub async fn known_voters(&self) -> Result<KnownVoters, ClientError> {
        self.known_voters_boxed().await
    }

    fn known_voters_boxed(&self) -> BoxedResult<'_, KnownVoters> {
        Box::pin(async move {
            let connection = self.client.any().await?;
            // Version 0 has no endpoint type: it would return the brokers.
            if connection.version_of::<DescribeClusterRequest>()? < 1 {
                return Err(connection.unsupported::<DescribeClusterRequest>());
            }
            let request =
                DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
            let response = connection.ask(&request).await?;
            Refused::check(response.error_code, response.error_message.as_deref())
                .map_err(|rejected| rejected.of("the controllers"))?;
            let voters = response.brokers.iter();
            let voters = voters.map(|one| (one.broker_id, host_and_port(&one.host, one.port)));
            Ok(KnownVoters {
                leader_id: (response.controller_id.0 >= 0).then_some(response.controller_id),
                voters: voters.collect(),
            })
        })
    }
}

fn listeners(node: &DescribeQuorumNode) -> (NodeId, Vec<Listener>) {
    let listener = |it: &DescribeQuorumListener| Listener {
        name: it.name.to_string(),
        host: it.host.to_string(),
        port: it.port,
    };
    (node.node_id, node.listeners.iter().map(listener).collect())
}

fn replica(state: &DescribeQuorumReplicaState) -> QuorumReplica {
    QuorumReplica {
        node_id: state.replica_id,
        directory_id: state.replica_directory_id,
        log_end_offset: state.log_end_offset,
        last_fetch: state.last_fetch_timestamp,
        last_caught_up: state.last_caught_up_timestamp,
    }
}
