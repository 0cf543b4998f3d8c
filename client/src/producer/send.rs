//! The producer as applications use it: send, flush and close.

use std::sync::{Arc, Mutex};

use milena_protocol::api::ApiKey;
use milena_protocol::ids::PartitionIndex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::AbortHandle;

use super::delivery::Delivery;
use super::options::{Acks, ProducerOptions};
use super::partitioner::{self, StickyPartitioner, partition_of_key};
use super::record::NewRecord;
use super::shared::ProducerShared;
use super::statistics::ProducerStatistics;
use super::{lane, sender};
use crate::client::Client;
use crate::error::ClientError;
use crate::metadata::Topic;

/// Writes records. Dropping it discards records that are not acknowledged yet, and logs an error;
/// [`Producer::close`] waits for them.
///
/// # Examples
///
/// ```no_run
/// # use milena_client::client::Client;
/// use milena_client::producer::{NewRecord, Producer, ProducerOptions};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let producer = Producer::new(client.clone(), ProducerOptions::default());
/// let delivery = producer.send(NewRecord::new("orders").key("ann").value("tea")).await?;
/// println!("written at offset {}", delivery.await?.offset);
///
/// // For many records, check once at the end.
/// for drink in ["coffee", "juice"] {
///     producer.send(NewRecord::new("orders").value(drink)).await?;
/// }
/// producer.close().await?;
///
/// // With a transactional id, a producer can write to several topics atomically.
/// let transactional_id = Some("checkout-1".to_owned());
/// let options = ProducerOptions { transactional_id, ..ProducerOptions::default() };
/// let producer = Producer::new(client, options);
/// producer.init_transactions().await?;
/// producer.begin_transaction()?;
/// producer.send(NewRecord::new("orders").value("tea")).await?;
/// producer.send(NewRecord::new("payments").value("2.50")).await?;
/// producer.commit_transaction().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Producer {
    pub(super) shared: Arc<ProducerShared>,
    sticky: Mutex<StickyPartitioner>,
    sender: AbortHandle,
    has_size_limit: bool,
}

impl Producer {
    /// Creates a producer with connections of its own. Must be called on a tokio runtime.
    pub fn new(client: Client, mut options: ProducerOptions) -> Self {
        if options.transactional_id.is_some() {
            (options.acks, options.idempotence) = (Acks::All, true);
        }
        let shared = Arc::new(ProducerShared {
            client: client.apart(),
            memory: Arc::new(Semaphore::new(options.buffer_bytes)),
            options,
            lanes: Mutex::default(),
            wake: Notify::new(),
            transaction: Mutex::default(),
            adding: Arc::default(),
            coordinators: Arc::default(),
        });
        let sender = crate::tasks::spawn(sender::run(Arc::clone(&shared))).abort_handle();
        Self { shared, sticky: Mutex::default(), sender, has_size_limit: true }
    }

    /// Leaves it to the broker to reject large records. A record above `max_request_bytes` then
    /// gets a request of its own, and one above `buffer_bytes` waits for the whole buffer. Use this
    /// to pass on records that others have written.
    #[must_use]
    pub fn without_size_limit(mut self) -> Self {
        self.has_size_limit = false;
        self
    }

    /// Returns the client that holds this producer's connections and metadata.
    pub fn client(&self) -> &Client {
        &self.shared.client
    }

    /// Queues a record. Waits while the topic's metadata is missing or the producer's memory is
    /// full, but not for the acknowledgement. For that, await the [`Delivery`] or call
    /// [`Producer::flush`].
    ///
    /// # Errors
    /// When the topic does not appear or lacks the partition, the record is too large, or a
    /// transactional producer has no open transaction.
    pub async fn send(&self, record: NewRecord) -> Result<Delivery, ClientError> {
        let options = &self.shared.options;
        let cost = record.cost();
        self.check_size("a record", cost)?;
        let topic = self.shared.client.topic(&record.topic, options.create_topics).await?;
        let count = topic.partitions.len();
        let partition = match (record.partition, record.key.as_deref()) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partition_of_key(key, count),
            (None, None) => partitioner::lock(&self.sticky).choose(&topic, cost, options),
        };
        let permit = self.reserve(&topic, partition, cost).await?;
        let (delivery, wake) =
            lane::lock(&self.shared.lanes).append(&topic, partition, &record, permit, options)?;
        if wake {
            self.shared.wake.notify_one();
        }
        Ok(delivery)
    }

    pub(super) fn check_size(&self, what: &str, cost: usize) -> Result<(), ClientError> {
        let options = &self.shared.options;
        let limit = options.max_request_bytes.min(options.buffer_bytes);
        if cost <= limit || !self.has_size_limit {
            return Ok(());
        }
        Err(ClientError::Unwritable {
            api: ApiKey::Produce,
            why: format!("{what} of {cost} bytes exceeds the maximum request size ({limit} bytes)"),
        })
    }

    /// Waits for `cost` bytes of memory, and checks that the partition can be written to now.
    pub(super) async fn reserve(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        cost: usize,
    ) -> Result<OwnedSemaphorePermit, ClientError> {
        let count = topic.partitions.len();
        if usize::try_from(partition.0).map_or(true, |index| index >= count) {
            let topic = topic.name.to_string();
            return Err(ClientError::NoSuchPartition { topic, partition, count });
        }
        let cost = cost.min(self.shared.options.buffer_bytes);
        let permit = Arc::clone(&self.shared.memory).acquire_many_owned(cost as u32);
        let permit = permit.await.map_err(|_| ClientError::Closed)?;
        if self.shared.is_transactional() {
            self.shared.transaction().take()?;
        }
        Ok(permit)
    }

    /// Sends all queued records now, and waits until each record queued before this call is
    /// acknowledged or given up. Dropping the future loses no records: batches linger again.
    ///
    /// # Errors
    /// The error of a record that was given up since the last flush or the end of the last
    /// transaction, whether or not its delivery was awaited. If tasks share the producer, the
    /// next flush of the task that sent the record returns it too.
    pub async fn flush(&self) -> Result<(), ClientError> {
        let earlier_reports = lane::lock(&self.shared.lanes).reports();
        // The queues do not learn of a batch whose task was cancelled with its runtime.
        let awaited = self.settle_queued().await;
        let failure = lane::lock(&self.shared.lanes).report_failure(earlier_reports);
        failure.or(awaited).map_or(Ok(()), Err)
    }

    /// Flushes, and returns the error of a record that failed meanwhile.
    pub(super) async fn settle_queued(&self) -> Option<ClientError> {
        let waiting = lane::lock(&self.shared.lanes).begin_flush();
        let _flushing = FlushGuard(&self.shared);
        self.shared.wake.notify_one();
        let mut failure = None;
        for outcome in waiting {
            failure = failure.or(outcome.wait_settled().await);
        }
        failure
    }

    /// Flushes and closes the producer, and checks that no record has failed. It does not commit an
    /// open transaction.
    ///
    /// # Errors
    /// As [`Producer::flush`].
    pub async fn close(self) -> Result<(), ClientError> {
        self.flush().await
    }

    /// Returns the counters of this producer.
    pub fn statistics(&self) -> ProducerStatistics {
        let free_bytes = self.shared.memory.available_permits();
        let buffered_bytes = self.shared.options.buffer_bytes.saturating_sub(free_bytes);
        ProducerStatistics { buffered_bytes, ..lane::lock(&self.shared.lanes).statistics() }
    }
}

/// Ends the flush when its future completes or is dropped.
struct FlushGuard<'a>(&'a ProducerShared);

impl Drop for FlushGuard<'_> {
    fn drop(&mut self) {
        lane::lock(&self.0.lanes).end_flush();
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.sender.abort();
        self.shared.memory.close();
        lane::lock(&self.shared.lanes).abandon();
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::Uuid;

    use super::*;
    use crate::client::ClientOptions;

    /// A flush that is dropped, for example by a timeout, must not keep later batches from
    /// lingering.
    #[tokio::test]
    async fn a_flush_that_is_dropped_is_over() {
        let client = Client::unconnected(ClientOptions::new("127.0.0.1:1"));
        let producer = Producer::new(client, ProducerOptions::default());
        let shared = &producer.shared;
        let name = Arc::from("t");
        let topic = Topic { name, id: Uuid::ZERO, is_internal: false, partitions: Vec::new() };
        let permit = Arc::clone(&shared.memory).try_acquire_many_owned(100).unwrap();
        let record = NewRecord::new("t");
        let _delivery = lane::lock(&shared.lanes)
            .append(&topic, PartitionIndex(0), &record, permit, &shared.options)
            .unwrap();
        tokio::select! {
            biased;
            _ = producer.flush() => panic!("no broker can have acknowledged the record"),
            () = std::future::ready(()) => {}
        }
        assert!(!lane::lock(&shared.lanes).is_flushing());
    }
}
