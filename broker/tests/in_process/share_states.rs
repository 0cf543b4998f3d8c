//! The states of share partitions in a cluster of three nodes whose coordinators move.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use milena_broker::api::Broker;
use milena_broker::server::{Node, NodeEnvironment};
use milena_cluster::controller::topics::NewTopic;
use milena_cluster::metadata::image::MetadataImage;
use milena_coordinators::share::state::{
    DeliveryState, SharePartitionKey, ShareStateChange, StateBatch,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use milena_runtime::config::Config;
use tokio::runtime::Runtime;
use tokio::sync::watch;

const NODES: usize = 3;
/// Share partitions, which are spread over all coordinators.
const PARTITIONS: i32 = 12;
const STATE_EPOCH: i32 = 1;
const TIMEOUT: Duration = Duration::from_secs(60);

/// How a node is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodeEnd {
    None,
    /// It hands over what it leads.
    Stop,
    /// It is silent from one moment to the next.
    Death,
}

/// A node on threads of its own.
struct RunningNode {
    broker: Arc<Broker>,
    end: watch::Sender<NodeEnd>,
    thread: JoinHandle<()>,
}

impl RunningNode {
    async fn end(self, how: NodeEnd) {
        self.end.send_replace(how);
        tokio::task::spawn_blocking(move || self.thread.join().unwrap()).await.unwrap();
    }
}

/// Waits until the node is signalled to stop in this way.
async fn ends(mut end: watch::Receiver<NodeEnd>, how: NodeEnd) {
    // The test holds the sender while the node runs.
    let _ = end.wait_for(|end| *end == how).await;
}

fn config(node: usize, ports: &[u16], directory: &std::path::Path) -> Config {
    let voters: Vec<String> =
        (0..NODES).map(|node| format!("{}@127.0.0.1:{}", node + 1, ports[node])).collect();
    let settings = [
        format!("node.id={}", node + 1),
        format!("controller.quorum.voters={}", voters.join(",")),
        format!("listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{}", ports[node]),
        "controller.listener.names=CONTROLLER".to_owned(),
        "http.listeners=".to_owned(),
        format!("log.dirs={}", directory.display()),
        "share.coordinator.state.topic.num.partitions=6".to_owned(),
        "broker.session.timeout.ms=9000".to_owned(),
        "broker.heartbeat.interval.ms=500".to_owned(),
    ];
    Config::from_settings(&settings).unwrap()
}

fn start(config: Config) -> RunningNode {
    let (end, reported) = watch::channel(NodeEnd::None);
    let (started, is_started) = std::sync::mpsc::channel();
    let thread = std::thread::spawn(move || {
        let runtime = Runtime::new().unwrap();
        let node = Node::start_on(NodeEnvironment::real(), config, Instant::now());
        let node = runtime.block_on(node).unwrap();
        let controller = node.broker().controllers.local.clone();
        started.send(Arc::clone(node.broker())).unwrap();
        let stopped = || ends(reported.clone(), NodeEnd::Stop).map(Ok);
        runtime.block_on(async {
            tokio::select! {
                served = node.serve_until(stopped, |_| {}) => served.unwrap(),
                () = ends(reported.clone(), NodeEnd::Death) => {}
            }
        });
        runtime.shutdown_timeout(Duration::from_secs(10));
        controller.stop();
    });
    RunningNode { broker: is_started.recv().unwrap(), end, thread }
}

async fn until(broker: &Broker, what: &str, holds: impl Fn(&MetadataImage) -> bool) {
    let reached = tokio::time::timeout(TIMEOUT, broker.metadata.until(holds)).await;
    reached.unwrap_or_else(|_| panic!("{what} never came"));
}

fn key(topic_id: Uuid, partition: i32) -> SharePartitionKey {
    SharePartitionKey { group: "queue".into(), topic_id, partition: PartitionIndex(partition) }
}

/// Builds a change that accepts one record.
fn accepted(offset: i64) -> ShareStateChange {
    let (first, last) = (Offset(offset), Offset(offset));
    let batch = StateBatch {
        first,
        last,
        state: DeliveryState::Acknowledged,
        delivery_count: 1,
        failed_at: None,
    };
    ShareStateChange {
        state_epoch: STATE_EPOCH,
        leader_epoch: LeaderEpoch(0),
        start: None,
        delivery_complete_count: None,
        batches: vec![batch],
        losses: Vec::new(),
        removals: None,
    }
}

/// Accepts every second record of a partition until signalled to stop, and returns the count.
async fn accept_records(
    broker: Arc<Broker>,
    key: SharePartitionKey,
    end: watch::Receiver<bool>,
) -> i64 {
    let mut count = 0;
    // A steady load, which leaves the brokers time for each other.
    let mut pace = tokio::time::interval(Duration::from_millis(5));
    while !*end.borrow() {
        pace.tick().await;
        let written = broker.share.states.write(&key, accepted(count * 2)).await;
        assert_eq!(written, Ok(()), "record {count} of {key}");
        count += 1;
    }
    count
}

/// A broker's shutdown causes neither redelivery of accepted records nor consumer errors.
#[tokio::test(flavor = "multi_thread")]
async fn writes_go_on_while_a_broker_hands_over() {
    write_while_a_broker_ends(NodeEnd::Stop).await;
}

/// A broker's crash causes neither redelivery of accepted records nor consumer errors.
#[tokio::test(flavor = "multi_thread")]
async fn writes_go_on_when_a_broker_dies() {
    write_while_a_broker_ends(NodeEnd::Death).await;
}

async fn write_while_a_broker_ends(how: NodeEnd) {
    let held: Vec<_> =
        (0..NODES).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap()).collect();
    let ports: Vec<u16> = held.iter().map(|it| it.local_addr().unwrap().port()).collect();
    drop(held);
    let directories: Vec<_> = (0..NODES).map(|_| tempfile::tempdir().unwrap()).collect();
    let mut nodes: Vec<RunningNode> =
        (0..NODES).map(|node| start(config(node, &ports, directories[node].path()))).collect();
    let brokers: Vec<_> = nodes.iter().map(|node| Arc::clone(&node.broker)).collect();
    for broker in &brokers {
        let all = |image: &MetadataImage| (1..=3).all(|id| image.is_live(NodeId(id)));
        until(broker, "all brokers", all).await;
    }
    let topic = NewTopic {
        name: "t".into(),
        id: Uuid::from_u128(77 << 64),
        partitions: PARTITIONS,
        replication_factor: 3,
        assignments: Vec::new(),
        configs: Vec::new(),
    };
    brokers[0].controllers.active.create_topic(topic).await.unwrap();
    // The coordinators may learn of the topic later than the broker that calls them.
    until(&brokers[1], "the topic", |image| image.topic("t").is_some()).await;
    let topic_id = brokers[1].metadata.image().topic("t").unwrap().id();
    let key = |partition| key(topic_id, partition);
    let states = &brokers[1].share.states;
    assert_eq!(states.initialize(&key(0), STATE_EPOCH, None).await, Ok(()));
    for partition in 1..PARTITIONS {
        let start = Some(Offset(0));
        assert_eq!(states.initialize(&key(partition), STATE_EPOCH, start).await, Ok(()));
    }
    let topic = brokers[1].share.coordinators.topic();
    let leaders: BTreeMap<i32, usize> = {
        let image = brokers[1].metadata.image();
        let led = image.topic(topic).unwrap().partitions().map(|(_, partition)| partition.leader.0);
        led.fold(BTreeMap::new(), |mut leaders, id| {
            *leaders.entry(id).or_default() += 1;
            leaders
        })
    };
    assert_eq!(leaders, BTreeMap::from([(1, 2), (2, 2), (3, 2)]), "all nodes coordinate");

    let (stop, end) = watch::channel(false);
    let writers: Vec<_> = (0..PARTITIONS)
        .map(|partition| {
            let broker = Arc::clone(&brokers[partition as usize % 2]);
            tokio::spawn(accept_records(broker, key(partition), end.clone()))
        })
        .collect();
    nodes.pop().unwrap().end(how).await;
    until(&brokers[0], "other coordinators", |image| {
        let mut partitions = image.topic(topic).unwrap().partitions();
        partitions.all(|(_, partition)| [1, 2].contains(&partition.leader.0))
    })
    .await;
    stop.send_replace(true);
    for (partition, writer) in (0..).zip(writers) {
        let count = writer.await.unwrap();
        assert!(count > 0, "nothing was written for partition {partition}");
        for broker in &brokers[..2] {
            let state = broker.share.states.read(&key(partition), LeaderEpoch(0)).await.unwrap();
            let expected: Vec<_> =
                (0..count).flat_map(|offset| accepted(offset * 2).batches).collect();
            assert_eq!(state.batches, expected, "partition {partition}");
            assert_eq!(state.state_epoch, STATE_EPOCH);
        }
    }
    // The next leader fences this one, wherever the coordinator is.
    for (partition, broker) in (0..PARTITIONS).zip(brokers[..2].iter().cycle()) {
        broker.share.states.read(&key(partition), LeaderEpoch(1)).await.unwrap();
        let late = broker.share.states.write(&key(partition), accepted(1)).await;
        assert_eq!(late, Err(ErrorCode::FENCED_LEADER_EPOCH));
    }
    for node in nodes {
        node.end(NodeEnd::Death).await;
    }
}
