//! Disks that hang or are slow. Each fault lasts until the requests that do not need the disk have
//! their responses.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use milena_client::client::{Client, ClientOptions};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_harness::TIMEOUT;
use milena_harness::client::block_on;
use milena_harness::command::{CommandLine, stdout};
use milena_harness::group_client::{NO_DELAY, commit_request, committed_offset, join_classic};
use milena_harness::process::broker::{
    create, fetch, fetch_request, in_parallel, produce_request, records_of, unkeyed, until,
    until_produced, until_some,
};
use milena_harness::process::cluster::{Cluster, sorted_ids, topic};
use milena_harness::process::traced_disk::{BLOCKING_BYTES, NO_WRITE_BUFFER, TracedDisk};
use milena_harness::process::{Connection, Process};
use milena_harness::rest_client::http_get;
use milena_harness::settings::HTTP;
use milena_protocol::api::fetch::FetchRequest;
use milena_protocol::api::heartbeat::HeartbeatRequest;
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::offset_commit::OffsetCommitRequest;
use milena_protocol::api::produce::ProduceRequest;
use milena_protocol::error_code::ErrorCode;
use tempfile::TempDir;

/// With few threads a hang can block all of them, and with many the node can seem healthy.
const RUNTIME_THREADS: [usize; 2] = [2, 16];
const TOPIC: &str = "orders";
const WRITERS: usize = 250;
const COMMITTERS: usize = 50;
/// Less than `replica.lag.time.max.ms`.
const BEFORE_LAG_TIMEOUT: Duration = Duration::from_secs(25);

fn with_threads(mut command: Command, threads: usize) -> Command {
    command.env("TOKIO_WORKER_THREADS", threads.to_string());
    command
}

fn value(number: usize) -> Vec<u8> {
    format!("<record {number}>{}", ".".repeat(BLOCKING_BYTES)).into_bytes()
}

/// Returns the numbers of all records of partition 0, or `None` if the node does not serve it.
fn read_numbers(connection: &mut Connection, topic: &str) -> Option<Vec<usize>> {
    let mut numbers = Vec::new();
    loop {
        let response = fetch(connection, &fetch_request(topic, numbers.len() as i64, 0));
        if !response.error_code.is_none() || numbers.len() as i64 == response.high_watermark.0 {
            return response.error_code.is_none().then_some(numbers);
        }
        let text = String::from_utf8_lossy(&records_of(&response)).into_owned();
        let found = text.split("<record ").skip(1).filter_map(|rest| rest.split_once('>'));
        numbers.extend(found.map(|(number, _)| number.parse::<usize>().unwrap()));
    }
}

#[test]
fn a_hung_directory_delays_only_its_own_writers_and_loses_nothing() {
    // One at a time, because of the number of sockets.
    RUNTIME_THREADS.into_iter().for_each(check_hung_directory);
}

fn check_hung_directory(threads: usize) {
    let (root, disk) = (tempfile::tempdir().unwrap(), TracedDisk::default());
    let [healthy, hung] = ["healthy", "hung"].map(|name| root.path().join(name));
    let directories = format!("log.dirs={},{}", healthy.display(), hung.display());
    let offsets = ["offsets.topic.num.partitions=2", "offset.metadata.max.bytes=20000"];
    let settings = [&[&directories, NO_WRITE_BUFFER, NO_DELAY, HTTP], &offsets[..]].concat();
    let node = disk.launch(|it| Process::launch(with_threads(it, threads), root.path(), &settings));
    let mut client = node.connect();
    let topics = Vec::from_iter((0..8).map(|index| format!("topic{index}")));
    for name in &topics {
        assert_eq!(create(&mut client, name, 1, &[]), ErrorCode::NONE);
        until_produced(&mut client, name, unkeyed(1, &value(0)));
    }
    let (hung_topics, healthy_topics): (Vec<_>, Vec<_>) =
        topics.iter().partition(|name| hung.join(format!("{name}-0")).exists());
    // The groups `b` and `d` belong to partition 0, and `a` and `c` to partition 1.
    let [a, b] = ["a", "b"].map(|it| (it, join_classic(&mut client, it, "one", ("topic0", 1))));
    let ((group, member), hung_group) =
        if hung.join("__consumer_offsets-0").exists() { (a, "d") } else { (b, "c") };

    disk.hang(&hung);
    let topic_of = |writer: usize| hung_topics[writer % hung_topics.len()];
    let mut writers = Vec::from_iter((0..WRITERS).map(|it| send_records(&node, topic_of(it), it)));
    let mut committers = Vec::from_iter((0..COMMITTERS).map(|_| send_commit(&node, hung_group)));
    until("a call waits for the disk", || disk.waiting() > 0);
    assert!(writers[0].is_silent() && committers[0].is_silent(), "they need the hung disk");
    let (group_id, member_id) = (group.into(), member.as_str().into());
    let beat = HeartbeatRequest { group_id, member_id, generation_id: 1, ..Default::default() };
    check_responses(&node, healthy_topics[0], &beat);

    disk.thaw();
    let offsets = Vec::from_iter(writers.iter_mut().map(receive_offsets));
    for name in &hung_topics {
        let numbers = read_numbers(&mut client, name).unwrap();
        let own = (0..WRITERS).filter(|writer| topic_of(*writer) == *name);
        assert_eq!(numbers.len(), 1 + 2 * own.clone().count());
        for writer in own {
            assert!(offsets[writer].is_sorted(), "the records of writer {writer} are reordered");
            assert_eq!(offsets[writer].map(|offset| numbers[offset]), numbers_of(writer));
        }
    }
    for committer in &mut committers {
        let code = committer.receive::<OffsetCommitRequest>(9).topics[0].partitions[0].error_code;
        // The second is the response after `offsets.commit.timeout.ms`.
        assert!(matches!(code, ErrorCode::NONE | ErrorCode::COORDINATOR_NOT_AVAILABLE), "{code}");
    }
    assert_eq!(committed_offset(&mut client, hung_group, "topic0"), Some(1));
    until_produced(&mut client, "new", unkeyed(1, &value(0)));
}

/// Prints each request first, because a missing response fails in the harness.
fn check_responses(node: &Process, healthy_topic: &str, heartbeat: &HeartbeatRequest) {
    let mut client = node.connect();
    println!("ApiVersions, Metadata and Heartbeat");
    assert!(client.is_served());
    assert_eq!(topic(&mut client, healthy_topic).error_code, ErrorCode::NONE);
    assert_eq!(client.ask(heartbeat, 4).error_code, ErrorCode::NONE);
    println!("the healthy directory");
    until_produced(&mut client, healthy_topic, unkeyed(1, &value(1)));
    assert_eq!(read_numbers(&mut client, healthy_topic), Some(vec![0, 1]));
    println!("topic creation");
    assert_eq!(create(&mut client, "new", 4, &[]), ErrorCode::NONE);
    println!("metrics and health");
    assert_eq!(http_get(node, "/metrics").status, 200);
    node.until_outcome("cluster health --json", |it| stdout(it).contains("/hung/"));
}

fn numbers_of(writer: usize) -> [usize; 2] {
    [2 * writer + 1, 2 * writer + 2]
}

fn send_records(node: &Process, topic: &str, writer: usize) -> Connection {
    let mut connection = node.connect();
    for number in numbers_of(writer) {
        let request = produce_request(topic, unkeyed(1, &value(number)), -1);
        connection.send(&ProduceRequest { timeout_ms: i32::MAX, ..request }, 12);
    }
    connection
}

fn receive_offsets(writer: &mut Connection) -> [usize; 2] {
    [(); 2].map(|()| {
        let response = &writer.receive::<ProduceRequest>(12).responses[0].partition_responses[0];
        assert_eq!(response.error_code, ErrorCode::NONE);
        response.base_offset.0 as usize
    })
}

fn send_commit(node: &Process, group: &str) -> Connection {
    let mut request = commit_request(group, ("topic0", 0..1, 1), ("", -1));
    let metadata = ".".repeat(BLOCKING_BYTES);
    request.topics[0].partitions[0].committed_metadata = Some(metadata.as_str().into());
    let mut connection = node.connect();
    connection.send(&request, 9);
    connection
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Leader,
    Follower,
    /// The broker that clients normally take for the controller.
    LowestId,
}

/// Three nodes that keep data and metadata in separate directories, and one partition.
struct Fixture {
    cluster: Cluster,
    _metadata: TempDir,
    /// The node whose disk fails.
    victim: i32,
    disk: TracedDisk,
    written: usize,
}

impl Fixture {
    fn start(threads: usize, victim: Role, configs: &[(&str, &str)]) -> Self {
        let settings = ["min.insync.replicas=2", NO_WRITE_BUFFER];
        let mut cluster = Cluster::stopped(&std::env::temp_dir(), 3, &settings);
        let (metadata, disks) = (tempfile::tempdir().unwrap(), <[TracedDisk; 3]>::default());
        in_parallel(cluster.nodes.iter_mut().zip(&disks), |(node, disk)| {
            node.set(format!("metadata.log.dir={}/{}", metadata.path().display(), node.id));
            disk.launch(|command| node.launch(with_threads(command, threads)));
        });
        cluster.until_live(&[1, 2, 3]);
        cluster.until_created(TOPIC, 1, 3, configs);
        cluster.until_in_sync(TOPIC, 3);
        let leader = cluster.leader(TOPIC).id;
        let victim = match victim {
            Role::Leader => leader,
            Role::Follower => leader % 3 + 1,
            Role::LowestId => 1,
        };
        let disk = disks[victim as usize - 1].clone();
        let mut fixture = Self { cluster, _metadata: metadata, victim, disk, written: 0 };
        fixture.write();
        // The harness queries the first node.
        fixture.cluster.nodes.sort_by_key(|node| node.id == victim);
        fixture
    }

    fn data_directory(&self) -> &Path {
        self.cluster.nodes[2].directory()
    }

    /// Writes a record with `acks=all`, as a new client that lists the victim first.
    fn write(&mut self) {
        let nodes = self.cluster.nodes.iter().rev();
        let servers = Vec::from_iter(nodes.map(|node| node.process().address.clone()));
        let mut client = ClientOptions::new(&servers.join(","));
        let request_timeout = Duration::from_secs(3);
        client.connection.request_timeout = request_timeout;
        let options =
            ProducerOptions { request_timeout, delivery_timeout: TIMEOUT, ..Default::default() };
        block_on(async {
            let producer = Producer::new(Client::connect(client).await.unwrap(), options);
            let record = NewRecord::new(TOPIC).value(value(self.written));
            producer.send(record).await.unwrap().wait().await.unwrap();
        });
        self.written += 1;
    }

    fn is_victim_in_sync(&self) -> bool {
        sorted_ids(self.cluster.partition(TOPIC).isr_nodes).contains(&self.victim)
    }

    fn until_reported(&self) {
        let texts = ["degraded disks", self.data_directory().to_str().unwrap()];
        self.cluster.until_outcome("cluster health --json", |it| {
            texts.iter().all(|text| stdout(it).contains(text))
        });
    }

    fn thaw_and_check_records(&self) {
        self.disk.thaw();
        let numbers = until_some("the leader serves all records", || {
            let numbers = read_numbers(&mut self.cluster.leader(TOPIC).connect(), TOPIC);
            numbers.filter(|numbers| numbers.len() >= self.written)
        });
        assert_eq!(numbers, Vec::from_iter(0..self.written));
    }
}

fn check_hung_data_disk(victim: Role) {
    in_parallel(RUNTIME_THREADS, |threads| {
        let mut it = Fixture::start(threads, victim, &[]);
        it.disk.hang(it.data_directory());
        let hung_at = Instant::now();
        it.write();
        assert!(hung_at.elapsed() < BEFORE_LAG_TIMEOUT, "{threads} threads");
        until("the node has left the ISR", || !it.is_victim_in_sync());
        // A node that is late to apply its demotion closes connections until it has done so.
        until("its consumers are sent to the leader", || {
            let mut consumer = it.cluster.node(it.victim).connect();
            consumer.send(&fetch_request(TOPIC, 1, 0), 12);
            consumer.receive_unless_closed::<FetchRequest>(12).is_some_and(|response| {
                response.responses[0].partitions[0].error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER
            })
        });
        // Not because all of the node hangs.
        it.until_reported();
        assert!(it.cluster.node(it.victim).connect().is_served(), "{threads} threads");
        it.write();
        it.thaw_and_check_records();
    });
}

#[test]
fn writes_continue_without_a_follower_whose_data_disk_hangs() {
    check_hung_data_disk(Role::Follower);
}

#[test]
fn writes_continue_without_a_leader_whose_data_disk_hangs() {
    check_hung_data_disk(Role::Leader);
}

#[test]
fn a_node_whose_disks_all_hang_sends_its_clients_elsewhere_until_the_thaw() {
    in_parallel(RUNTIME_THREADS, |threads| {
        let mut it = Fixture::start(threads, Role::Leader, &[]);
        let mut old_client = it.cluster.node(it.victim).connect();
        assert!(old_client.is_served());
        it.disk.hang(Path::new("/"));
        it.write();
        assert_eq!(old_client.frame(), None, "it would name itself as the leader");
        (0..6).for_each(|_| it.write());
        let victim = it.cluster.node(it.victim).process();
        victim.until_outcome("cluster health --json", |it| stdout(it).contains("degraded disks"));
        it.thaw_and_check_records();
        until("it serves again", || it.cluster.node(it.victim).connect().is_served());
    });
}

#[test]
fn admin_requests_avoid_a_hung_node_that_a_partition_still_needs() {
    let mut it = Fixture::start(2, Role::LowestId, &[]);
    it.cluster.until_created("single", 6, 1, &[]);
    assert!(it.cluster.replicas("single").contains(&vec![it.victim]), "it would be fenced");
    it.disk.hang(Path::new("/"));
    it.write();
    until("clients are told of another controller", || {
        let response = it.cluster.connect().ask(&MetadataRequest::default(), 12);
        response.controller_id.0 != it.victim
    });
    it.cluster.until_success("topic create later --replication-factor 2 --if-not-exists");
    it.thaw_and_check_records();
}

#[test]
fn synced_writes_stop_waiting_for_a_node_with_slow_syncs() {
    in_parallel(RUNTIME_THREADS, |threads| {
        let mut it = Fixture::start(threads, Role::Follower, &[("flush.messages", "1")]);
        it.disk.delay_syncs(it.data_directory(), Duration::from_secs(2));
        until("the slow node has left the ISR", || {
            it.write();
            !it.is_victim_in_sync()
        });
        it.until_reported();
        it.write();
        assert!(!it.is_victim_in_sync(), "{threads} threads");
        it.thaw_and_check_records();
    });
}
