//! The producers and the consumer group of a pipeline. They stay connected between runs, because a
//! broker may need minutes to set up thousands of partitions and a group for them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use clap::Args;
use milena::bench_parts::{CliError, CliResult, count, seconds};
use milena_client::client::Client;
use milena_client::consumer::Key;
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::ids::PartitionIndex;
use milena_runtime::system::entropy::new_uuid;
use milena_runtime::system::tasks::spawn;
use tokio::runtime::Runtime;
use tokio::time::Instant;

use super::fetch_session::Positions;
use super::member::GroupMember;
use super::tally::{PipelineTraffic, Tally};

const PRODUCERS: usize = 2;
const MEMBERS: usize = 2;
/// How often a producer sends the records that are due. This is the default `linger.ms` of Kafka's
/// producer, so requests are as frequent, but latencies do not include the wait.
const SEND_INTERVAL: Duration = Duration::from_millis(5);
/// How long the last records of a run may take.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// A partition's first record costs a broker far more than later ones, so the setup sends this many
/// for each producer and waits for them.
const FIRST_RECORDS_AT_ONCE: usize = 500;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The options of the pipeline workloads.
#[derive(Args, Clone, Copy, Debug)]
pub struct PipelineOptions {
    /// The rate of the pipeline workloads, in records of 1 KiB per second.
    #[arg(long, default_value_t = 5000, value_parser = count::<1, 1_000_000>)]
    pub rate: usize,
    /// How long a cluster may take to set up a pipeline workload, in seconds or as a duration such
    /// as 2m. After that, the workload fails on that cluster.
    #[arg(long, value_name = "SECONDS", default_value_t = 120.0, value_parser = seconds)]
    pub setup_limit: f64,
}

/// Running clients. They stop on drop.
pub struct Pipeline {
    producers: Vec<Arc<Producer>>,
    partitions: Arc<[Key]>,
    tally: Arc<Tally>,
    /// Records per second.
    rate: usize,
    /// The number of records that each producer has sent.
    sent: usize,
    /// One thread each, so that consumers do not delay the producers' measurements.
    producing: Runtime,
    consuming: Runtime,
}

impl Pipeline {
    /// Starts the clients, and waits until the group is stable and a record of each producer has
    /// passed through every partition. `client` must know the metadata of `topics`.
    pub fn start(
        client: &Client,
        topics: &[String],
        rate: usize,
        deadline: Instant,
    ) -> CliResult<Self> {
        let runtime =
            || tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let (producing, consuming) = (runtime()?, runtime()?);
        let metadata = client.metadata();
        let known = topics.iter().filter_map(|name| metadata.topic(name));
        let partitions = known.flat_map(|topic| {
            (0..topic.partitions.len() as i32)
                .map(move |index| (Arc::clone(&topic.name), PartitionIndex(index)))
        });
        let options = ProducerOptions {
            linger: Duration::ZERO,
            create_topics: false,
            delivery_timeout: deadline.saturating_duration_since(Instant::now()) + DRAIN_TIMEOUT,
            ..Default::default()
        };
        let producers = {
            let _context = producing.enter();
            let producer = |_| Arc::new(Producer::new(client.clone(), options.clone()));
            (0..PRODUCERS).map(producer).collect()
        };
        let (partitions, tally) = (partitions.collect(), Arc::new(Tally::new()));
        let mut pipeline =
            Self { producers, partitions, tally, rate, sent: 0, producing, consuming };
        pipeline.form_group(client, topics, deadline)?;
        while pipeline.sent < pipeline.partitions.len() {
            let each = (pipeline.partitions.len() - pipeline.sent).min(FIRST_RECORDS_AT_ONCE);
            let total = pipeline.begin_sending(each);
            pipeline.await_records(total, deadline)?;
        }
        Ok(pipeline)
    }

    /// Sends records for `span` and calls `meanwhile`, then waits until all have arrived.
    pub fn run(
        &mut self,
        span: Duration,
        meanwhile: impl FnOnce() -> CliResult,
    ) -> CliResult<PipelineTraffic> {
        let deadline = Instant::now() + span + DRAIN_TIMEOUT;
        let each = (span.as_secs_f64() * self.rate as f64 / PRODUCERS as f64).ceil();
        let total = self.begin_sending(each as usize);
        meanwhile()?;
        self.await_records(total, deadline)
    }

    fn form_group(&self, client: &Client, topics: &[String], deadline: Instant) -> CliResult {
        let group = format!("milena-bench-{}", new_uuid());
        let positions = Arc::new(Positions::default());
        let join = |_| {
            let member = Arc::new(GroupMember {
                client: client.apart(),
                group: group.clone(),
                topics: topics.to_vec(),
                positions: Arc::clone(&positions),
                tally: Arc::clone(&self.tally),
                assigned: AtomicUsize::new(0),
            });
            self.consuming.spawn(Arc::clone(&member).run());
            member
        };
        let members: Vec<_> = (0..MEMBERS).map(join).collect();
        loop {
            self.tally.completed()?;
            let counts: Vec<usize> =
                members.iter().map(|member| member.assigned.load(Ordering::Relaxed)).collect();
            if !counts.contains(&0) && counts.iter().sum::<usize>() == self.partitions.len() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let message = "the consumer group is not stable within --setup-limit";
                return Err(CliError::Cannot(message.to_owned()));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Lets each producer send `each` records to the partitions in turn, as keyed records would go.
    /// Returns the total.
    fn begin_sending(&mut self, each: usize) -> u64 {
        let rate = self.rate as f64 / PRODUCERS as f64;
        self.tally.begin(Duration::from_secs_f64(each as f64 / rate));
        for (index, producer) in self.producers.iter().enumerate() {
            let first = self.sent + index * self.partitions.len() / PRODUCERS;
            let (producer, partitions) = (Arc::clone(producer), Arc::clone(&self.partitions));
            let tally = Arc::clone(&self.tally);
            let began_at = Instant::now() + SEND_INTERVAL * index as u32 / PRODUCERS as u32;
            self.producing.spawn(async move {
                for number in 0..each {
                    let ticks = number as f64 / rate / SEND_INTERVAL.as_secs_f64();
                    let due = began_at + SEND_INTERVAL * ticks as u32;
                    if due > Instant::now() {
                        tokio::time::sleep_until(due).await;
                    }
                    let key = &partitions[(first + number) % partitions.len()];
                    send(&producer, key, &tally).await;
                }
            });
        }
        self.sent += each;
        (each * PRODUCERS) as u64
    }

    fn await_records(&self, total: u64, deadline: Instant) -> CliResult<PipelineTraffic> {
        loop {
            let completed = self.tally.completed()?;
            if completed >= total {
                return Ok(self.tally.finish());
            }
            if Instant::now() >= deadline {
                return Err(CliError::Cannot(format!(
                    "only {completed} of {total} records arrived in time; lower --rate, or raise \
                     --setup-limit if no run has finished"
                )));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Queues a record without waiting for its acknowledgement, so a slow broker does not lower the
/// rate.
async fn send(producer: &Producer, (topic, partition): &Key, tally: &Arc<Tally>) {
    let sent_at = Instant::now();
    let record = NewRecord::new(Arc::clone(topic)).partition(*partition);
    let queued = producer.send(record.value(tally.stamp_value(sent_at))).await;
    let tally = Arc::clone(tally);
    spawn(async move {
        match async move { queued?.wait().await }.await {
            Ok(_) => tally.count_acknowledged(sent_at),
            Err(error) => tally.fail(error),
        }
    });
}
