//! Consumers without a group.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::Message;
use rdkafka::topic_partition_list::{Offset as FetchOffset, TopicPartitionList};

use super::payload;
use super::topic::{Readers, RecordTopic};
use crate::error::RunResult;
use crate::history::operation::{
    ClientAction, Offset, OperationOutcome, PartitionKey, PolledRecord,
};
use crate::workload::threads::pause;

/// How long one client runs.
const LIFE: Duration = Duration::from_secs(30);
/// How many records before the end the next one starts.
const BEHIND: i64 = 1_000;
/// How long one poll collects records.
const POLL: Duration = Duration::from_millis(100);
/// The maximum number of records per poll.
const MAX_RECORDS: usize = 1_000;

/// How long a new consumer waits for the end offset of a partition.
const END_OFFSET_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a read to the end waits for the next record.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Follows the end of the topic, with a client that is replaced periodically.
pub fn follow(topic: &RecordTopic, is_over: &AtomicBool) -> RunResult {
    while !is_over.load(Ordering::Relaxed) {
        let consumer = near_end(topic, &topic.name, BEHIND)?;
        let (mut recorder, began) = (topic.history.client_recorder(), Instant::now());
        while began.elapsed() < LIFE && !is_over.load(Ordering::Relaxed) {
            let invoked = recorder.invoke();
            let PollBatch { records, is_lost, .. } = gather(&consumer, || false);
            if !records.is_empty() {
                recorder.complete(invoked, OperationOutcome::Ok, ClientAction::Poll(records));
            }
            if is_lost {
                break;
            }
        }
    }
    Ok(())
}

/// Catches up once per interval, so that it reads records after the faults that followed them,
/// and from the bucket if they are tiered.
pub fn read_late(
    topic: &RecordTopic,
    readers: &Readers,
    interval: Duration,
    is_over: &AtomicBool,
) -> RunResult {
    while pause(interval, is_over) {
        catch_up(topic, readers)?;
    }
    Ok(())
}

/// Reads what `readers` have not read. Returns whether it reached the end of every partition.
pub fn catch_up(topic: &RecordTopic, readers: &Readers) -> RunResult<bool> {
    let mut config = topic.settings.consumer(&topic.name);
    config.set("enable.partition.eof", "true").set("auto.offset.reset", "earliest");
    // Only an empty fetch reports the end, so one must fit between two writes.
    let consumer: BaseConsumer = config.set("fetch.wait.max.ms", "10").create()?;
    let ends = readers.ends();
    let end = |partition: i32| ends.get(&PartitionKey(partition.cast_unsigned())).copied();
    assign(&consumer, topic, |partition| end(partition).map_or(0, |offset| offset.0))?;
    let mut recorder = topic.history.client_recorder();
    let (mut at_end, mut received_at) = (BTreeSet::new(), Instant::now());
    while at_end.len() < topic.partitions as usize && received_at.elapsed() < STALL_TIMEOUT {
        let batch = gather(&consumer, || false);
        if !batch.records.is_empty() {
            received_at = Instant::now();
        }
        at_end.extend(batch.at_end);
        readers.record(&mut recorder, batch.records);
    }
    Ok(at_end.len() == topic.partitions as usize)
}

/// Creates a consumer that starts `count` offsets before the end of each partition, or at offset 0
/// if the leader does not respond.
pub fn near_end(topic: &RecordTopic, group: &str, count: i64) -> KafkaResult<BaseConsumer> {
    let consumer: BaseConsumer = topic.settings.consumer(group).create()?;
    assign(&consumer, topic, |partition| {
        let watermarks = consumer.fetch_watermarks(&topic.name, partition, END_OFFSET_TIMEOUT);
        watermarks.map_or(0, |(first, end)| first.max(end - count))
    })?;
    Ok(consumer)
}

/// Avoids logical offsets: librdkafka may resolve one twice around a leader change and seek again
/// when the second response arrives, which looks like a log that went backwards.
fn assign(
    consumer: &BaseConsumer,
    topic: &RecordTopic,
    start: impl Fn(i32) -> i64,
) -> KafkaResult<()> {
    let mut list = TopicPartitionList::new();
    for partition in 0..topic.partitions.cast_signed() {
        list.add_partition_offset(&topic.name, partition, FetchOffset::Offset(start(partition)))?;
    }
    consumer.assign(&list)
}

#[derive(Debug, Default)]
pub struct PollBatch {
    pub records: Vec<PolledRecord>,
    /// Whether the next offset does not exist.
    is_lost: bool,
    /// The partitions whose end was reached, if the consumer reports that.
    at_end: Vec<i32>,
}

/// Collects records for a while, or until `happened` returns true.
pub fn gather<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    happened: impl Fn() -> bool,
) -> PollBatch {
    let deadline = Instant::now() + POLL;
    let mut gathered = PollBatch::default();
    while gathered.records.len() < MAX_RECORDS {
        let left = deadline.saturating_duration_since(Instant::now());
        match consumer.poll(left) {
            Some(Ok(message)) => gathered.records.push(record(&message)),
            Some(Err(KafkaError::MessageConsumption(code))) if is_lost(code) => {
                gathered.is_lost = true;
                break;
            }
            Some(Err(KafkaError::PartitionEOF(partition))) => gathered.at_end.push(partition),
            // The client retries after all other errors.
            Some(Err(_)) | None => {}
        }
        if left.is_zero() || happened() {
            break;
        }
    }
    gathered
}

fn is_lost(code: rdkafka::error::RDKafkaErrorCode) -> bool {
    use rdkafka::error::RDKafkaErrorCode::{AutoOffsetReset, OffsetOutOfRange};
    matches!(code, AutoOffsetReset | OffsetOutOfRange)
}

/// Converts a message to a record of the history.
pub fn record(message: &impl Message) -> PolledRecord {
    let key = PartitionKey(u32::try_from(message.partition()).unwrap_or(u32::MAX));
    PolledRecord(key, Offset(message.offset()), payload::value(message.payload()))
}
