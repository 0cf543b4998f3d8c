//! The balancer on real nodes: a cluster grows, heals and shrinks under load, and a drain outlives
//! its command and its controller.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use milena_client::client::{Client, ClientOptions};
use milena_client::consumer::{Consumer, ConsumerOptions, Start};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_harness::command::outcome;
use milena_harness::milena;
use milena_harness::process::broker::{POLL_PAUSE, create_replicated, until};
use milena_harness::process::cluster::{Cluster, topic};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use serde_json::Value;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 20;
const SETTINGS: [&str; 3] = [
    "milena.balance.disk.limit.percent=100",
    "milena.balance.restart.wait.ms=5000",
    "milena.initial.version=0",
];

fn addresses(cluster: &Cluster) -> String {
    cluster.up().map(|node| node.address()).collect::<Vec<_>>().join(",")
}

fn command(cluster: &Cluster, line: &str) -> Command {
    let mut command = Command::new(milena());
    command.args(line.split_whitespace()).args(["-b", &addresses(cluster)]);
    command
}

/// Runs a command, and returns whether it succeeded and its output.
fn attempt(cluster: &Cluster, line: &str) -> (bool, String) {
    outcome(command(cluster, line).output().expect("it runs"))
}

fn run(cluster: &Cluster, line: &str) -> String {
    let (has_succeeded, text) = attempt(cluster, line);
    assert!(has_succeeded, "{line}: {text}");
    text
}

/// Waits until the balancer's report meets a condition, and returns it.
fn until_report(cluster: &Cluster, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let deadline = Instant::now() + Duration::from_secs(90);
    loop {
        let text = attempt(cluster, "cluster balance --dry-run --json").1;
        match serde_json::from_str(&text) {
            Ok(report) if holds(&report) => return report,
            _ => assert!(Instant::now() < deadline, "never came: {what}: {text}"),
        }
        std::thread::sleep(POLL_PAUSE);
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

fn three_nodes(factor: i16) -> Cluster {
    let mut cluster = Cluster::alone(&SETTINGS);
    cluster.grow(2, &SETTINGS);
    cluster.until_voters(&[1, 2, 3]);
    let created = create_replicated(&mut cluster.connect(), TOPIC, PARTITIONS, factor, &[]);
    assert_eq!(created, ErrorCode::NONE);
    cluster
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}

/// Writes numbered records with `acks=all` until it is stopped, and returns how many.
fn produce(addresses: String, is_stopped: Arc<AtomicBool>) -> JoinHandle<u64> {
    let producing = async move {
        let client = Client::connect(ClientOptions::new(&addresses)).await.unwrap();
        let producer = Producer::new(client, ProducerOptions::default());
        let mut count = 0_u64;
        while count < PARTITIONS as u64 || !is_stopped.load(Ordering::Relaxed) {
            let partition = PartitionIndex((count % PARTITIONS as u64) as i32);
            let record = NewRecord::new(TOPIC).partition(partition).value(count.to_string());
            producer.send(record).await.unwrap().wait().await.unwrap();
            count += 1;
        }
        count
    };
    std::thread::spawn(|| block_on(producing))
}

fn assert_all_present(cluster: &Cluster, count: u64) {
    block_on(async {
        let client = Client::connect(ClientOptions::new(&addresses(cluster))).await.unwrap();
        let mut consumer = Consumer::new(&client, ConsumerOptions::default());
        for index in 0..PARTITIONS {
            consumer.assign(TOPIC, PartitionIndex(index), Start::Beginning);
        }
        let mut missing: BTreeSet<String> = (0..count).map(|number| number.to_string()).collect();
        let deadline = Instant::now() + Duration::from_secs(30);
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
    let mut cluster = three_nodes(3);
    run(&cluster, "cluster features upgrade milena.version=3");
    run(&cluster, "cluster config set milena.balance.mode=on milena.balance.dead.broker.ms=3000");
    let is_stopped = Arc::new(AtomicBool::new(false));
    let producer = produce(addresses(&cluster), Arc::clone(&is_stopped));

    cluster.grow(2, &SETTINGS);
    let joined_at = Instant::now();
    until_report(&cluster, "the first move", |it| counts(it, "replicas").last() > Some(&0));
    println!("the first replica has moved {:?} after the join", joined_at.elapsed());
    let report = until_report(&cluster, "five balanced brokers", is_idle);
    assert_eq!(
        (counts(&report, "replicas"), counts(&report, "leaders")),
        (vec![12; 5], vec![4; 5])
    );

    cluster.node(5).kill();
    until_report(&cluster, "the rebuild", |it| {
        is_idle(it) && counts(it, "replicas") == [15, 15, 15, 15, 0]
    });
    run(&cluster, "cluster remove 5");

    // The active controller cannot remove itself, so its successor has to finish.
    let controller = cluster.controller();
    assert!(run(&cluster, &format!("cluster remove {controller}")).contains("is removed"));
    cluster.node(controller).kill();
    let report = until_report(&cluster, "three balanced brokers", is_idle);
    assert_eq!(counts(&report, "replicas"), [20; 3]);
    assert!(counts(&report, "leaders").iter().all(|count| (6..=7).contains(count)), "{report}");
    assert_eq!(report["pinned_topics"], serde_json::json!([]));

    is_stopped.store(true, Ordering::Relaxed);
    assert_all_present(&cluster, producer.join().expect("every record is acknowledged"));
}

#[test]
fn a_drain_outlives_its_command_and_its_controller_and_leaves_no_throttle() {
    let mut cluster = three_nodes(2);
    run(&cluster, "cluster features upgrade milena.version=3");
    block_on(async {
        let client = Client::connect(ClientOptions::new(&addresses(&cluster))).await.unwrap();
        let producer = Producer::new(client, ProducerOptions::default());
        // A fetch copies one of these per partition, and then the throttle applies.
        for number in 0..5 * PARTITIONS {
            let record = NewRecord::new(TOPIC).partition(PartitionIndex(number % PARTITIONS));
            producer.send(record.value(vec![7; 600_000])).await.unwrap().wait().await.unwrap();
        }
    });
    let controller = cluster.controller();
    let drained = controller % 3 + 1;
    let mut draining = command(&cluster, &format!("cluster drain {drained} --throttle 1"));
    let mut draining = draining.stdout(Stdio::null()).spawn().expect("it runs");
    until_report(&cluster, "a move", |report| report["moves_in_progress"] != 0);
    draining.kill().expect("the process is ours");
    draining.wait().expect("it ends");
    cluster.node(controller).kill();
    cluster.node(controller).start();
    let report = until_report(&cluster, "a report", |_| true);
    assert!(report["remaining_bytes"].as_u64() > Some(0), "the throttle has no effect: {report}");

    // A new throttle replaces the old one.
    let mut draining = command(&cluster, &format!("cluster drain {drained} --throttle 100000000"));
    let mut draining = draining.stdout(Stdio::null()).spawn().expect("it runs");
    until_report(&cluster, "the new throttle", |it| it["remaining_seconds"].as_u64() < Some(9));
    let _ = draining.kill();
    draining.wait().expect("it ends");
    let state = |report: &Value| report["brokers"][drained as usize - 1]["state"].clone();
    let report = until_report(&cluster, "the end of the drain", |it| state(it) == "drained");
    assert_eq!(counts(&report, "replicas")[drained as usize - 1], 0);
    let settings = run(&cluster, "cluster config list") + &run(&cluster, "topic describe orders");
    assert!(!settings.contains("throttled"), "{settings}");

    run(&cluster, &format!("cluster drain {drained} --cancel"));
    until_report(&cluster, "the broker is open", |report| state(report) == "active");
}

#[test]
fn by_default_the_balancer_only_advises_and_it_respects_assignments() {
    let mut cluster = three_nodes(1);
    cluster.grow(1, &SETTINGS);
    let plan = run(&cluster, "cluster balance --dry-run");
    assert!(plan.contains("0 → 5") && plan.contains("replica count"), "{plan}");
    let (has_succeeded, error) = attempt(&cluster, "cluster balance");
    assert!(!has_succeeded && error.contains("features upgrade milena.version=3"), "{error}");

    run(&cluster, "cluster features upgrade milena.version=3");
    let other = topic(&mut cluster.connect(), TOPIC).partitions[0].replica_nodes[0].0 % 3 + 1;
    let moved = run(&cluster, &format!("topic move {TOPIC} --partition 0 --to {other}"));
    assert!(moved.contains("balance unpin orders"), "{moved}");
    let report =
        until_report(&cluster, "the pin", |it| it["pinned_topics"][0] == TOPIC && is_idle(it));
    assert_eq!(counts(&report, "replicas")[3], 0, "{report}");
    assert!(report["blocked"].to_string().contains("its topics are pinned"), "{report}");

    run(&cluster, &format!("cluster balance unpin {TOPIC}"));
    until_report(&cluster, "a plan", |report| report["planned_moves"] != 0);
    assert!(run(&cluster, "cluster balance").contains("balancing is complete"));
    assert_eq!(counts(&until_report(&cluster, "the end", is_idle), "replicas"), [5; 4]);
}

#[test]
fn a_failed_removal_does_not_happen_when_the_node_returns() {
    let mut cluster = three_nodes(1);
    run(&cluster, "cluster features upgrade milena.version=3");
    cluster.node(3).kill();
    until_report(&cluster, "the fencing", |it| it["brokers"][2]["state"] == "down");
    let plan = run(&cluster, "cluster balance --dry-run");
    let (has_succeeded, error) = attempt(&cluster, "cluster remove 3");
    assert!(!has_succeeded, "{error}");
    cluster.node(3).start();
    let report = until_report(&cluster, "the return", |it| it["brokers"][2]["state"] != "down");
    assert_eq!(report["brokers"][2]["state"], "active", "{report}");
    assert!(error.contains("nothing was changed") && error.contains("--unclean"), "{error}");
    assert!(plan.contains("offline, and cannot be moved"), "{plan}");
}

#[test]
fn a_higher_replication_factor_does_not_fill_a_drained_broker() {
    let cluster = three_nodes(1);
    run(&cluster, "cluster features upgrade milena.version=3");
    run(&cluster, "cluster drain 3");
    run(&cluster, "topic alter orders --replicas 2");
    let report = until_report(&cluster, "the new replicas", |it| {
        counts(it, "replicas").iter().sum::<u64>() == 40
    });
    assert_eq!(counts(&report, "replicas"), [20, 20, 0]);
    let (has_succeeded, error) = attempt(&cluster, "topic alter orders --replicas 3");
    assert!(!has_succeeded && error.contains("Drained brokers"), "{error}");
    let moved = run(&cluster, "cluster leaders move orders --to 1");
    assert!(moved.contains("orders is pinned"), "{moved}");
}

#[test]
fn a_cluster_matches_its_export_during_a_drain() {
    let cluster = three_nodes(1);
    run(&cluster, "cluster features upgrade milena.version=3");
    run(&cluster, "topic delete orders");
    run(&cluster, "topic create single -p 1 -r 1");
    block_on(async {
        let client = Client::connect(ClientOptions::new(&addresses(&cluster))).await.unwrap();
        let producer = Producer::new(client, ProducerOptions::default());
        for _ in 0..8 {
            let record = NewRecord::new("single").value(vec![7; 600_000]);
            producer.send(record).await.unwrap().wait().await.unwrap();
        }
    });
    let exported = run(&cluster, "export --only topics");
    let replicas = || topic(&mut cluster.connect(), "single").partitions.remove(0).replica_nodes;
    let mut drain = command(&cluster, &format!("cluster drain {} --throttle 1", replicas()[0]));
    let mut drain = drain.stdout(Stdio::null()).spawn().unwrap();
    until_report(&cluster, "the move", |it| it["moves_in_progress"] == 1 && replicas().len() == 2);
    drain.kill().unwrap();
    drain.wait().unwrap();

    assert_eq!(run(&cluster, "export --only topics"), exported);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, exported).unwrap();
    let applied = run(&cluster, &format!("apply -f {}", file.path().display()));
    assert_eq!(applied, "the cluster already matches the file\n");
    let plan = run(&cluster, "cluster balance --dry-run");
    assert!(plan.contains("the balancer is draining broker"), "{plan}");
    assert_eq!(replicas().len(), 2, "the move has lasted");
}

#[test]
fn a_change_of_the_replication_factor_reports_replicas_on_a_drained_broker() {
    let cluster = three_nodes(1);
    run(&cluster, "cluster features upgrade milena.version=3");
    run(&cluster, "cluster drain 3");
    // The same assignment results from a drain that ends while the change is being planned.
    run(&cluster, "topic move orders --partition 0 --to 3");
    let altered = run(&cluster, "topic alter orders --replicas 1");
    assert!(altered.contains("run `milena cluster drain 3` again"), "{altered}");
    run(&cluster, "cluster drain 3");
    until_report(&cluster, "an empty broker", |it| counts(it, "replicas")[2] == 0);
}

#[test]
fn a_slow_move_reports_its_partitions_and_bytes() {
    let cluster = three_nodes(1);
    block_on(async {
        let client = Client::connect(ClientOptions::new(&addresses(&cluster))).await.unwrap();
        let producer = Producer::new(client, ProducerOptions::default());
        for _ in 0..8 {
            let mut record = NewRecord::new(TOPIC).value(vec![7; 600_000]);
            record.partition = Some(PartitionIndex(0));
            producer.send(record).await.unwrap().wait().await.unwrap();
        }
    });
    let other = topic(&mut cluster.connect(), TOPIC).partitions[0].replica_nodes[0].0 % 3 + 1;
    let line = format!("topic move {TOPIC} --partition 0 --to {other} --throttle 1");
    let screen = tempfile::NamedTempFile::new().unwrap();
    let mut moving = command(&cluster, &line).stdout(screen.reopen().unwrap()).spawn().unwrap();
    let output = || std::fs::read_to_string(screen.path()).unwrap();
    until("the move", || output().contains("to move"));
    until("the remaining bytes", || output().contains("MiB to copy"));
    moving.kill().unwrap();
    moving.wait().unwrap();
    assert!(output().contains("1 partition to move, "), "{}", output());
}
