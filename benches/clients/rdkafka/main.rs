//! The load with `rdkafka`. It uses the low-level clients, as the crate's own benchmark does: the
//! async ones add work to the same calls.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use load::{BUFFER_BYTES, FETCH_BYTES, LINGER, Load, MAX_IN_FLIGHT, Result, Tally};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext, Message, Offset, TopicPartitionList};

const TIMEOUT: Duration = Duration::from_secs(60);
/// How long deliveries are handled when the queue is full.
const POLL: Duration = Duration::from_millis(1);

/// Counts acknowledged records.
#[derive(Default)]
struct Acknowledgements(AtomicUsize);

impl ClientContext for Acknowledgements {}

impl ProducerContext for Acknowledgements {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        self.0.fetch_add(usize::from(result.is_ok()), Ordering::Relaxed);
    }
}

fn main() -> Result {
    let load = Load::from_arguments()?;
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &load.bootstrap);
    if load.is_producer { produce(config, &load) } else { consume(config, &load) }
}

fn produce(mut config: ClientConfig, load: &Load) -> Result {
    let producer: BaseProducer<Acknowledgements> = config
        .set("acks", "all")
        .set("enable.idempotence", "true")
        .set("linger.ms", LINGER.as_millis().to_string())
        .set("batch.size", load.batch_bytes.to_string())
        .set("queue.buffering.max.kbytes", (BUFFER_BYTES / 1024).to_string())
        .set("max.in.flight", MAX_IN_FLIGHT.to_string())
        .create_with_context(Acknowledgements::default())?;
    send(&producer, load)?;
    flush(&producer);
    let started_at = Instant::now();
    for _ in 1..load.records {
        send(&producer, load)?;
    }
    flush(&producer);
    load.report(started_at, producer.context().0.load(Ordering::Relaxed))
}

fn send(producer: &BaseProducer<Acknowledgements>, load: &Load) -> Result {
    loop {
        match producer.send(BaseRecord::<(), _>::to(&load.topic).payload(&load.value)) {
            Ok(()) => return Ok(()),
            Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), _)) => {
                producer.poll(POLL);
            }
            Err((error, _)) => return Err(error.into()),
        }
    }
}

/// `Producer::flush` polls for 100 ms at a time, which would add to the measured time.
fn flush(producer: &BaseProducer<Acknowledgements>) {
    while producer.in_flight_count() > 0 {
        producer.poll(POLL);
    }
}

fn consume(mut config: ClientConfig, load: &Load) -> Result {
    let consumer: BaseConsumer = config
        // Required even for assigned partitions. The consumer does not join the group.
        .set("group.id", "unused")
        .set("enable.auto.commit", "false")
        .set("enable.auto.offset.store", "false")
        .set("max.partition.fetch.bytes", FETCH_BYTES.to_string())
        // The other two crates verify checksums by default.
        .set("check.crcs", "true")
        // By default, fetching pauses for a second whenever the local queue is full.
        .set("fetch.queue.backoff.ms", "10")
        .create()?;
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_offset(&load.topic, 0, Offset::Beginning)?;
    consumer.assign(&partitions)?;
    let mut tally = Tally::default();
    while !tally.is_complete(load) {
        let record = consumer.poll(TIMEOUT).ok_or("no record has arrived")??;
        tally.add(record.offset(), record.payload())?;
    }
    tally.report(load)
}
