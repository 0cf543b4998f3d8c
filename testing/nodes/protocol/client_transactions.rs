//! Transactions of the client crate against a real broker process.

use std::time::Duration;

use milena_client::admin::{Admin, HangingTransaction, NewTopic, TransactionFilter};
use milena_client::client::Client;
use milena_client::consumer::{Consumer, ConsumerOptions, Isolation, Start};
use milena_client::error::ClientError;
use milena_client::group::{CommittedOffset, GroupMetadata, Offsets};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_harness::TIMEOUT;
use milena_harness::client::{connect, transactional_producer};
use milena_harness::process::broker::{Broker, POLL_PAUSE, until};
use milena_harness::process::cluster::free_ports;
use milena_protocol::api::list_transactions::ListTransactionsRequest;
use milena_protocol::api::update_features::{UpdateFeaturesRequest, UpdateFeaturesUpdate};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};

const P0: PartitionIndex = PartitionIndex(0);
/// The levels of `transaction.version`: 0 and 1 without KIP-890, and 2 with it.
const LEVELS: [i16; 3] = [0, 1, 2];

struct TransactionFixture {
    broker: Broker,
    client: Client,
    admin: Admin,
}

impl TransactionFixture {
    /// Starts a broker with a topic of two partitions.
    async fn start() -> Self {
        Self::on(Broker::start(&[])).await
    }

    async fn on(broker: Broker) -> Self {
        let client = connect(&broker.process.address).await;
        let admin = Admin::new(client.clone());
        let topic = NewTopic::new("t").partitions(2).config("max.message.bytes", "2000");
        admin.create_topics(&[topic], false).await.unwrap()[0].1.as_ref().unwrap();
        Self { broker, client, admin }
    }

    /// Starts such a broker with another level of `transaction.version`.
    async fn start_at(level: i16) -> Self {
        let world = Self::start().await;
        let update = UpdateFeaturesUpdate {
            feature: "transaction.version".into(),
            max_version_level: level,
            upgrade_type: 2,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
        let response = world.client.ask_any(&request).await.unwrap();
        assert_eq!(response.error_code, ErrorCode::NONE, "{:?}", response.error_message);
        // A connection knows the levels as of the time when it was opened.
        let client = world.client.apart();
        Self { admin: Admin::new(client.clone()), client, ..world }
    }

    /// Creates a producer that is ready for its first transaction.
    async fn producer(&self, id: &str) -> Producer {
        transactional_producer(&self.client, id).await
    }

    /// Returns the records that a consumer of partition 0 gets.
    async fn read(&self, isolation: Isolation) -> Vec<String> {
        // The coordinator responds to a commit or an abort before it has written the markers.
        let mut connection = self.broker.process.connect();
        until("the markers are written", || {
            let listed = connection.ask(&ListTransactionsRequest::default(), 0).transaction_states;
            listed.iter().all(|it| !it.transaction_state.starts_with("Prepare"))
        });
        let options = ConsumerOptions { isolation, ..Default::default() };
        let mut consumer = Consumer::new(&self.client, options);
        consumer.assign("t", P0, Start::Beginning);
        let mut values = Vec::new();
        while !consumer.is_at_end() {
            for record in consumer.poll(Duration::from_millis(50)).await.unwrap() {
                values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
            }
        }
        values
    }
}

async fn write(producer: &Producer, value: &str) {
    let record = NewRecord::new("t").partition(P0).value(value.to_owned());
    producer.send(record).await.unwrap();
}

fn no_member(group: &str) -> GroupMetadata {
    let (group, member_id) = (group.to_owned(), String::new());
    GroupMetadata { group, member_id, epoch: -1, instance_id: None }
}

fn offsets(offset: i64) -> Offsets {
    [(("t".into(), P0), CommittedOffset::at(Offset(offset)))].into()
}

/// Records are visible after a commit, but not before it or after an abort.
#[tokio::test]
async fn what_is_committed_is_read() {
    for level in LEVELS {
        let world = TransactionFixture::start_at(level).await;
        let producer = world.producer("id").await;
        let mut all = Vec::new();
        let mut committed = Vec::new();
        for round in 0..6 {
            producer.begin_transaction().unwrap();
            for number in 0..3 {
                let value = format!("{round}-{number}");
                write(&producer, &value).await;
                if round % 3 != 2 {
                    committed.push(value.clone());
                }
                all.push(value);
            }
            producer.flush().await.unwrap();
            let before = world.read(Isolation::ReadCommitted).await;
            assert!(!before.contains(&format!("{round}-0")), "it is open");
            match round % 3 {
                2 => producer.abort_transaction().await.unwrap(),
                _ => producer.commit_transaction().await.unwrap(),
            }
            // A transaction whose records were not sent yet, and an empty one.
            producer.begin_transaction().unwrap();
            write(&producer, "never").await;
            producer.abort_transaction().await.unwrap();
            producer.begin_transaction().unwrap();
            producer.commit_transaction().await.unwrap();
        }
        assert_eq!(world.read(Isolation::ReadCommitted).await, committed);
        let mut read = world.read(Isolation::ReadUncommitted).await;
        read.retain(|value| value != "never");
        assert_eq!(read, all);
    }
}

/// A group must neither skip records whose results are lost nor process them twice.
#[tokio::test]
async fn offsets_are_committed_with_the_records() {
    for level in LEVELS {
        let world = TransactionFixture::start_at(level).await;
        let producer = world.producer("id").await;
        producer.begin_transaction().unwrap();
        write(&producer, "a").await;
        producer.send_offsets(&offsets(5), &no_member("g")).await.unwrap();
        assert!(world.admin.group_offsets("g").await.unwrap().is_empty(), "it is open");
        producer.commit_transaction().await.unwrap();
        let committed = async || {
            let offsets = world.admin.group_offsets("g").await.unwrap();
            offsets.into_values().map(|offset| offset.0).collect::<Vec<_>>()
        };
        // The coordinator responds to a commit before it has written the markers.
        let visible = async {
            while committed().await != [5] {
                tokio::time::sleep(POLL_PAUSE).await;
            }
        };
        tokio::time::timeout(TIMEOUT, visible).await.expect("offset 5 is committed");
        producer.begin_transaction().unwrap();
        producer.send_offsets(&offsets(9), &no_member("g")).await.unwrap();
        producer.abort_transaction().await.unwrap();
        assert_eq!(committed().await, [5]);
        // The group has no such member, so nothing of the transaction may remain.
        producer.begin_transaction().unwrap();
        write(&producer, "b").await;
        let outsider = GroupMetadata { member_id: "x".to_owned(), epoch: 3, ..no_member("g") };
        let error = producer.send_offsets(&offsets(9), &outsider).await.unwrap_err();
        assert!(!error.ends_producer(), "{error}");
        let error = producer.commit_transaction().await.unwrap_err();
        assert!(!error.ends_producer(), "{error}");
        producer.abort_transaction().await.unwrap();
        producer.begin_transaction().unwrap();
        write(&producer, "c").await;
        producer.commit_transaction().await.unwrap();
        assert_eq!(world.read(Isolation::ReadCommitted).await, ["a", "c"]);
    }
}

#[tokio::test]
async fn a_later_producer_fences_an_earlier_one() {
    for level in LEVELS {
        let world = TransactionFixture::start_at(level).await;
        let first = world.producer("id").await;
        first.begin_transaction().unwrap();
        write(&first, "old").await;
        first.flush().await.unwrap();
        let second = world.producer("id").await;
        write(&first, "late").await;
        let fenced = first.commit_transaction().await.unwrap_err();
        // An earlier write may report the fence first; then only an abort is possible.
        if !fenced.ends_producer() {
            let fenced = first.abort_transaction().await.unwrap_err();
            assert_eq!(fenced.code(), Some(ErrorCode::PRODUCER_FENCED), "{fenced}");
        }
        assert!(first.begin_transaction().is_err());
        second.begin_transaction().unwrap();
        write(&second, "new").await;
        second.commit_transaction().await.unwrap();
        assert_eq!(world.read(Isolation::ReadCommitted).await, ["new"]);
    }
}

/// A transaction with a missing record cannot be committed, and its producer is usable after the
/// abort.
#[tokio::test]
async fn a_lost_record_leaves_only_the_abort() {
    for level in LEVELS {
        let world = TransactionFixture::start_at(level).await;
        let producer = world.producer("id").await;
        producer.begin_transaction().unwrap();
        write(&producer, "small").await;
        write(&producer, &"x".repeat(5000)).await;
        let error = producer.commit_transaction().await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::MESSAGE_TOO_LARGE));
        let record = NewRecord::new("t").partition(P0).value("more");
        assert!(producer.send(record).await.is_err());
        producer.abort_transaction().await.unwrap();
        producer.begin_transaction().unwrap();
        write(&producer, "after").await;
        producer.commit_transaction().await.unwrap();
        assert_eq!(world.read(Isolation::ReadCommitted).await, ["after"]);
    }
}

/// Includes sending records outside a transaction.
#[tokio::test]
async fn calls_in_the_wrong_order_are_rejected() {
    let world = TransactionFixture::start().await;
    let plain = Producer::new(world.client.clone(), ProducerOptions::default());
    let misused = |outcome: Result<(), ClientError>| {
        assert!(matches!(outcome, Err(ClientError::Misused { .. })), "{outcome:?}");
    };
    misused(plain.init_transactions().await);
    misused(plain.commit_transaction().await);
    let producer = world.producer("id").await;
    misused(producer.init_transactions().await);
    misused(producer.commit_transaction().await);
    misused(producer.abort_transaction().await);
    misused(producer.send_offsets(&offsets(1), &no_member("g")).await);
    misused(producer.send(NewRecord::new("t")).await.map(drop));
    producer.begin_transaction().unwrap();
    misused(producer.begin_transaction());
}

/// No transaction is lost or partly visible after its broker is killed.
#[tokio::test]
async fn transactions_live_through_kill_9() {
    let listener = format!("listeners=PLAINTEXT://127.0.0.1:{}", free_ports(1)[0]);
    let mut world = TransactionFixture::on(Broker::start(&[&listener])).await;
    let producer = world.producer("id").await;
    let mut expected = Vec::new();
    for round in 0..4 {
        producer.begin_transaction().unwrap();
        for number in 0..50 {
            write(&producer, &format!("{round}-{number}")).await;
            expected.push(format!("{round}-{number}"));
        }
        let commit = producer.commit_transaction();
        tokio::pin!(commit);
        // The commit has started when the broker is killed.
        let begun = tokio::time::timeout(Duration::from_millis(round), commit.as_mut()).await;
        world.broker = world.broker.restart(&[&listener]);
        match begun {
            Ok(outcome) => outcome.unwrap(),
            Err(_) => commit.await.unwrap(),
        }
    }
    // A commit is acknowledged when it is decided, and visible when its markers are written. The
    // next transaction waits for them.
    producer.begin_transaction().unwrap();
    write(&producer, "later").await;
    producer.flush().await.unwrap();
    producer.abort_transaction().await.unwrap();
    assert_eq!(world.read(Isolation::ReadCommitted).await, expected);
}

/// An operator can find the transaction that blocks consumers without aborting an active one.
#[tokio::test]
async fn administrators_see_and_end_transactions() {
    let world = TransactionFixture::start().await;
    let producer = world.producer("id").await;
    producer.begin_transaction().unwrap();
    write(&producer, "a").await;
    producer.flush().await.unwrap();
    let filter = TransactionFilter { states: vec!["Ongoing".to_owned()], ..Default::default() };
    let listed = world.admin.list_transactions(&filter).await.unwrap();
    assert_eq!(listed[0].transactional_id, "id");
    let described = world.admin.describe_transaction("id").await.unwrap();
    assert_eq!(described.producer_id, listed[0].producer_id);
    assert!(described.began_at.0 > 0 && described.timeout == Duration::from_secs(60));
    assert_eq!(described.partitions, [("t".to_owned(), P0)].into());
    let producers = world.admin.describe_producers("t", P0).await.unwrap();
    assert_eq!(producers[0].open_from, Some(Offset(0)));
    let long_after = Timestamp(i64::MAX);
    let hanging =
        world.admin.hanging_transactions(&["t"], Duration::ZERO, long_after).await.unwrap();
    assert!(hanging.is_empty(), "its coordinator knows the transaction");
    let unknown = TransactionFilter { states: vec!["Odd".to_owned()], ..Default::default() };
    assert!(world.admin.list_transactions(&unknown).await.is_err());
    let missing = world.admin.describe_transaction("none").await.unwrap_err();
    assert_eq!(missing.code(), Some(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND));
    // Only in the partition, as if the coordinator had lost track of it.
    let place = ("t".to_owned(), P0);
    let hanging = HangingTransaction { place, producer: producers[0] };
    world.admin.abort_hanging(&hanging).await.unwrap();
    let producers = world.admin.describe_producers("t", P0).await.unwrap();
    assert_eq!(producers[0].open_from, None);
    let (_, epoch) = world.admin.fence_producer("id").await.unwrap();
    assert!(epoch > described.producer_epoch);
    let fenced = producer.commit_transaction().await.unwrap_err();
    assert!(fenced.ends_producer(), "{fenced}");
    assert!(world.read(Isolation::ReadCommitted).await.is_empty());
}
