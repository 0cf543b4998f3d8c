//! Health, history and storage of a cluster, requested from any node.

use std::process::Command;
use std::time::{Duration, Instant};

use milena_harness::milena;
use milena_harness::process::broker::{create_replicated, large, produce, until};
use milena_harness::process::cluster::{Cluster, Node, topic};
use milena_harness::rest_client::{call, cluster_path};
use milena_protocol::error_code::ErrorCode;
use serde_json::{Value, json};

/// Longer than two samples of a group take.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_PAUSE: Duration = Duration::from_millis(500);

fn get(node: &Node, path: &str) -> Value {
    let response = call(node, "GET", &format!("{}{path}", cluster_path(node)), "");
    assert_eq!(response.status, 200, "{path}: {}", response.body);
    response.json()
}

/// Starts three nodes with the topic `orders`, which has one batch in its one partition.
fn cluster_with_topic(replicas: i16) -> Cluster {
    let cluster = Cluster::start(3, &["http.listeners=http://127.0.0.1:0"]);
    cluster.until_live(&[1, 2, 3]);
    let mut connection = cluster.connect();
    until("the topic", || {
        let code = create_replicated(&mut connection, "orders", 1, replicas, &[]);
        code == ErrorCode::NONE || code == ErrorCode::TOPIC_ALREADY_EXISTS
    });
    for node in &cluster.nodes {
        let mut connection = node.connect();
        until("the topic is known", || topic(&mut connection, "orders").error_code.is_none());
    }
    let leader = topic(&mut connection, "orders").partitions[0].leader_id.0;
    let mut leader = cluster.nodes.iter().find(|node| node.id == leader).expect("a node").connect();
    until("a write", || produce(&mut leader, "orders", large(50_000), -1).error_code.is_none());
    cluster
}

/// Waits until a series has a value of at least `least`, and returns that value.
fn await_value(node: &Node, path: &str, name: &str, least: f64) -> f64 {
    let deadline = Instant::now() + SAMPLE_TIMEOUT;
    loop {
        let history = get(node, path);
        let mut all = history["series"].as_array().expect("a list").iter();
        let values = &all.find(|series| series["name"] == name).expect("a series")["values"];
        let values = values.as_array().expect("a list");
        assert_eq!(Some(values.len()), history["timestamps_ms"].as_array().map(Vec::len));
        if let Some(value) = values.iter().filter_map(Value::as_f64).find(|it| *it >= least) {
            return value;
        }
        assert!(Instant::now() < deadline, "no {name} on node {}: {history}", node.id);
        std::thread::sleep(POLL_PAUSE);
    }
}

#[test]
fn every_node_serves_the_history_of_the_cluster_its_topics_and_its_groups() {
    let cluster = cluster_with_topic(1);
    let reset = json!({ "topic_name": "orders", "to": { "type": "EARLIEST" } }).to_string();
    for group in ["consumer-groups/readers", "share-groups/workers"] {
        let path = format!("{}/{group}/offsets:alter", cluster_path(&cluster.nodes[0]));
        until(group, || call(&cluster.nodes[0], "POST", &path, &reset).status == 200);
    }
    for node in &cluster.nodes {
        await_value(node, "/history", "bytes_in", 1_000.0);
        await_value(node, "/topics/orders/history", "bytes_in", 1_000.0);
        assert!(await_value(node, "/topics/orders/history", "size", 50_000.0) < 51_000.0);
        assert_eq!(await_value(node, "/consumer-groups/readers/history", "lag", 1.0), 1.0);
        assert_eq!(await_value(node, "/consumer-groups/workers/history", "lag", 1.0), 1.0);
        let storage = get(node, "/storage");
        let brokers = storage["brokers"].as_array().expect("a list");
        let has_disk = |broker: &Value| broker["directories"][0]["free_bytes"].is_u64();
        assert!(brokers.len() == 3 && brokers.iter().all(has_disk), "{storage}");
    }
}

#[test]
fn a_killed_node_is_one_cause_everywhere_and_never_healthy() {
    let mut cluster = cluster_with_topic(3);
    until("a healthy cluster", || get(&cluster.nodes[0], "/health")["healthy"] == true);
    cluster.node(3).kill();
    let node = &cluster.nodes[0];
    let mut health = Value::Null;
    until("all consequences", || {
        health = get(node, "/health");
        assert_eq!(health["healthy"], false, "{health}");
        let findings = health["findings"].to_string();
        ["fenced brokers", "under-replicated", "voters behind"]
            .iter()
            .all(|it| findings.contains(it))
    });
    let causes = health["causes"].as_array().expect("a list");
    assert_eq!(causes.len(), 1, "{health}");
    assert_eq!(causes[0]["node_ids"], json!([3]));
    assert_eq!(get(node, "/history")["missing_broker_ids"], json!([3]));

    let address = &node.process().address;
    let output = Command::new(milena()).args(["cluster", "health", "-b", address]).output();
    let printed = String::from_utf8(output.expect("it runs").stdout).expect("text");
    let page = call(node, "GET", "/console", "").body;
    for text in [&printed, &page] {
        assert!(text.contains("Node 3 is down or unreachable"), "{text}");
        assert!(text.contains("fewer in-sync replicas than its replication factor"), "{text}");
        assert_eq!(text.matches("Next step").count(), 1, "{text}");
    }
    assert!(!printed.contains('`'), "{printed}");
}
