//! The client's `Pipeline` writes each output once, whichever request fails.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milena_client::admin::Admin;
use milena_client::client::Client;
use milena_client::consumer::{ConsumedRecord, Consumer, ConsumerOptions, Isolation, Start};
use milena_client::group::{GroupProtocol, Subscription};
use milena_client::pipeline::{CommitOutcome, Pipeline, PipelineOptions};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_client::{Bytes, ClientError, ErrorCode, PartitionIndex};
use milena_harness::TIMEOUT;
use milena_harness::client::connect;
use milena_harness::command::CommandLine;
use milena_harness::process::broker::POLL_PAUSE;
use milena_protocol::api::leave_group::{LeaveGroupMember, LeaveGroupRequest};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::fixture::Dev;

const OPTIONS: &str = "--topic in:2 --topic out:2 --set group.consumer.heartbeat.interval.ms=100 \
                       --set group.consumer.min.heartbeat.interval.ms=100";
const PARTITIONS: [PartitionIndex; 2] = [PartitionIndex(0), PartitionIndex(1)];
const PROTOCOLS: [GroupProtocol; 2] = [GroupProtocol::Consumer, GroupProtocol::Classic];
const POLL: Duration = Duration::from_millis(20);

/// A cluster in which pipelines copy the topic `in` to `out`.
struct CopyFixture {
    dev: Dev,
    client: Client,
    producer: Producer,
    /// The number of records in each partition of `in`. Their values count from 0.
    written: usize,
}

impl CopyFixture {
    async fn start() -> Self {
        let dev = Dev::start(OPTIONS);
        let client = connect(dev.text("bootstrap_servers")).await;
        let producer = Producer::new(client.clone(), ProducerOptions::default());
        Self { dev, client, producer, written: 0 }
    }

    async fn pipeline(&self, change: impl FnOnce(&mut PipelineOptions)) -> Pipeline {
        let mut options = PipelineOptions::new("copiers");
        options.group.heartbeat_interval = Duration::from_millis(100);
        options.consumer.max_wait = Duration::from_millis(50);
        // Some records are fetched and not polled when a transaction fails.
        options.consumer.max_poll_records = 4;
        options.producer.transaction_timeout = TIMEOUT;
        change(&mut options);
        Pipeline::start(&self.client, Subscription::topics(["in"]), options).await.unwrap()
    }

    async fn write(&mut self, count: usize) {
        for number in self.written..self.written + count {
            for partition in PARTITIONS {
                let record = NewRecord::new("in").partition(partition).value(number.to_string());
                self.producer.send(record).await.unwrap();
            }
        }
        self.producer.flush().await.unwrap();
        self.written += count;
    }

    /// Adds a rule for one request, and returns its id.
    fn add_fault(&self, mut rule: Value) -> u32 {
        rule["count"] = json!(1);
        let id = self.dev.call("POST /faults", &rule.to_string()).json()["id"].as_u64();
        u32::try_from(id.expect("the rule is valid")).unwrap()
    }

    /// Copies a last record of each partition, which follows any duplicate, and checks `out`.
    async fn finish(&mut self, pipelines: &mut [&mut Pipeline], what: &str) {
        self.write(1).await;
        let expected = Vec::from_iter((0..self.written).map(|it| Bytes::from(it.to_string())));
        let isolation = Isolation::ReadCommitted;
        let options = ConsumerOptions { isolation, ..ConsumerOptions::default() };
        let mut reader = Consumer::new(&self.client, options);
        let mut copies = BTreeMap::from(PARTITIONS.map(|partition| (partition, Vec::new())));
        for partition in PARTITIONS {
            reader.assign("out", partition, Start::Beginning);
        }
        let began_at = Instant::now();
        while copies.values().any(|values| values.last() != expected.last()) {
            assert!(began_at.elapsed() < TIMEOUT, "{what}: only {copies:?}");
            for pipeline in &mut *pipelines {
                let inputs = pipeline.poll(POLL).await.unwrap();
                pipeline.commit(copy(inputs)).await.unwrap();
            }
            for record in reader.poll(POLL).await.unwrap() {
                copies.get_mut(&record.partition).unwrap().push(record.value.unwrap());
            }
        }
        for values in copies.values() {
            assert_eq!(*values, expected, "{what}");
        }
    }
}

fn copy(inputs: Vec<ConsumedRecord>) -> Vec<NewRecord> {
    let output = |input: ConsumedRecord| {
        NewRecord::new("out").partition(input.partition).value(input.value.unwrap())
    };
    inputs.into_iter().map(output).collect()
}

async fn poll_and_copy(pipeline: &mut Pipeline) -> Vec<NewRecord> {
    let inputs = pipeline.poll(TIMEOUT).await.unwrap();
    assert!(!inputs.is_empty(), "no inputs came");
    copy(inputs)
}

fn error(api: &str, code: &str) -> Value {
    json!({ "action": "error", "api": api, "error": code })
}

fn lost_response(api: &str) -> Value {
    json!({ "action": "drop-response", "api": api })
}

fn delay(api: &str, delay_ms: u64) -> Value {
    json!({ "action": "delay", "api": api, "delay_ms": delay_ms })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_failed_request_neither_skips_nor_repeats_an_input() {
    let mut world = CopyFixture::start().await;
    let mut pipeline = world.pipeline(|_| {}).await;
    let fenced = error("EndTxn", "PRODUCER_FENCED");
    for (rules, is_committed) in [
        // First, because the group has no offsets to go back to yet.
        (vec![error("Produce", "TRANSACTION_ABORTABLE")], false),
        (vec![error("Produce", "INVALID_PRODUCER_EPOCH")], false),
        (vec![error("TxnOffsetCommit", "ILLEGAL_GENERATION")], false),
        (vec![fenced.clone()], false),
        (vec![fenced.clone(), lost_response("InitProducerId")], false),
        (vec![lost_response("Produce")], true),
        (vec![lost_response("TxnOffsetCommit")], true),
        (vec![lost_response("EndTxn")], true),
        // Only the group's offsets show that the first request has committed the transaction.
        (vec![lost_response("EndTxn"), fenced.clone()], true),
    ] {
        let what = json!(rules).to_string();
        world.write(3).await;
        let outputs = poll_and_copy(&mut pipeline).await;
        let ids = Vec::from_iter(rules.into_iter().map(|rule| world.add_fault(rule)));
        let outcome = pipeline.commit(outputs).await.expect(&what);
        assert_eq!(matches!(outcome, CommitOutcome::Committed), is_committed, "{what}");
        assert!(ids.into_iter().all(|id| world.dev.hits(id) == 1), "{what} was not hit");
        world.finish(&mut [&mut pipeline], &what).await;
    }
    pipeline.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn inputs_are_returned_again_after_an_error_or_without_a_commit() {
    let mut world = CopyFixture::start().await;
    let mut pipeline = world.pipeline(|_| {}).await;
    world.write(3).await;
    poll_and_copy(&mut pipeline).await;
    let outputs = poll_and_copy(&mut pipeline).await;
    world.add_fault(error("Produce", "TOPIC_AUTHORIZATION_FAILED"));
    let denied = pipeline.commit(outputs.clone()).await.unwrap_err();
    assert_eq!(denied.code(), Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    let repeated = pipeline.commit(outputs).await;
    assert!(matches!(repeated, Err(ClientError::Misused { .. })), "{repeated:?}");
    world.finish(&mut [&mut pipeline], "after an error").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_cancelled_commit_counts_once_whether_or_not_it_was_applied() {
    let mut world = CopyFixture::start().await;
    let mut pipeline = world.pipeline(|_| {}).await;
    for is_applied in [false, true] {
        world.write(3).await;
        let outputs = poll_and_copy(&mut pipeline).await;
        if is_applied {
            world.add_fault(lost_response("EndTxn"));
        }
        let held = world.add_fault(delay("EndTxn", 600_000));
        let until_held = async {
            while world.dev.hits(held) == 0 {
                sleep(POLL_PAUSE).await;
            }
        };
        tokio::select! {
            outcome = pipeline.commit(outputs) => panic!("not held: {outcome:?}"),
            waited = timeout(TIMEOUT, until_held) => waited.expect("the request is held"),
        }
        world.finish(&mut [&mut pipeline], &format!("applied: {is_applied}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_pipeline_recovers_although_its_polls_keep_being_cancelled() {
    let mut world = CopyFixture::start().await;
    let mut pipeline = world.pipeline(|_| {}).await;
    world.write(3).await;
    let outputs = poll_and_copy(&mut pipeline).await;
    world.add_fault(delay("Produce", 600_000));
    timeout(Duration::ZERO, pipeline.commit(outputs)).await.expect_err("it is held");
    // Enough attempts for the longest backoff.
    for _ in 0..8 {
        let _ = timeout(Duration::ZERO, pipeline.poll(POLL)).await;
    }
    let recovery = async { while timeout(10 * POLL, pipeline.poll(POLL)).await.is_err() {} };
    timeout(TIMEOUT, recovery).await.expect("a poll completes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_pipeline_survives_a_transaction_timeout_and_a_killed_broker() {
    let mut world = CopyFixture::start().await;
    let limit = Duration::from_secs(2);
    let mut pipeline = world.pipeline(|it| it.producer.transaction_timeout = limit).await;
    world.write(3).await;
    let outputs = poll_and_copy(&mut pipeline).await;
    world.add_fault(delay("EndTxn", 3000));
    pipeline.commit(outputs).await.unwrap();
    let outputs = poll_and_copy(&mut pipeline).await;
    world.dev.run("fault restart 1");
    pipeline.commit(outputs).await.unwrap();
    world.finish(&mut [&mut pipeline], "after the restart").await;
}

/// Such a member has no id, and the coordinator accepts any commit without one.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_stalled_member_cannot_commit_what_its_successor_has_copied() {
    for protocol in PROTOCOLS {
        let mut world = CopyFixture::start().await;
        world.write(3).await;
        let impatient = |options: &mut PipelineOptions| {
            options.group.protocol = protocol;
            options.group.max_poll_interval = Duration::from_secs(1);
        };
        let mut stalled = world.pipeline(impatient).await;
        let outputs = poll_and_copy(&mut stalled).await;
        let mut successor = world.pipeline(|it| it.group.protocol = protocol).await;
        world.finish(&mut [&mut successor], "the successor").await;
        let outcome = stalled.commit(outputs).await.unwrap();
        assert!(matches!(outcome, CommitOutcome::Aborted(_)), "{protocol:?}");
        world.finish(&mut [&mut stalled, &mut successor], "both members").await;
    }
}

/// The coordinator would accept the commit, although others may have owned the partitions.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_member_that_has_rejoined_cannot_commit_its_earlier_inputs() {
    for protocol in PROTOCOLS {
        let mut world = CopyFixture::start().await;
        let mut pipeline = world.pipeline(|it| it.group.protocol = protocol).await;
        world.write(3).await;
        let outputs = poll_and_copy(&mut pipeline).await;
        let admin = Admin::new(world.client.clone());
        let describe = async || admin.describe_group("copiers").await.unwrap();
        let member_id = describe().await.members[0].member_id.as_str().into();
        let members = vec![LeaveGroupMember { member_id, ..Default::default() }];
        let leave = LeaveGroupRequest { group_id: "copiers".into(), members, ..Default::default() };
        let left = world.client.ask_any(&leave).await.unwrap();
        assert_eq!(left.members[0].error_code, ErrorCode::NONE);
        let until_rejoined = async {
            while describe().await.state != "Stable" {
                sleep(POLL_PAUSE).await;
            }
        };
        timeout(TIMEOUT, until_rejoined).await.expect("it rejoins in the background");
        let outcome = pipeline.commit(outputs).await.unwrap();
        assert!(matches!(outcome, CommitOutcome::Aborted(_)), "{protocol:?}");
        world.finish(&mut [&mut pipeline], &format!("{protocol:?}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn members_that_join_and_leave_copy_each_input_once() {
    for protocol in PROTOCOLS {
        let mut world = CopyFixture::start().await;
        let mut first = world.pipeline(|it| it.group.protocol = protocol).await;
        world.write(3).await;
        let outputs = poll_and_copy(&mut first).await;
        let mut second = world.pipeline(|it| it.group.protocol = protocol).await;
        first.commit(outputs).await.unwrap();
        let began_at = Instant::now();
        while second.statistics().returned_records == 0 {
            assert!(began_at.elapsed() < TIMEOUT, "the second member got no inputs");
            world.write(3).await;
            for pipeline in [&mut first, &mut second] {
                let inputs = pipeline.poll(POLL).await.unwrap();
                pipeline.commit(copy(inputs)).await.unwrap();
            }
        }
        world.write(3).await;
        poll_and_copy(&mut first).await;
        // Also shows that its futures are `Send`.
        tokio::spawn(async move {
            first.poll(POLL).await.unwrap();
            first.close().await.unwrap();
        })
        .await
        .unwrap();
        world.finish(&mut [&mut second], &format!("{protocol:?}")).await;
    }
}
