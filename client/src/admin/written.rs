//! The first record at or after an offset, for its timestamp or key.

use milena_protocol::api::fetch::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchTopic,
};
use milena_protocol::codec::Records as RecordBytes;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::record::Batch;
use milena_protocol::record::batch::TimestampType;
use milena_protocol::record::budget::max_record_bytes;
use milena_protocol::record::reader::{RecordReader, SizedRecord};
use milena_protocol::record::run::Batches;

use super::ask::Admin;
use crate::client::Leader;
use crate::consumer::AbortedProducers;
use crate::error::{ClientError, Refused};
use crate::offsets::{FoundOffset, Isolation, missing};

/// The highest version of Fetch that identifies topics by name, for brokers that report no topic
/// ids.
const LAST_VERSION_WITH_NAMES: i16 = 12;
/// Marks a fetch outside of any fetch session (KIP-227).
const NO_SESSION: i32 = -1;
/// Upper bound on fetches for one record: a batch may hold nothing but transaction markers.
const MAX_FETCHES: usize = 16;
/// Upper bound on the size of a record whose key is read.
const MAX_RECORD_BYTES: usize = 64 << 20;

impl Admin {
    /// Finds the first record of a partition at or after an offset, up to the high watermark,
    /// skipping transaction markers. Fetches one batch at a time. `None` if there is no such
    /// record.
    ///
    /// # Errors
    /// When the partition or offset does not exist, or the leader does not respond.
    pub async fn first_record(
        &self,
        topic: &str,
        partition: PartitionIndex,
        from: Offset,
    ) -> Result<Option<FoundOffset>, ClientError> {
        self.retry_on_leader(topic, partition, async |leader| {
            self.try_first_record(&leader, topic, partition, from, Isolation::ReadUncommitted).await
        })
        .await
    }

    /// Like [`Admin::first_record`], for the record that a consumer with this isolation level
    /// receives first, and without retries.
    ///
    /// # Errors
    /// As [`Admin::first_record`], and when many batches in a row have no such record.
    pub async fn first_readable_record(
        &self,
        topic: &str,
        partition: PartitionIndex,
        from: Offset,
        isolation: Isolation,
    ) -> Result<Option<FoundOffset>, ClientError> {
        let leader = self.client.leader(topic, partition).await?;
        self.try_first_record(&leader, topic, partition, from, isolation).await
    }

    /// Fetches the key of the record at an offset, without retries. `None` if the key is null, or
    /// the leader does not return that record.
    ///
    /// # Errors
    /// As [`Admin::first_record`].
    pub async fn record_key(
        &self,
        topic: &str,
        partition: PartitionIndex,
        offset: Offset,
    ) -> Result<Option<Vec<u8>>, ClientError> {
        let leader = self.client.leader(topic, partition).await?;
        let limits =
            FetchLimits { isolation: Isolation::ReadUncommitted, max_bytes: 1, max_wait_ms: 0 };
        let reply = self.fetch_partition(&leader, (topic, partition), offset, limits).await?;
        let max_bytes = MAX_RECORD_BYTES.min(max_record_bytes());
        let found =
            reply.records.and_then(|it| first_of(&Batches::new(&it.0).next()?, offset, max_bytes));
        Ok(found.and_then(|(found, _, key)| key.filter(|_| found == offset)))
    }

    async fn try_first_record(
        &self,
        leader: &Leader,
        topic: &str,
        partition: PartitionIndex,
        from: Offset,
        isolation: Isolation,
    ) -> Result<Option<FoundOffset>, ClientError> {
        let what = || format!("reading {topic} {partition}");
        let mut next = from;
        for _ in 0..MAX_FETCHES {
            let limits = FetchLimits { isolation, max_bytes: 1, max_wait_ms: 0 };
            let reply = &self.fetch_partition(leader, (topic, partition), next, limits).await?;
            let before = next;
            let end = match isolation {
                Isolation::ReadUncommitted => reply.high_watermark,
                Isolation::ReadCommitted => reply.last_stable_offset,
            };
            let aborted = AbortedProducers::new(reply, isolation);
            match reply.records.as_ref().and_then(|records| first(records, aborted, &mut next)) {
                Some(found) => return Ok(Some(found)),
                // Records that are being loaded from the remote tier leave the response empty too.
                None if next == before && next < end => {
                    let message = Some(format!("offset {next} is not available yet"));
                    let code = ErrorCode::OFFSET_NOT_AVAILABLE;
                    return Err(Refused { code, message }.of(what()));
                }
                None if next == before => return Ok(None),
                None => {}
            }
        }
        let message = Some(format!("{MAX_FETCHES} batches from offset {from} have no record"));
        Err(Refused { code: ErrorCode::RESOURCE_NOT_FOUND, message }.of(what()))
    }

    /// Sends one fetch to a partition's leader, which returns the first batch whole, however small
    /// the limit (KIP-74).
    pub(crate) async fn fetch_partition(
        &self,
        leader: &Leader,
        (topic, partition): (&str, PartitionIndex),
        fetch_offset: Offset,
        FetchLimits { isolation, max_bytes, max_wait_ms }: FetchLimits,
    ) -> Result<FetchPartitionResponse, ClientError> {
        let what = || format!("reading {topic} {partition}");
        let topic_id = self.client.metadata().topic(topic).map_or(Uuid::ZERO, |topic| topic.id);
        let mut version = leader.connection.version_of::<FetchRequest>()?;
        if topic_id == Uuid::ZERO {
            version = version.min(LAST_VERSION_WITH_NAMES);
        }
        let partitions = vec![FetchPartition {
            partition,
            current_leader_epoch: leader.epoch,
            fetch_offset,
            partition_max_bytes: max_bytes,
            ..Default::default()
        }];
        let request = FetchRequest {
            max_wait_ms,
            min_bytes: i32::from(max_wait_ms > 0),
            max_bytes,
            isolation_level: isolation.number(),
            session_epoch: NO_SESSION,
            topics: vec![FetchTopic { topic: topic.into(), topic_id, partitions }],
            ..Default::default()
        };
        let response = leader.connection.submit(&request, version)?.wait().await?;
        Refused::check(response.error_code, None).map_err(|rejected| rejected.of(what()))?;
        let reply = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let reply = reply.ok_or_else(|| missing().of(what()))?;
        Refused::check(reply.error_code, None).map_err(|rejected| rejected.of(what()))?;
        Ok(reply)
    }
}

/// What a single fetch may return, and how long it may wait for that.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchLimits {
    pub isolation: Isolation,
    pub max_bytes: i32,
    pub max_wait_ms: i32,
}

/// Returns the first record at or after `next` that is neither a marker nor aborted. Advances
/// `next` past the skipped ones.
fn first(
    records: &RecordBytes,
    mut aborted: AbortedProducers,
    next: &mut Offset,
) -> Option<FoundOffset> {
    for batch in Batches::new(&records.0) {
        if !aborted.is_filtered(&batch)
            && let Some((offset, timestamp, _)) = first_of(&batch, *next, 0)
        {
            let leader_epoch = batch.leader_epoch();
            return Some(FoundOffset { offset, timestamp, leader_epoch });
        }
        *next = batch.next_offset().max(*next);
    }
    None
}

/// The key is returned only if its record has at most `max_bytes`.
fn first_of(
    batch: &Batch<'_>,
    from: Offset,
    max_bytes: usize,
) -> Option<(Offset, Timestamp, Option<Vec<u8>>)> {
    let mut reader = RecordReader::of(batch).ok()?;
    let first =
        reader.read_from(from.0.saturating_sub(batch.base_offset().0), max_bytes).ok()??;
    let (offset_delta, timestamp_delta, key) = match first {
        SizedRecord::Record(record) => (record.offset_delta, record.timestamp_delta, record.key),
        SizedRecord::Large(front) => (front.offset_delta, front.timestamp_delta, None),
    };
    let timestamp = match batch.attributes().timestamp_type() {
        TimestampType::LogAppendTime => batch.max_timestamp(),
        TimestampType::CreateTime => {
            Timestamp(batch.base_timestamp().0.saturating_add(timestamp_delta))
        }
    };
    Some((batch.base_offset().plus(i64::from(offset_delta)), timestamp, key.map(<[u8]>::to_vec)))
}
