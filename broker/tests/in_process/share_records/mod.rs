//! Members of share groups fetch and acknowledge records of a node.

#![expect(clippy::disallowed_methods, reason = "clients of the node, not a part of it")]

mod groups;
mod letters;
mod member;
mod order;

use std::time::Duration;

use milena_broker::embedded::EmbeddedNode;
use milena_client::admin::Admin;
use milena_client::client::{Client, ClientOptions};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::api::share_fetch::ShareFetchRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::Batch;
use tokio::time::timeout;

use member::{ACCEPT, GAP, Member, REJECT, RELEASE, RENEW, acquired, configure, request};

const TOPIC: &str = "jobs";

/// A node with a topic of one partition.
struct QueueNode {
    node: EmbeddedNode,
    producer: Producer,
    directory: tempfile::TempDir,
}

impl QueueNode {
    async fn start(settings: &[&str]) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), settings).await
    }

    async fn start_in(directory: tempfile::TempDir, settings: &[&str]) -> Self {
        let all = ["num.partitions=1", "share.coordinator.state.topic.num.partitions=2"];
        let all: Vec<&str> = all.iter().chain(settings).copied().collect();
        let node = EmbeddedNode::start(directory.path(), &all).unwrap();
        let client = Client::connect(ClientOptions::new(node.bootstrap_servers())).await.unwrap();
        client.topic(TOPIC, true).await.unwrap();
        let producer = Producer::new(client, ProducerOptions::default());
        Self { node, producer, directory }
    }

    /// Starts a node on which a new group reads from the first record.
    async fn with_group(group: &str, settings: &[&str]) -> Self {
        let node = Self::start(settings).await;
        configure(&node.servers(), group, "share.auto.offset.reset", "earliest").await;
        node
    }

    async fn restart(self) -> Self {
        self.node.stop().unwrap();
        Self::start_in(self.directory, &[]).await
    }

    fn servers(&self) -> String {
        self.node.bootstrap_servers().to_owned()
    }

    async fn client(&self) -> Client {
        Client::connect(ClientOptions::new(self.node.bootstrap_servers())).await.unwrap()
    }

    /// Writes records in one batch.
    async fn produce(&self, count: usize) {
        let mut sent = Vec::new();
        for number in 0..count {
            let record = NewRecord::new(TOPIC).value(number.to_string());
            sent.push(self.producer.send(record).await.unwrap());
        }
        for delivery in sent {
            delivery.wait().await.unwrap();
        }
    }

    async fn join(&self, group: &'static str, id: &str) -> Member {
        Member::join(&self.servers(), group, id, TOPIC).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_record_goes_to_one_member_until_it_is_accepted() {
    let node = QueueNode::with_group("workers", &[]).await;

    node.produce(10).await;
    let mut one = node.join("workers", "one").await;
    let mut other = node.join("workers", "other").await;

    let response = one.fetch_with(request(), &[]).await;
    assert_eq!(acquired(&response), [(0, 9, 1)]);
    let records = response.records.unwrap().0;
    assert_eq!(Batch::parse(&records).unwrap().0.record_count(), 10);

    // The other member waits until some records come back.
    let waiting = tokio::spawn(async move { (other.fetch().await, other) });
    let types = [ACCEPT, ACCEPT, RELEASE, RELEASE, REJECT, GAP];
    assert_eq!(one.acknowledge(&[(0, 5, &types)]).await, ErrorCode::NONE);
    let (found, mut other) = waiting.await.unwrap();
    assert_eq!(found, [(2, 3, 2)]);

    let response = other.fetch_with(ShareFetchRequest::default(), &[(2, 3, &[ACCEPT])]).await;
    assert_eq!(response.acknowledge_error_code, ErrorCode::NONE);
    assert_eq!(other.acknowledge(&[(6, 6, &[ACCEPT])]).await, ErrorCode::INVALID_RECORD_STATE);
    assert_eq!(one.acknowledge(&[(6, 9, &[ACCEPT])]).await, ErrorCode::NONE);

    node.produce(1).await;
    assert_eq!(other.fetch().await, [(10, 10, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_does_not_wait_for_more_than_it_may_return() {
    let node = QueueNode::with_group("workers", &[]).await;
    let mut member = node.join("workers", "one").await;
    let waiting = || ShareFetchRequest { min_bytes: 1 << 20, ..request() };
    for limited in [
        ShareFetchRequest { max_records: 5, ..waiting() },
        ShareFetchRequest { max_bytes: 50, ..waiting() },
    ] {
        node.produce(10).await;
        let fetched = timeout(Duration::from_secs(20), member.fetch_with(limited, &[])).await;
        assert!(!acquired(&fetched.expect("a response before the wait ends")).is_empty());
    }
}

/// A client with the wrong epoch gets an error, and can recover from it.
#[tokio::test(flavor = "multi_thread")]
async fn fetches_and_acknowledgements_count_in_one_session() {
    let node = QueueNode::start(&["group.share.max.share.sessions=1"]).await;
    let mut member = node.join("counted", "one").await;
    let code =
        |response: milena_protocol::api::share_fetch::ShareFetchResponse| response.error_code;
    let now = || ShareFetchRequest { max_wait_ms: 0, ..request() };
    assert_eq!(code(member.send(now(), &[(0, 0, &[ACCEPT])]).await), ErrorCode::INVALID_REQUEST);
    assert_eq!(code(member.send(now(), &[]).await), ErrorCode::SHARE_SESSION_NOT_FOUND);
    member.epoch = 0;
    assert_eq!(code(member.send(now(), &[]).await), ErrorCode::NONE);
    let rejected = loop {
        match member.acknowledge(&[(0, 0, &[ACCEPT])]).await {
            // The state of the partition is being read.
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
            code => break code,
        }
    };
    assert_eq!(rejected, ErrorCode::INVALID_REQUEST);
    assert_eq!(code(member.send(now(), &[]).await), ErrorCode::NONE);
    member.epoch += 1;
    assert_eq!(code(member.send(now(), &[]).await), ErrorCode::INVALID_SHARE_SESSION_EPOCH);

    let mut other = node.join("counted", "other").await;
    assert_eq!(code(other.send(now(), &[]).await), ErrorCode::SHARE_SESSION_LIMIT_REACHED);
    member.epoch = -1;
    assert_eq!(code(member.send(now(), &[]).await), ErrorCode::NONE);
    other.epoch = 0;
    assert_eq!(code(other.send(now(), &[]).await), ErrorCode::NONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_fetch_gets_the_session_that_another_member_has_closed() {
    let node = QueueNode::start(&["group.share.max.share.sessions=1"]).await;
    let mut one = node.join("limited", "one").await;
    let mut other = node.join("limited", "other").await;
    let waiting = |max_wait_ms| ShareFetchRequest { max_wait_ms, ..request() };
    one.send(waiting(0), &[]).await;
    let began = std::time::Instant::now();
    let close = async {
        one.send(waiting(50), &[]).await;
        one.epoch = -1;
        one.send(waiting(0), &[]).await;
        began.elapsed().as_millis() < 500
    };
    let (response, was_in_time) = tokio::join!(other.send(waiting(500), &[]), close);
    assert!(response.error_code.is_none() || !was_in_time, "{response:?}");
}

/// A crashed consumer's records are released without waiting for their locks to expire.
#[tokio::test(flavor = "multi_thread")]
async fn records_are_free_when_a_connection_or_a_session_ends() {
    let node = QueueNode::with_group("crashing", &[]).await;

    node.produce(3).await;
    let mut one = node.join("crashing", "one").await;
    assert_eq!(one.fetch().await, [(0, 2, 1)]);
    let mut other = node.join("crashing", "other").await;
    let waiting = tokio::spawn(async move { (other.fetch().await, other) });
    drop(one);
    let (found, mut other) = waiting.await.unwrap();
    assert_eq!(found, [(0, 2, 2)]);

    let mut third = node.join("crashing", "third").await;
    let waiting = tokio::spawn(async move { third.fetch().await });
    other.epoch = -1;
    let response = other.fetch_with(ShareFetchRequest::default(), &[(1, 1, &[ACCEPT])]).await;
    assert_eq!(response.acknowledge_error_code, ErrorCode::NONE);
    assert_eq!(waiting.await.unwrap(), [(0, 0, 2), (2, 2, 2)]);
}

/// A hung consumer loses its records, while a slow one can keep them.
#[tokio::test(flavor = "multi_thread")]
async fn locks_end_and_can_be_renewed() {
    let node =
        QueueNode::with_group("slow", &["group.share.min.record.lock.duration.ms=1000"]).await;
    let servers = node.servers();
    configure(&servers, "slow", "share.record.lock.duration.ms", "5000").await;
    node.produce(2).await;
    let mut one = node.join("slow", "one").await;
    assert_eq!(one.fetch().await, [(0, 1, 1)]);
    let renewal = ShareFetchRequest { is_renew_ack: true, max_bytes: 0, ..Default::default() };
    let renewed = one.fetch_with(renewal.clone(), &[(0, 1, &[RENEW])]).await;
    assert_eq!((renewed.acknowledge_error_code, acquired(&renewed)), (ErrorCode::NONE, vec![]));
    let waits = ShareFetchRequest { max_wait_ms: 1, ..renewal.clone() };
    assert_eq!(one.send(waits, &[(0, 1, &[RENEW])]).await.error_code, ErrorCode::INVALID_REQUEST);
    // Such a request does not count in the session.
    one.epoch -= 1;
    let unreported = one.fetch_with(ShareFetchRequest::default(), &[(0, 1, &[RENEW])]).await;
    assert_eq!(unreported.acknowledge_error_code, ErrorCode::INVALID_REQUEST);

    let mut other = node.join("slow", "other").await;
    assert_eq!(other.fetch().await, [(0, 1, 2)]);
    assert_eq!(one.acknowledge(&[(0, 1, &[ACCEPT])]).await, ErrorCode::INVALID_RECORD_STATE);

    configure(&servers, "slow", "share.renew.acknowledge.enable", "false").await;
    let rejected = other.fetch_with(renewal, &[(0, 1, &[RENEW])]).await;
    assert_eq!(rejected.acknowledge_error_code, ErrorCode::INVALID_RECORD_STATE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poison_record_is_given_up_alone() {
    let node = QueueNode::with_group("poisoned", &[]).await;

    node.produce(4).await;
    let mut member = node.join("poisoned", "one").await;
    let mut seen = Vec::new();
    // Record 1 makes the consumer fail, which releases all that it has.
    let mut found = member.fetch().await;
    while let [(first, last, count)] = found[..] {
        seen.push((first, last, count));
        let kind = if (first..=last).contains(&1) { RELEASE } else { ACCEPT };
        assert_eq!(member.acknowledge(&[(first, last, &[kind])]).await, ErrorCode::NONE);
        found = member.look().await;
    }
    let expected = [(0, 3, 1), (0, 3, 2), (0, 3, 3), (0, 1, 4), (0, 0, 5), (1, 1, 5), (2, 3, 4)];
    assert_eq!(seen, expected);
    node.produce(1).await;
    assert_eq!(member.fetch().await, [(4, 4, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_record_does_not_stop_the_others() {
    let node = QueueNode::with_group("busy", &[]).await;
    let servers = node.servers();
    configure(&servers, "busy", "share.partition.max.record.locks", "100").await;
    for _ in 0..10 {
        node.produce(50).await;
    }
    let mut slow = node.join("busy", "slow").await;
    let one = ShareFetchRequest { max_records: 1, share_acquire_mode: 1, ..request() };
    assert_eq!(acquired(&slow.fetch_with(one, &[]).await), [(0, 0, 1)]);
    let mut quick = node.join("busy", "quick").await;
    let mut next = 1;
    while next < 500 {
        for (first, last, count) in quick.fetch().await {
            assert_eq!((first, count), (next, 1));
            assert_eq!(quick.acknowledge(&[(first, last, &[ACCEPT])]).await, ErrorCode::NONE);
            next = last + 1;
        }
    }
    assert_eq!(slow.acknowledge(&[(0, 0, &[RELEASE])]).await, ErrorCode::NONE);
    assert_eq!(quick.look().await, [(0, 0, 2)]);
}

/// A group neither skips records that arrive during a restart nor gets completed ones again.
#[tokio::test(flavor = "multi_thread")]
async fn a_restart_changes_nothing_for_a_group() {
    let node = QueueNode::start(&[]).await;
    node.produce(5).await;
    let mut member = node.join("lasting", "one").await;
    // The group starts with the next record, although there is none yet.
    assert_eq!(member.look().await, []);
    while member.stored_start().await != Offset(5) {}
    let node = node.restart().await;
    drop(member);
    node.produce(2).await;
    let mut member = node.join("lasting", "one").await;
    assert_eq!(member.fetch().await, [(5, 6, 1)]);
    assert_eq!(member.acknowledge(&[(5, 6, &[ACCEPT, RELEASE])]).await, ErrorCode::NONE);

    let node = node.restart().await;

    let mut member = node.join("lasting", "other").await;
    assert_eq!(member.fetch().await, [(6, 6, 2)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_are_passed() {
    let node = QueueNode::with_group("late", &[]).await;

    node.produce(5).await;
    node.produce(5).await;
    let mut member = node.join("late", "one").await;
    let one = ShareFetchRequest { max_records: 1, share_acquire_mode: 1, ..request() };
    assert_eq!(acquired(&member.fetch_with(one, &[]).await), [(0, 0, 1)]);
    let admin = Admin::new(node.client().await);
    admin.delete_records(TOPIC, PartitionIndex(0), Some(Offset(7))).await.unwrap();
    assert_eq!(member.acknowledge(&[(0, 0, &[ACCEPT])]).await, ErrorCode::NONE);
    assert_eq!(member.fetch().await, [(7, 9, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_leaves_out_aborted_records_unless_it_asks_for_them() {
    let node = QueueNode::start(&[]).await;
    for group in ["all", "committed"] {
        configure(&node.servers(), group, "share.auto.offset.reset", "earliest").await;
    }
    configure(&node.servers(), "all", "share.isolation.level", "read_uncommitted").await;
    let options =
        ProducerOptions { transactional_id: Some("writer".to_owned()), ..Default::default() };
    let writer = Producer::new(node.client().await, options);
    writer.init_transactions().await.unwrap();
    for is_committed in [false, true] {
        writer.begin_transaction().unwrap();
        let delivery = writer.send(NewRecord::new(TOPIC).value("v")).await.unwrap();
        delivery.wait().await.unwrap();
        match is_committed {
            true => writer.commit_transaction().await.unwrap(),
            false => writer.abort_transaction().await.unwrap(),
        }
    }
    // Offsets 1 and 3 are the markers.
    let mut member = node.join("all", "one").await;
    assert_eq!(member.fetch().await, [(0, 0, 1), (2, 2, 1)]);
    let mut other = node.join("committed", "one").await;
    assert_eq!(other.fetch().await, [(2, 2, 1)]);

    // A new level applies to the very next fetch.
    for offset in [0, 2] {
        assert_eq!(member.acknowledge(&[(offset, offset, &[RELEASE])]).await, ErrorCode::NONE);
    }
    configure(&node.servers(), "all", "share.isolation.level", "read_committed").await;
    assert_eq!(member.fetch().await, [(2, 2, 2)]);
}

/// Clients close with prefetched records that their application has never seen.
#[tokio::test(flavor = "multi_thread")]
async fn closing_a_session_starts_no_backoff_except_for_released_records() {
    let node = QueueNode::with_group("restarted", &[]).await;
    configure(&node.servers(), "restarted", "milena.share.retry.backoff.ms", "3600000").await;
    node.produce(4).await;
    let mut member = node.join("restarted", "one").await;
    assert_eq!(member.fetch().await, [(0, 3, 1)]);
    member.epoch = -1;
    assert_eq!(member.acknowledge(&[(0, 1, &[ACCEPT, RELEASE])]).await, ErrorCode::NONE);
    assert_eq!(node.join("restarted", "other").await.fetch().await, [(2, 3, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_leaves_its_group_before_it_disconnects_uses_no_attempt() {
    let node = QueueNode::with_group("leaving", &[]).await;
    node.produce(1).await;
    let mut member = node.join("leaving", "one").await;
    let mut other = node.join("leaving", "other").await;
    assert_eq!(member.fetch().await, [(0, 0, 1)]);
    member.leave().await;
    assert_eq!(other.fetch().await, [(0, 0, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_connection_starts_a_backoff() {
    let node = QueueNode::with_group("crashed", &[]).await;
    configure(&node.servers(), "crashed", "milena.share.retry.backoff.ms", "500").await;
    node.produce(1).await;
    let mut member = node.join("crashed", "one").await;
    let mut other = node.join("crashed", "other").await;
    let before = std::time::Instant::now();
    assert_eq!(member.fetch().await, [(0, 0, 1)]);
    drop(member);
    assert_eq!(other.fetch().await, [(0, 0, 2)]);
    assert!(before.elapsed().as_millis() >= 490, "the retry is early");
}
