//! A produce request that is built once and sent repeatedly, so that the load generator needs
//! little CPU time.

use std::time::{SystemTime, UNIX_EPOCH};

use milena_client::client::{Client, Leader};
use milena_client::connection::Answer;
use milena_client::{ClientError, Refused};
use milena_protocol::api::produce::{
    ProducePartitionData, ProduceRequest, ProduceResponse, ProduceTopicData,
};
use milena_protocol::codec::Records;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Timestamp};
use milena_protocol::record::{BatchBuilder, BatchOptions, Compression};

use super::payloads::Payloads;

/// The contents of a prebuilt batch.
#[derive(Clone, Copy, Debug)]
pub struct BatchShape {
    pub records: usize,
    pub value_bytes: usize,
    pub compression: Compression,
}

/// A request with one batch, and the connection to the leader of its partition.
pub struct PreparedProduce {
    leader: Leader,
    request: ProduceRequest,
    version: i16,
    /// The size of the batch, in bytes.
    pub bytes: usize,
}

impl PreparedProduce {
    pub async fn new(
        client: &Client,
        (topic, index): (&str, PartitionIndex),
        shape: BatchShape,
        acks: i16,
    ) -> Result<Self, ClientError> {
        let leader = client.leader(topic, index).await?;
        let version = leader.connection.version_of::<ProduceRequest>()?;
        let topic_id = client.topic(topic, false).await?.id;
        // Use the current time, or retention would delete the records during the benchmark.
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = Timestamp(now.map_or(0, |since| since.as_millis() as i64));
        let options = BatchOptions { compression: shape.compression, ..Default::default() };
        let mut builder = BatchBuilder::new(options);
        let mut payloads = Payloads::new(shape.value_bytes, shape.records * shape.value_bytes);
        for _ in 0..shape.records {
            builder.append(now, None, Some(&payloads.next_value()[..]), &[]);
        }
        let batch = builder.build().expect("every codec accepts its default level");
        let bytes = batch.len();
        let partition_data = vec![ProducePartitionData { index, records: Some(Records(batch)) }];
        let request = ProduceRequest {
            acks,
            timeout_ms: 30_000,
            topic_data: vec![ProduceTopicData { name: topic.into(), topic_id, partition_data }],
            ..Default::default()
        };
        Ok(Self { leader, request, version, bytes })
    }

    /// Queues the request without waiting for its response.
    pub fn submit(&self) -> Result<Answer<ProduceRequest>, ClientError> {
        match self.request.acks {
            0 => self.leader.connection.submit_unanswered(&self.request, self.version),
            _ => self.leader.connection.submit(&self.request, self.version),
        }
    }

    /// Sends the request and waits until it is acknowledged, or with `acks=0` until it is written.
    pub async fn send(&self) -> Result<(), ClientError> {
        let response = self.submit()?.wait().await?;
        if self.request.acks == 0 { Ok(()) } else { check_produced(&response) }
    }
}

/// Fails unless the response acknowledges its only batch.
pub fn check_produced(response: &ProduceResponse) -> Result<(), ClientError> {
    let topic = response.responses.first();
    let partition = topic.and_then(|topic| topic.partition_responses.first());
    check_partition(partition.map(|partition| partition.error_code), "a produce request")
}

/// Fails if the partition is missing from a response or has an error.
pub fn check_partition(code: Option<ErrorCode>, what: &str) -> Result<(), ClientError> {
    let code = code.unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR);
    Refused::check(code, None).map_err(|rejection| rejection.of(what.to_owned()))
}
