//! A consumer without a group. It reads all partitions from the beginning, and is periodically
//! replaced by a new one that starts shortly before the end.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::Message;
use rdkafka::topic_partition_list::{Offset as FetchOffset, TopicPartitionList};

use super::payload;
use super::settings::{ClientSettings, TOPIC};
use crate::history::operation::{
    ClientAction, Offset, OperationOutcome, PartitionKey, PolledRecord,
};
use crate::history::recorder::{ClientRecorder, HistoryRecorder};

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

/// Where a new consumer starts in each partition.
#[derive(Clone, Copy, Debug)]
pub enum Start {
    /// At offset 0.
    Beginning,
    /// This many offsets before the end, or at offset 0 if the leader does not respond.
    BeforeEnd(i64),
}

/// Reads until `is_over` is set.
pub fn run(
    settings: &ClientSettings,
    history: &HistoryRecorder,
    is_over: &AtomicBool,
) -> KafkaResult<()> {
    let mut start = Start::Beginning;
    while !is_over.load(Ordering::Relaxed) {
        let mut reader = AssignedReader::new(settings, history, start)?;
        let began = Instant::now();
        while began.elapsed() < LIFE && !is_over.load(Ordering::Relaxed) {
            if reader.poll() == PollStatus::Lost {
                break;
            }
        }
        start = Start::BeforeEnd(BEHIND);
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PollStatus {
    /// The consumer can continue, with or without new records.
    Fine,
    /// The consumer's next offset does not exist.
    Lost,
}

/// A consumer with the recorder of its operations.
struct AssignedReader {
    consumer: BaseConsumer,
    recorder: ClientRecorder,
}

impl AssignedReader {
    fn new(
        settings: &ClientSettings,
        history: &HistoryRecorder,
        start: Start,
    ) -> KafkaResult<Self> {
        let mut recorder = history.client_recorder();
        let consumer = assigned(settings, "nemesis-reader", start)?;
        let invoked = recorder.invoke();
        let keys = (0..settings.partitions).map(PartitionKey).collect();
        recorder.complete(invoked, OperationOutcome::Ok, ClientAction::Assign(keys));
        Ok(Self { consumer, recorder })
    }

    fn poll(&mut self) -> PollStatus {
        let invoked = self.recorder.invoke();
        let gathered = gather(&self.consumer, || false);
        if !gathered.records.is_empty() {
            self.recorder.complete(
                invoked,
                OperationOutcome::Ok,
                ClientAction::Poll(gathered.records),
            );
        }
        if gathered.is_lost { PollStatus::Lost } else { PollStatus::Fine }
    }
}

pub fn assigned(settings: &ClientSettings, group: &str, start: Start) -> KafkaResult<BaseConsumer> {
    let consumer: BaseConsumer = settings.consumer(group).create()?;
    let mut list = TopicPartitionList::new();
    for partition in 0..settings.partitions {
        let partition = i32::try_from(partition).unwrap_or(0);
        // Avoid logical offsets: librdkafka may resolve one twice around a leader change and seek
        // again when the second response arrives, which looks like a log that went backwards.
        let offset = match start {
            Start::Beginning => 0,
            Start::BeforeEnd(count) => consumer
                .fetch_watermarks(TOPIC, partition, END_OFFSET_TIMEOUT)
                .map_or(0, |(first, end)| first.max(end - count)),
        };
        list.add_partition_offset(TOPIC, partition, FetchOffset::Offset(offset))?;
    }
    consumer.assign(&list)?;
    Ok(consumer)
}

#[derive(Debug, Default)]
pub struct PollBatch {
    pub records: Vec<PolledRecord>,
    /// Whether the next offset does not exist.
    pub is_lost: bool,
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
