//! The way of a share group's record to its dead-letter topic, and back to the workers.

use std::time::Duration;

use milena_client::client::Client;
use milena_client::consumer::ConsumedRecord;
use milena_client::dead_letters::{DeadLetterTopic, SENT_BACK};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions};
use milena_harness::TIMEOUT;
use milena_harness::client::{connect, transactional_producer, write_each};
use milena_harness::command::CommandLine;
use milena_harness::process::broker::{compressed, produce};
use milena_harness::process::shell::Shell;
use milena_protocol::ids::PartitionIndex;
use tokio::time::timeout;

const LIST: &str = "topic dead-letters dlq.jobs";
const SEND_BACK: &str = "topic dead-letters dlq.jobs --send-back";
const LARGE: &str = "--config max.message.bytes=5000000";
const KEEP_HEADERS: &str =
    "group config workers --set milena.deadletterqueue.copy.headers.enable=true";

/// Starts a node whose group `workers` reads `jobs`, and copies failed records to `dlq.jobs`.
async fn start(job_options: &str, letter_options: &str) -> (Shell, Client) {
    let shell = Shell::with_topic(&format!("jobs {job_options}"));
    shell.run(&format!(
        "topic create dlq.jobs --config errors.deadletterqueue.group.enable=true {letter_options}"
    ));
    shell.run(
        "group config workers --set errors.deadletterqueue.topic.name=dlq.jobs \
         --set errors.deadletterqueue.copy.record.enable=true \
         --set share.auto.offset.reset=earliest",
    );
    let client = connect(&shell.node.address).await;
    (shell, client)
}

fn job(value: impl Into<bytes::Bytes>) -> NewRecord {
    NewRecord::new("jobs").value(value)
}

fn incompressible(bytes: usize) -> Vec<u8> {
    let next = |state: &u64| Some(state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
    std::iter::successors(Some(1), next).map(|state| (state >> 56) as u8).take(bytes).collect()
}

/// Has a worker acknowledge records until it has received at least `count`.
async fn work(client: &Client, count: usize, kind: Acknowledgement) -> Vec<ConsumedRecord> {
    let mut worker = ShareConsumer::join(client, ["jobs"], ShareOptions::new("workers"));
    let mut received = Vec::new();
    let working = async {
        while received.len() < count {
            for shared in worker.poll(Duration::from_millis(100)).await.unwrap() {
                worker.acknowledge(&shared, kind);
                received.push(shared.record);
            }
        }
    };
    timeout(TIMEOUT, working).await.expect("the worker's records");
    worker.close().await.unwrap();
    received
}

/// Writes and rejects these jobs, and waits for their dead letters.
async fn reject(shell: &Shell, client: &Client, jobs: &[NewRecord]) {
    let options = ProducerOptions { max_request_bytes: 5_000_000, ..Default::default() };
    let producer = Producer::new(client.clone(), options);
    for job in jobs {
        producer.send(job.clone()).await.unwrap().wait().await.unwrap();
    }
    work(client, jobs.len(), Acknowledgement::Reject).await;
    shell.until_prints(LIST, &format!("jobs-0@{}", jobs.len() - 1));
}

/// The sizes of the next values that a worker receives, in ascending order.
async fn next_sizes(client: &Client, count: usize) -> Vec<usize> {
    let records = work(client, count, Acknowledgement::Accept).await;
    let mut sizes = Vec::from_iter(records.iter().map(|it| it.value.as_ref().unwrap().len()));
    sizes.sort_unstable();
    sizes
}

#[tokio::test]
async fn a_job_of_any_size_that_both_topics_allow_goes_there_and_back() {
    let (shell, client) = start(LARGE, LARGE).await;
    reject(&shell, &client, &[job(incompressible(2_000_000)), job("small")]).await;
    assert_eq!(shell.run(SEND_BACK), "2 records sent back\n");
    assert_eq!(next_sizes(&client, 2).await, [5, 2_000_000]);
}

#[tokio::test]
async fn a_job_that_fits_only_compressed_goes_there_and_back() {
    let (shell, client) = start(LARGE, "").await;
    reject(&shell, &client, &[job(vec![b'x'; 2_000_000])]).await;
    shell.run("topic alter jobs --set max.message.bytes=100000");
    assert_eq!(shell.run(SEND_BACK), "1 record sent back\n");
    assert_eq!(next_sizes(&client, 1).await, [2_000_000]);
}

#[tokio::test]
async fn a_copy_that_does_not_fit_waits_for_a_higher_limit() {
    let (shell, client) = start(LARGE, "").await;
    let options = ProducerOptions { max_request_bytes: 5_000_000, ..Default::default() };
    let producer = Producer::new(client.clone(), options);
    for job in [job(incompressible(2_000_000)), job("small")] {
        producer.send(job).await.unwrap().wait().await.unwrap();
    }
    work(&client, 2, Acknowledgement::Reject).await;
    shell.until_prints("cluster health", "raise the topic's max.message.bytes");
    shell.run("topic alter dlq.jobs --set max.message.bytes=5000000");
    shell.until_prints(LIST, "jobs-0@1");
    assert_eq!(shell.run(SEND_BACK), "2 records sent back\n");
    assert_eq!(next_sizes(&client, 2).await, [5, 2_000_000]);
}

#[tokio::test]
async fn a_job_that_no_node_holds_in_memory_gets_a_dead_letter_without_a_copy() {
    let (shell, client) = start("", "").await;
    let mut connection = shell.node.connect();
    for batch in [compressed(1, &vec![0; 129 << 20], &[]), compressed(1, b"small", &[])] {
        assert!(produce(&mut connection, "jobs", batch, -1).error_code.is_none());
    }
    let before_kib = shell.node.memory_kib("VmHWM");
    work(&client, 2, Acknowledgement::Reject).await;
    shell.until_prints("topic consume dlq.jobs --exit --format %o:%S\\n", "1:5");
    let grown_kib = shell.node.memory_kib("VmHWM").saturating_sub(before_kib);
    assert!(grown_kib < 64 << 10, "{grown_kib} KiB");
    shell.assert_prints("topic consume dlq.jobs --exit --format %h", &["Not copied: it has 135"]);
}

#[tokio::test]
async fn a_job_without_a_key_passes_through_a_compacted_topic() {
    let (shell, client) = start("", "--config cleanup.policy=compact").await;
    reject(&shell, &client, &[job("keyless")]).await;
    shell.run(SEND_BACK);
    assert_eq!(work(&client, 1, Acknowledgement::Accept).await[0].key, None);
}

#[tokio::test]
async fn headers_return_and_do_not_redirect_their_job() {
    let (shell, client) = start("", "").await;
    shell.run(KEEP_HEADERS);
    let job = NewRecord::new("jobs")
        .header("trace", "1")
        .header("__connect.errors.topic", "other")
        .header("__dlq.errors.topic", "other")
        .header("milena.other", "0")
        .header("trace", "2");
    let first = job.clone().header("milena.deliver.at", "0").header("milena.expected.offset", "0");
    reject(&shell, &client, &[first]).await;
    shell.assert_prints("topic consume dlq.jobs --exit --format %h", &["trace=1"]);
    shell.run(SEND_BACK);
    let returned = work(&client, 1, Acknowledgement::Accept).await;
    assert_eq!(returned[0].headers, job.header(SENT_BACK, "dlq.jobs-0@0").headers);
}

#[test]
fn headers_wait_for_their_feature_level() {
    let shell = Shell::start_with(&["milena.initial.version=0"]);
    shell.assert_fails(KEEP_HEADERS, &["upgrade milena.version=6"]);
}

/// A letter that a test writes itself.
fn letter(origin: &'static str, value: impl Into<bytes::Bytes>) -> NewRecord {
    NewRecord::new("dlq.jobs").value(value).header("__dlq.errors.topic", origin)
}

#[tokio::test]
async fn rejected_letters_stay_pending_and_repeat_no_other() {
    let (shell, client) = start("--config max.message.bytes=1000", "").await;
    let (large, stray) = (letter("jobs", incompressible(2_000)), letter("deleted", "stray"));
    write_each(&client, [letter("jobs", "one"), large, stray, letter("jobs", "two")]).await;
    shell.assert_fails(SEND_BACK, &["2 sent back and 2 still pending", "dlq.jobs-0@2"]);
    shell.assert_fails(SEND_BACK, &["0 sent back and 2 still pending"]);
    let uncommitted = "topic consume jobs --uncommitted --exit --format %s,";
    assert_eq!(shell.run(uncommitted), "one,two,");
}

#[tokio::test]
async fn workers_get_the_letters_of_an_interrupted_send_back_once() {
    for ordering in ["none", "key"] {
        let (shell, client) = start("", "").await;
        shell.run(&format!("group config workers --set milena.share.ordering={ordering}"));
        shell.run("group config workers --set share.isolation.level=read_uncommitted");
        write_each(&client, [job("1"), letter("jobs", "22")]).await;
        let id = DeadLetterTopic::transactional_id("dlq.jobs");
        let killed = transactional_producer(&client, &id).await;
        killed.begin_transaction().unwrap();
        let resent = job("22").partition(PartitionIndex(0)).header(SENT_BACK, "dlq.jobs-0@0");
        killed.send(resent).await.unwrap().wait().await.unwrap();
        assert_eq!(next_sizes(&client, 1).await, [1], "while the transaction is open");
        shell.run(SEND_BACK);
        write_each(&client, [job("333")]).await;
        assert_eq!(next_sizes(&client, 2).await, [2, 3], "after its abort");
    }
}
