//! The final read: a new client reads every partition from the beginning to the end.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::topic_partition_list::{Offset as Start, TopicPartitionList};

use super::consumer::record;
use super::settings::{ClientSettings, TOPIC};
use crate::history::operation::{ClientAction, OperationOutcome, PartitionKey};
use crate::history::recorder::HistoryRecorder;

/// How long the client waits for the next record.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of records per history operation.
const MAX_RECORDS: usize = 10_000;

/// Reads all partitions; returns whether it reached the end of each.
pub fn run(settings: &ClientSettings, history: &HistoryRecorder) -> KafkaResult<bool> {
    let mut recorder = history.client_recorder();
    let consumer: BaseConsumer =
        settings.consumer("nemesis-final").set("enable.partition.eof", "true").create()?;
    let mut list = TopicPartitionList::new();
    for partition in (0..).take(settings.partitions as usize) {
        list.add_partition_offset(TOPIC, partition, Start::Beginning)?;
    }
    consumer.assign(&list)?;
    let invoked = recorder.invoke();
    let keys = (0..settings.partitions).map(PartitionKey).collect();
    recorder.complete(invoked, OperationOutcome::Ok, ClientAction::Assign(keys));

    let mut at_end = BTreeSet::new();
    let mut records = Vec::new();
    let mut received = Instant::now();
    while at_end.len() < settings.partitions as usize && received.elapsed() < TIMEOUT {
        match consumer.poll(Duration::from_millis(100)) {
            Some(Ok(message)) => {
                records.push(record(&message));
                received = Instant::now();
            }
            Some(Err(KafkaError::PartitionEOF(partition))) => {
                at_end.insert(partition);
            }
            // The client retries after all other errors.
            Some(Err(_)) | None => {}
        }
        if records.len() >= MAX_RECORDS {
            let invoked = recorder.invoke();
            recorder.complete(
                invoked,
                OperationOutcome::Ok,
                ClientAction::Poll(std::mem::take(&mut records)),
            );
        }
    }
    let invoked = recorder.invoke();
    recorder.complete(invoked, OperationOutcome::Ok, ClientAction::Poll(records));
    Ok(at_end.len() == settings.partitions as usize)
}
