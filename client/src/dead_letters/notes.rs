//! Notes that record which dead letters were sent back, kept in a compacted topic. Unlike committed
//! offsets, they never expire.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Uuid};

use super::ranges::SentRanges;
use crate::admin::{Admin, NewTopic};
use crate::client::Client;
use crate::consumer::{ConsumedRecord, Consumer, ConsumerOptions, Isolation, Reset, Start};
use crate::error::{ClientError, Refused};
use crate::producer::NewRecord;

/// The topic that records which dead letters were sent back.
pub const NOTES_TOPIC: &str = "__milena_dead_letters";
/// The timeout of one poll, which elapses in full at the end of a topic.
const POLL: Duration = Duration::from_millis(10);

/// The offsets that were sent back, for each partition of one topic.
pub(super) type Sent = BTreeMap<PartitionIndex, SentRanges>;

/// Creates the notes topic if it does not exist.
pub(super) async fn create_topic(client: &Client) -> Result<(), ClientError> {
    if client.topic(NOTES_TOPIC, false).await.is_ok() {
        return Ok(());
    }
    let wanted = NewTopic::new(NOTES_TOPIC).partitions(1).config("cleanup.policy", "compact");
    for (_, outcome) in Admin::new(client.clone()).create_topics(&[wanted], false).await? {
        match outcome {
            Err(Refused { code: ErrorCode::TOPIC_ALREADY_EXISTS, .. }) | Ok(_) => {}
            Err(error) => return Err(error.of(format!("topic {NOTES_TOPIC}"))),
        }
    }
    // With `true`, the client waits until all brokers know it.
    client.topic(NOTES_TOPIC, true).await.map(drop)
}

/// Reads the notes for a topic. The topic id distinguishes it from an earlier topic of the same
/// name.
pub(super) async fn read(
    client: &Client,
    options: &ConsumerOptions,
    topic: Uuid,
) -> Result<Sent, ClientError> {
    let mut sent = Sent::new();
    let notes = match client.topic(NOTES_TOPIC, false).await {
        Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
            return Ok(sent);
        }
        notes => notes?,
    };
    let partitions = notes.partitions.iter().map(|one| (one.index, Start::Beginning));
    read_to_end(client, options, NOTES_TOPIC, partitions, |record| {
        let key = record.key.as_deref().and_then(|key| std::str::from_utf8(key).ok());
        let value = record.value.as_deref().and_then(|value| std::str::from_utf8(value).ok());
        let place = key.and_then(|key| key.rsplit_once(' '));
        if let (Some((id, partition)), Some(text)) = (place, value)
            && id == topic.to_string()
            && let Ok(partition) = partition.parse()
        {
            sent.insert(PartitionIndex(partition), SentRanges::of_text(text));
        }
        true
    })
    .await?;
    Ok(sent)
}

/// Builds the record that notes which offsets of a partition were sent back.
pub(super) fn note(topic: Uuid, partition: PartitionIndex, sent: &SentRanges) -> NewRecord {
    NewRecord::new(NOTES_TOPIC).key(format!("{topic} {partition}")).value(sent.to_text())
}

/// The options for reading notes and dead letters.
pub(super) fn consumer_options() -> ConsumerOptions {
    ConsumerOptions {
        isolation: Isolation::ReadCommitted,
        reset: Reset::Beginning,
        max_wait: POLL,
        ..ConsumerOptions::default()
    }
}

/// Passes the committed records of a topic to `take`, until it returns false or the end is reached.
pub(super) async fn read_to_end(
    client: &Client,
    options: &ConsumerOptions,
    topic: &str,
    partitions: impl Iterator<Item = (PartitionIndex, Start)>,
    mut take: impl FnMut(ConsumedRecord) -> bool,
) -> Result<(), ClientError> {
    let mut consumer = Consumer::new(client, options.clone());
    for (partition, start) in partitions {
        consumer.assign(topic, partition, start);
    }
    loop {
        let records = consumer.poll(POLL).await?;
        for record in records {
            if !take(record) {
                return Ok(());
            }
        }
        if consumer.confirm_end().await? {
            return Ok(());
        }
    }
}
