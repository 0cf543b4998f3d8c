//! Share group workloads, which use the client library's share consumer.

use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::{Admin, ConfigChange};
use milena_client::client::Client;
use milena_client::producer::{Producer, ProducerOptions};
use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions, SharedRecord};
use milena_runtime::system::entropy::new_uuid;
use tokio::time::Instant;

use super::records::RecordSource;

/// The size of a record's value, in bytes.
pub const QUEUED_RECORD_BYTES: usize = 1024;
/// The number of records produced before a group consumes them.
const QUEUED_RECORDS: usize = 400_000;
/// How long a consumer waits for the next record.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How many times a record is released. It is then accepted, before it reaches the delivery limit.
const RELEASES: i16 = 4;

/// A share group on a topic.
pub struct PreparedQueue {
    client: Client,
    topic: String,
    producer: Producer,
    records: RecordSource,
    group: String,
    consumers: Vec<ShareConsumer>,
    /// The index of the consumer that received the latest records, which are in `held`.
    holder: usize,
    held: Vec<SharedRecord>,
    released_at: Option<Instant>,
}

impl PreparedQueue {
    /// Produces records for groups that start later.
    pub async fn new(client: &Client, topic: &str, records: usize) -> Result<Self, ClientError> {
        let producer = Producer::new(client.clone(), ProducerOptions::default());
        let mut queue = Self {
            client: client.clone(),
            topic: topic.to_owned(),
            producer,
            records: RecordSource::new(topic, QUEUED_RECORD_BYTES),
            // Use a unique name, since groups from earlier rounds still exist.
            group: format!("{topic}-{}", new_uuid()),
            consumers: Vec::new(),
            holder: 0,
            held: Vec::new(),
            released_at: None,
        };
        let mut last = None;
        for _ in 0..records {
            last = Some(queue.producer.send(queue.records.next_record()).await?);
        }
        if let Some(last) = last {
            last.wait().await?;
        }
        Ok(queue)
    }

    /// Creates a queue with many records, and one consumer that has received the first of them.
    pub async fn filled(client: &Client, topic: &str) -> Result<Self, ClientError> {
        let mut queue = Self::new(client, topic, QUEUED_RECORDS).await?;
        queue.begin_at_the_beginning(&queue.group).await?;
        let mut consumer = queue.join(&queue.group);
        while queue.held.is_empty() {
            queue.held = consumer.poll(TIMEOUT).await?;
        }
        queue.consumers.push(consumer);
        Ok(queue)
    }

    /// Creates a queue with one record, which each of two consumers has received once.
    pub async fn shared(client: &Client, topic: &str) -> Result<Self, ClientError> {
        let mut queue = Self::new(client, topic, 1).await?;
        queue.begin_at_the_beginning(&queue.group).await?;
        queue.consumers = vec![queue.join(&queue.group), queue.join(&queue.group)];
        let mut had = [false; 2];
        while had != [true; 2] {
            queue.take().await?;
            had.get_mut(queue.holder).into_iter().for_each(|had| *had = true);
            queue.release().await?;
        }
        Ok(queue)
    }

    async fn begin_at_the_beginning(&self, group: &str) -> Result<(), ClientError> {
        self.set_start(group, Some("earliest")).await
    }

    /// Sets or unsets a group's `share.auto.offset.reset`.
    async fn set_start(&self, group: &str, value: Option<&str>) -> Result<(), ClientError> {
        let key = "share.auto.offset.reset".to_owned();
        let change = match value {
            Some(value) => ConfigChange::Set(key, value.to_owned()),
            None => ConfigChange::Delete(key),
        };
        Admin::new(self.client.clone()).alter_group_configs(group, &[change]).await
    }

    /// Shuts a group down and cleans up after it.
    async fn end_group(
        &self,
        group: &str,
        consumers: Vec<ShareConsumer>,
    ) -> Result<(), ClientError> {
        for consumer in consumers {
            consumer.close().await?;
        }
        Admin::new(self.client.clone()).delete_group(group).await?;
        self.set_start(group, None).await
    }

    /// Shuts down this queue's group.
    pub async fn end(mut self) -> Result<(), ClientError> {
        let consumers = std::mem::take(&mut self.consumers);
        self.end_group(&self.group, consumers).await
    }

    fn join(&self, group: &str) -> ShareConsumer {
        ShareConsumer::join(&self.client, [&*self.topic], ShareOptions::new(group))
    }

    /// Accepts records until `end` or until none are left. Returns the number of records.
    pub async fn take_all(&mut self, end: Instant) -> Result<u64, ClientError> {
        let Some(consumer) = self.consumers.first_mut() else { return Ok(0) };
        let mut records = std::mem::take(&mut self.held);
        let mut count = 0;
        loop {
            for record in &records {
                consumer.acknowledge(record, Acknowledgement::Accept);
                count += 1;
            }
            if Instant::now() >= end || count >= QUEUED_RECORDS as u64 {
                break;
            }
            records = consumer.poll(TIMEOUT).await?;
        }
        consumer.flush().await?;
        Ok(count)
    }

    /// Waits for the record. Returns the time at which it was released, if it was.
    pub async fn take(&mut self) -> Result<Option<Instant>, ClientError> {
        let [one, other] = &mut *self.consumers else { return Err(ClientError::Closed) };
        (self.holder, self.held) = tokio::select! {
            records = one.poll(TIMEOUT) => (0, records?),
            records = other.poll(TIMEOUT) => (1, records?),
        };
        Ok(self.released_at.take())
    }

    /// Releases the record. After [`RELEASES`] releases, accepts it instead and produces another
    /// one.
    pub async fn release(&mut self) -> Result<(), ClientError> {
        for record in std::mem::take(&mut self.held) {
            let is_released = record.delivery_count <= RELEASES;
            let fate = match is_released {
                true => Acknowledgement::Release,
                false => Acknowledgement::Accept,
            };
            self.released_at = is_released.then(Instant::now);
            if let Some(consumer) = self.consumers.get_mut(self.holder) {
                consumer.acknowledge(&record, fate);
                consumer.flush().await?;
            }
            if !is_released {
                self.producer.send(self.records.next_record()).await?.wait().await?;
            }
        }
        Ok(())
    }

    /// Starts a group with one consumer and waits for its first record. Calls `note` with the start
    /// time.
    pub async fn start_group(
        &self,
        number: u64,
        note: impl FnOnce(Instant),
    ) -> Result<(), ClientError> {
        let group = format!("{}-{number}", self.group);
        self.begin_at_the_beginning(&group).await?;
        let since = Instant::now();
        let mut consumer = self.join(&group);
        while consumer.poll(TIMEOUT).await?.is_empty() {}
        note(since);
        self.end_group(&group, vec![consumer]).await
    }
}
