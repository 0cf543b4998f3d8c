//! Single requests on one connection, without the retries and caches of a client.

use std::time::{Duration, Instant};

use milena_client::connection::Connection;
use milena_protocol::api::Request;
use milena_protocol::api::create_topics::{CreateTopicsRequest, CreateTopicsTopic};
use milena_protocol::api::metadata::{MetadataRequest, MetadataRequestTopic};
use milena_protocol::api::produce::{ProducePartitionData, ProduceRequest, ProduceTopicData};
use milena_protocol::codec::Records;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Timestamp};
use milena_protocol::record::{BatchBuilder, BatchOptions};

pub type BenchResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// The topic for the steps that need one.
pub const TOPIC: &str = "growth";
const TIMEOUT: Duration = Duration::from_secs(60);

pub async fn call<R: Request>(
    connection: &Connection,
    request: &R,
    version: i16,
) -> BenchResult<R::Response> {
    Ok(connection.submit(request, version)?.wait_at_most(TIMEOUT).await?)
}

pub fn check(action: &str, code: ErrorCode) -> BenchResult {
    if code.is_none() { Ok(()) } else { Err(format!("cannot {action}: {code}").into()) }
}

/// Retries a call that fails until a partition has a leader.
pub async fn retry<T>(attempt: impl AsyncFn() -> BenchResult<T>) -> BenchResult<T> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            result => return result,
        }
    }
}

/// Creates a topic and waits until all its partitions have a leader.
pub async fn create_topic(connection: &Connection, name: &str, partitions: usize) -> BenchResult {
    let topic = CreateTopicsTopic {
        name: name.into(),
        num_partitions: i32::try_from(partitions)?,
        replication_factor: 1,
        ..Default::default()
    };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: 60_000, validate_only: false };
    let response = call(connection, &request, 5).await?;
    response.topics.iter().try_for_each(|topic| check("create a topic", topic.error_code))?;
    let topic = MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    retry(async || {
        let response = call(connection, &request, 9).await?;
        let found = response.topics.iter().flat_map(|topic| &topic.partitions);
        let led = found.filter(|partition| partition.error_code.is_none()).count();
        if led == partitions { Ok(()) } else { Err(format!("{name} lacks leaders").into()) }
    })
    .await
}

/// Writes one record to a partition of [`TOPIC`].
pub async fn produce(
    connection: &Connection,
    partition: i32,
    transactional_id: Option<&str>,
    options: BatchOptions,
) -> BenchResult {
    let mut builder = BatchBuilder::new(options);
    builder.append(Timestamp::NONE, None, Some(&[b'x'; 100]), &[]);
    let records = Some(Records(builder.build()?));
    let partition_data = vec![ProducePartitionData { index: PartitionIndex(partition), records }];
    let topic = ProduceTopicData { name: TOPIC.into(), partition_data, ..Default::default() };
    let request = ProduceRequest {
        transactional_id: transactional_id.map(Into::into),
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![topic],
    };
    let response = call(connection, &request, 12).await?;
    let mut results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    results.try_for_each(|result| check("produce", result.error_code))
}
