//! Writes acquired records as JSON. They may expand to any size, and omitting one would waste a
//! delivery attempt, so a large response is streamed in parts.

use bytes::Bytes;
use milena_cluster::quota::QuotaKind;
use milena_coordinators::share::partition::AcknowledgeType;
use milena_protocol::api::ApiKey;
use milena_protocol::api::acknowledge_receipts::Receipt;
use milena_protocol::api::acquire_records::{AcquireRecordsPartition, AcquireRecordsResponse};
use milena_protocol::api::fetch::FetchRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset};
use milena_runtime::system::blocking;
use serde::Serialize;
use tokio::sync::SemaphorePermit;
use utoipa::ToSchema;

use super::acknowledge::FailedReceipt;
use super::poll::QueuePoll;
use super::unpack::Unpacker;
use crate::context::error::Failure;
use crate::context::request_limits::{counted, guarded};
use crate::records::decoding::RecordDecoder;
use crate::records::read::{PAGE_BYTES, PAGE_PERMITS, reserve_memory};
use crate::records::record_view::{ShownData, ShownRecord};

/// Enough for one small record.
const SMALL_RESPONSE_BYTES: usize = 1000;

/// Records that are locked for the caller.
#[derive(ToSchema)]
#[expect(dead_code, reason = "it documents the JSON that is written in parts")]
pub struct ShareRecordList {
    kind: &'static str,
    /// How long a lock lasts after a delivery or a renewal, in milliseconds.
    lock_duration_ms: u64,
    /// The receipts of `acknowledge` that have failed. All others have taken effect.
    unacknowledged: Vec<FailedReceipt>,
    data: Vec<ShareRecord>,
    /// Locked records whose content cannot be returned.
    unreadable: Vec<UnreadableRecord>,
}

/// A record with its receipt.
#[derive(Serialize, ToSchema)]
struct ShareRecord {
    /// An opaque token for this delivery, valid for the same group and user.
    receipt: String,
    /// The number of deliveries, including this one.
    delivery_count: i16,
    #[serde(flatten)]
    record: ShownRecord,
}

/// A record that is damaged or too large. It counts as delivered, and can be acknowledged.
#[derive(Serialize, ToSchema)]
struct UnreadableRecord {
    receipt: String,
    delivery_count: i16,
    partition_id: i32,
    offset: i64,
    /// The reason.
    message: String,
}

pub struct Delivery {
    poll: QueuePoll,
    leader: NodeId,
    /// The partitions that follow `current`.
    acquired: AcquireRecordsResponse,
    current: AcquireRecordsPartition,
    unpacker: Unpacker,
    decoder: Option<RecordDecoder>,
    is_binary: bool,
    unreadable: Vec<UnreadableRecord>,
    json: Vec<u8>,
    has_data: bool,
    /// Whether the last part has been returned.
    pub is_complete: bool,
}

impl Delivery {
    pub fn new(
        poll: QueuePoll,
        (leader, mut acquired): (NodeId, AcquireRecordsResponse),
        failed: &[FailedReceipt],
        decodes: bool,
        is_binary: bool,
    ) -> Self {
        let lock_ms = poll.worker.lock_duration().as_millis();
        let mut json = Vec::with_capacity(SMALL_RESPONSE_BYTES);
        json.extend(br#"{"kind":"KafkaShareRecordList","lock_duration_ms":"#);
        serde_json::to_writer(&mut json, &lock_ms).expect("plain data");
        json.extend(br#","unacknowledged":"#);
        serde_json::to_writer(&mut json, failed).expect("plain data");
        json.extend(br#","data":["#);
        for partition in &mut acquired.partitions {
            partition.records = counted(&poll.worker.call, std::mem::take(&mut partition.records));
        }
        Self {
            decoder: decodes.then(|| poll.worker.call.decoder()),
            is_binary,
            poll,
            leader,
            acquired,
            current: AcquireRecordsPartition::default(),
            unpacker: Unpacker::default(),
            unreadable: Vec::new(),
            json,
            has_data: false,
            is_complete: false,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.is_complete && !self.has_data && self.unreadable.is_empty()
    }

    /// Returns about a page of the response, and charges it to the caller's quota.
    pub async fn next_part(&mut self) -> Result<Bytes, Failure> {
        let mut reservation = None;
        while !self.is_complete && self.json.len() < PAGE_BYTES {
            if !self.unpacker.ready.is_empty() {
                self.write_ready().await;
            } else if !self.unpacker.pending.is_empty() {
                drop(reservation);
                reservation = self.unpack().await?;
            } else if let Some(next) = self.acquired.partitions.pop() {
                let offsets =
                    next.ranges.iter().flat_map(|it| it.first_offset.0..=it.last_offset.0);
                self.unpacker = Unpacker {
                    topic: self.poll.topic.clone(),
                    partition: next.partition_index.0,
                    batches: next.records.clone(),
                    pending: offsets.collect(),
                    ..Unpacker::default()
                };
                self.current = next;
            } else {
                self.json.extend(br#"],"unreadable":"#);
                serde_json::to_writer(&mut self.json, &self.unreadable).expect("plain data");
                self.json.push(b'}');
                self.is_complete = true;
            }
        }
        let call = &self.poll.worker.call;
        let context = call.context::<FetchRequest>();
        if let Some(quota) = call.broker.limits.quotas().find(QuotaKind::Fetch, &context) {
            quota.charge_ahead(self.json.len() as f64);
        }
        Ok(guarded(std::mem::take(&mut self.json).into(), reservation))
    }

    /// Unpacks a page. Returns the memory that is reserved for a large record in it.
    async fn unpack(&mut self) -> Result<Option<SemaphorePermit<'static>>, Failure> {
        let reservation = match self.unpacker.large_bytes {
            Some(bytes) => Some(reserve_memory(bytes).await?),
            None => None,
        };
        let is_costly = self.unpacker.is_costly();
        let turn = if is_costly { PAGE_PERMITS.acquire().await.ok() } else { None };
        blocking::run_in_place_if(is_costly, || self.unpacker.fill_page());
        drop(turn);
        if !milena_storage::is_intact(&self.unpacker.batches) {
            return Err(Failure::from_error_code(ErrorCode::KAFKA_STORAGE_ERROR, None));
        }
        if let Some((offset, why)) = self.unpacker.unreadable.first() {
            let Unpacker { topic, partition, .. } = &self.unpacker;
            tracing::warn!(topic, partition, offset, why, "an HTTP worker cannot get a record");
        }
        for (offset, message) in std::mem::take(&mut self.unpacker.unreadable) {
            let ((receipt, delivery_count), partition_id) =
                (self.label(offset), self.unpacker.partition);
            let record =
                UnreadableRecord { receipt, delivery_count, partition_id, offset, message };
            self.unreadable.push(record);
        }
        let gaps = std::mem::take(&mut self.unpacker.gaps);
        if !gaps.is_empty() {
            let QueuePoll { worker, topic, topic_id, .. } = &self.poll;
            let receipts = gaps.into_iter().map(|offset| self.receipt(offset)).collect();
            let request = worker.acknowledgement(AcknowledgeType::Gap, receipts);
            let node = worker.authorize(ApiKey::ShareAcknowledge, topic)?;
            // After a failure their locks expire, and a later call finds them again.
            node.acknowledge(self.leader, *topic_id, &request).await;
        }
        Ok(reservation)
    }

    async fn write_ready(&mut self) {
        let mut records = std::mem::take(&mut self.unpacker.ready);
        if let Some(decoder) = &mut self.decoder {
            let (encoded, mut bytes) = (std::mem::take(&mut records), 0);
            let take = |record: ShownRecord| {
                bytes += record.bytes();
                records.push_back(record);
                bytes < PAGE_BYTES
            };
            self.unpacker.ready = decoder.each(&self.poll.worker.call, encoded, take).await;
        }
        for mut record in records {
            let data = record.key.iter_mut().chain(&mut record.value);
            if self.is_binary {
                data.for_each(ShownData::make_binary);
            } else if self.decoder.is_none() {
                data.for_each(ShownData::expose_stored_bytes);
            }
            if std::mem::replace(&mut self.has_data, true) {
                self.json.push(b',');
            }
            let (receipt, delivery_count) = self.label(record.offset);
            let record = ShareRecord { receipt, delivery_count, record };
            serde_json::to_writer(&mut self.json, &record).expect("plain data");
        }
    }

    fn receipt(&self, offset: i64) -> Receipt {
        Receipt {
            topic_id: self.poll.topic_id,
            partition_index: self.current.partition_index,
            delivery_id: self.acquired.delivery_id,
            offset: Offset(offset),
        }
    }

    /// Returns the receipt and the delivery count of an offset of the current partition.
    fn label(&self, offset: i64) -> (String, i16) {
        let ranges = &self.current.ranges;
        let range = ranges.get(ranges.partition_point(|range| range.last_offset.0 < offset));
        (self.poll.worker.encode(&self.receipt(offset)), range.map_or(0, |it| it.delivery_count))
    }
}
