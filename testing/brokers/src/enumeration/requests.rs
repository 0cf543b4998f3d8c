//! Requests for many partitions at once. Unlike the client library, they show every error.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use milena_client::admin::{Admin, Election, Move};
use milena_client::client::Client;
use milena_client::consumer::Isolation;
use milena_nemesis::operator::succeeded;
use milena_protocol::api::end_txn::EndTxnRequest;
use milena_protocol::api::fetch::{
    FetchPartition, FetchPartitionResponse, FetchReplicaState, FetchRequest, FetchTopic,
};
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::produce::{ProducePartitionData, ProduceRequest, ProduceTopicData};
use milena_protocol::codec::Records;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Uuid};
use tokio::time::{Instant, sleep};

use super::case::VICTIM;
use super::cluster::{DAY_MS, RunError};
use crate::clients::options_for;

/// The replica id that may read any replica up to its log end offset.
const DEBUGGING_REPLICA: NodeId = NodeId(-2);
/// The time within which the cluster must reach each expected state.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Partition {
    pub(crate) topic: &'static str,
    pub(crate) index: i32,
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Producer {
    pub(crate) transactional_id: Option<&'static str>,
    pub(crate) id: ProducerId,
    pub(crate) epoch: ProducerEpoch,
    pub(crate) next_sequence: i32,
}

/// Who is read, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Leader(Isolation),
    Replica(NodeId),
}

pub(crate) fn node_id(node: usize) -> NodeId {
    NodeId(node as i32 + 1)
}

/// Paces attempts, which cost more than the virtual time between them.
pub(crate) struct Backoff {
    deadline: Instant,
    pause: Duration,
}

impl Backoff {
    pub(crate) fn new() -> Self {
        Self { deadline: Instant::now() + TIMEOUT, pause: Duration::from_millis(20) }
    }

    /// Waits for the next attempt, or returns false after the timeout.
    pub(crate) async fn wait(&mut self) -> bool {
        if Instant::now() >= self.deadline {
            return false;
        }
        sleep(self.pause).await;
        self.pause = (self.pause * 2).min(Duration::from_secs(2));
        true
    }
}

/// Repeats an attempt until it succeeds, or returns its last error.
pub(crate) async fn retry<T>(
    mut attempt: impl AsyncFnMut() -> Result<T, RunError>,
) -> Result<T, RunError> {
    let mut backoff = Backoff::new();
    loop {
        match attempt().await {
            Err(_) if backoff.wait().await => {}
            result => return result,
        }
    }
}

pub(crate) struct Session {
    pub(crate) admin: Admin,
    pub(crate) nodes: usize,
}

/// The part of a request for one node: topic ids, and something for each partition.
type ByTopic<T> = BTreeMap<Uuid, (&'static str, Vec<T>)>;

impl Session {
    pub(crate) async fn open(nodes: usize) -> Result<Self, RunError> {
        let client = retry(async || Ok(Client::connect(options_for(0..nodes)).await?)).await?;
        let session = Self { admin: Admin::new(client), nodes };
        session.refresh().await;
        Ok(session)
    }

    /// Learns the current leaders. After a failure, requests go to the previous ones.
    pub(crate) async fn refresh(&self) {
        let _ = self.admin.list_topics().await;
    }

    /// Returns a partition's metadata as of the last refresh.
    pub(crate) fn describe(&self, of: Partition) -> Option<milena_client::metadata::Partition> {
        self.admin.client().metadata().topic(of.topic)?.partitions.get(of.index as usize).cloned()
    }

    /// Groups items by the node that serves them, which is the leader unless one is given.
    fn route<T>(
        &self,
        node: Option<NodeId>,
        items: impl Iterator<Item = (Partition, T)>,
    ) -> BTreeMap<NodeId, ByTopic<T>> {
        let (metadata, mut routes) = (self.admin.client().metadata(), BTreeMap::new());
        for (Partition { topic, index }, item) in items {
            let leader = metadata.leader(topic, PartitionIndex(index)).map(|(leader, _)| leader);
            if let Some((node, known)) = node.or(leader).zip(metadata.topic(topic)) {
                let topics: &mut ByTopic<T> = routes.entry(node).or_default();
                topics.entry(known.id).or_insert_with(|| (topic, Vec::new())).1.push(item);
            }
        }
        routes
    }

    /// Returns the responses of the partitions whose node has responded.
    pub(crate) async fn fetch(
        &self,
        source: Source,
        offsets: impl Iterator<Item = (Partition, i64)>,
    ) -> BTreeMap<Partition, FetchPartitionResponse> {
        let (node, replica_id, isolation) = match source {
            Source::Leader(isolation) => (None, NodeId::NONE, isolation),
            Source::Replica(node) => (Some(node), DEBUGGING_REPLICA, Isolation::ReadUncommitted),
        };
        let wanted = offsets.map(|(partition, offset)| {
            let wanted = FetchPartition {
                partition: PartitionIndex(partition.index),
                fetch_offset: Offset(offset),
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            };
            (partition, wanted)
        });
        let mut responses = BTreeMap::new();
        for (node, mut topics) in self.route(node, wanted) {
            let requested = topics.iter_mut().map(|(id, (name, partitions))| FetchTopic {
                topic: (*name).into(),
                topic_id: *id,
                partitions: std::mem::take(partitions),
            });
            let request = FetchRequest {
                replica_id,
                replica_state: FetchReplicaState { replica_id, ..Default::default() },
                isolation_level: isolation.number(),
                topics: requested.collect(),
                ..FetchRequest::default()
            };
            let Ok(connection) = self.admin.client().broker(node).await else { continue };
            for found in connection.ask(&request).await.into_iter().flat_map(|it| it.responses) {
                let topic = topics[&found.topic_id].0;
                let key =
                    |it: &FetchPartitionResponse| Partition { topic, index: it.partition_index.0 };
                responses.extend(found.partitions.into_iter().map(|it| (key(&it), it)));
            }
        }
        responses
    }

    /// Sends a batch to each partition. Returns the base offsets or errors of those that respond.
    pub(crate) async fn produce(
        &self,
        transactional_id: Option<&str>,
        batches: impl Iterator<Item = (Partition, Bytes)>,
    ) -> BTreeMap<Partition, Result<i64, ErrorCode>> {
        let data = batches.map(|(partition, batch)| {
            let index = PartitionIndex(partition.index);
            (partition, ProducePartitionData { index, records: Some(Records(batch)) })
        });
        let mut results = BTreeMap::new();
        for (node, mut topics) in self.route(None, data) {
            let data = topics.iter_mut().map(|(id, (name, partitions))| ProduceTopicData {
                name: (*name).into(),
                topic_id: *id,
                partition_data: std::mem::take(partitions),
            });
            let request = ProduceRequest {
                transactional_id: transactional_id.map(Into::into),
                acks: -1,
                timeout_ms: 2_000,
                topic_data: data.collect(),
            };
            let Ok(connection) = self.admin.client().broker(node).await else { continue };
            for found in connection.ask(&request).await.into_iter().flat_map(|it| it.responses) {
                let topic = topics[&found.topic_id].0;
                results.extend(found.partition_responses.into_iter().map(|it| {
                    let result = it.error_code.is_none().then_some(it.base_offset.0);
                    (Partition { topic, index: it.index.0 }, result.ok_or(it.error_code))
                }));
            }
        }
        results
    }

    pub(crate) async fn new_producer(
        &self,
        transactional_id: Option<&'static str>,
    ) -> Result<Producer, RunError> {
        let request = InitProducerIdRequest {
            transactional_id: transactional_id.map(Into::into),
            transaction_timeout_ms: DAY_MS,
            ..Default::default()
        };
        retry(async || {
            let connection = match transactional_id {
                Some(id) => self.admin.client().transaction_coordinator(id).await?.1,
                None => self.admin.client().any().await?,
            };
            let response = connection.ask(&request).await?;
            succeeded("InitProducerId", response.error_code)?;
            let (id, epoch) = (response.producer_id, response.producer_epoch);
            Ok(Producer { transactional_id, id, epoch, next_sequence: 0 })
        })
        .await
    }

    /// Ends a producer's transaction, and returns the producer of the next one.
    pub(crate) async fn end_transaction(
        &self,
        producer: Producer,
        committed: bool,
    ) -> Result<Producer, RunError> {
        let id = producer.transactional_id.unwrap_or_default();
        let request = EndTxnRequest {
            transactional_id: id.into(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            committed,
        };
        retry(async || {
            let (_, connection) = self.admin.client().transaction_coordinator(id).await?;
            let response = connection.ask(&request).await?;
            succeeded("EndTxn", response.error_code)?;
            let (id, epoch) = (response.producer_id, response.producer_epoch);
            Ok(Producer { id, epoch, next_sequence: 0, ..producer })
        })
        .await
    }

    /// Makes the damaged node the first replica of these partitions.
    pub(crate) async fn prefer_victim(&self, partitions: impl Iterator<Item = Partition>) {
        let is_other = |it: &Partition| {
            self.describe(*it).is_some_and(|it| it.replicas.first() != Some(&node_id(VICTIM)))
        };
        let moves = partitions.filter(is_other).map(|Partition { topic, index }| Move {
            topic: topic.to_owned(),
            partition: PartitionIndex(index),
            replicas: (0..self.nodes).map(node_id).collect(),
        });
        let moves: Vec<Move> = moves.collect();
        if !moves.is_empty() {
            // The metadata shows the result.
            let _ = self.admin.reassign(&moves).await;
        }
    }

    pub(crate) async fn elect_preferred_leaders(&self) {
        // The metadata shows the result.
        let _ = self.admin.elect_leaders(Election::Preferred, None).await;
        self.refresh().await;
    }
}
