//! No job of a queue ends unnoticed, and none is lost because a worker closes.

use std::io::Read as _;
use std::net::TcpStream;
use std::time::Duration;

use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions, SharedRecord};
use milena_harness::TIMEOUT;
use milena_harness::client::connect;
use milena_harness::command::CommandLine;
use milena_harness::process::broker::{keyed, until, until_some};
use milena_harness::process::cluster::Cluster;
use milena_harness::process::shell::Shell;
use milena_harness::rest_client::call;
use milena_harness::settings::HTTP;
use milena_protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use crate::rest::fixture::{each, request};

/// Starts nodes that lead one partition of `jobs` each.
fn start(nodes: usize, settings: &[&str]) -> Cluster {
    let cluster = Cluster::live(nodes, &[&[HTTP], settings].concat());
    cluster.until_created("jobs", nodes as i32, 1, &[]);
    cluster.until_success("group seek workers --share --topic jobs --to beginning");
    cluster
}

fn configure(cluster: &Cluster, setting: &str) {
    cluster.run(&format!("group config workers --set {setting}"));
    cluster.until_propagated();
}

async fn take(cluster: &Cluster) -> (ShareConsumer, Vec<SharedRecord>) {
    let client = connect(cluster.address()).await;
    let mut consumer = ShareConsumer::join(&client, ["jobs"], ShareOptions::new("workers"));
    let records = consumer.poll(TIMEOUT).await.unwrap();
    (consumer, records)
}

/// Polls over HTTP for one job without a wait, and returns its offset, if any.
fn receive(cluster: &Cluster, group: &str) -> Vec<Value> {
    let path = format!("/share-groups/{group}/records:receive");
    let poll = json!({"topic_name": "jobs", "max_wait_ms": 0});
    let response = until_some("the leaders are available", || {
        Some(request(cluster.leader("jobs"), "POST", &path, &poll)).filter(|it| it.status != 503)
    });
    each(&response.json()["data"], "offset")
}

/// Sums the dropped records of all nodes.
fn dropped(cluster: &Cluster, reason: &str) -> i64 {
    let start = r#"milena_share_dropped_records_total{consumergroup="workers",topic="jobs","#;
    let end = format!(r#"reason="{reason}"}} "#);
    let pages: String = cluster.up().map(|node| call(node, "GET", "/metrics", "").body).collect();
    let series = pages.lines().filter_map(|line| line.strip_prefix(start)?.split_once(&end));
    let counts = series.map(|(_, count)| count.parse::<i64>().unwrap());
    counts.sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_jobs_are_counted_and_reported_and_a_seek_is_only_counted() {
    let mut cluster = start(1, &[]);
    configure(&cluster, "share.delivery.count.limit=2");
    cluster.write("jobs", keyed(&["a=1", "b=2", "c=3"]));
    let (mut worker, records) = take(&cluster).await;
    worker.acknowledge(&records[0], Acknowledgement::Reject);
    records[1..].iter().for_each(|record| worker.acknowledge(record, Acknowledgement::Release));
    for record in worker.poll(TIMEOUT).await.unwrap() {
        worker.acknowledge(&record, Acknowledgement::Release);
    }
    worker.close().await.unwrap();
    cluster.write("jobs", keyed(&["d=4"; 4]));
    cluster.until_success("group seek workers --share --topic jobs --to end");
    let counts = ["rejected", "delivery_limit", "seek"].map(|reason| dropped(&cluster, reason));
    assert_eq!(counts, [1, 2, 4]);
    let finding = "jobs-0: 2 records dropped (delivery_limit), 1 record dropped (rejected)";
    cluster.until_prints("cluster health", finding);
    assert!(!cluster.run("cluster health").contains("(seek)"));

    cluster.node(1).restart();
    cluster.until_prints("cluster health", finding);
    let counts = ["rejected", "delivery_limit", "seek"].map(|reason| dropped(&cluster, reason));
    assert_eq!(counts, [1, 2, 4], "without a worker");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_continues_the_count_of_dropped_jobs() {
    let cluster = Cluster::live(3, &[HTTP]);
    cluster.until_created("jobs", 1, 1, &[]);
    cluster.until_success("group seek workers --share --topic jobs --to beginning");
    for leader in 1..=3 {
        cluster.reassign("jobs", &[leader]);
        until("the reassignment", || cluster.replicas("jobs") == [&[leader][..]]);
        cluster.write("jobs", keyed(&["a=1"]));
        let (mut worker, records) = take(&cluster).await;
        worker.acknowledge(&records[0], Acknowledgement::Reject);
        worker.close().await.unwrap();
        cluster.until_propagated();
        assert_eq!(dropped(&cluster, "rejected"), i64::from(leader));
    }
}

#[test]
fn a_deleted_queue_logs_its_unfinished_jobs() {
    let shell = Shell::with_topic("jobs -p 1");
    shell.run("cluster loggers set milena_broker::status=warn --broker 1");
    shell.run_with_input("topic produce jobs", "1\n2\n3\n");
    shell.run("group seek workers --share --topic jobs --to 1");
    shell.run("group seek others --share --topic jobs --to 0");
    shell.run("group delete workers");
    shell.run("topic delete jobs");
    for queue in ["group=workers topic=jobs records=2", "group=others topic=jobs records=3"] {
        until(queue, || shell.log().contains(queue));
    }
}

#[test]
fn an_expired_group_logs_its_unfinished_jobs() {
    let shell = Shell::start_with(&[
        "milena.share.group.retention.ms=0",
        "offsets.retention.check.interval.ms=50",
    ]);
    shell.run("cluster loggers set milena_broker::status=warn --broker 1");
    shell.run("queue create jobs -p 1");
    shell.run_with_input("topic produce jobs", "1\n2\n3\n");
    shell.run("topic consume jobs --share jobs --count 1");
    until("the expiry", || shell.log().contains("group=jobs topic=jobs records=2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_takes_one_job_of_a_batch_can_renew_its_lock() {
    let settings = [
        "group.share.min.record.lock.duration.ms=1000",
        "group.share.record.lock.duration.ms=2000",
    ];
    let cluster = start(1, &settings);
    cluster.write("jobs", keyed(&["a=1", "b=2"]));
    let client = connect(cluster.address()).await;
    let mut worker =
        ShareConsumer::join(&client, ["jobs"], ShareOptions::new("workers")).limit_fetches(1);
    let held = worker.poll(TIMEOUT).await.unwrap();
    assert_eq!(held.len(), 1);
    // The second job is locked later, and comes back first.
    loop {
        worker.renew(&held).await.unwrap();
        let jobs = worker.poll(Duration::from_millis(100)).await.unwrap();
        assert!(jobs.iter().all(|job| job.offset != held[0].offset));
        if let Some(job) = jobs.first().filter(|job| job.delivery_count > 1) {
            worker.acknowledge(job, Acknowledgement::Accept);
            break;
        }
    }
    worker.acknowledge(&held[0], Acknowledgement::Accept);
    worker.close().await.unwrap();
}

/// On a runtime with one thread, the renewal has sent nothing when it is dropped.
async fn cancel_renewal(worker: &mut ShareConsumer, records: &[SharedRecord]) {
    tokio::select! {
        biased;
        result = worker.renew(records) => panic!("{result:?} without a response"),
        () = std::future::ready(()) => {}
    }
}

#[tokio::test]
async fn a_cancelled_renewal_loses_no_acknowledgement() {
    let cluster = start(1, &[]);
    cluster.write("jobs", keyed(&["a=1", "b=2"]));
    let (mut worker, records) = take(&cluster).await;
    worker.acknowledge(&records[0], Acknowledgement::Accept);
    cancel_renewal(&mut worker, &records[1..]).await;
    worker.acknowledge(&records[1], Acknowledgement::Accept);
    worker.close().await.unwrap();
    cluster.write("jobs", keyed(&["c=3"]));
    assert_eq!(take(&cluster).await.1[0].offset.0, 2);
}

#[tokio::test]
async fn a_cancelled_renewal_hides_no_rejection() {
    let cluster = start(1, &[]);
    cluster.write("jobs", keyed(&["a=1", "b=2"]));
    let (mut worker, records) = take(&cluster).await;
    worker.acknowledge(&records[1], Acknowledgement::Accept);
    worker.flush().await.unwrap();
    worker.acknowledge(&records[1], Acknowledgement::Release);
    cluster.write("jobs", keyed(&["c=3"]));
    assert_eq!(worker.poll(TIMEOUT).await.unwrap().len(), 1);
    cancel_renewal(&mut worker, &records[..1]).await;
    assert_eq!(worker.flush().await.unwrap_err().code(), Some(ErrorCode::INVALID_RECORD_STATE));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_finishes_the_jobs_of_a_broker_that_it_no_longer_fetches_from() {
    const POLL: Duration = Duration::from_millis(50);
    let heartbeats =
        ["group.share.heartbeat.interval.ms=100", "group.share.min.heartbeat.interval.ms=100"];
    let cluster = start(2, &heartbeats);
    for partition in 0..2 {
        cluster.run_with_input(&format!("topic produce jobs --partition {partition}"), "1\n");
    }
    let client = connect(cluster.address()).await;
    let join = || {
        let options = ShareOptions { max_wait: POLL, ..ShareOptions::new("workers") };
        ShareConsumer::join(&client, ["jobs"], options)
    };
    let (mut first, mut held) = (join(), Vec::new());
    let work = async {
        while held.len() < 2 {
            held.extend(first.poll(POLL).await.unwrap());
        }
        let (mut second, mut shared_rounds) = (join(), 0);
        while shared_rounds < 10 {
            first.poll(POLL).await.unwrap();
            second.poll(POLL).await.unwrap();
            shared_rounds += usize::from(first.is_drained() && second.is_drained());
        }
    };
    tokio::time::timeout(TIMEOUT, work).await.expect("each worker has a partition");
    held.iter().for_each(|job| first.acknowledge(job, Acknowledgement::Accept));
    first.close().await.unwrap();
}

#[test]
fn jobs_that_are_deleted_while_no_worker_runs_are_counted_once() {
    let cluster = start(3, &[]);
    for partition in 0..3 {
        cluster.run_with_input(&format!("topic produce jobs --partition {partition}"), "1\n2\n");
    }
    cluster.run("topic trim jobs -y --all");
    until("the deletion is counted", || dropped(&cluster, "deleted") == 6);
    cluster.until_prints("cluster health", "workers in jobs-0: 2 records deleted while waiting");
    cluster.run_with_input("topic produce jobs", "3\n");
    assert_eq!(cluster.run("topic consume jobs --share workers --count 1"), "3\n");
    assert_eq!(dropped(&cluster, "deleted"), 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_close_uses_no_attempt_but_a_crash_does() {
    let cluster = start(1, &[]);
    configure(&cluster, "share.delivery.count.limit=2");
    cluster.write("jobs", keyed(&["a=1"]));
    for (attempt, closes) in [(1, true), (1, false), (2, true), (2, true), (2, false)] {
        let (worker, records) = take(&cluster).await;
        assert_eq!(records[0].delivery_count, attempt);
        if closes {
            worker.close().await.unwrap();
        }
    }
    until("the job is dropped", || dropped(&cluster, "delivery_limit") == 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_makes_each_worker_close_holds_up_no_other() {
    const BAD: i64 = 4;
    let cluster = start(1, &[]);
    cluster.write("jobs", keyed(&["a=1"; 12]));
    let mut done = Vec::new();
    for _ in 0..8 {
        let (mut worker, mut jobs) = take(&cluster).await;
        while jobs.iter().all(|job| job.offset.0 != BAD) {
            jobs.iter().for_each(|job| worker.acknowledge(job, Acknowledgement::Accept));
            done.extend(jobs.iter().map(|job| job.offset.0));
            jobs = worker.poll(TIMEOUT).await.unwrap();
        }
        assert!(jobs.iter().all(|job| job.delivery_count == 1));
        worker.close().await.unwrap();
    }
    assert_eq!(done, [0, 1, 2, 3, 5, 6, 7, 8, 9, 10, 11]);
}

#[test]
fn retention_deletes_only_the_jobs_that_each_group_has_finished() {
    let shell = Shell::start_with(&["log.retention.check.interval.ms=50"]);
    shell.run("queue create jobs -c retention.ms=1s");
    shell.run("queue create jobs --group slow");
    shell.run_with_input("topic produce jobs", "1\n2\n3\n");
    shell.run("topic consume jobs --share jobs --count 2");
    shell.run("topic consume jobs --share slow --count 1");
    let until_left = |left: &str| until(left, || shell.run("topic consume jobs --exit") == left);
    until_left("2\n3\n");
    shell.until_success("group delete slow");
    until_left("3\n");
    assert_eq!(shell.run("topic consume jobs --share jobs --count 1"), "3\n");
    until_left("");
}

#[test]
fn an_http_worker_that_comes_before_its_queue_skips_no_job() {
    let cluster = Cluster::live(1, &[HTTP]);
    cluster.run("topic create jobs");
    cluster.write("jobs", keyed(&["a=1"; 20]));
    let poll = json!({"topic_name": "jobs", "max_wait_ms": 0});
    let early = request(cluster.leader("jobs"), "POST", "/share-groups/w/records:receive", &poll);
    assert_eq!(early.status, 400, "{}", early.body);
    assert!(early.body.contains("milena queue create jobs --group w"), "{}", early.body);
    cluster.run("queue create jobs --group w");
    assert_eq!(receive(&cluster, "w"), [0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_is_not_ready_if_its_group_may_have_skipped_jobs() {
    let cluster = Cluster::live(1, &[]);
    cluster.run("topic create jobs");
    cluster.write("jobs", keyed(&["a=1"; 20]));
    let client = connect(cluster.address()).await;
    let mut early = ShareConsumer::join(&client, ["jobs"], ShareOptions::new("workers"));
    while !early.is_drained() {
        assert!(early.poll(Duration::from_millis(50)).await.unwrap().is_empty());
    }
    let (create, seek) = (
        "queue create jobs --group workers",
        "group seek workers --share --topic jobs --to beginning",
    );
    cluster.assert_fails(create, &["skipped the first 20", seek]);
    early.close().await.unwrap();
    cluster.until_success(seek);
    cluster.run(create);
    assert_eq!(take(&cluster).await.1.len(), 20);
}

#[test]
fn a_command_that_takes_one_job_at_a_time_gets_them_all() {
    let cluster = start(3, &[]);
    configure(&cluster, "share.delivery.count.limit=2");
    for partition in 0..3 {
        let jobs = format!("{partition}a\n{partition}b\n{partition}c\n");
        cluster.run_with_input(&format!("topic produce jobs --partition {partition}"), jobs);
    }
    let take = |_| cluster.run("topic consume jobs --share workers --count 1 --exit");
    let mut printed: Vec<String> = (0..9).map(take).collect();
    printed.sort_unstable();
    assert_eq!(printed.concat(), "0a\n0b\n0c\n1a\n1b\n1c\n2a\n2b\n2c\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_a_record_limit_leaves_all_other_jobs_available() {
    let cluster = start(3, &[]);
    for partition in 0..3 {
        cluster.run_with_input(&format!("topic produce jobs --partition {partition}"), "1\n2\n");
    }
    let client = connect(cluster.address()).await;
    let mut worker =
        ShareConsumer::join(&client, ["jobs"], ShareOptions::new("workers")).limit_records(1);
    assert_eq!(worker.poll(TIMEOUT).await.unwrap().len(), 1);
    worker.flush().await.unwrap();
    // Unlike a second member, an HTTP worker reads all partitions.
    let received = (0..5).map(|_| receive(&cluster, "workers").len());
    assert_eq!(received.sum::<usize>(), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poll_without_a_wait_finds_the_due_job_behind_many_scheduled_ones() {
    let cluster = start(1, &[]);
    cluster.run("topic alter jobs --set milena.schedule.max.ms=86400000");
    cluster.run("group seek http --share --topic jobs --to beginning");
    cluster.run_with_input("topic produce jobs --delay 1h", "later\n".repeat(50_000));
    cluster.run_with_input("topic produce jobs", "due\n");

    assert_eq!(receive(&cluster, "http"), [50_000]);

    let client = connect(cluster.address()).await;
    let options = ShareOptions { max_wait: Duration::ZERO, ..ShareOptions::new("workers") };
    let mut worker = ShareConsumer::join(&client, ["jobs"], options);
    while worker.poll(Duration::from_millis(1)).await.unwrap().is_empty() {
        assert!(!worker.is_drained(), "the leader has reported an empty queue");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_keeps_a_long_lock_beyond_the_idle_timeout_of_its_connection() {
    let cluster = start(1, &["connections.max.idle.ms=3000"]);
    configure(&cluster, "share.record.lock.duration.ms=1200000");
    cluster.write("jobs", keyed(&["a=1"]));
    let (mut worker, records) = take(&cluster).await;
    worker.flush().await.unwrap();
    // These fall silent later than the worker's connection.
    for _ in 0..2 {
        let mut silent = TcpStream::connect(cluster.address()).unwrap();
        silent.set_read_timeout(Some(TIMEOUT)).unwrap();
        assert_eq!(silent.read(&mut [0]).unwrap(), 0);
    }
    worker.acknowledge(&records[0], Acknowledgement::Accept);
    worker.close().await.unwrap();
}
