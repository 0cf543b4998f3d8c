//! Retry backoff and delivery delay of share groups, on three nodes.

use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions};
use milena_harness::TIMEOUT;
use milena_harness::client::connect;
use milena_harness::command::{CommandLine, assert_contains};
use milena_harness::process::broker::{batch, now_ms, until};
use milena_harness::process::cluster::{Cluster, Node};
use milena_harness::rest_client::call;
use milena_harness::settings::HTTP;
use serde_json::{Value, json};

use crate::rest::fixture::{HOUR_MS, get};

/// Sets a setting of the group, and waits until every node has it.
fn configure(cluster: &Cluster, name: &str, value: i64) {
    cluster.run(&format!("group config workers --set {name}={value}"));
    for node in cluster.up() {
        let path = format!("/groups/workers/configs/{name}");
        until("the setting is known", || get(node, &path)["value"] == value.to_string().as_str());
    }
}

fn start() -> Cluster {
    let cluster = Cluster::live(3, &[HTTP]);
    cluster.until_created("jobs", 1, 3, &[]);
    cluster.until_in_sync("jobs", 3);
    cluster.run("group seek workers --share --topic jobs --to beginning");
    cluster.until_propagated();
    cluster
}

async fn join(cluster: &Cluster) -> ShareConsumer {
    ShareConsumer::join(&connect(cluster.address()).await, ["jobs"], ShareOptions::new("workers"))
}

/// Acknowledges the next records, and returns their offsets and delivery counts.
async fn take(consumer: &mut ShareConsumer, fate: Acknowledgement) -> Vec<(i64, i16)> {
    let records = consumer.poll(TIMEOUT).await.unwrap();
    records.iter().for_each(|record| consumer.acknowledge(record, fate));
    consumer.flush().await.unwrap();
    records.iter().map(|record| (record.offset.0, record.delivery_count)).collect()
}

fn waiting(node: &Node, why: &str) -> Value {
    get(node, "/share-groups/workers/lags")["data"][0][why].clone()
}

/// Returns the waiting records, once the command line and every node agree on them.
fn described(cluster: &Cluster, why: &str) -> Value {
    let shown = cluster.json("group describe workers")["partitions"][0][why].clone();
    cluster.up().for_each(|node| until("the node agrees", || waiting(node, why) == shown));
    shown
}

fn console_page(cluster: &Cluster) -> String {
    call(cluster.up().next().unwrap(), "GET", "/console/groups/workers", "").body
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backoff_survives_a_failover_and_holds_up_no_other_record() {
    let mut cluster = start();
    configure(&cluster, "milena.share.retry.backoff.ms", HOUR_MS);
    cluster.write("jobs", batch(&[now_ms(); 2]));
    let (mut consumer, before) = (join(&cluster).await, now_ms());
    assert_eq!(take(&mut consumer, Acknowledgement::Release).await, [(0, 1), (1, 1)]);
    consumer.close().await.unwrap();
    let retries = described(&cluster, "retries");
    assert_eq!(retries["records"], 2);
    assert!(retries["first_due_ms"].as_i64().unwrap() >= before + HOUR_MS, "{retries}");
    assert_contains(&cluster.run("group describe workers"), &["2 records waiting for a retry"]);
    assert_contains(&console_page(&cluster), &["Waiting for a retry", "Due in "]);

    let leader = cluster.leader("jobs").id;
    cluster.node(leader).kill();
    let others: Vec<i32> = [1, 2, 3].into_iter().filter(|id| *id != leader).collect();
    cluster.until_live(&others);
    let offset = cluster.write("jobs", batch(&[now_ms()]));
    let mut consumer = join(&cluster).await;
    assert_eq!(take(&mut consumer, Acknowledgement::Accept).await, [(offset, 1)]);
    assert_eq!(described(&cluster, "retries"), retries);

    configure(&cluster, "milena.share.retry.backoff.ms", 300);
    assert_eq!(take(&mut consumer, Acknowledgement::Accept).await, [(0, 2), (1, 2)]);
    assert_eq!(described(&cluster, "retries"), Value::Null);
}

#[tokio::test(flavor = "multi_thread")]
async fn young_records_wait_for_the_delivery_delay() {
    let cluster = start();
    configure(&cluster, "milena.share.delivery.delay.ms", HOUR_MS);
    let now = now_ms();
    for timestamp in [now - 2 * HOUR_MS, now - 1_000, now] {
        cluster.write("jobs", batch(&[timestamp]));
    }
    let (first, last) = (now - 1_000 + HOUR_MS, now + HOUR_MS);
    let expected = json!({ "records": 2, "first_due_ms": first, "last_due_ms": last });
    assert_eq!(described(&cluster, "delayed"), expected);
    assert_contains(&console_page(&cluster), &["Delayed", "Due in "]);

    // The leader did not see the first record arrive, and must not believe its timestamp.
    configure(&cluster, "milena.share.delivery.delay.ms", 2_000);
    let mut consumer = join(&cluster).await;
    assert_eq!(take(&mut consumer, Acknowledgement::Accept).await.first(), Some(&(0, 1)));
    assert!(now_ms() >= now + 2_000, "the delivery is early");
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_were_delivered_do_not_count_as_delayed() {
    let cluster = start();
    configure(&cluster, "milena.share.retry.backoff.ms", HOUR_MS);
    let mut consumer = join(&cluster).await;
    for fate in [Acknowledgement::Release, Acknowledgement::Accept] {
        cluster.write("jobs", batch(&[now_ms()]));
        assert_eq!(take(&mut consumer, fate).await.len(), 1);
    }
    consumer.close().await.unwrap();
    configure(&cluster, "milena.share.delivery.delay.ms", HOUR_MS);
    assert_eq!(described(&cluster, "delayed"), Value::Null);
    cluster.write("jobs", batch(&[now_ms()]));
    until("one record is delayed", || described(&cluster, "delayed")["records"] == 1);
}
