//! Writes copies of acquired records to the target of their topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use milena_client::error::ClientError;
use milena_client::producer::{Delivered, NewRecord, Producer, ProducerOptions};
use milena_cluster::metadata::image::MetadataImage;
use milena_coordinators::share::schedule_route::ScheduleTarget;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::partition::TopicIdPartition;
use milena_protocol::record::record::is_instruction;
use milena_protocol::record::{Batch, Compression};
use milena_replication::peers::{BrokerConnectionPool, BrokerConnector};
use milena_replication::replicas::replica_syncs::sync_in_sync_replicas;
use milena_runtime::metadata::MetadataCache;
use tokio::sync::Mutex;

use super::copies::{CopiedRecord, CopyBudget, CopyRequest, RecordCopy};
use super::partition::AcquiredRecords;

/// How long a copy is retried before its record is released.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(15);

/// The records that were not copied, each with the reason.
pub(super) type FailedCopies = BTreeMap<Offset, String>;

pub(super) struct ScheduleWriter {
    network: BrokerConnector,
    metadata: Arc<MetadataCache>,
    brokers: BrokerConnectionPool,
    /// Each target has its own producers, so that an unavailable one delays no other.
    producers: Mutex<Vec<(ScheduleTarget, Compression, Weak<Producer>)>>,
}

impl ScheduleWriter {
    pub(super) fn new(network: BrokerConnector, metadata: Arc<MetadataCache>) -> Self {
        let brokers = BrokerConnectionPool::new(network.clone());
        Self { network, metadata, brokers, producers: Mutex::default() }
    }

    /// Copies the records in order. `used` keeps the producers connected for the next call.
    /// `is_retry` says that an earlier copy has failed.
    pub(super) async fn copy(
        &self,
        target: &ScheduleTarget,
        (acquired, is_retry): (&AcquiredRecords, bool),
        budget: &CopyBudget,
        used: &mut Vec<Arc<Producer>>,
    ) -> FailedCopies {
        let offsets = acquired.ranges.iter().flat_map(|range| range.first.0..=range.last.0);
        let offsets: Vec<Offset> = offsets.map(Offset).collect();
        let all_failed = |why: String| offsets.iter().map(|it| (*it, why.clone())).collect();
        let batches = match verified_batches(&acquired.records) {
            Ok(batches) => batches,
            Err(why) => return all_failed(why),
        };
        // A record may fit into the target only if it is compressed again.
        let mut codecs = batches.iter().filter_map(|batch| batch.attributes().codec());
        let codec = codecs.find(|codec| *codec != Compression::None).unwrap_or_default();
        let producer = match self.producer(target, codec).await {
            Ok(producer) => producer,
            Err(error) => return all_failed(error.to_string()),
        };
        if !used.iter().any(|known| Arc::ptr_eq(known, &producer)) {
            used.push(Arc::clone(&producer));
        }
        let mut round = CopyRound {
            producer: &producer,
            budget,
            view: &acquired.records,
            is_retry,
            topic: target.topic.as_str().into(),
            failed: FailedCopies::new(),
            rejected: Vec::new(),
            outage: None,
            written: BTreeSet::new(),
        };
        let before = self.metadata.image_owned();
        round.send(&offsets, false).await;
        // A broker rejects a whole batch for one record, so each gets a batch of its own.
        let mut rejected = std::mem::take(&mut round.rejected);
        rejected.sort();
        round.send(&rejected, true).await;
        match self.sync(&before, target, &round.written).await {
            Ok(()) => round.failed,
            Err(why) => all_failed(why),
        }
    }

    /// Syncs the copies that were written since `before`. A power cut could otherwise take them,
    /// and leave their records accepted.
    async fn sync(
        &self,
        before: &MetadataImage,
        target: &ScheduleTarget,
        written: &BTreeSet<PartitionIndex>,
    ) -> Result<(), String> {
        let (image, mut partitions) = (self.metadata.image_owned(), Vec::new());
        for index in written.iter().copied() {
            let epoch = |it: &MetadataImage| Some(it.partition(target.id, index)?.leader_epoch);
            if epoch(before) != epoch(&image) {
                return Err("the target's leader changed before the copy was synced".to_owned());
            }
            partitions.push(TopicIdPartition::new(target.id, index));
        }
        sync_in_sync_replicas(&self.brokers, &image, &partitions, Duration::ZERO).await
    }

    async fn producer(
        &self,
        target: &ScheduleTarget,
        compression: Compression,
    ) -> Result<Arc<Producer>, ClientError> {
        let mut producers = self.producers.lock().await;
        let mut same = producers.iter().filter(|it| it.0 == *target && it.1 == compression);
        if let Some(known) = same.find_map(|(.., producer)| producer.upgrade()) {
            return Ok(known);
        }
        let options = ProducerOptions {
            compression,
            linger: Duration::from_millis(1),
            delivery_timeout: DELIVERY_TIMEOUT,
            create_topics: false,
            ..ProducerOptions::default()
        };
        let client = self.network.client().await?;
        let producer = Arc::new(Producer::new(client, options).without_size_limit());
        producers.retain(|(.., producer)| producer.strong_count() > 0);
        producers.push((target.clone(), compression, Arc::downgrade(&producer)));
        Ok(producer)
    }
}

struct CopyRound<'a> {
    producer: &'a Producer,
    budget: &'a CopyBudget,
    view: &'a [u8],
    is_retry: bool,
    topic: Arc<str>,
    failed: FailedCopies,
    /// The failed records whose batch the target has rejected for its contents.
    rejected: Vec<Offset>,
    /// An error that the remaining records would wait for too.
    outage: Option<String>,
    written: BTreeSet<PartitionIndex>,
}

impl CopyRound<'_> {
    /// Sends the records at these sorted offsets. An offset without a record needs no copy.
    async fn send(&mut self, mut offsets: &[Offset], is_one_by_one: bool) {
        while !offsets.is_empty() {
            if let Some(why) = &self.outage {
                self.failed.extend(offsets.iter().map(|offset| (*offset, why.clone())));
                return;
            }
            let spans: Vec<_> = offsets.iter().map(|offset| *offset..offset.plus(1)).collect();
            let request = CopyRequest {
                view: self.view,
                spans: &spans,
                has_contents: true,
                header_name: Some(kept_header_name),
                is_retry: std::mem::take(&mut self.is_retry),
            };
            let budget = self.budget;
            let mut step = budget.read(request).await;
            self.write(std::mem::take(&mut step.records), is_one_by_one).await;
            let Some(end) = step.end else { return };
            offsets = &offsets[offsets.partition_point(|offset| *offset < end)..];
        }
    }

    /// The copies get the current time, so that the wait does not count towards the target's
    /// retention.
    async fn write(&mut self, records: Vec<CopiedRecord>, is_one_by_one: bool) {
        let mut in_flight = Vec::new();
        for CopiedRecord { offset, copy } in records {
            let RecordCopy { key, value, headers, .. } = match self.outage.clone().map_or(copy, Err)
            {
                Ok(copy) => copy,
                Err(why) => {
                    self.failed.insert(offset, why);
                    continue;
                }
            };
            let mut record = NewRecord::new(Arc::clone(&self.topic));
            (record.key, record.value, record.headers) = (key, value, headers);
            match self.producer.send(record).await {
                Ok(delivery) if is_one_by_one => self.note(offset, delivery.wait().await),
                Ok(delivery) => in_flight.push((offset, delivery)),
                Err(error) => self.note(offset, Err(error)),
            }
        }
        for (offset, delivery) in in_flight {
            self.note(offset, delivery.wait().await);
        }
    }

    fn note(&mut self, offset: Offset, outcome: Result<Delivered, ClientError>) {
        let error = match outcome {
            Ok(delivered) => {
                self.written.insert(delivered.partition);
                self.failed.remove(&offset);
                return;
            }
            Err(error) => error,
        };
        if error.is_about_records() {
            self.rejected.push(offset);
        } else if !matches!(error, ClientError::Unwritable { .. }) {
            self.outage = Some(error.to_string());
        }
        self.failed.insert(offset, error.to_string());
    }
}

/// Splits acquired bytes into batches. A copy gets a new checksum, which must not cover damage.
fn verified_batches(mut rest: &[u8]) -> Result<Vec<Batch<'_>>, String> {
    let mut batches = Vec::new();
    while !rest.is_empty() {
        let parsed = Batch::parse(rest).and_then(|it| it.0.verify_crc().map(|()| it));
        let (batch, next) = parsed.map_err(|error| format!("the log cannot be read: {error}"))?;
        batches.push(batch);
        rest = next;
    }
    Ok(batches)
}

/// The target would reject the source's offset, and a time that is ahead of its clock.
fn kept_header_name(name: &str) -> Option<String> {
    (!is_instruction(name.as_bytes())).then(|| name.to_owned())
}
