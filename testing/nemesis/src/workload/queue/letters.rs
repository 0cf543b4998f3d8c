//! Reads the dead letters.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::{BorrowedMessage, Headers, Message};
use rdkafka::topic_partition_list::{Offset as Start, TopicPartitionList};

use super::LETTERS;
use crate::history::operation::{Offset, PartitionKey};
use crate::history::queue::DeadLetter;
use crate::workload::settings::{ClientSettings, TOPIC};

/// How long the client waits for the next dead letter.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Reads all dead letters for the topic's records, in order.
///
/// # Errors
/// When the client cannot be created, or a dead letter does not identify its original record.
pub fn read(settings: &ClientSettings) -> Result<Vec<DeadLetter>, String> {
    let consumer = consumer(settings).map_err(|error| error.to_string())?;
    let mut letters = Vec::new();
    let mut received = Instant::now();
    while received.elapsed() < TIMEOUT {
        match consumer.poll(Duration::from_millis(100)) {
            Some(Ok(message)) => {
                letters.push(letter(&message)?);
                received = Instant::now();
            }
            Some(Err(KafkaError::PartitionEOF(_))) => return Ok(letters),
            // The client retries after all other errors.
            Some(Err(_)) | None => {}
        }
    }
    Err("the dead letters cannot be read to the end".to_owned())
}

fn consumer(settings: &ClientSettings) -> KafkaResult<BaseConsumer> {
    let consumer: BaseConsumer =
        settings.consumer("nemesis-letters").set("enable.partition.eof", "true").create()?;
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(LETTERS, 0, Start::Beginning)?;
    consumer.assign(&list)?;
    Ok(consumer)
}

/// Parses the original partition and offset from a dead letter's headers.
fn letter(message: &BorrowedMessage<'_>) -> Result<DeadLetter, String> {
    let texts: BTreeMap<&str, &str> = message
        .headers()
        .into_iter()
        .flat_map(Headers::iter)
        .filter_map(|header| Some((header.key, std::str::from_utf8(header.value?).ok()?)))
        .collect();
    let text = |name: &str| texts.get(format!("__dlq.errors.{name}").as_str()).copied();
    let place = || {
        let partition = text("partition")?.parse().ok()?;
        let offset = text("offset")?.parse().ok()?;
        (text("topic")? == TOPIC).then_some(DeadLetter(PartitionKey(partition), Offset(offset)))
    };
    place().ok_or_else(|| format!("a dead letter names no record: {texts:?}"))
}
