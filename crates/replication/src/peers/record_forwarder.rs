//! Forwards records received over HTTP to the brokers that lead their partitions. They are produced
//! as by any client: in order, without duplicates, and to the next leader after a failover.

use std::sync::Arc;
use std::time::Duration;

use milena_client::error::ClientError;
use milena_client::producer::{
    AppendAtError, Delivered, Delivery, NewRecord, Producer, ProducerOptions,
};
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::tasks;
use tokio::sync::Mutex;

use super::broker_connector::BrokerConnector;
use super::former_leaders::leave_former_leaders;

/// The delivery timeout of a record: longer than it takes to fence an unresponsive broker and elect
/// new leaders for its partitions.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum record size: the largest HTTP request body plus the record overhead.
const MAX_RECORD_BYTES: usize = 17 << 20;
/// The maximum total size of unacknowledged records. Further records wait.
const BUFFER_BYTES: usize = 2 * MAX_RECORD_BYTES;

/// Produces records to the leaders of their partitions.
#[derive(Debug)]
pub struct RecordForwarder {
    network: BrokerConnector,
    metadata: Arc<MetadataCache>,
    /// Created for the first record.
    producer: Mutex<Option<Arc<Producer>>>,
}

impl RecordForwarder {
    /// Creates a forwarder that connects on first use.
    pub fn new(network: BrokerConnector, metadata: Arc<MetadataCache>) -> Self {
        Self { network, metadata, producer: Mutex::default() }
    }

    /// Queues a record for a partition. Records of one partition are written in the order of these
    /// calls. Waits while too many bytes are unacknowledged, not for the acknowledgement itself.
    ///
    /// # Errors
    /// When no broker responds, or there is no such partition.
    pub async fn send(&self, record: NewRecord) -> Result<Delivery, ClientError> {
        let producer = self.producer().await?;
        match producer.send(record.clone()).await {
            // The topic may have gained partitions since the producer read its metadata.
            Err(ClientError::NoSuchPartition { .. }) => {
                self.retire(producer).await;
                self.producer().await?.send(record).await
            }
            outcome => outcome,
        }
    }

    /// Appends records as [`Producer::append_at`] does, and waits for the acknowledgement.
    pub async fn append_at(
        &self,
        partition: PartitionIndex,
        expected: Offset,
        records: Vec<NewRecord>,
    ) -> Result<Delivered, AppendAtError> {
        let producer = self.producer().await?;
        match producer.append_at(partition, expected, records.clone()).await {
            Err(AppendAtError::Client(ClientError::NoSuchPartition { .. })) => {
                self.retire(producer).await;
                self.producer().await?.append_at(partition, expected, records).await
            }
            outcome => outcome,
        }
    }

    async fn producer(&self) -> Result<Arc<Producer>, ClientError> {
        let mut producer = self.producer.lock().await;
        if let Some(known) = producer.as_ref() {
            return Ok(Arc::clone(known));
        }
        let options = ProducerOptions {
            linger: Duration::ZERO,
            // One record per batch, so that a rejection affects only the offending record.
            batch_bytes: 1,
            max_request_bytes: MAX_RECORD_BYTES,
            buffer_bytes: BUFFER_BYTES,
            delivery_timeout: DELIVERY_TIMEOUT,
            create_topics: false,
            ..ProducerOptions::default()
        };
        let made = Arc::new(Producer::new(self.network.client().await?, options));
        tasks::spawn(leave_former_leaders(
            Arc::clone(&self.metadata),
            made.client().clone(),
            Arc::downgrade(&made),
        ));
        *producer = Some(Arc::clone(&made));
        Ok(made)
    }

    /// Replaces the producer for the next record. The old one still delivers what it holds.
    async fn retire(&self, old: Arc<Producer>) {
        self.producer.lock().await.take_if(|known| Arc::ptr_eq(known, &old));
        tasks::spawn(async move { old.flush().await });
    }
}
