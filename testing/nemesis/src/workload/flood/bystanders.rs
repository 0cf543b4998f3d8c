//! The ordinary producer and consumer, which measure how long each record takes between them.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use milena_client::client::Client;
use milena_client::consumer::{Consumer, ConsumerOptions, Start};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::ids::PartitionIndex;
use parking_lot::Mutex;

use super::clients::{BYSTANDER, Pace, connect};
use crate::cluster::access::ClusterAccess;
use crate::error::RunResult;
use crate::workload::progress::Counter;

pub(super) const TOPIC: &str = "nemesis-bystanders";
/// One for each node.
pub(super) const PARTITIONS: u32 = 3;
const POLL_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Bystanders {
    /// When each record was sent, and its latency once it has arrived. Its value is its index.
    records: Mutex<Vec<(Instant, Option<Duration>)>>,
    pub arrived: Counter,
}

impl Bystanders {
    pub async fn run(
        &self,
        cluster: &ClusterAccess,
        period: Duration,
        is_over: &AtomicBool,
    ) -> RunResult {
        let admin = connect(cluster, BYSTANDER).await?;
        tokio::select! {
            outcome = self.produce(admin.client(), period) => outcome,
            outcome = self.consume(admin.client(), is_over) => outcome,
        }
    }

    /// Returns the latencies of the records sent in a period. One that is missing counts until now.
    pub fn latencies(&self, period: &Range<Instant>) -> Vec<Duration> {
        let records = self.records.lock();
        let sent = records.iter().filter(|(sent_at, _)| period.contains(sent_at));
        sent.map(|(sent_at, latency)| latency.unwrap_or_else(|| sent_at.elapsed())).collect()
    }

    /// Awaits no acknowledgement, so that a stall counts for every record that it delays.
    async fn produce(&self, client: &Client, period: Duration) -> RunResult {
        let options = ProducerOptions { linger: Duration::ZERO, ..ProducerOptions::default() };
        let (producer, mut pace) = (Producer::new(client.clone(), options), Pace::new(period));
        for index in 0_u32.. {
            pace.wait().await;
            self.records.lock().push((Instant::now(), None));
            let record = NewRecord::new(TOPIC).value(index.to_be_bytes().to_vec());
            let partition = PartitionIndex((index % PARTITIONS).cast_signed());
            drop(producer.send(record.partition(partition)).await?);
        }
        Ok(())
    }

    async fn consume(&self, client: &Client, is_over: &AtomicBool) -> RunResult {
        let mut consumer = Consumer::new(client, ConsumerOptions::default());
        for partition in 0..PARTITIONS {
            consumer.assign(TOPIC, PartitionIndex(partition.cast_signed()), Start::Beginning);
        }
        while !is_over.load(Ordering::Relaxed) {
            let polled = match consumer.poll(POLL_TIMEOUT).await {
                Err(error) if error.is_retriable() => continue,
                polled => polled?,
            };
            for value in polled.iter().filter_map(|record| record.value.as_deref()) {
                let index = u32::from_be_bytes(value.try_into()?) as usize;
                if let Some((sent_at, latency)) = self.records.lock().get_mut(index) {
                    latency.get_or_insert(sent_at.elapsed());
                }
                self.arrived.add(1);
            }
        }
        Ok(())
    }
}
