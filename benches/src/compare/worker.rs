//! One connection of a workload, with its own thread and runtime. Requests never cross threads, so
//! the load generator takes little CPU from brokers on the same machine.

use std::collections::VecDeque;
use std::sync::{Barrier, OnceLock};
use std::time::Duration;

use hdrhistogram::Histogram;
use milena::bench_parts::{
    BatchShape, CliError, CliResult, PreparedProduce, check_partition, check_produced,
    latency_histogram, run_on, wait_until,
};
use milena_client::ClientError;
use milena_client::client::{Client, Leader};
use milena_client::connection::Answer;
use milena_client::producer::{Producer, ProducerOptions};
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milena_protocol::api::produce::ProduceRequest;
use milena_protocol::codec::Records;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::Compression;
use milena_protocol::record::run::Batches;
use tokio::time::Instant;

use super::load::{RECORD_BYTES, TrafficKind};
use super::queue::{PreparedQueue, QUEUED_RECORD_BYTES};
use super::records::RecordSource;
use super::timeline::Timeline;

const PARTITION: PartitionIndex = PartitionIndex(0);
/// The amount of data that the fetch workload writes and then reads repeatedly, in bytes.
const FETCHED_BYTES: usize = 512 << 20;
/// Records per batch in the data of the fetch workload.
const FETCHED_RECORDS: usize = 8000;
/// The maximum size of a fetch response, in bytes. Matches the per-partition limit of Kafka's
/// consumer.
const FETCH_BYTES: i32 = 1 << 20;
/// The maximum number of in-flight requests in a fixed-rate workload. Beyond this the broker is not
/// keeping up, and the delay counts as latency.
const MAX_PENDING: usize = 5;
/// The timeout for preparing a workload, and for finishing it after its duration.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The distance between the partitions at which two connections start.
const FIRST_PARTITION_STRIDE: usize = 7;
/// The transactional id, which every run reuses.
const TRANSACTIONAL_ID: &str = "milena-bench-transactions";
/// The maximum number of unacknowledged records per producer.
const MAX_UNACKNOWLEDGED: usize = 100_000;
/// How long to wait for a new partition to become ready, and the retry interval.
const READY_TIMEOUT: Duration = Duration::from_secs(45);
const READY_INTERVAL: Duration = Duration::from_millis(20);
/// How long a consumer waits for the last records.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// A barrier that starts all connections of a workload together, so that sender and reader agree on
/// when each batch is due.
#[derive(Debug)]
pub struct StartingLine {
    barrier: Barrier,
    began_at: OnceLock<Instant>,
}

impl StartingLine {
    /// Creates a barrier for `threads` threads.
    pub fn new(threads: usize) -> Self {
        Self { barrier: Barrier::new(threads), began_at: OnceLock::new() }
    }

    /// Waits for all other threads, then returns the workload's start time.
    pub fn wait(&self) -> Instant {
        self.barrier.wait();
        *self.began_at.get_or_init(Instant::now)
    }
}

/// A connection that runs its share of a workload.
pub struct LoadWorker {
    /// A client that no other connection uses.
    pub client: Client,
    pub topic: String,
    pub partitions: i32,
    pub kind: TrafficKind,
    /// The index of the connection. In a fixed-rate workload, the last one is the consumer.
    pub index: usize,
    pub span: Duration,
}

/// The measurements of one connection.
#[derive(Debug)]
pub struct WorkerResult {
    pub count: u64,
    pub bytes: u64,
    pub latencies: Histogram<u64>,
    pub timeline: Timeline,
}

impl WorkerResult {
    pub fn new(span: Duration) -> Self {
        Self { count: 0, bytes: 0, latencies: latency_histogram(), timeline: Timeline::new(span) }
    }

    /// Merges in another connection's measurements.
    pub fn merge(&mut self, other: &Self) {
        self.count += other.count;
        self.bytes += other.bytes;
        self.timeline.merge(&other.timeline);
        let added = self.latencies.add(&other.latencies);
        debug_assert!(added.is_ok(), "all histograms have the same bounds");
    }

    /// Records the latency from `since` until now.
    pub fn note(&mut self, began_at: Instant, since: Instant) {
        let us = u64::try_from(since.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.latencies.saturating_record(us);
        self.timeline.note(since.saturating_duration_since(began_at), us);
    }
}

/// Prepares the workload, waits for the other connections, and runs it.
///
/// # Errors
/// When the broker does not respond or rejects a request. The other connections are not left
/// waiting.
pub fn run(worker: &LoadWorker, start: &StartingLine) -> CliResult<WorkerResult> {
    let prepare = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let load = run_on(&runtime, within(STALL_TIMEOUT, PreparedLoad::new(worker)))?;
        Ok::<_, CliError>((runtime, load))
    };
    let prepared = prepare();
    let mut result = WorkerResult::new(worker.span);
    let began_at = start.wait();
    let (runtime, load) = prepared?;
    run_on(&runtime, within(worker.span + STALL_TIMEOUT, load.run(worker, began_at, &mut result)))?;
    Ok(result)
}

async fn within<T>(
    timeout: Duration,
    work: impl Future<Output = Result<T, ClientError>>,
) -> CliResult<T> {
    let stalled = |_| CliError::Cannot(format!("the workload stalled for {} s", timeout.as_secs()));
    Ok(tokio::time::timeout(timeout, work).await.map_err(stalled)??)
}

/// A workload whose connections are open.
enum PreparedLoad {
    /// One request for each partition.
    Produce(Vec<PreparedProduce>),
    SteadyProduce(PreparedProduce, f64),
    SteadyConsume {
        fetch: PreparedFetch,
        records: usize,
        rate: f64,
    },
    Fetch(PreparedFetch),
    Records(Producer, RecordSource, usize),
    Transactions(Producer, RecordSource),
    Queue(PreparedQueue),
    Releases(PreparedQueue),
    ShareGroups(PreparedQueue),
}

impl PreparedLoad {
    async fn new(worker: &LoadWorker) -> Result<Self, ClientError> {
        let LoadWorker { client, topic, .. } = worker;
        Ok(match worker.kind {
            TrafficKind::Batches { records } => {
                let mut requests = Vec::new();
                for partition in (0..worker.partitions).map(PartitionIndex) {
                    requests.push(prepare_produce(worker, partition, records).await?);
                }
                let first = worker.index * FIRST_PARTITION_STRIDE % requests.len();
                requests.rotate_left(first);
                for produce in &requests {
                    until_ready(async || produce.send().await).await?;
                }
                Self::Produce(requests)
            }
            TrafficKind::Steady { records, rate } if worker.index == 0 => {
                Self::SteadyProduce(prepare_produce(worker, PARTITION, records).await?, rate)
            }
            TrafficKind::Steady { records, rate } => {
                let fetch = PreparedFetch::new(client, topic).await?;
                until_ready(async || fetch.from(Offset(0), 0).await).await?;
                Self::SteadyConsume { fetch, records, rate }
            }
            TrafficKind::Fetch => {
                let fetch = PreparedFetch::new(client, topic).await?;
                // An earlier run may have filled the topic.
                if until_ready(async || fetch.from(Offset(0), 0).await).await?.0 == 0 {
                    let produce = prepare_produce(worker, PARTITION, FETCHED_RECORDS).await?;
                    for _ in 0..FETCHED_BYTES / produce.bytes {
                        produce.send().await?;
                    }
                }
                Self::Fetch(fetch)
            }
            TrafficKind::Records { size } => {
                let producer = Producer::new(client.clone(), ProducerOptions::default());
                let mut records = RecordSource::new(topic, size);
                producer.send(records.next_record()).await?.wait().await?;
                Self::Records(producer, records, size)
            }
            TrafficKind::Transactions => {
                let producer = Producer::new(
                    client.clone(),
                    ProducerOptions {
                        transactional_id: Some(TRANSACTIONAL_ID.to_owned()),
                        ..Default::default()
                    },
                );
                producer.init_transactions().await?;
                let mut records = RecordSource::new(topic, RECORD_BYTES);
                transaction(&producer, &mut records).await?;
                Self::Transactions(producer, records)
            }
            TrafficKind::Queue => Self::Queue(PreparedQueue::filled(client, topic).await?),
            TrafficKind::Releases => Self::Releases(PreparedQueue::shared(client, topic).await?),
            TrafficKind::ShareGroups => {
                Self::ShareGroups(PreparedQueue::new(client, topic, 1).await?)
            }
        })
    }

    async fn run(
        self,
        worker: &LoadWorker,
        began_at: Instant,
        result: &mut WorkerResult,
    ) -> Result<(), ClientError> {
        let end = began_at + worker.span;
        match self {
            Self::Produce(requests) => {
                for produce in requests.iter().cycle().take_while(|_| Instant::now() < end) {
                    let since = Instant::now();
                    produce.send().await?;
                    result.note(began_at, since);
                    result.count += 1;
                    result.bytes += produce.bytes as u64;
                }
            }
            Self::SteadyProduce(produce, rate) => {
                send_steadily(&produce, began_at, end, rate).await?;
            }
            Self::SteadyConsume { fetch, records, rate } => {
                let batches = (worker.span.as_secs_f64() * rate) as u64;
                fetch.follow(began_at, (batches, rate), records as i64, end, result).await?;
            }
            Self::Fetch(fetch) => {
                let mut offset = Offset(0);
                while Instant::now() < end {
                    let since = Instant::now();
                    let (bytes, next) = fetch.from(offset, 0).await?;
                    result.note(began_at, since);
                    result.count += 1;
                    result.bytes += bytes as u64;
                    offset = if bytes == 0 { Offset(0) } else { next };
                }
            }
            Self::Records(producer, records, size) => {
                send_records(&producer, records, size, (began_at, end), result).await?;
            }
            Self::Transactions(producer, mut records) => {
                while Instant::now() < end {
                    let since = Instant::now();
                    transaction(&producer, &mut records).await?;
                    result.note(began_at, since);
                    result.count += 1;
                }
            }
            Self::Queue(mut queue) => {
                result.count = queue.take_all(end).await?;
                result.bytes = result.count * QUEUED_RECORD_BYTES as u64;
                queue.end().await?;
            }
            Self::Releases(mut queue) => {
                while Instant::now() < end {
                    if let Some(since) = queue.take().await? {
                        result.note(began_at, since);
                        result.count += 1;
                    }
                    queue.release().await?;
                }
                queue.end().await?;
            }
            Self::ShareGroups(queue) => {
                while Instant::now() < end {
                    queue.start_group(result.count, |since| result.note(began_at, since)).await?;
                    result.count += 1;
                }
            }
        }
        Ok(())
    }
}

/// Retries a request until the broker knows that it leads the new partition.
pub async fn until_ready<T>(
    attempt: impl AsyncFn() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        match attempt().await {
            Err(error) if error.is_retriable() && Instant::now() < deadline => {
                tokio::time::sleep(READY_INTERVAL).await;
            }
            outcome => return outcome,
        }
    }
}

async fn prepare_produce(
    worker: &LoadWorker,
    partition: PartitionIndex,
    records: usize,
) -> Result<PreparedProduce, ClientError> {
    let shape = BatchShape { records, value_bytes: RECORD_BYTES, compression: Compression::None };
    PreparedProduce::new(&worker.client, (&worker.topic, partition), shape, -1).await
}

/// Sends batches on schedule. If the broker does not keep up, overdue batches are sent back to
/// back.
async fn send_steadily(
    produce: &PreparedProduce,
    began_at: Instant,
    end: Instant,
    rate: f64,
) -> Result<(), ClientError> {
    let mut pending: VecDeque<Answer<ProduceRequest>> = VecDeque::new();
    for index in 0_u64.. {
        let due = began_at + Duration::from_secs_f64(index as f64 / rate);
        if due >= end || Instant::now() >= end + DRAIN_TIMEOUT {
            break;
        }
        // Let the request be written before this thread sleeps.
        tokio::task::yield_now().await;
        wait_until(due);
        pending.push_back(produce.submit()?);
        tokio::task::yield_now().await;
        while pending.len() >= MAX_PENDING
            && let Some(oldest) = pending.pop_front()
        {
            check_produced(&oldest.wait().await?)?;
        }
    }
    for response in pending {
        check_produced(&response.wait().await?)?;
    }
    Ok(())
}

/// A connection that reads one partition.
pub struct PreparedFetch {
    leader: Leader,
    topic: FetchTopic,
    version: i16,
}

impl PreparedFetch {
    pub async fn new(client: &Client, topic: &str) -> Result<Self, ClientError> {
        let leader = client.leader(topic, PARTITION).await?;
        let version = leader.connection.version_of::<FetchRequest>()?;
        let topic_id = client.topic(topic, false).await?.id;
        let topic = FetchTopic { topic: topic.into(), topic_id, partitions: Vec::new() };
        Ok(Self { leader, topic, version })
    }

    /// Fetches from `offset`, waiting up to `wait_ms` for the first record. Returns the number of
    /// bytes and the next offset.
    pub async fn from(&self, offset: Offset, wait_ms: i32) -> Result<(usize, Offset), ClientError> {
        let partition = FetchPartition {
            partition: PARTITION,
            fetch_offset: offset,
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms: wait_ms,
            min_bytes: 1,
            topics: vec![FetchTopic { partitions: vec![partition], ..self.topic.clone() }],
            ..Default::default()
        };
        let response: FetchResponse =
            self.leader.connection.submit(&request, self.version)?.wait().await?;
        let topic = response.responses.into_iter().next();
        let partition = topic.and_then(|topic| topic.partitions.into_iter().next());
        check_partition(partition.as_ref().map(|partition| partition.error_code), "a fetch")?;
        let records = partition.and_then(|partition| partition.records);
        let Some(Records(records)) = records else { return Ok((0, offset)) };
        let last = Batches::new(&records).last();
        Ok((records.len(), last.map_or(offset, |batch| batch.next_offset())))
    }

    /// Consumes batches that are produced at a fixed rate, so the scheduled time of each is known.
    async fn follow(
        &self,
        began_at: Instant,
        (batches, rate): (u64, f64),
        records: i64,
        end: Instant,
        result: &mut WorkerResult,
    ) -> Result<(), ClientError> {
        let mut offset = Offset(0);
        while result.count < batches && Instant::now() < end + DRAIN_TIMEOUT {
            let (bytes, next) = self.from(offset, 100).await?;
            offset = next;
            result.bytes += bytes as u64;
            while (result.count as i64 + 1) * records <= offset.0 {
                let due = Duration::from_secs_f64(result.count as f64 / rate);
                result.note(began_at, began_at + due);
                result.count += 1;
            }
        }
        Ok(())
    }
}

/// Sends records as fast as the producer accepts them.
async fn send_records(
    producer: &Producer,
    mut records: RecordSource,
    size: usize,
    (began_at, end): (Instant, Instant),
    result: &mut WorkerResult,
) -> Result<(), ClientError> {
    let mut pending = VecDeque::new();
    while Instant::now() < end {
        pending.push_back((Instant::now(), producer.send(records.next_record()).await?));
        while pending.len() >= MAX_UNACKNOWLEDGED
            && let Some((since, delivery)) = pending.pop_front()
        {
            delivery.wait().await?;
            result.note(began_at, since);
        }
        result.count += 1;
        result.bytes += size as u64;
    }
    for (since, delivery) in pending {
        delivery.wait().await?;
        result.note(began_at, since);
    }
    Ok(())
}

async fn transaction(producer: &Producer, records: &mut RecordSource) -> Result<(), ClientError> {
    producer.begin_transaction()?;
    let delivery = producer.send(records.next_record()).await?;
    producer.commit_transaction().await?;
    delivery.wait().await.map(drop)
}
