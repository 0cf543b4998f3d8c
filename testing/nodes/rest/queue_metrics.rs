//! The gauges of share groups, and the metric behind the manual's alert on lag.

use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions};
use milena_harness::TIMEOUT;
use milena_harness::client::connect;
use milena_harness::command::CommandLine;
use milena_harness::process::broker::{now_ms, unkeyed, until};
use milena_harness::process::cluster::Cluster;
use milena_harness::rest_client::call;
use milena_harness::settings::HTTP;
use milena_protocol::ids::Timestamp;
use milena_protocol::record::{BatchBuilder, BatchOptions};

const HOUR_MS: i64 = 3_600_000;
const AGE: &str = "milena_share_oldest_due_seconds";

fn start(nodes: usize, partitions: i32, settings: &[&str]) -> Cluster {
    let cluster = Cluster::live(nodes, &[HTTP]);
    cluster.until_created("jobs", partitions, nodes as i16, &[]);
    cluster.until_success("group seek workers --share --topic jobs --to beginning");
    for setting in settings {
        cluster.run(&format!("group config workers --set {setting}"));
    }
    cluster.until_propagated();
    cluster
}

/// Returns the group's series of a metric, from all nodes.
fn series(cluster: &Cluster, metric: &str) -> Vec<f64> {
    let prefix = format!(r#"{metric}{{consumergroup="workers""#);
    let pages: String = cluster.up().map(|node| call(node, "GET", "/metrics", "").body).collect();
    let lines = pages.lines().filter(|line| line.starts_with(&prefix));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect()
}

fn until_counts(cluster: &Cluster, counts: [f64; 3]) {
    for (name, count) in ["waiting", "in_flight", "scheduled"].into_iter().zip(counts) {
        let metric = format!("milena_share_{name}_records");
        until(&format!("{metric} is {count}"), || series(cluster, &metric) == [count]);
    }
}

/// The member holds the records that it does not acknowledge.
async fn take(cluster: &Cluster, fates: &[Acknowledgement]) -> ShareConsumer {
    let client = connect(cluster.address()).await;
    let mut consumer = ShareConsumer::join(&client, ["jobs"], ShareOptions::new("workers"));
    let records = consumer.poll(TIMEOUT).await.unwrap();
    assert!(records.len() >= fates.len());
    records.iter().zip(fates).for_each(|(record, fate)| consumer.acknowledge(record, *fate));
    consumer.flush().await.unwrap();
    consumer
}

#[test]
fn old_jobs_without_a_worker_raise_the_alert_on_lag() {
    let cluster = start(3, 3, &[]);
    cluster.write("jobs", unkeyed(now_ms() - HOUR_MS, b"old"));
    for partition in [1, 2] {
        let command = format!("topic produce jobs --partition {partition}");
        cluster.run_with_input(&command, "job\n".repeat(68));
    }
    until_counts(&cluster, [137.0, 0.0, 0.0]);
    for metric in [AGE, "kafka_consumergroup_max_lag_seconds"] {
        until(metric, || matches!(series(&cluster, metric)[..], [3600.0..4000.0]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_in_flight_or_in_its_backoff_is_not_due() {
    let cluster = start(1, 1, &["milena.share.retry.backoff.ms=3600000"]);
    for _ in 0..2 {
        cluster.write("jobs", unkeyed(now_ms() - HOUR_MS, b"old"));
    }
    let member = take(&cluster, &[Acknowledgement::Release]).await;
    until_counts(&cluster, [1.0, 1.0, 0.0]);
    until("nothing is due", || series(&cluster, AGE) == [0.0]);
    // A lost connection starts the backoff of the second job too.
    drop(member);
    until_counts(&cluster, [2.0, 0.0, 0.0]);
    until("nothing is due without a worker", || series(&cluster, AGE) == [0.0]);
}

#[test]
fn scheduled_jobs_are_counted_without_a_worker_and_age_from_their_delivery_time() {
    let cluster = start(1, 1, &[]);
    cluster.run("topic alter jobs --set milena.schedule.max.ms=86400000");
    cluster.run_with_input("topic produce jobs --delay 1h", "later\n".repeat(5_000));
    until_counts(&cluster, [0.0, 0.0, 5_000.0]);
    until("nothing is due", || series(&cluster, AGE) == [0.0]);
    let due_ms = (now_ms() - HOUR_MS).to_string();
    let mut batch = BatchBuilder::new(BatchOptions::default());
    let header = ("milena.deliver.at", Some(due_ms.as_bytes()));
    batch.append(Timestamp(now_ms() - 5 * HOUR_MS), None, Some(b"due"), &[header]);
    cluster.write("jobs", batch.build().unwrap());
    until_counts(&cluster, [1.0, 0.0, 5_000.0]);
    until("it is due for an hour", || matches!(series(&cluster, AGE)[..], [3600.0..4000.0]));
}

#[test]
fn the_marker_after_a_send_back_is_no_waiting_job() {
    let cluster = start(1, 1, &[]);
    cluster.run("topic create dlq");
    cluster.run_with_input("topic produce dlq -H __dlq.errors.topic=jobs", "job\n");
    cluster.run("topic dead-letters dlq --send-back");
    cluster.run("topic consume jobs --share workers --count 1");
    until_counts(&cluster, [0.0; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_counted_until_they_are_deleted() {
    let cluster = start(1, 1, &[]);
    cluster.run("topic create dlq.jobs --config errors.deadletterqueue.group.enable=true");
    cluster.run("group config workers --set errors.deadletterqueue.topic.name=dlq.jobs");
    cluster.run_with_input("topic produce jobs", "job\n");
    take(&cluster, &[Acknowledgement::Reject]).await.close().await.unwrap();
    until("one is dead", || series(&cluster, "milena_share_dead_letters") == [1.0]);
    until_counts(&cluster, [0.0; 3]);
    cluster.run("topic trim dlq.jobs -y --all");
    until("none is dead", || series(&cluster, "milena_share_dead_letters") == [0.0]);
}
