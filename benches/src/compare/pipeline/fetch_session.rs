//! Reads partitions from one leader in an incremental fetch session (KIP-227), as Kafka's Java
//! consumer does. Without a session, requests that name thousands of idle partitions would
//! dominate the measurement.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use milena::bench_parts::check_partition;
use milena_client::ClientError;
use milena_client::client::Client;
use milena_client::consumer::Key;
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milena_protocol::ids::{NodeId, Offset};
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;

use super::tally::Tally;

/// The defaults of Kafka's consumer.
const MAX_WAIT_MS: i32 = 500;
const MAX_BYTES: i32 = 50 << 20;
const PARTITION_MAX_BYTES: i32 = 1 << 20;

/// The next offset of each partition. All members share it, so that a rebalance repeats no record.
#[derive(Default)]
pub struct Positions(Mutex<BTreeMap<Key, Offset>>);

impl Positions {
    pub fn of(&self, key: &Key) -> Offset {
        self.lock().get(key).copied().unwrap_or(Offset(0))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Key, Offset>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A member's session with one leader.
pub struct FetchSession<'a> {
    pub client: &'a Client,
    pub leader: NodeId,
    /// Sorted by topic.
    pub partitions: Vec<Key>,
    pub positions: &'a Positions,
    pub tally: &'a Tally,
}

impl FetchSession<'_> {
    /// Fetches until an error occurs.
    pub async fn run(self) -> Result<Infallible, ClientError> {
        let connection = self.client.broker(self.leader).await?;
        let mut request = FetchRequest {
            max_wait_ms: MAX_WAIT_MS,
            min_bytes: 1,
            max_bytes: MAX_BYTES,
            session_epoch: 0,
            topics: self.fetch_topics(&self.partitions),
            ..Default::default()
        };
        loop {
            let response = connection.ask(&request).await?;
            check_partition(Some(response.error_code), "a fetch")?;
            let advanced = self.count_records(&response)?;
            request.session_id = response.session_id;
            // A broker may decline to create a session.
            (request.session_epoch, request.topics) = match response.session_id {
                0 => (0, self.fetch_topics(&self.partitions)),
                _ => (request.session_epoch + 1, self.fetch_topics(&advanced)),
            };
        }
    }

    fn fetch_topics(&self, partitions: &[Key]) -> Vec<FetchTopic> {
        let metadata = self.client.metadata();
        let fetch_partition = |key: &Key| FetchPartition {
            partition: key.1,
            fetch_offset: self.positions.of(key),
            partition_max_bytes: PARTITION_MAX_BYTES,
            ..Default::default()
        };
        let topics = partitions.chunk_by(|one, other| one.0 == other.0).filter_map(|keys| {
            let topic = metadata.topic(&keys.first()?.0)?;
            let partitions = keys.iter().map(fetch_partition).collect();
            Some(FetchTopic { topic: (&*topic.name).into(), topic_id: topic.id, partitions })
        });
        topics.collect()
    }

    /// Counts the new records of a response, and returns the partitions that had any.
    fn count_records(&self, response: &FetchResponse) -> Result<Vec<Key>, ClientError> {
        let metadata = self.client.metadata();
        let mut advanced = Vec::new();
        for fetched in &response.responses {
            let topic = metadata.topics.values().find(|topic| match fetched.topic.is_empty() {
                true => topic.id == fetched.topic_id,
                false => *topic.name == *fetched.topic,
            });
            let Some(topic) = topic else { continue };
            for partition in &fetched.partitions {
                check_partition(Some(partition.error_code), "a fetch")?;
                let bytes = partition.records.as_ref().map(|records| &records.0[..]);
                let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) else { continue };
                let key = (Arc::clone(&topic.name), partition.partition_index);
                self.count_batches(&key, bytes);
                advanced.push(key);
            }
        }
        advanced.sort_unstable();
        Ok(advanced)
    }

    fn count_batches(&self, key: &Key, bytes: &[u8]) {
        let mut positions = self.positions.lock();
        let position = positions.entry(key.clone()).or_insert(Offset(0));
        for batch in Batches::new(bytes) {
            if batch.next_offset() > *position {
                *position = batch.next_offset();
                for record in Records::new(batch.records_bytes(), batch.record_count()).flatten() {
                    self.tally.count_received(record.value.unwrap_or_default());
                }
            }
        }
    }
}
