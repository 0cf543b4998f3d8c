//! Power cuts that leave a partition and a coordinator's log at different points. Each test
//! copies a node's directory, and adds some logs as they were later.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use milena_client::client::Client;
use milena_client::consumer::{Consumer, ConsumerOptions, Isolation, Start};
use milena_client::producer::{NewRecord, Producer};
use milena_harness::TIMEOUT;
use milena_harness::client::{connect, transactional_producer};
use milena_harness::files::copy_directory;
use milena_harness::process::Process;
use milena_protocol::ids::PartitionIndex;
use tempfile::TempDir;

const SETTINGS: &[&str] = &[
    "transaction.state.log.num.partitions=1",
    "offsets.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "milena.log.fast.writes.enable=false",
];

/// A node with the topic `t`, and a producer that has committed `first`.
async fn start() -> (TempDir, Process, Producer) {
    let directory = tempfile::tempdir().unwrap();
    let node = Process::start(directory.path(), SETTINGS);
    node.run("topic create t");
    let producer = transactional_producer(&connect(&node.address).await, "id").await;
    begin(&producer, "first").await;
    producer.commit_transaction().await.unwrap();
    (directory, node, producer)
}

async fn begin(producer: &Producer, value: &str) {
    producer.begin_transaction().unwrap();
    producer.send(NewRecord::new("t").value(value.to_owned())).await.unwrap();
    producer.flush().await.unwrap();
}

/// Copies the directory of an idle node.
fn snapshot(node: &Process, directory: &Path) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    node.pause();
    copy_directory(directory, copy.path());
    node.resume();
    copy
}

/// Starts a node on a copy, with one log from a later time.
fn start_mixed(copy: &Path, later: &Path, log: &str) -> Process {
    fs::remove_dir_all(copy.join(log)).unwrap();
    copy_directory(&later.join(log), &copy.join(log));
    Process::start(copy, SETTINGS)
}

/// Returns what a `read_committed` consumer gets up to `last`.
async fn read_through(client: &Client, last: &str) -> Vec<String> {
    let options = ConsumerOptions { isolation: Isolation::ReadCommitted, ..Default::default() };
    let mut consumer = Consumer::new(client, options);
    consumer.assign("t", PartitionIndex(0), Start::Beginning);
    let (mut values, deadline) = (Vec::new(), Instant::now() + TIMEOUT);
    while values.last().is_none_or(|value| value != last) {
        assert!(Instant::now() < deadline, "{last} is not visible after {values:?}");
        for record in consumer.poll(Duration::from_millis(50)).await.unwrap() {
            values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
        }
    }
    values
}

/// Returns a node whose partition lacks the commit marker of `second`.
async fn lose_commit_marker() -> (TempDir, Process) {
    let (directory, node, producer) = start().await;
    begin(&producer, "second").await;
    let copy = snapshot(&node, directory.path());
    producer.commit_transaction().await.unwrap();
    // The coordinator has completed a transaction once the next one has begun.
    begin(&producer, "lost").await;
    node.kill();
    let node = start_mixed(copy.path(), directory.path(), "__transaction_state-0");
    (copy, node)
}

#[tokio::test]
async fn a_lost_commit_marker_is_restored_without_the_producer() {
    let (_directory, node) = lose_commit_marker().await;
    let client = connect(&node.address).await;
    assert_eq!(read_through(&client, "second").await, ["first", "second"]);
}

#[tokio::test]
async fn the_next_abort_does_not_decide_a_transaction_that_has_lost_its_marker() {
    let (_directory, node) = lose_commit_marker().await;
    let client = connect(&node.address).await;
    // This aborts the transaction `lost`.
    let producer = transactional_producer(&client, "id").await;
    begin(&producer, "third").await;
    producer.commit_transaction().await.unwrap();
    assert_eq!(read_through(&client, "third").await, ["first", "second", "third"]);
}

/// Earlier releases did not sync `__transaction_state`, so a power cut left this state.
#[tokio::test]
async fn the_next_commit_does_not_publish_a_transaction_that_its_coordinator_has_forgotten() {
    let (directory, node, producer) = start().await;
    read_through(&connect(&node.address).await, "first").await;
    let copy = snapshot(&node, directory.path());
    begin(&producer, "never committed").await;
    node.kill();
    let node = start_mixed(copy.path(), directory.path(), "t-0");
    let client = connect(&node.address).await;
    let producer = transactional_producer(&client, "id").await;
    begin(&producer, "second").await;
    producer.commit_transaction().await.unwrap();
    assert_eq!(read_through(&client, "second").await, ["first", "second"]);
}

#[tokio::test]
async fn a_group_that_is_ahead_of_its_partition_skips_no_new_record() {
    let (directory, node, producer) = start().await;
    node.run("topic consume t --group readers --offset beginning --count 1");
    let copy = snapshot(&node, directory.path());
    begin(&producer, "lost").await;
    producer.commit_transaction().await.unwrap();
    node.run("topic consume t --group readers --count 1");
    node.kill();
    // As after a reboot, the partition gets a new leader epoch.
    fs::remove_file(copy.path().join("loss-witness")).unwrap();
    let node = start_mixed(copy.path(), directory.path(), "__consumer_offsets-0");
    let producer = transactional_producer(&connect(&node.address).await, "id").await;
    for value in ["second", "third", "fourth"] {
        begin(&producer, value).await;
        producer.commit_transaction().await.unwrap();
    }
    assert_eq!(node.run("topic consume t --group readers --count 1"), "second\n");
}
