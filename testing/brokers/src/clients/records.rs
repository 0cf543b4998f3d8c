//! The writers and readers of the main topic.

use std::time::Duration;

use milena_client::consumer::{Consumer, ConsumerOptions, Isolation, Reset, Start};
use milena_client::error::ClientError;
use milena_client::producer::{Acks, NewRecord, Producer, ProducerOptions};
use milena_protocol::ids::{Offset, PartitionIndex};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::bootstrap::connect;
use crate::history::{PartitionNumber, RecordId, RunHistory};
use crate::layout::{PARTITIONS, TOPIC};
use crate::planted::PlantedBug;
use crate::progress::{REST, RunPhase, RunProgress};

/// The maximum number of in-flight records per writer.
const MAX_IN_FLIGHT: usize = 32;
/// The interval between a writer's records.
const PACE: Duration = Duration::from_millis(30);
/// How long a record is retried.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);
/// The number of empty half-second polls after which a reader assumes that it has read everything.
pub(super) const MAX_EMPTY_POLLS: u32 = 10;

/// Produces at a steady rate until the faults end, and records the outcome of each record.
pub async fn write(
    writer: usize,
    bug: Option<PlantedBug>,
    progress: RunProgress,
    history: RunHistory,
) -> turmoil::Result {
    progress.wait_for(RunPhase::Faulty).await;
    let producer = Producer::new(
        connect().await,
        ProducerOptions {
            acks: if bug == Some(PlantedBug::AcknowledgedByLeader) {
                Acks::Leader
            } else {
                Acks::All
            },
            idempotence: bug != Some(PlantedBug::RetriesWithoutSequences),
            delivery_timeout: DELIVERY_TIMEOUT,
            request_timeout: Duration::from_secs(3),
            ..ProducerOptions::default()
        },
    );
    let room = std::sync::Arc::new(Semaphore::new(MAX_IN_FLIGHT));
    let mut number = 0;
    while progress.phase() == RunPhase::Faulty {
        let place = room.clone().acquire_owned().await?;
        let written = RecordId { writer, number };
        let partition = (number / 4 % PARTITIONS as u64) as i32;
        number += 1;
        let record = NewRecord::new(TOPIC)
            .partition(PartitionIndex(partition))
            .value(written.value().into_bytes());
        history.sent(written, partition);
        match producer.send(record).await {
            Ok(delivery) => {
                let history = history.clone();
                tokio::task::spawn_local(async move {
                    match delivery.wait().await {
                        Ok(at) => history.acknowledged(written, at.partition.0, at.offset.0),
                        Err(error) => note_abandoned(&history, written, &error),
                    }
                    drop(place);
                });
            }
            Err(error) => note_abandoned(&history, written, &error),
        }
        sleep(PACE).await;
    }
    let _all = room.acquire_many(MAX_IN_FLIGHT as u32).await?;
    history.note(None, format_args!("writer {writer} has written {number}"));
    progress.writing.set(progress.writing.get() - 1);
    Ok(())
}

fn note_abandoned(history: &RunHistory, written: RecordId, error: &ClientError) {
    history.note(None, format_args!("{} is given up: {error}", written.value()));
}

/// Consumes the topic from the beginning until the cluster has recovered and no records are left.
pub async fn read(reader: usize, progress: RunProgress, history: RunHistory) -> turmoil::Result {
    let name = format!("reader {reader}");
    let isolation = Isolation::ReadUncommitted;
    let is_over = || progress.phase() == RunPhase::Recovered;
    let take = |partition, offset, value| history.read(reader, partition, offset, value);
    read_topic(&name, TOPIC, isolation, &progress, &history, is_over, take).await
}

/// Consumes a topic from the beginning and passes each record on with its partition and offset,
/// until producing has ended and no records are left.
pub(super) async fn read_topic(
    name: &str,
    topic: &str,
    isolation: Isolation,
    progress: &RunProgress,
    history: &RunHistory,
    is_over: impl Fn() -> bool,
    take: impl Fn(PartitionNumber, i64, Vec<u8>),
) -> turmoil::Result {
    progress.wait_for(RunPhase::Faulty).await;
    let client = connect().await;
    let options =
        || ConsumerOptions { reset: Reset::Fail, isolation, ..ConsumerOptions::default() };
    let mut next = [0; PARTITIONS as usize];
    let mut silences = 0;
    'anew: loop {
        let mut consumer = Consumer::new(&client, options());
        for (partition, offset) in (0..).zip(next) {
            consumer.assign(topic, PartitionIndex(partition), Start::Offset(Offset(offset)));
        }
        loop {
            let was_over = is_over();
            let records = match consumer.poll(Duration::from_millis(500)).await {
                Ok(records) => records,
                Err(error) => {
                    history.note(None, format_args!("{name} begins anew: {error}"));
                    sleep(REST).await;
                    continue 'anew;
                }
            };
            // The consumer's end offset may have come from a former leader.
            let is_silent = records.is_empty() && was_over && consumer.is_at_end();
            silences = if is_silent { silences + 1 } else { 0 };
            if silences == MAX_EMPTY_POLLS {
                return Ok(());
            }
            for record in records {
                let (partition, offset) = (record.partition.0, record.offset.0);
                let value = record.value.map(|value| value.to_vec()).unwrap_or_default();
                take(partition, offset, value);
                if let Some(next) = next.get_mut(partition as usize) {
                    *next = offset + 1;
                }
            }
        }
    }
}
