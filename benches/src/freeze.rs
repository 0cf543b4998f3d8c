//! Measures how long `acks=all` writes stall when one of three nodes gets SIGSTOP.
//!
//! It starts its own cluster with default settings and one partition led by each node. A pause
//! lasts from the signal to the first acknowledgement. The writer sends nothing to the frozen node:
//! a client with a request in flight there waits for its own timeout.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Parser;
use milena_client::connection::{Connection, ConnectionOptions};
use milena_programs::layout::{FindBy, NodeLayout};
use milena_programs::milena::MilenaNode;
use milena_protocol::api::create_topics::{
    CreateTopicsReplicaAssignment, CreateTopicsRequest, CreateTopicsTopic,
};
use milena_protocol::api::describe_quorum::{
    DescribeQuorumPartition, DescribeQuorumRequest, DescribeQuorumTopic,
};
use milena_protocol::api::metadata::{MetadataPartition, MetadataRequest, MetadataRequestTopic};
use milena_protocol::api::produce::{ProducePartitionData, ProduceRequest, ProduceTopicData};
use milena_protocol::codec::Records;
use milena_protocol::ids::{NodeId, PartitionIndex, Timestamp};
use milena_protocol::record::{BatchBuilder, BatchOptions};

type BenchResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

const NODES: [i32; 3] = [1, 2, 3];
const POLL_PAUSE: Duration = Duration::from_millis(10);
/// The timeout of every wait.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Repeatedly freezes one of three nodes, and prints how long writes stall.
#[derive(Debug, Parser)]
struct Arguments {
    /// The `milena` binary: one for all nodes, or one for each.
    #[arg(required = true, num_args = 1..=3)]
    programs: Vec<PathBuf>,
    /// The number of freezes. Every second one hits the active controller.
    #[arg(long, default_value_t = 200)]
    freezes: u32,
    /// A new directory for the nodes' data and logs; it is removed after a successful run.
    #[arg(long, default_value = "target/freeze")]
    directory: PathBuf,
}

/// Three nodes, killed on drop.
struct Cluster(Vec<MilenaNode>);

impl Cluster {
    fn start(arguments: &Arguments) -> BenchResult<Self> {
        let Arguments { programs, directory, .. } = arguments;
        std::fs::create_dir(directory)
            .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
        let layouts = NodeLayout::on_loopback(1..=NODES.len(), 1..=NODES.len())?;
        let voters = FindBy::Voters.setting_for(&layouts);
        let settings = layouts.iter().map(|it| it.settings(&[&voters, "min.insync.replicas=2"]));
        Ok(Self(MilenaNode::start_all(directory, programs.iter().cycle().zip(settings))?))
    }

    fn node(&self, id: i32) -> BenchResult<&MilenaNode> {
        Ok(self.0.get(usize::try_from(id - 1)?).ok_or("no such node")?)
    }

    async fn connect(&self, node: i32) -> BenchResult<Connection> {
        Ok(Connection::open(&self.node(node)?.address, ConnectionOptions::default()).await?)
    }

    async fn active_controller(&self) -> BenchResult<i32> {
        let partitions = vec![DescribeQuorumPartition { partition_index: PartitionIndex(0) }];
        let topic = DescribeQuorumTopic { topic_name: "__cluster_metadata".into(), partitions };
        let request = DescribeQuorumRequest { topics: vec![topic] };
        let response = self.connect(1).await?.ask(&request).await?;
        let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let leader = found.filter(|found| found.error_code.is_none()).map(|it| it.leader_id.0);
        Ok(leader.filter(|id| NODES.contains(id)).ok_or("no active controller")?)
    }

    /// Creates a topic whose partition `n - 1` is led by node `n`, unless it exists, and checks
    /// that every node serves it.
    async fn prepare_topic(&self, topic: &str) -> BenchResult {
        let assignment = |leader: i32| CreateTopicsReplicaAssignment {
            partition_index: PartitionIndex(leader - 1),
            broker_ids: (0..3).map(|step| NodeId((leader - 1 + step) % 3 + 1)).collect(),
        };
        let new = CreateTopicsTopic {
            name: topic.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: NODES.map(assignment).to_vec(),
            ..Default::default()
        };
        // A node that has not caught up after its freeze would not start in the ISR.
        for node in NODES {
            let all = MetadataRequest { topics: None, ..Default::default() };
            let metadata = self.connect(node).await?.ask(&all).await?;
            let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
            if metadata.brokers.len() < 3 || partitions.any(|it| it.isr_nodes.len() < 3) {
                return Err("not all replicas are in sync".into());
            }
        }
        let request =
            CreateTopicsRequest { topics: vec![new], timeout_ms: 10_000, validate_only: false };
        self.connect(1).await?.ask(&request).await?;
        for node in NODES {
            write(&self.connect(node).await?, topic, node - 1).await?;
        }
        Ok(())
    }

    /// Measures how long after `frozen_at` a partition acknowledges a write.
    async fn measure_pause(
        &self,
        (topic, index): (&str, i32),
        frozen: i32,
        frozen_at: Instant,
    ) -> BenchResult<Duration> {
        let survivor = self.connect(frozen % 3 + 1).await?;
        retry(async || {
            let leader = describe(&survivor, topic, index).await?.leader_id.0;
            if leader == frozen || !NODES.contains(&leader) {
                return Err("the frozen node still leads".into());
            }
            write(&self.connect(leader).await?, topic, index).await
        })
        .await?;
        Ok(frozen_at.elapsed())
    }
}

async fn describe(node: &Connection, topic: &str, index: i32) -> BenchResult<MetadataPartition> {
    let topic = MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    let topics = node.ask(&request).await?.topics;
    let mut partitions = topics.into_iter().flat_map(|topic| topic.partitions);
    Ok(partitions.find(|it| it.partition_index.0 == index).ok_or("no such partition")?)
}

async fn write(leader: &Connection, topic: &str, index: i32) -> BenchResult {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(Timestamp::NONE, None, Some(b"value"), &[]);
    let records = Some(Records(batch.build().map_err(|error| format!("{error:?}"))?));
    let partition_data = vec![ProducePartitionData { index: PartitionIndex(index), records }];
    let data = ProduceTopicData { name: topic.into(), partition_data, ..Default::default() };
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 20_000,
        topic_data: vec![data],
    };
    // The last version that names topics.
    let response = leader.submit(&request, 12)?.wait().await?;
    let result = response.responses.iter().flat_map(|topic| &topic.partition_responses).next();
    let code = result.ok_or("an empty response")?.error_code;
    if code.is_none() { Ok(()) } else { Err(code.to_string().into()) }
}

async fn retry<T>(attempt: impl AsyncFn() -> BenchResult<T>) -> BenchResult<T> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(POLL_PAUSE).await,
            outcome => return outcome,
        }
    }
}

async fn run(arguments: &Arguments) -> BenchResult {
    let cluster = Cluster::start(arguments)?;
    let mut pauses: BTreeMap<&str, Vec<Duration>> = BTreeMap::new();
    for round in 0..arguments.freezes {
        let topic = format!("freeze-{round}");
        retry(async || cluster.prepare_topic(&topic).await).await?;
        let controller = retry(async || cluster.active_controller().await).await?;
        let (frozen, roles) = match round % 4 {
            0 | 2 => (controller, ["leader and controller", "follower and controller"]),
            1 => (controller % 3 + 1, ["leader", "follower"]),
            _ => ((controller + 1) % 3 + 1, ["leader", "follower"]),
        };
        // Spreads the freezes over the 500 ms between two fetches of the metadata log.
        tokio::time::sleep(Duration::from_millis(u64::from(round) * 193 % 500)).await;
        cluster.node(frozen)?.process.signal("STOP")?;
        let frozen_at = Instant::now();
        let measure = |index| cluster.measure_pause((&topic, index), frozen, frozen_at);
        let (led, followed) = tokio::try_join!(measure(frozen - 1), measure(frozen % 3))?;
        cluster.node(frozen)?.process.signal("CONT")?;
        for (role, pause) in roles.into_iter().zip([led, followed]) {
            pauses.entry(role).or_default().push(pause);
        }
    }
    println!("{:<24} {:>7} {:>7} {:>7} {:>7}", "frozen node", "freezes", "p50", "p99", "max");
    for (role, mut pauses) in pauses {
        pauses.sort_unstable();
        let count = pauses.len();
        let [p50, p99, max] = [50, 99, 100].map(|percent: usize| {
            pauses.get((count * percent).div_ceil(100) - 1).map_or(0.0, Duration::as_secs_f64)
        });
        println!("{role:<24} {count:>7} {p50:>6.2}s {p99:>6.2}s {max:>6.2}s");
    }
    drop(cluster);
    Ok(std::fs::remove_dir_all(&arguments.directory)?)
}

fn main() -> BenchResult {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(run(&Arguments::parse()))
}
