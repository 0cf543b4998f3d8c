//! What describe, health, the console and metrics report about key order and delivery times.

use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions};
use milena_harness::TIMEOUT;
use milena_harness::client::connect;
use milena_harness::command::{CommandLine, assert_contains};
use milena_harness::process::broker::until;
use milena_harness::process::cluster::{Cluster, Node};
use milena_harness::rest_client::call;
use milena_harness::settings::{AUTHORIZER, HTTP};
use serde_json::{Value, json};

use crate::rest::fixture::{get, request};

const DESCRIBE: &str = "group describe workers";

/// Creates `jobs`, and gives `workers` key order and a long backoff.
fn prepare(cluster: Cluster) -> Cluster {
    cluster.until_created("jobs", 1, 1, &[]);
    cluster.run("topic alter jobs --set milena.schedule.max.ms=86400000");
    cluster.run("group seek workers --share --topic jobs --to beginning");
    cluster.run("group config workers --set milena.share.ordering=key");
    cluster.run("group config workers --set milena.share.retry.backoff.ms=3600000");
    cluster.until_propagated();
    cluster
}

/// Acknowledges the only deliverable record. The member stays in the group.
async fn take(cluster: &Cluster, fate: Acknowledgement) -> ShareConsumer {
    let client = connect(cluster.address()).await;
    let mut consumer = ShareConsumer::join(&client, ["jobs"], ShareOptions::new("workers"));
    let records = consumer.poll(TIMEOUT).await.unwrap();
    assert_eq!(records.len(), 1);
    consumer.acknowledge(&records[0], fate);
    consumer.flush().await.unwrap();
    consumer
}

fn queue(node: &Node) -> Value {
    get(node, "/share-groups/workers/lags")["data"][0]["queue"].clone()
}

fn page(node: &Node, path: &str) -> String {
    call(node, "GET", path, "").body
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_names_the_record_that_blocks_a_key() {
    let cluster = prepare(Cluster::live(3, &[HTTP]));
    cluster.run_with_input("topic produce jobs --key <ada>", "1\n2\n3\n");
    let _member = take(&cluster, Acknowledgement::Release).await;
    cluster.until_prints(DESCRIBE, "2 records blocked by key order");
    cluster.until_prints(DESCRIBE, "<ada>");
    cluster.until_prints("cluster health", "workers in jobs-0: offset 0 (1 attempt, backoff until");
    for node in cluster.up() {
        until("REST has the key", || queue(node)["blockers"][0]["key"] == "<ada>");
        until("both agree", || queue(node) == cluster.json(DESCRIBE)["partitions"][0]["queue"]);
        until("the console has it", || page(node, "/console/groups/workers").contains("&lt;ada"));
    }
    let series = r#"milena_share_blocked_records{consumergroup="workers",topic="jobs"} 2"#;
    assert_contains(&page(cluster.leader("jobs"), "/metrics"), &[series]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_needs_read_and_a_name_needs_describe() {
    let open = "allow.everyone.if.no.acl.found=true";
    let cluster =
        prepare(Cluster::live(1, &[HTTP, AUTHORIZER, open, "http.authentication=optional"]));
    cluster.run_with_input("topic produce jobs --key secret", "1\n2\n3\n");
    let _member = take(&cluster, Acknowledgement::Release).await;
    let node = cluster.leader("jobs");
    let describe = |permission: &str, kind: &str, name: &str| {
        let acl = json!({
            "principal": "User:*", "permission": permission, "operation": "DESCRIBE", "host": "*",
            "resource_type": kind, "resource_name": name, "pattern_type": "LITERAL",
        });
        assert_eq!(request(node, "POST", "/acls", &acl).status, 201);
    };
    describe("ALLOW", "TOPIC", "jobs");
    for shown in [queue(node), cluster.json(DESCRIBE)["partitions"][0]["queue"].clone()] {
        let blocker = &shown["blockers"][0];
        assert_eq!((&blocker["offset"], &blocker["key"]), (&json!(0), &Value::Null));
    }
    assert!(!page(node, "/console/groups/workers").contains("secret"));
    describe("DENY", "TOPIC", "jobs");
    // This ends ClusterAction, which shows all names.
    describe("ALLOW", "CLUSTER", "kafka-cluster");
    cluster.until_prints("cluster health", "workers in (hidden 1)-0: offset 0");
    assert!(!page(node, "/metrics").contains("jobs"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_look_ahead_names_the_blocking_offset() {
    let cluster = prepare(Cluster::live(1, &[]));
    cluster.run_with_input("topic produce jobs --key hot", "x\n".repeat(120_000));
    let mut member = take(&cluster, Acknowledgement::Release).await;
    tokio::spawn(async move { member.poll(TIMEOUT).await.map(drop) });
    for command in [DESCRIBE, "cluster health"] {
        cluster.until_prints(command, "the look-ahead is full: offset 0 (1 attempt, backoff");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduled_records_are_no_lag_and_their_deletion_is_reported() {
    let cluster = prepare(Cluster::live(1, &[]));
    cluster.run_with_input("topic produce jobs --delay 1h", "1\n2\n");
    cluster.run_with_input("topic produce jobs", "3\n");
    let _member = take(&cluster, Acknowledgement::Accept).await;
    cluster.assert_prints(DESCRIBE, &["lag 0 records\n", "2 records scheduled, the next due in"]);
    assert!(!cluster.run("cluster health").contains("workers"));
    cluster.run("topic trim jobs -y --all");
    for command in [DESCRIBE, "cluster health"] {
        cluster.until_prints(command, "2 records deleted while waiting");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_without_workers_is_reported_when_one_starts() {
    let cluster = prepare(Cluster::live(1, &[]));
    cluster.run_with_input("topic produce jobs --delay 1h", "1\n2\n");
    cluster.run("topic trim jobs -y --all");
    cluster.run_with_input("topic produce jobs", "3\n");
    let _member = take(&cluster, Acknowledgement::Accept).await;
    cluster.until_prints("cluster health", "workers in jobs-0: 2 records deleted while waiting");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blocked_key_is_reported_without_members_until_the_group_is_reset() {
    let cluster = prepare(Cluster::live(1, &[]));
    cluster.run_with_input("topic produce jobs --key ada", "1\n2\n3\n");
    take(&cluster, Acknowledgement::Release).await.close().await.unwrap();
    cluster.until_prints(DESCRIBE, "2 records blocked");
    cluster.until_success("group seek workers --share --topic jobs --to end");
    until("no key is blocked", || !cluster.run(DESCRIBE).contains("blocked"));
}
