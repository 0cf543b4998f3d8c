//! Reads the committed records of a coordinator partition from its leader, which may be any broker.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use milena_client::connection::Connection;
use milena_coordinators::key_migration::LogEntry;
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use milena_protocol::record::budget::max_record_bytes;
use milena_protocol::record::run::Batches;
use milena_replication::peers::BrokerConnector;
use milena_replication::replicas::ReplicaManager;
use milena_replication::replicas::partition::Partition;
use milena_runtime::system::blocking;
use milena_storage::ReadLimit;
use tokio::time::{Instant, sleep};

use super::super::load::each_entry;

const CHUNK_BYTES: i32 = 1 << 20;
/// The last version of Fetch that names topics. Every release serves it.
const FETCH_VERSION: i16 = 12;
/// The replica id with which a fetch also returns records above the high watermark. Apache Kafka
/// treats it as a consumer's.
const DEBUGGING_REPLICA: NodeId = NodeId(-2);
/// How long a read waits for the leader to learn its epoch or to commit its records.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// A position in a partition, and a connection to its leader.
pub(super) struct PartitionReader {
    replicas: Arc<ReplicaManager>,
    connector: BrokerConnector,
    topic: Text,
    topic_id: Uuid,
    index: PartitionIndex,
    next: Offset,
    connection: Option<(NodeId, Connection)>,
}

/// Batches from the reader's position on, committed or not.
struct Chunk {
    records: Bytes,
    high_watermark: Offset,
}

impl PartitionReader {
    /// Creates a reader at offset `from` of partition `index` in the topic of `sibling`.
    pub(super) fn new(
        replicas: Arc<ReplicaManager>,
        connector: BrokerConnector,
        sibling: &Partition,
        index: PartitionIndex,
        from: Offset,
    ) -> Self {
        let (topic, topic_id) = (sibling.topic().clone(), sibling.topic_id());
        Self { replicas, connector, topic, topic_id, index, next: from, connection: None }
    }

    /// Visits the entries that are committed now. Succeeds only when these include everything from
    /// before the leader epoch that this broker knows of.
    ///
    /// # Errors
    /// When the partition has no leader, is damaged, or makes no progress. A later call continues.
    pub(super) fn read_to_end<'a>(
        &'a mut self,
        visit: &'a mut (dyn FnMut(LogEntry<'_>) + Send),
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let mut deadline = Instant::now() + PROGRESS_TIMEOUT;
            let mut end = None;
            loop {
                let (leader, epoch) = self.leader().map_err(|why| self.describe(&why))?;
                let before = self.next;
                let reason = match self.fetch(leader, epoch).await {
                    Ok(chunk) => {
                        let end = *end.get_or_insert(chunk.high_watermark);
                        let is_done = self.visit_chunk(&chunk, epoch, end, visit);
                        if is_done.map_err(|why| self.describe(&why))? {
                            return Ok(());
                        }
                        "its last records are not committed yet".to_owned()
                    }
                    Err(reason) => format!("broker {leader}: {reason}"),
                };
                if self.next > before {
                    deadline = Instant::now() + PROGRESS_TIMEOUT;
                } else if Instant::now() >= deadline {
                    return Err(self.describe(&reason));
                } else {
                    sleep(RETRY_PAUSE).await;
                }
            }
        })
    }

    fn describe(&self, reason: &str) -> String {
        format!("cannot read {}-{}: {reason}", self.topic, self.index)
    }

    fn leader(&self) -> Result<(NodeId, LeaderEpoch), String> {
        let image = self.replicas.image();
        let partition = image.partition(self.topic_id, self.index);
        let partition = partition.filter(|it| image.is_live(it.leader));
        partition.map(|it| (it.leader, it.leader_epoch)).ok_or_else(|| "it has no leader".into())
    }

    /// Visits the committed batches of a chunk. Returns whether the read is complete.
    fn visit_chunk(
        &mut self,
        chunk: &Chunk,
        epoch: LeaderEpoch,
        end: Offset,
        visit: &mut dyn FnMut(LogEntry<'_>),
    ) -> Result<bool, String> {
        let mut is_done = chunk.records.is_empty();
        for batch in Batches::new(&chunk.records) {
            let is_of_this_epoch = batch.leader_epoch() >= epoch;
            if batch.next_offset() > chunk.high_watermark {
                return Ok(is_of_this_epoch);
            }
            if batch.next_offset() > self.next {
                let at = batch.base_offset();
                batch.verify_crc().map_err(|error| format!("the batch at {at}: {error}"))?;
                each_entry(&batch, max_record_bytes(), visit)?;
                self.next = batch.next_offset();
            }
            is_done = is_of_this_epoch && self.next >= end;
        }
        Ok(is_done)
    }

    async fn fetch(&mut self, leader: NodeId, epoch: LeaderEpoch) -> Result<Chunk, String> {
        if leader == self.replicas.shared().node() {
            self.fetch_local(epoch).await
        } else {
            self.fetch_remote(leader, epoch).await
        }
    }

    async fn fetch_local(&mut self, epoch: LeaderEpoch) -> Result<Chunk, String> {
        let partition = self.replicas.leading(&self.topic_id, self.index);
        let partition = partition.map_err(|code| code.to_string())?;
        partition.check_epoch(epoch).map_err(|code| code.to_string())?;
        let offsets = partition.reader().offsets();
        self.next = self.next.max(offsets.log_start_offset);
        let (from, high_watermark) = (self.next, offsets.high_watermark);
        if from >= offsets.log_end_offset {
            return Ok(Chunk { records: Bytes::new(), high_watermark });
        }
        let limit = ReadLimit::new(offsets.log_end_offset, CHUNK_BYTES as usize);
        let read = blocking::spawn(move || {
            let slice = partition.reader().read(from, limit).map_err(|error| error.to_string())?;
            // A copy, because the mapping may fault while the records are decoded.
            let records = Bytes::copy_from_slice(&slice.records);
            slice.ensure_intact().map_err(|error| error.to_string())?;
            Ok(Chunk { records, high_watermark })
        });
        read.await.unwrap_or_else(|error| Err(error.to_string()))
    }

    async fn fetch_remote(&mut self, leader: NodeId, epoch: LeaderEpoch) -> Result<Chunk, String> {
        let known = self.connection.take().filter(|(id, it)| *id == leader && !it.is_lost());
        let connection = match known {
            Some((_, connection)) => connection,
            None => self.connector.dial(leader).await.map_err(|error| error.to_string())?,
        };
        let partition = FetchPartition {
            partition: self.index,
            current_leader_epoch: epoch,
            fetch_offset: self.next,
            partition_max_bytes: CHUNK_BYTES,
            ..Default::default()
        };
        let (topic, partitions) = (self.topic.clone(), vec![partition]);
        let request = FetchRequest {
            replica_id: DEBUGGING_REPLICA,
            topics: vec![FetchTopic { topic, partitions, ..Default::default() }],
            ..Default::default()
        };
        let pending = connection.submit(&request, FETCH_VERSION);
        let response = pending.map_err(|error| error.to_string())?.wait().await;
        let response = response.map_err(|error| error.to_string())?;
        self.connection = Some((leader, connection));
        let found = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let found = found.ok_or("the fetch was rejected or throttled")?;
        if found.error_code == ErrorCode::OFFSET_OUT_OF_RANGE {
            self.next = self.next.max(found.log_start_offset);
        }
        if !found.error_code.is_none() {
            return Err(found.error_code.to_string());
        }
        Ok(Chunk {
            records: found.records.map(|records| records.0).unwrap_or_default(),
            high_watermark: found.high_watermark,
        })
    }
}
