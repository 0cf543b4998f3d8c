//! Health, history and storage of a cluster, requested from any node.

use milena_harness::command::CommandLine;
use milena_harness::process::broker::{large, until, until_ok, until_produced, write_abort_marker};
use milena_harness::process::cluster::{Cluster, FindBy, Node};
use milena_harness::rest_client::{call, cluster_path, metric};
use milena_harness::settings::HTTP;
use milena_protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use crate::rest::fixture::get;

/// Starts three nodes with the topic `orders`, which has one batch in its one partition.
fn cluster_with_topic(replicas: i16) -> Cluster {
    let cluster = Cluster::live(3, &[HTTP]);
    cluster.until_created("orders", 1, replicas, &[]);
    let mut connection = cluster.leader("orders").connect();
    until_produced(&mut connection, "orders", large(50_000));
    cluster
}

/// Waits until a series has a value of at least `least`, and returns that value.
fn await_value(node: &Node, path: &str, name: &str, least: f64) -> f64 {
    await_matching(node, path, name, |value| value >= least)
}

/// Waits until a series has a value that matches, and returns that value.
fn await_matching(node: &Node, path: &str, name: &str, matches: impl Fn(f64) -> bool) -> f64 {
    until_ok(|| {
        let history = get(node, path);
        let mut all = history["series"].as_array().expect("a list").iter();
        let values = &all.find(|series| series["name"] == name).expect("a series")["values"];
        let values = values.as_array().expect("a list");
        assert_eq!(Some(values.len()), history["timestamps_ms"].as_array().map(Vec::len));
        let found = values.iter().filter_map(Value::as_f64).find(|it| matches(*it));
        found.ok_or_else(|| format!("{name} on node {}: {history}", node.id))
    })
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

    let printed = node.process().output("cluster health").stdout;
    let printed = String::from_utf8(printed).expect("text");
    let page = call(node, "GET", "/console", "").body;
    for text in [&printed, &page] {
        assert!(text.contains("Node 3 is down or unreachable"), "{text}");
        assert!(text.contains("fewer in-sync replicas than its replication factor"), "{text}");
        assert_eq!(text.matches("Next step").count(), 1, "{text}");
    }
    assert!(!printed.contains('`'), "{printed}");
}

/// Appends a transaction marker to `orders`.
fn write_marker(cluster: &Cluster, producer: i64) {
    let mut leader = cluster.leader("orders").connect();
    assert_eq!(write_abort_marker(&mut leader, "orders", producer, 0), ErrorCode::NONE);
}

/// Most of the groups have a coordinator without a replica of the partition.
#[test]
fn transaction_markers_are_no_lag_in_metrics_and_charts() {
    let cluster = cluster_with_topic(1);
    write_marker(&cluster, 7);
    write_marker(&cluster, 8);
    let node = &cluster.nodes[0];
    let reset = |group: &str, offset: i64| {
        let path = format!("{}/{group}/offsets:alter", cluster_path(node));
        let body = json!({ "topic_name": "orders", "to": { "type": "OFFSET", "offset": offset } });
        until(group, || call(node, "POST", &path, &body.to_string()).status == 200);
    };
    // The offset of each group, and its lag.
    let groups = (b'a'..=b'l').map(char::from).zip([(0, 3), (1, 0), (1, 0), (2, 0)].iter().cycle());
    for (group, (offset, _)) in groups.clone() {
        reset(&format!("consumer-groups/{group}"), *offset);
    }
    reset("share-groups/workers", 1);
    until("the metrics have each lag", || {
        let pages = cluster.nodes.iter().map(|node| call(node, "GET", "/metrics", "").body);
        let pages: String = pages.collect();
        groups.clone().all(|(group, (_, lag))| {
            let labels = format!(r#"consumergroup="{group}",topic="orders",partition="0""#);
            pages.contains(&format!("kafka_consumergroup_lag{{{labels}}} {lag}\n"))
        })
    });
    let lags = groups.map(|(group, (_, lag))| (group.to_string(), f64::from(*lag)));
    for (group, lag) in lags.chain([("workers".to_owned(), 0.0)]) {
        await_matching(node, &format!("/consumer-groups/{group}/history"), "lag", |it| it == lag);
    }
}

#[test]
fn a_dedicated_controller_serves_the_console_metrics_probes_and_history() {
    let cluster = Cluster::split(1, 1, FindBy::Voters, &[HTTP]);
    cluster.until_live(&[2]);
    for node in &cluster.nodes {
        let history = format!("{}/history", cluster_path(node));
        for path in ["/readyz", "/healthz", "/metrics", "/console", &history] {
            until(path, || call(node, "GET", path, "").status == 200);
        }
    }
}

#[test]
fn one_broker_exports_the_counts_of_a_cluster_with_a_dedicated_controller() {
    let mut cluster = Cluster::split(1, 2, FindBy::Voters, &[HTTP]);
    cluster.until_live(&[2, 3]);
    cluster.until_created("t", 1, 1, &[]);
    let count = |node: &Node, name: &str| {
        metric(node.process(), &format!("kafka_controller_kafkacontroller_{name}"))
    };
    until("each broker is counted once", || {
        cluster.nodes.iter().map(|it| count(it, "activebrokercount")).sum::<f64>() == 2.0
    });
    let leader = cluster.leader("t").id;
    cluster.node(leader).kill();
    let survivor = cluster.nodes[1..].iter().find(|it| it.id != leader).unwrap();
    until("only the other broker reports the offline partition", || {
        count(survivor, "offlinepartitionscount") > 0.0
            && count(&cluster.nodes[0], "offlinepartitionscount") == 0.0
    });
}
