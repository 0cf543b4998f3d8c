//! The load with `rskafka`. The program forms the batches itself, which saves the future that
//! `BatchProducer` needs for each record. The crate always uses `acks=all`, and has no idempotence.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Instant, UNIX_EPOCH};

use futures_util::{StreamExt, TryStreamExt, stream};
use load::{FETCH_BYTES, Load, MAX_IN_FLIGHT, Result, Tally};
use rskafka::chrono::DateTime;
use rskafka::client::ClientBuilder;
use rskafka::client::consumer::{StartOffset, StreamConsumerBuilder};
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::record::Record;

/// The bytes that a record adds to its value in a batch.
const RECORD_OVERHEAD_BYTES: usize = 10;

#[tokio::main]
async fn main() -> Result {
    let load = Load::from_arguments()?;
    let client = ClientBuilder::new(vec![load.bootstrap.clone()]).build().await?;
    let partition = client.partition_client(&load.topic, 0, UnknownTopicHandling::Retry).await?;
    if load.is_producer {
        produce(&partition, &load).await
    } else {
        consume(partition, &load).await
    }
}

async fn produce(partition: &PartitionClient, load: &Load) -> Result {
    let mut acknowledged = send(partition, load, 1).await?;
    let started_at = Instant::now();
    let batch_records = (load.batch_bytes / (load.value.len() + RECORD_OVERHEAD_BYTES)).max(1);
    let mut batches = stream::iter((1..load.records).step_by(batch_records))
        .map(|first| send(partition, load, batch_records.min(load.records - first)))
        .buffered(MAX_IN_FLIGHT);
    while let Some(count) = batches.try_next().await? {
        acknowledged += count;
    }
    load.report(started_at, acknowledged)
}

/// Sends a batch, and returns the number of acknowledged records.
async fn send(partition: &PartitionClient, load: &Load, count: usize) -> Result<usize> {
    let now = UNIX_EPOCH.elapsed()?.as_millis().try_into()?;
    let timestamp = DateTime::from_timestamp_millis(now).ok_or("the time is out of range")?;
    let value = Some(load.value.clone());
    let record = Record { key: None, value, headers: BTreeMap::new(), timestamp };
    Ok(partition.produce(vec![record; count], Compression::NoCompression).await?.len())
}

async fn consume(partition: PartitionClient, load: &Load) -> Result {
    let mut records = StreamConsumerBuilder::new(Arc::new(partition), StartOffset::Earliest)
        .with_max_batch_size(FETCH_BYTES)
        .build();
    let mut tally = Tally::default();
    while !tally.is_complete(load) {
        let (received, _high_watermark) = records.try_next().await?.ok_or("the stream ended")?;
        tally.add(received.offset, received.record.value.as_deref())?;
    }
    tally.report(load)
}
