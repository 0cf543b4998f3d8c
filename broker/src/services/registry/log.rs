//! Reads the committed records of `_schemas` as a `read_committed` consumer does. Another broker is
//! read with Fetch, which every release serves.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_client::connection::Connection;
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, ProducerId};
use milena_protocol::partition::TopicIdPartition;
use milena_protocol::record::run::Batches;
use milena_replication::replicas::partition::Partition;
use milena_replication::replicas::partition_waiters::WaiterRegistration;
use milena_runtime::system::blocking;
use milena_storage::ReadLimit;
use tokio::time::timeout;

use super::service::SchemaRegistry;
use super::topic::{NO_LEADER, PARTITION, Placement};
use crate::services::tiering::TieredSlice;

const CHUNK_BYTES: i32 = 1 << 20;
/// The first version of Fetch with topic ids.
const FETCH_VERSION: i16 = 13;
/// How long a read waits for new records.
const MAX_WAIT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
pub(super) struct ReadPosition {
    pub offset: Offset,
    /// The epoch of the record before it, to check that the log still has that record; −1 to skip
    /// the check.
    pub last_epoch: LeaderEpoch,
    /// Whether to wait if there are no records.
    pub waits: bool,
}

pub(super) struct Chunk {
    /// Whole batches, perhaps followed by a part of one.
    pub records: Bytes,
    /// The first offset and the producer of the aborted transactions among them.
    pub aborted: Vec<(Offset, ProducerId)>,
    pub log_start: Offset,
    pub stable_end: Offset,
    pub high_watermark: Offset,
}

impl Chunk {
    /// Returns why committed records cannot be read, if there are such.
    pub fn obstacle(&self) -> Option<String> {
        let end = self.stable_end;
        (end < self.high_watermark)
            .then(|| format!("damage or an open transaction stops readers at offset {end}"))
    }
}

/// `None` if the log lacks records that the replay has applied.
type Read = Result<Option<Chunk>, String>;

impl SchemaRegistry {
    /// Reads from the leader or, if there is none, from this node's replica. The connection is
    /// dropped if the read is cancelled, because the next one would wait behind it.
    pub(super) async fn read_log(
        &self,
        placement: Placement,
        position: ReadPosition,
        connection: &mut Option<(NodeId, Connection)>,
    ) -> Read {
        let (replicas, known) = (&self.resources.replicas, connection.take());
        let Some(leader) = placement.leader else {
            let partition = replicas.find(TopicIdPartition::new(placement.topic_id, PARTITION));
            return self.read_replica(&partition.ok_or(NO_LEADER)?, position).await;
        };
        if leader == self.node_id {
            return self.read_replica(&self.led_partition(placement)?, position).await;
        }
        let unreachable = |error: &dyn std::fmt::Display| format!("broker {leader}: {error}");
        let open = match known.filter(|(id, it)| *id == leader && !it.is_lost()) {
            Some((_, open)) => open,
            None => self.connector.dial(leader).await.map_err(|error| unreachable(&error))?,
        };
        let read = fetch(&open, placement, position).await;
        *connection = Some((leader, open));
        read.map_err(|error| unreachable(&error))
    }

    /// Returns the partition, if this broker leads it in the placement's epoch.
    pub(super) fn led_partition(&self, placement: Placement) -> Result<Arc<Partition>, String> {
        let not_ready = |code| format!("this broker does not lead the topic yet ({code})");
        let partition = self.resources.replicas.leading(&placement.topic_id, PARTITION);
        let partition = partition.map_err(not_ready)?;
        partition.check_epoch(placement.epoch).map_err(not_ready)?;
        // A log that has yet to adopt the bucket would look empty or short.
        match partition.tier().awaited_epoch() {
            Some(_) => Err(not_ready(ErrorCode::OFFSET_NOT_AVAILABLE)),
            None => Ok(partition),
        }
    }

    async fn read_replica(&self, partition: &Arc<Partition>, position: ReadPosition) -> Read {
        let ReadPosition { offset, last_epoch, waits } = position;
        let (log, epoch) = (partition.reader(), partition.leader_epoch());
        let has_last_record = last_epoch == LeaderEpoch::NONE
            || log
                .end_offset_for_epoch(last_epoch)
                .is_some_and(|(found, end)| found >= last_epoch && end >= offset);
        if !has_last_record || offset > log.offsets().log_end_offset {
            return Ok(None);
        }
        if waits {
            let progress = WaiterRegistration::on(std::iter::once(partition.progress()));
            if partition.last_stable_offset() <= offset {
                let _ = timeout(MAX_WAIT, progress.moved()).await;
            }
        }
        // In this order, so that a commit in between does not look like an obstacle.
        let (offsets, stable_end) = (log.offsets(), partition.last_stable_offset());
        let (log_start, high_watermark) = (offsets.log_start_offset, offsets.high_watermark);
        let (records, aborted) = (Bytes::new(), Vec::new());
        let mut chunk = Chunk { records, aborted, log_start, stable_end, high_watermark };
        if (log_start..stable_end).contains(&offset) {
            self.read_records(partition, offset, &mut chunk).await?;
        }
        // A former leader may have truncated its log meanwhile.
        match partition.leader_epoch() == epoch && !partition.is_retired() {
            true => Ok(Some(chunk)),
            false => Err("the leader has changed".to_owned()),
        }
    }

    async fn read_records(
        &self,
        partition: &Arc<Partition>,
        offset: Offset,
        chunk: &mut Chunk,
    ) -> Result<(), String> {
        let end = chunk.stable_end;
        let limit = ReadLimit::new(end, CHUNK_BYTES as usize);
        let progress = WaiterRegistration::on(std::iter::once(partition.progress()));
        let mut read = self.tiering.try_read(partition, offset, limit).await;
        if matches!(read, Ok(None)) {
            let _ = timeout(MAX_WAIT, progress.moved()).await;
            read = self.tiering.try_read(partition, offset, limit).await;
        }
        let read = read.map_err(|error| error.to_string())?;
        let TieredSlice { slice, aborted } = read.ok_or("the bucket does not respond")?;
        // A copy, because the mapping may fault while the records are decoded.
        chunk.records = Bytes::copy_from_slice(&slice.records);
        slice.ensure_intact().map_err(|error| error.to_string())?;
        let mut batches = Batches::new(&chunk.records);
        let aborted = match aborted {
            None if batches.any(|batch| batch.attributes().is_transactional()) => {
                let log = partition.reader().clone();
                let found = blocking::spawn(move || log.aborted_in(&slice, end)).await;
                let found = found.map_err(|error| error.to_string())?;
                if partition.is_only_remote(offset) {
                    return Err("the records have just left the disk".to_owned());
                }
                found.map_err(|error| error.to_string())?
            }
            remote => remote.unwrap_or_default(),
        };
        chunk.aborted = aborted.iter().map(|it| (it.first_offset, it.producer_id)).collect();
        Ok(())
    }
}

async fn fetch(connection: &Connection, placement: Placement, position: ReadPosition) -> Read {
    let partition = FetchPartition {
        partition: PARTITION,
        current_leader_epoch: placement.epoch,
        fetch_offset: position.offset,
        last_fetched_epoch: position.last_epoch,
        partition_max_bytes: CHUNK_BYTES,
        ..Default::default()
    };
    let (topic_id, partitions) = (placement.topic_id, vec![partition]);
    let request = FetchRequest {
        max_wait_ms: if position.waits { MAX_WAIT.as_millis() as i32 } else { 0 },
        min_bytes: 1,
        isolation_level: 1,
        topics: vec![FetchTopic { topic_id, partitions, ..Default::default() }],
        ..Default::default()
    };
    let pending = connection.submit(&request, FETCH_VERSION).map_err(|error| error.to_string())?;
    let response = pending.wait().await.map_err(|error| error.to_string())?;
    let found = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
    let found = found.ok_or("the fetch was rejected or throttled")?;
    match found.error_code {
        ErrorCode::NONE if found.diverging_epoch.end_offset >= Offset::ZERO => return Ok(None),
        ErrorCode::OFFSET_OUT_OF_RANGE if position.offset >= found.log_start_offset => {
            return Ok(None);
        }
        ErrorCode::NONE | ErrorCode::OFFSET_OUT_OF_RANGE => {}
        code => return Err(code.to_string()),
    }
    let aborted = found.aborted_transactions.iter().flatten();
    Ok(Some(Chunk {
        aborted: aborted.map(|it| (it.first_offset, it.producer_id)).collect(),
        records: found.records.map(|records| records.0).unwrap_or_default(),
        log_start: found.log_start_offset,
        high_watermark: found.high_watermark,
        // The response to an offset below the log's start has no last stable offset.
        stable_end: match found.error_code {
            ErrorCode::NONE => found.last_stable_offset,
            _ => found.high_watermark,
        },
    }))
}
