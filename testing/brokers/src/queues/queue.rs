//! A topic of one partition with delivery times, and a key-ordered share group of the same name.

use std::time::Duration;

use milena_client::admin::{Admin, ConfigChange, NewTopic};
use milena_client::client::Client;
use milena_client::consumer::{ConsumedRecord, Consumer, ConsumerOptions, Isolation, Start};
use milena_client::error::ClientError;
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_client::share::{ShareConsumer, ShareOptions};
use milena_protocol::ids::{Offset, PartitionIndex};
use tokio::time::sleep;

use crate::progress::REST;

pub(super) const PARTITION: PartitionIndex = PartitionIndex(0);
const DELIVER_AT: &str = "milena.deliver.at";
/// The clocks of two hosts differ by up to one tick of the simulation.
pub(super) const CLOCK_SKEW_MS: u64 = 10;

pub(crate) struct Queue {
    pub(crate) client: Client,
    pub(crate) name: String,
}

impl Queue {
    /// Creates the topic, and any target topic, and configures the group.
    pub(crate) async fn create(&self, target: Option<&str>) -> turmoil::Result {
        let mut topic = NewTopic::new(&self.name).config("milena.schedule.max.ms", "86400000");
        if let Some(target) = target {
            topic = topic.config("milena.schedule.target", target);
        }
        for topic in target.map(NewTopic::new).into_iter().chain([topic]) {
            let created =
                self.admin().create_topics(&[topic.partitions(1)], false).await?.remove(0);
            created.1.map_err(|error| format!("{} is not created: {error:?}", self.name))?;
        }
        self.configure("share.auto.offset.reset", "earliest").await?;
        self.configure("share.isolation.level", "read_committed").await?;
        self.configure("milena.share.ordering", "key").await?;
        // The other nodes learn of the settings.
        sleep(REST).await;
        Ok(())
    }

    pub(super) fn admin(&self) -> Admin {
        Admin::new(self.client.clone())
    }

    /// Changes a setting of the group.
    pub(super) async fn configure(&self, key: &str, value: &str) -> Result<(), ClientError> {
        let changes = [ConfigChange::Set(key.to_owned(), value.to_owned())];
        self.admin().alter_group_configs(&self.name, &changes).await
    }

    /// The value begins with the delivery time, so that the checks need no header.
    pub(super) fn record(&self, key: Option<&str>, due_at: Option<u64>, text: &str) -> NewRecord {
        let value = format!("{} {text}", due_at.unwrap_or(0));
        let mut record = NewRecord::new(self.name.as_str()).partition(PARTITION).value(value);
        if let Some(key) = key {
            record = record.key(key.to_owned());
        }
        match due_at {
            Some(due_at) => record.header(DELIVER_AT, due_at.to_string()),
            None => record,
        }
    }

    /// Appends a record, and waits until it is committed.
    pub(crate) async fn write(&self, key: &str, due_at: Option<u64>) -> Result<(), ClientError> {
        let producer = Producer::new(self.client.clone(), ProducerOptions::default());
        producer.send(self.record(Some(key), due_at, "")).await?.wait().await.map(drop)
    }

    /// Adds a member whose fetches wait for up to `max_wait`.
    pub(crate) fn join(&self, max_wait: Duration) -> ShareConsumer {
        let options = ShareOptions { max_wait, ..ShareOptions::new(&self.name) };
        ShareConsumer::join(&self.client, [self.name.as_str()], options)
    }

    /// Returns a consumer without a group for the committed records of a topic.
    fn reader(&self, topic: &str) -> Consumer {
        let options = ConsumerOptions { isolation: Isolation::ReadCommitted, ..Default::default() };
        let mut consumer = Consumer::new(&self.client, options);
        consumer.assign(topic, PARTITION, Start::Offset(Offset::ZERO));
        consumer
    }

    pub(crate) async fn read_all(&self, topic: &str) -> Result<Vec<ConsumedRecord>, ClientError> {
        let (mut consumer, mut records) = (self.reader(topic), Vec::new());
        while !consumer.is_at_end() {
            records.extend(consumer.poll(REST).await?);
        }
        Ok(records)
    }
}

/// Checks a record that has just arrived.
pub(crate) fn check_not_early(record: &ConsumedRecord) -> Result<(), String> {
    let value = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
    let due_at = value.split_once(' ').and_then(|(due_at, _)| due_at.parse::<u64>().ok());
    let due_at = due_at.ok_or_else(|| format!("content: {record:?} was never written"))?;
    match due_at.saturating_sub(wall_ms()) {
        0..=CLOCK_SKEW_MS => Ok(()),
        early => Err(format!("time: {} of {} is {early} ms early", record.offset, record.topic)),
    }
}

/// The simulated time in milliseconds since the Unix epoch.
pub(crate) fn wall_ms() -> u64 {
    turmoil::since_epoch().unwrap_or_default().as_millis() as u64
}

/// The settings that share groups need in a cluster of this size.
pub(crate) fn broker_settings(nodes: usize) -> Vec<String> {
    vec![
        "share.coordinator.state.topic.num.partitions=2".to_owned(),
        format!("share.coordinator.state.topic.replication.factor={nodes}"),
        format!("share.coordinator.state.topic.min.isr={}", nodes.min(2)),
        "group.share.min.record.lock.duration.ms=1000".to_owned(),
        "group.share.max.delivery.count.limit=25".to_owned(),
    ]
}
