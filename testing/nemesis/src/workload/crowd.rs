//! The workload `crowd`: thousands of connections to the leader of one compacted partition. It
//! checks no records; the run fails if the kernel kills a node, or another workload stalls.
//!
//! In each period, `burst` producers send a large batch at the same moment, and the others a small
//! one. `readers` of the `connections` fetch, and read slowly. To cost little CPU and disk, frames
//! are encoded once, and most large batches name a partition that does not exist.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milena_protocol::api::header::RequestHeader;
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::produce::{ProducePartitionData, ProduceRequest, ProduceTopicData};
use milena_protocol::api::{Request, request_header_version};
use milena_protocol::codec::{Records, Writer};
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::record::{BatchBuilder, BatchOptions};
use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::contract::{Workload, WorkloadContext};
use super::progress::Counter;
use super::topics;
use crate::cluster::access::ClusterAccess;
use crate::cluster::needs::ClusterNeeds;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::report::verdict::Verdict;
use crate::retry::holds_within;
use crate::spec::Spec;

const TOPIC: &str = "nemesis-crowd";
/// The last version of Produce and Fetch with topic names.
const VERSION: i16 = 12;
const PERIOD: Duration = Duration::from_secs(5);
const LARGE_BYTES: usize = 900_000;
/// One in this many producers has its large batches stored.
const STORING_ONE_IN: u32 = 20;
const FETCH_BYTES: i32 = 8 << 20;
/// What a slow consumer reads between two pauses.
const READ_BYTES: u64 = 32 << 10;
const POLL_PAUSE: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

struct Crowd {
    load: Arc<CrowdLoad>,
    tasks: JoinSet<()>,
}

/// What all clients share.
struct CrowdLoad {
    producers: u32,
    readers: u32,
    burst: u32,
    small: Bytes,
    stored: Bytes,
    rejected: Bytes,
    fetch: Bytes,
    /// The address of the partition's leader.
    leader: Mutex<String>,
    open: AtomicU32,
    large_responses: Counter,
}

pub fn create(spec: &mut Spec) -> RunResult<Box<dyn Workload>> {
    let (connections, readers) = (spec.take("connections", 5_000u32)?, spec.take("readers", 200)?);
    let load = CrowdLoad {
        producers: connections.checked_sub(readers).ok_or("readers exceeds connections")?,
        readers,
        burst: spec.take("burst", 400u32)?.max(1),
        small: produce_frame(PartitionIndex(0), 100)?,
        stored: produce_frame(PartitionIndex(0), LARGE_BYTES)?,
        rejected: produce_frame(PartitionIndex(1), LARGE_BYTES)?,
        fetch: fetch_frame()?,
        leader: Mutex::default(),
        open: AtomicU32::new(0),
        large_responses: Counter::default(),
    };
    Ok(Box::new(Crowd { load: Arc::new(load), tasks: JoinSet::new() }))
}

impl Workload for Crowd {
    fn declare(&self, needs: &mut ClusterNeeds) {
        let settings = ["socket.listen.backlog.size=4096", "log.cleaner.backoff.ms=500"];
        needs.settings.extend(settings.map(str::to_owned));
    }

    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        if context.cluster.credentials().is_some() {
            return Err("the workload crowd needs a topology with security=none".into());
        }
        raise_open_files()?;
        let topic = topics::describe(context, TOPIC, 1).config("cleanup.policy", "compact");
        topics::create(context, &topic.config("segment.bytes", "16777216"))?;
        let (load, runtime, began_at) = (&self.load, &context.runtime, Instant::now());
        self.tasks.spawn_on(Arc::clone(load).follow_leader(context.cluster.clone()), runtime);
        let count = load.producers + load.readers;
        for index in 0..count {
            self.tasks.spawn_on(Arc::clone(load).run_client(index, began_at), runtime);
        }
        let open = || load.open.load(Ordering::Relaxed);
        match holds_within(CONNECT_TIMEOUT, POLL_PAUSE, || open() == count) {
            true => Ok(()),
            false => Err(format!("{} of {count} clients connect; check ulimit -Hn", open()).into()),
        }
    }

    fn progress(&self) -> u64 {
        self.load.large_responses.value()
    }

    fn stop(&mut self) -> RunResult {
        self.tasks.abort_all();
        Ok(())
    }

    fn finish(&mut self, _: &WorkloadContext, _: &mut Deployment) -> RunResult<Verdict> {
        let count = self.load.producers + self.load.readers;
        let summary = format!("{count} connections, {} large batches", self.progress());
        Ok(Verdict { summary, violations: Vec::new() })
    }
}

impl CrowdLoad {
    async fn follow_leader(self: Arc<Self>, cluster: ClusterAccess) {
        let bootstrap = cluster.bootstrap();
        for address in bootstrap.split(',').cycle() {
            if let Some(leader) = find_leader(&cluster, address).await {
                *self.leader.lock() = leader;
            }
            sleep(POLL_PAUSE).await;
        }
    }

    async fn run_client(self: Arc<Self>, index: u32, began_at: Instant) {
        loop {
            sleep(POLL_PAUSE + Duration::from_micros(300) * index).await;
            let leader = self.leader.lock().clone();
            let Ok(mut stream) = TcpStream::connect(&leader).await else { continue };
            self.open.fetch_add(1, Ordering::Relaxed);
            while self.is_leader(&leader) {
                let exchanged = match index < self.producers {
                    true => self.produce(&mut stream, index, began_at).await,
                    false => exchange(&mut stream, &self.fetch, POLL_PAUSE).await,
                };
                if exchanged.is_err() {
                    break;
                }
            }
            self.open.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn is_leader(&self, address: &str) -> bool {
        *self.leader.lock() == address
    }

    /// Sends a producer's batch of the next period.
    async fn produce(
        &self,
        stream: &mut TcpStream,
        index: u32,
        began_at: Instant,
    ) -> io::Result<()> {
        let period = (began_at.elapsed().as_secs() / PERIOD.as_secs()) as u32 + 1;
        let starts_at = began_at + PERIOD * period;
        if index / self.burst != period % self.producers.div_ceil(self.burst) {
            sleep_until(starts_at + PERIOD * index / self.producers).await;
            return exchange(stream, &self.small, Duration::ZERO).await;
        }
        sleep_until(starts_at).await;
        let frame =
            if index.is_multiple_of(STORING_ONE_IN) { &self.stored } else { &self.rejected };
        exchange(stream, frame, Duration::ZERO).await?;
        self.large_responses.add(1);
        Ok(())
    }
}

/// Lets this process open as many sockets as its hard limit allows.
pub(super) fn raise_open_files() -> io::Result<()> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

/// Sends a request and discards its response, with a pause after each part of it.
async fn exchange(stream: &mut TcpStream, frame: &[u8], pause: Duration) -> io::Result<()> {
    stream.write_all(frame).await?;
    let mut left = u64::from(stream.read_u32().await?);
    while left > 0 {
        let mut part = vec![0; left.min(READ_BYTES) as usize];
        left -= stream.read_exact(&mut part).await? as u64;
        sleep(pause).await;
    }
    Ok(())
}

async fn find_leader(cluster: &ClusterAccess, address: &str) -> Option<String> {
    let connection = cluster.open(address).await.ok()?;
    let request = MetadataRequest { topics: None, ..Default::default() };
    let metadata = connection.ask(&request).await.ok()?;
    let topic = metadata.topics.iter().find(|it| it.name.as_deref() == Some(TOPIC))?;
    let leader = topic.partitions.first()?.leader_id;
    let broker = metadata.brokers.iter().find(|it| it.node_id == leader)?;
    Some(format!("{}:{}", broker.host.as_str(), broker.port))
}

fn produce_frame(index: PartitionIndex, value_bytes: usize) -> RunResult<Bytes> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let (key, value) = (value_bytes.to_string(), vec![7; value_bytes]);
    builder.append(Timestamp(1), Some(key.as_bytes()), Some(value.as_slice()), &[]);
    let partition = ProducePartitionData { index, records: Some(Records(builder.build()?)) };
    let topic = ProduceTopicData {
        name: TOPIC.into(),
        topic_id: Uuid::ZERO,
        partition_data: vec![partition],
    };
    let topic_data = vec![topic];
    encode(&ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 10_000, topic_data })
}

fn fetch_frame() -> RunResult<Bytes> {
    let partitions = vec![FetchPartition {
        partition: PartitionIndex(0),
        fetch_offset: Offset(0),
        partition_max_bytes: FETCH_BYTES,
        ..Default::default()
    }];
    let topics = vec![FetchTopic { topic: TOPIC.into(), topic_id: Uuid::ZERO, partitions }];
    encode(&FetchRequest {
        max_bytes: FETCH_BYTES,
        session_epoch: -1,
        topics,
        ..Default::default()
    })
}

/// Encodes the frame of a Produce or Fetch request.
pub(super) fn encode<R: Request>(request: &R) -> RunResult<Bytes> {
    let mut writer = Writer::new();
    writer.plain().extend_from_slice(&[0; 4]);
    let header = RequestHeader {
        api_key: R::NUMBER,
        api_version: VERSION,
        correlation_id: 0,
        client_id: None,
    };
    header.write(&mut writer, request_header_version::<R>(VERSION));
    request.write(&mut writer, VERSION);
    writer.patch_frame_length();
    Ok(writer.into_bytes()?)
}
