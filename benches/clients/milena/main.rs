//! The load with `milena-client`, with or without TLS.

use std::time::Instant;

use load::{BUFFER_BYTES, FETCH_BYTES, LINGER, Load, MAX_IN_FLIGHT, Result, Tally};
use milena_client::client::{Client, ClientOptions};
use milena_client::consumer::{Consumer, ConsumerOptions, Start};
use milena_client::producer::{Acks, NewRecord, Producer, ProducerOptions};

#[tokio::main]
async fn main() -> Result {
    let load = Load::from_arguments()?;
    let client = Client::connect(ClientOptions::new(&load.bootstrap)).await?;
    if load.is_producer { produce(client, &load).await } else { consume(&client, &load).await }
}

async fn produce(client: Client, load: &Load) -> Result {
    let options = ProducerOptions {
        acks: Acks::All,
        idempotence: true,
        linger: LINGER,
        batch_bytes: load.batch_bytes,
        buffer_bytes: BUFFER_BYTES,
        max_in_flight: MAX_IN_FLIGHT,
        ..ProducerOptions::default()
    };
    let producer = Producer::new(client, options);
    // Like most applications, it allocates each value.
    let record = || NewRecord::new(load.topic.as_str()).value(load.value.clone());
    producer.send(record()).await?.await?;
    let started_at = Instant::now();
    for _ in 1..load.records {
        producer.send(record()).await?;
    }
    producer.flush().await?;
    load.report(started_at, producer.statistics().acknowledged_records.try_into()?)
}

async fn consume(client: &Client, load: &Load) -> Result {
    let options =
        ConsumerOptions { max_partition_bytes: FETCH_BYTES, ..ConsumerOptions::default() };
    let mut consumer = Consumer::new(client, options);
    consumer.assign(load.topic.as_str(), 0.into(), Start::Beginning);
    let mut tally = Tally::default();
    while !tally.is_complete(load) {
        let record = consumer.recv().await?;
        tally.add(record.offset.0, record.value.as_deref())?;
    }
    tally.report(load)
}
