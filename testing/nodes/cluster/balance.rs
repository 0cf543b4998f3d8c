//! The balancer on real nodes: a cluster grows, heals and shrinks under load, and a drain outlives
//! its command and its controller.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use milena_client::consumer::{Consumer, ConsumerOptions, Start};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_harness::background::Background;
use milena_harness::client::{block_on, connect, write_each};
use milena_harness::command::{CommandLine, assert_contains, assert_exit, milena_at, outcome};
use milena_harness::process::broker::{until, until_ok};
use milena_harness::process::cluster::Cluster;
use milena_harness::{LOAD_PAUSE, TIMEOUT};
use milena_protocol::ids::PartitionIndex;
use milena_seeds::quick_or_long;
use serde_json::Value;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 20;
const SETTINGS: [&str; 3] = [
    "milena.balance.disk.limit.percent=100",
    "milena.balance.restart.wait.ms=5000",
    "milena.initial.version=0",
];

/// Three nodes and the topic. Commands get all addresses, because any broker may be removed.
struct Nodes {
    cluster: Cluster,
}

impl CommandLine for Nodes {
    fn command(&self, line: &str) -> Command {
        // Any node may serve it.
        self.cluster.until_propagated();
        milena_at(&self.addresses(), line)
    }
}

impl Nodes {
    fn start(partitions: i32, factor: i16) -> Self {
        let cluster = Cluster::grown(3, &SETTINGS);
        cluster.create(TOPIC, partitions, factor, &[]);
        Self { cluster }
    }

    /// Starts at the feature level of the balancer.
    fn upgraded(partitions: i32, factor: i16) -> Self {
        let nodes = Self::start(partitions, factor);
        nodes.run("cluster features upgrade milena.version=6");
        nodes
    }

    fn addresses(&self) -> String {
        self.cluster.up().map(|node| node.address()).collect::<Vec<_>>().join(",")
    }

    /// Writes a record to each of these partitions. A fetch copies one, then a throttle applies.
    fn write_large(&self, topic: &str, partitions: impl IntoIterator<Item = i32>) {
        let record =
            |index| NewRecord::new(topic).partition(PartitionIndex(index)).value(vec![7; 600_000]);
        let records = partitions.into_iter().map(record);
        block_on(async { write_each(&connect(&self.addresses()).await, records).await });
    }

    /// Waits until the balancer's report meets a condition, and returns it.
    fn until_report(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        until_ok(|| {
            let text = outcome(self.output("cluster balance --dry-run --json")).1;
            serde_json::from_str(&text).ok().filter(&holds).ok_or(format!("{what}: {text}"))
        })
    }
}

/// The current replicas or leaders of each broker, by id.
fn counts(report: &Value, of: &str) -> Vec<u64> {
    let brokers = report["brokers"].as_array().expect("brokers").iter();
    brokers.map(|broker| broker["now"][of].as_u64().expect("a count")).collect()
}

fn is_idle(report: &Value) -> bool {
    report["planned_moves"] == 0
        && report["moves_in_progress"] == 0
        && report["is_running"] == false
}

/// Writes numbered records with `acks=all` until it is stopped, and returns how many.
fn produce(addresses: String, is_stopped: Arc<AtomicBool>) -> JoinHandle<u64> {
    let producing = async move {
        let client = connect(&addresses).await;
        let producer = Producer::new(client, ProducerOptions::default());
        let mut count = 0_u64;
        while count < PARTITIONS as u64 || !is_stopped.load(Ordering::Relaxed) {
            let partition = PartitionIndex((count % PARTITIONS as u64) as i32);
            let record = NewRecord::new(TOPIC).partition(partition).value(count.to_string());
            producer.send(record).await.unwrap().wait().await.unwrap();
            count += 1;
            tokio::time::sleep(LOAD_PAUSE).await;
        }
        count
    };
    std::thread::spawn(|| block_on(producing))
}

fn assert_all_present(nodes: &Nodes, count: u64) {
    block_on(async {
        let client = connect(&nodes.addresses()).await;
        let mut consumer = Consumer::new(&client, ConsumerOptions::default());
        for index in 0..PARTITIONS {
            consumer.assign(TOPIC, PartitionIndex(index), Start::Beginning);
        }
        let mut missing: BTreeSet<String> = (0..count).map(|number| number.to_string()).collect();
        let deadline = Instant::now() + TIMEOUT;
        while !missing.is_empty() {
            assert!(Instant::now() < deadline, "acknowledged records are lost: {missing:?}");
            for record in consumer.poll(Duration::from_secs(1)).await.unwrap() {
                let number = String::from_utf8_lossy(record.value.as_ref().unwrap());
                assert!(missing.remove(&*number), "record {number} is duplicated");
            }
        }
    });
}

#[test]
fn a_cluster_grows_to_five_loses_one_and_shrinks_to_three_under_load() {
    let mut nodes = Nodes::upgraded(PARTITIONS, 3);
    nodes.run("cluster config set milena.balance.mode=on milena.balance.dead.broker.ms=3000");
    let is_stopped = Arc::new(AtomicBool::new(false));
    let producer = produce(nodes.addresses(), Arc::clone(&is_stopped));

    nodes.cluster.grow(2, &SETTINGS);
    let joined_at = Instant::now();
    nodes.until_report("the first move", |it| counts(it, "replicas").last() > Some(&0));
    println!("the first replica has moved {:?} after the join", joined_at.elapsed());
    let report = nodes.until_report("five balanced brokers", is_idle);
    assert_eq!(
        (counts(&report, "replicas"), counts(&report, "leaders")),
        (vec![12; 5], vec![4; 5])
    );

    nodes.cluster.node(5).kill();
    nodes.until_report("the rebuild", |it| {
        is_idle(it) && counts(it, "replicas") == [15, 15, 15, 15, 0]
    });
    nodes.run("cluster remove 5");
    until("the quorum does not list it", || {
        let info = nodes.json("cluster info");
        info["quorum"]["observers"].as_array().unwrap().iter().all(|it| it["node_id"] != 5)
    });

    // The active controller cannot remove itself, so its successor has to finish.
    let controller = nodes.cluster.controller();
    assert!(nodes.run(&format!("cluster remove {controller}")).contains("is removed"));
    nodes.cluster.node(controller).kill();
    let report = nodes.until_report("three balanced brokers", is_idle);
    assert_eq!(counts(&report, "replicas"), [20; 3]);
    assert!(counts(&report, "leaders").iter().all(|count| (6..=7).contains(count)), "{report}");
    assert_eq!(report["pinned_topics"], serde_json::json!([]));

    is_stopped.store(true, Ordering::Relaxed);
    assert_all_present(&nodes, producer.join().expect("every record is acknowledged"));
}

#[test]
fn a_drain_outlives_its_command_and_its_controller_and_leaves_no_throttle() {
    let partitions = quick_or_long(6, PARTITIONS);
    let mut nodes = Nodes::upgraded(partitions, 2);
    nodes.write_large(TOPIC, (0..partitions).flat_map(|index| [index; 5]));
    let controller = nodes.cluster.controller();
    let drained = controller % 3 + 1;
    let draining = nodes.spawn(&format!("cluster drain {drained} --throttle 1"));
    nodes.until_report("a move", |report| report["moves_in_progress"] != 0);
    drop(draining);
    nodes.cluster.node(controller).restart();
    let report = nodes.until_report("a report", |_| true);
    assert!(report["remaining_bytes"].as_u64() > Some(0), "the throttle has no effect: {report}");

    // A new throttle replaces the old one.
    let draining = nodes.spawn(&format!("cluster drain {drained} --throttle 100000000"));
    nodes.until_report("the new throttle", |it| it["remaining_seconds"].as_u64() < Some(9));
    drop(draining);
    let state = |report: &Value| report["brokers"][drained as usize - 1]["state"].clone();
    let report = nodes.until_report("the end of the drain", |it| state(it) == "drained");
    assert_eq!(counts(&report, "replicas")[drained as usize - 1], 0);
    let settings = nodes.run("cluster config list") + &nodes.run("topic describe orders");
    assert!(!settings.contains("throttled"), "{settings}");

    nodes.run(&format!("cluster drain {drained} --cancel"));
    nodes.until_report("the broker is open", |report| state(report) == "active");
}

#[test]
fn by_default_the_balancer_only_advises_and_it_respects_assignments() {
    let mut nodes = Nodes::start(PARTITIONS, 1);
    nodes.cluster.grow(1, &SETTINGS);
    nodes.assert_prints("cluster balance --dry-run", &["0 → 5", "replica count"]);
    nodes.assert_fails("cluster balance", &["features upgrade milena.version=6"]);

    nodes.run("cluster features upgrade milena.version=6");
    let other = nodes.cluster.partition(TOPIC).replica_nodes[0].0 % 3 + 1;
    let moved = nodes.output(&format!("topic move {TOPIC} --partition 0 --to {other}"));
    assert_exit(&moved, 0, &["balance unpin orders"]);
    let report = nodes.until_report("the pin", |it| it["pinned_topics"][0] == TOPIC && is_idle(it));
    assert_eq!(counts(&report, "replicas")[3], 0, "{report}");
    assert!(report["blocked"].to_string().contains("its topics are pinned"), "{report}");

    nodes.run(&format!("cluster balance unpin {TOPIC}"));
    nodes.until_report("a plan", |report| report["planned_moves"] != 0);
    assert!(nodes.run("cluster balance").contains("balancing is complete"));
    assert_eq!(counts(&nodes.until_report("the end", is_idle), "replicas"), [5; 4]);
}

#[test]
fn a_failed_removal_does_not_happen_when_the_node_returns() {
    let mut nodes = Nodes::upgraded(PARTITIONS, 1);
    nodes.cluster.node(3).kill();
    nodes.until_report("the fencing", |it| it["brokers"][2]["state"] == "down");
    nodes.assert_prints("cluster balance --dry-run", &["offline, and cannot be moved"]);
    nodes.assert_fails("cluster remove 3", &["nothing was changed", "--unclean"]);
    nodes.cluster.node(3).start();
    let report = nodes.until_report("the return", |it| it["brokers"][2]["state"] != "down");
    assert_eq!(report["brokers"][2]["state"], "active", "{report}");
}

#[test]
fn a_change_of_the_replication_factor_avoids_a_drained_broker_or_reports_its_replicas() {
    let nodes = Nodes::upgraded(PARTITIONS, 1);
    nodes.run("cluster drain 3");
    nodes.run("topic alter orders --replicas 2");
    let report = nodes
        .until_report("the new replicas", |it| counts(it, "replicas").iter().sum::<u64>() == 40);
    assert_eq!(counts(&report, "replicas"), [20, 20, 0]);
    nodes.assert_fails("topic alter orders --replicas 3", &["Drained brokers"]);
    assert_exit(&nodes.output("cluster leaders move orders --to 1"), 0, &["orders is pinned"]);

    // The same assignment results from a drain that ends while the change is being planned.
    nodes.run("topic move orders --partition 0 --to 1,3");
    nodes.assert_prints("topic alter orders --replicas 2", &["run `milena cluster drain 3` again"]);
    nodes.run("cluster drain 3");
    nodes.until_report("an empty broker", |it| counts(it, "replicas")[2] == 0);
}

#[test]
fn a_cluster_matches_its_export_during_a_drain() {
    let nodes = Nodes::upgraded(1, 1);
    nodes.write_large(TOPIC, [0; 8]);
    let exported = nodes.run("export --only topics");
    let replicas = || nodes.cluster.partition(TOPIC).replica_nodes;
    let drain = nodes.spawn(&format!("cluster drain {} --throttle 1", replicas()[0]));
    nodes.until_report("the move", |it| it["moves_in_progress"] == 1 && replicas().len() == 2);
    drop(drain);

    assert_eq!(nodes.run("export --only topics"), exported);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, exported).unwrap();
    let applied = nodes.run(&format!("apply -f {}", file.path().display()));
    assert_eq!(applied, "the cluster already matches the file\n");
    nodes.assert_prints("cluster balance --dry-run", &["the balancer is draining broker"]);
    assert_eq!(replicas().len(), 2, "the move has lasted");
}

/// Starts moving the only partition from node 1 to node 3 too slowly to finish.
fn with_a_slow_move() -> (Nodes, Background) {
    let nodes = Nodes::upgraded(1, 1);
    nodes.run("topic move orders --to 1");
    nodes.write_large(TOPIC, [0; 8]);
    let moving = nodes.spawn("topic move orders --to 3 --throttle 1");
    nodes.until_report("the move", |it| it["moves_in_progress"] == 1);
    (nodes, moving)
}

#[test]
fn a_removal_names_the_reassignment_that_waits_for_the_dead_node() {
    let (mut nodes, moving) = with_a_slow_move();
    drop(moving);
    nodes.cluster.node(3).kill();
    nodes.until_report("the fencing", |it| it["brokers"][2]["state"] == "down");
    nodes.assert_fails("cluster remove 3", &["orders-0 is being reassigned to it"]);
    nodes.run("topic move orders --to 1");
    nodes.assert_prints("cluster remove 3", &["node 3 is removed"]);
}

#[test]
fn a_slow_move_reports_its_progress_and_a_second_run_removes_its_throttle() {
    let (nodes, moving) = with_a_slow_move();
    until("the remaining bytes", || moving.stdout().contains("MiB to copy"));
    assert_contains(&moving.stdout(), &["1 partition to move, "]);
    drop(moving);

    let line = "topic move orders --to 3 --throttle 100000000";
    nodes.assert_prints(line, &["removed the throttle of an earlier run"]);
    until("no throttle", || {
        let lines = ["topic describe orders", "cluster config list --broker 1"];
        lines.iter().all(|line| !nodes.run(line).contains("throttled"))
    });
}
