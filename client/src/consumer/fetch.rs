//! One fetch request to a leader, and its response split by partition.

use std::time::Duration;

use milena_protocol::api::fetch::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse, FetchTopic,
};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Uuid};

use super::options::ConsumerOptions;
use super::place::Key;
use super::record::{self, FetchedPartition};
use crate::client::Client;
use crate::error::{ClientError, Refused};

/// The highest version of Fetch that identifies topics by name, for brokers that report no topic
/// ids.
const LAST_VERSION_WITH_NAMES: i16 = 12;
/// Marks a fetch outside of any fetch session (KIP-227).
const NO_SESSION: i32 = -1;

/// A partition to fetch, and from where.
#[derive(Clone, Debug)]
pub struct FetchTarget {
    pub key: Key,
    pub topic_id: Uuid,
    pub offset: Offset,
    pub epoch: LeaderEpoch,
    /// The epoch of the batch before `offset`, for the leader to compare; −1 if there is no need.
    pub last_epoch: LeaderEpoch,
    /// The assignment that this fetch belongs to. Responses for an older one are dropped.
    pub generation: u64,
}

/// The result of a fetch for one partition.
pub type PartitionFetch = (FetchTarget, Result<FetchedPartition, ClientError>);

/// The result of a fetch from one leader.
#[derive(Debug)]
pub struct FetchOutcome {
    pub node_id: NodeId,
    pub outcome: Result<Vec<PartitionFetch>, ClientError>,
}

/// Fetches several partitions from one leader.
pub async fn fetch(
    client: Client,
    options: ConsumerOptions,
    node_id: NodeId,
    wanted: Vec<FetchTarget>,
) -> FetchOutcome {
    let outcome = send_fetch(&client, &options, node_id, &wanted).await.map(|response| {
        // The response may be full before it covers every partition.
        let read = |wanted: FetchTarget| {
            let partition = read(find(&response, &wanted)?, &wanted, &options);
            Some((wanted, partition))
        };
        wanted.into_iter().filter_map(read).collect()
    });
    FetchOutcome { node_id, outcome }
}

async fn send_fetch(
    client: &Client,
    options: &ConsumerOptions,
    node_id: NodeId,
    wanted: &[FetchTarget],
) -> Result<FetchResponse, ClientError> {
    let connection = client.broker(node_id).await?;
    let mut version = connection.version_of::<FetchRequest>()?;
    if wanted.iter().any(|wanted| wanted.topic_id == Uuid::ZERO) {
        version = version.min(LAST_VERSION_WITH_NAMES);
    }
    let request = request(options, wanted);
    let limit = options.max_wait.saturating_add(client.options().connection.request_timeout);
    let response = connection.submit(&request, version)?.wait_at_most(limit).await?;
    Refused::check(response.error_code, None).map_err(|rejected| rejected.of("fetching"))?;
    Ok(response)
}

fn request(options: &ConsumerOptions, wanted: &[FetchTarget]) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for one in wanted {
        let partition = FetchPartition {
            partition: one.key.1,
            current_leader_epoch: one.epoch,
            fetch_offset: one.offset,
            last_fetched_epoch: one.last_epoch,
            partition_max_bytes: options.max_partition_bytes,
            ..Default::default()
        };
        // The targets are sorted, so the partitions of a topic are adjacent.
        match topics.last_mut().filter(|topic| *topic.topic == *one.key.0) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(FetchTopic {
                topic: (*one.key.0).into(),
                topic_id: one.topic_id,
                partitions: vec![partition],
            }),
        }
    }
    FetchRequest {
        max_wait_ms: milliseconds(options.max_wait),
        min_bytes: options.min_bytes,
        max_bytes: options.max_bytes,
        isolation_level: options.isolation.number(),
        session_epoch: NO_SESSION,
        topics,
        rack_id: options.rack.as_str().into(),
        ..Default::default()
    }
}

/// Converts a duration to milliseconds for a request.
fn milliseconds(wait: Duration) -> i32 {
    i32::try_from(wait.as_millis()).unwrap_or(i32::MAX)
}

fn read(
    response: &FetchPartitionResponse,
    wanted: &FetchTarget,
    options: &ConsumerOptions,
) -> Result<FetchedPartition, ClientError> {
    let what = || format!("reading {} {}", wanted.key.0, wanted.key.1);
    Refused::check(response.error_code, None).map_err(|rejected| rejected.of(what()))?;
    record::read(&wanted.key, wanted.offset, response, options).map_err(|why| {
        ClientError::Unreadable { topic: wanted.key.0.to_string(), partition: wanted.key.1, why }
    })
}

fn find<'a>(
    response: &'a FetchResponse,
    wanted: &FetchTarget,
) -> Option<&'a FetchPartitionResponse> {
    let topics = response.responses.iter().filter(|topic| {
        *topic.topic == *wanted.key.0
            || (topic.topic.is_empty() && topic.topic_id == wanted.topic_id)
    });
    topics.flat_map(|topic| &topic.partitions).find(|one| one.partition_index == wanted.key.1)
}
