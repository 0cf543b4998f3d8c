//! Groups over HTTP, at nodes that neither coordinate them nor lead their partitions.

use std::collections::BTreeMap;

use milena_harness::group_client;
use milena_harness::process::broker::{batch, create_replicated, now_ms, until};
use milena_harness::process::cluster::{Cluster, Node};
use milena_harness::rest_client::{call, cluster_path};
use milena_harness::settings::HTTP;
use milena_protocol::error_code::ErrorCode;
use serde_json::json;

use crate::rest::fixture::get;

/// Each node coordinates some groups, and no partition has two replicas.
const SETTINGS: [&str; 3] =
    [HTTP, "offsets.topic.num.partitions=3", "offsets.topic.replication.factor=1"];
const GROUPS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

fn groups_path(node: &Node) -> String {
    format!("{}/consumer-groups", cluster_path(node))
}

/// Returns the groups that a node lists, with their coordinators, and the missing coordinators.
fn listed(node: &Node) -> (BTreeMap<String, i32>, Option<String>) {
    let response = call(node, "GET", &groups_path(node), "");
    assert_eq!(response.status, 200, "{}", response.body);
    let responded = response.json();
    let groups = responded["data"].as_array().expect("a list").iter().map(|group| {
        let coordinator = group["coordinator"]["related"].as_str().expect("a link");
        let coordinator = coordinator.rsplit('/').next().and_then(|id| id.parse().ok());
        let id = group["consumer_group_id"].as_str().expect("an id").to_owned();
        (id, coordinator.expect("a broker"))
    });
    (groups.collect(), response.header("missing-coordinators").map(ToOwned::to_owned))
}

/// Starts three nodes, with a topic of ten records on one of them and groups that have read four.
fn cluster() -> Cluster {
    let cluster = Cluster::live(3, &SETTINGS);
    cluster.until_created("read", 1, 1, &[]);
    cluster.write("read", batch(&[now_ms(); 10]));
    let body = json!({ "topic_name": "read", "to": { "type": "OFFSET", "offset": 4 } });
    for (group, node) in GROUPS.iter().zip(cluster.nodes.iter().cycle()) {
        let path = format!("{}/{group}/offsets:alter", groups_path(node));
        until("a group", || call(node, "POST", &path, &body.to_string()).status == 200);
    }
    cluster
}

#[test]
fn every_node_reports_every_group() {
    let cluster = cluster();
    let (groups, missing) = listed(&cluster.nodes[0]);
    assert_eq!(groups.keys().collect::<Vec<_>>(), GROUPS.iter().collect::<Vec<_>>());
    assert_eq!(missing, None);
    let mut coordinators: Vec<i32> = groups.values().copied().collect();
    coordinators.dedup();
    assert!(coordinators.len() > 1, "several coordinate: {groups:?}");
    for node in &cluster.nodes {
        assert_eq!(listed(node), (groups.clone(), None));
        for group in GROUPS {
            assert_eq!(get(node, &format!("/consumer-groups/{group}"))["state"], "EMPTY");
            assert_eq!(
                get(node, &format!("/consumer-groups/{group}/consumers"))["data"],
                json!([])
            );
            let lag = get(node, &format!("/consumer-groups/{group}/lags/read/partitions/0"));
            let reported =
                ["current_offset", "log_end_offset", "lag"].map(|field| lag[field].clone());
            assert_eq!(reported, [json!(4), json!(10), json!(6)], "{group} at node {}", node.id);
            assert_eq!(get(node, &format!("/consumer-groups/{group}/lag-summary"))["total_lag"], 6);
        }
    }
}

/// Consumer lag must be exported even if the coordinator has no replica of the group's partitions.
#[test]
fn scrapes_of_all_nodes_report_every_lag_once() {
    let cluster = cluster();
    let reported = cluster.nodes.iter().map(|node| call(node, "GET", "/metrics", "").body);
    let reported = reported.collect::<String>();
    for group in GROUPS {
        let group = format!("consumergroup=\"{group}\"");
        let lags = reported
            .lines()
            .filter(|line| line.starts_with("kafka_consumergroup_lag{") && line.contains(&group));
        let lags: Vec<&str> = lags.filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!(lags, ["6"], "{group}: {reported}");
    }
}

#[test]
fn every_node_forgets_every_group() {
    let cluster = cluster();
    for (group, node) in GROUPS.iter().zip(cluster.nodes.iter().cycle().skip(1)) {
        let path = format!("{}/{group}", groups_path(node));
        let offsets = call(node, "DELETE", &format!("{path}/offsets/read/partitions/0"), "");
        assert_eq!(offsets.status, 204, "{}", offsets.body);
        // Without offsets the group is gone, unless its coordinator keeps it for a while.
        let forgotten = call(node, "DELETE", &path, "");
        assert!([204, 404].contains(&forgotten.status), "{}", forgotten.body);
    }
    for node in &cluster.nodes {
        assert_eq!(listed(node), (BTreeMap::new(), None));
    }
}

#[test]
fn the_groups_of_others_are_listed_without_one_coordinator() {
    let mut cluster = cluster();
    let (groups, _) = listed(&cluster.nodes[0]);
    let dead = *groups.values().next().expect("a coordinator");
    cluster.node(dead).kill();
    let rest: BTreeMap<String, i32> =
        groups.into_iter().filter(|(_, coordinator)| *coordinator != dead).collect();
    for node in cluster.up() {
        let (found, missing) = listed(node);
        assert_eq!(found, rest, "node {}", node.id);
        // The header names the broker itself, or −1 once it is fenced.
        let named = [dead.to_string(), "-1".to_owned()];
        assert!(missing.as_ref().is_some_and(|it| named.contains(it)), "{missing:?}");
    }
}

#[test]
fn a_trim_reports_the_partitions_that_fail_beside_the_others() {
    let mut cluster = Cluster::live(3, &SETTINGS);
    let topics = format!("{}/topics", cluster_path(&cluster.nodes[0]));
    let new = json!({ "topic_name": "t", "replicas_assignments": { "0": [1], "1": [3] } });
    until("a topic", || call(&cluster.nodes[0], "POST", &topics, &new.to_string()).status == 201);
    cluster.node(3).kill();
    cluster.until_live(&[1, 2]);
    let body = json!({ "before": { "type": "LATEST" } }).to_string();
    let response = call(&cluster.nodes[0], "POST", &format!("{topics}/t/records:trim"), &body);
    let has_error = [0, 1].map(|index| !response.json()["data"][index]["error"].is_null());
    assert_eq!((response.status, has_error), (207, [false, true]), "{}", response.body);
}

#[test]
fn a_scrape_has_at_most_10_000_offsets() {
    let cluster = Cluster::start(1, &SETTINGS);
    cluster.until_live(&[1]);
    let mut connection = cluster.connect();
    assert_eq!(create_replicated(&mut connection, "read", 100, 1, &[]), ErrorCode::NONE);
    for group in (0..101).map(|number| format!("g{number}")) {
        group_client::find(&mut connection, &group, 0);
        group_client::commit_each(&mut connection, &group, ("read", 0..100, 0), ("", -1));
    }
    until("a scrape is full", || {
        let page = call(&cluster.nodes[0], "GET", "/metrics", "").body;
        let offsets = page.matches("\nkafka_consumergroup_current_offset{").count();
        assert!(offsets <= 10_000, "{offsets}");
        offsets == 10_000
    });
}
