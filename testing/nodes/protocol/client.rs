//! The client crate against a real broker process: behaviour that applications rely on when things
//! go wrong.

use std::path::Path;
use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::{Admin, ConfigChange, NewTopic, OffsetSpec, Resource};
use milena_client::client::Client;
use milena_client::consumer::{Consumer, ConsumerOptions, Isolation, Reset, Start};
use milena_client::producer::{Acks, NewRecord, Producer, ProducerOptions};
use milena_harness::TIMEOUT;
use milena_harness::client::{connect, write_each};
use milena_harness::process::Process;
use milena_harness::process::broker::Broker;
use milena_harness::process::cluster::free_ports;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::Compression;

const P0: PartitionIndex = PartitionIndex(0);

async fn start() -> (Broker, Client) {
    let broker = Broker::start(&[]);
    let client = connect(&broker.process.address).await;
    (broker, client)
}

/// Starts a broker on a fixed port, so that it can be restarted there.
fn start_at(directory: &Path, port: u16) -> Process {
    Process::start(directory, &[&format!("listeners=PLAINTEXT://127.0.0.1:{port}")])
}

async fn values(client: &Client, topic: &str, count: usize) -> Vec<String> {
    let mut consumer = Consumer::new(client, ConsumerOptions::default());
    consumer.assign(topic, P0, Start::Beginning);
    let mut values = Vec::new();
    while values.len() < count {
        let records = consumer.poll(TIMEOUT).await.unwrap();
        assert!(!records.is_empty(), "only {} of {count} records came", values.len());
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        values.extend(records.iter().map(|record| text(record.value.as_ref().unwrap())));
    }
    values
}

/// Also checks that no record is duplicated or reordered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_9_under_a_producer_loses_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let port = free_ports(1)[0];
    let mut broker = start_at(directory.path(), port);
    let client = connect(&broker.address).await;
    let options =
        ProducerOptions { linger: Duration::ZERO, batch_bytes: 1000, ..ProducerOptions::default() };
    let producer = Producer::new(client.clone(), options);
    let mut deliveries = Vec::new();
    for round in 0..4 {
        for number in 0..2_000 {
            let value = format!("{round}-{number}");
            deliveries.push(producer.send(NewRecord::new("t").value(value)).await.unwrap());
        }
        // While records are being sent.
        broker.kill();
        broker = start_at(directory.path(), port);
    }
    let mut offsets = Vec::new();
    for delivery in deliveries {
        offsets.push(delivery.wait().await.unwrap().offset.0);
    }
    // A retry of a record that is already written gets its offset, or none if the broker has
    // forgotten it.
    offsets.retain(|offset| *offset >= 0);
    assert!(offsets.is_sorted_by(|a, b| a < b), "offsets rise");
    let expected: Vec<String> = (0..4)
        .flat_map(|round| (0..2_000).map(move |number| format!("{round}-{number}")))
        .collect();
    assert_eq!(values(&client, "t", expected.len()).await, expected);
    broker.kill();
}

/// Covers compression, headers, nulls and timestamps.
#[tokio::test]
async fn records_come_back_as_they_were_sent() {
    let (_broker, client) = start().await;
    let codecs = [0, 1, 2, 3, 4].map(|id| Compression::from_id(id).unwrap());
    for (compression, acks) in codecs.into_iter().zip([Acks::All, Acks::Leader].into_iter().cycle())
    {
        let options = ProducerOptions { compression, acks, ..Default::default() };
        let producer = Producer::new(client.clone(), options);
        let record = NewRecord::new("t").key("k").header("h", "1").header("h", "2");
        let delivery = producer.send(record.timestamp(1_700_000_000_000.into())).await.unwrap();
        delivery.wait().await.unwrap();
        producer.send(NewRecord::new("t").value("v")).await.unwrap().wait().await.unwrap();
    }
    let mut consumer = Consumer::new(&client, ConsumerOptions::default());
    consumer.assign("t", P0, Start::Beginning);
    let mut records = Vec::new();
    while records.len() < 2 * codecs.len() {
        records.extend(consumer.poll(TIMEOUT).await.unwrap());
    }
    for pair in records.chunks(2) {
        assert_eq!(pair[0].key.as_deref(), Some(&b"k"[..]));
        assert_eq!(pair[0].value, None);
        assert_eq!(pair[0].timestamp.0, 1_700_000_000_000);
        let headers: Vec<_> =
            pair[0].headers.iter().map(|(name, value)| (name.as_str(), value.as_deref())).collect();
        assert_eq!(headers, [("h", Some(&b"1"[..])), ("h", Some(&b"2"[..]))]);
        assert_eq!(pair[1].value.as_deref(), Some(&b"v"[..]));
    }
    assert!(consumer.is_at_end());
    assert_eq!(consumer.position("t", P0), Some(Offset(10)));
}

#[tokio::test]
async fn an_end_that_was_confirmed_is_looked_up_again() {
    let (_broker, client) = start().await;
    write_each(&client, [NewRecord::new("t").value("first")]).await;
    let mut consumer = Consumer::new(&client, ConsumerOptions::default());
    consumer.assign("t", P0, Start::Beginning);
    assert_eq!(consumer.poll(TIMEOUT).await.unwrap().len(), 1);
    assert!(consumer.confirm_end().await.unwrap());
    write_each(&client, [NewRecord::new("t").value("second")]).await;
    assert!(!consumer.confirm_end().await.unwrap(), "the second record is unread");
}

/// With `acks=0`, the producer must send without waiting for a response.
#[tokio::test]
async fn unacknowledged_records_arrive() {
    let (_broker, client) = start().await;
    let options = ProducerOptions { acks: Acks::None, ..Default::default() };
    let producer = Producer::new(client.clone(), options);
    let delivered = producer.send(NewRecord::new("t").value("v")).await.unwrap().wait().await;
    assert_eq!(delivered.unwrap().offset, Offset::NONE);
    assert_eq!(values(&client, "t", 1).await, ["v"]);
}

/// A consumer whose position was deleted must not hang or skip the records that remain.
#[tokio::test]
async fn a_position_that_is_gone_is_reset_or_reported() {
    let (_broker, client) = start().await;
    let admin = Admin::new(client.clone());
    let producer = Producer::new(client.clone(), ProducerOptions::default());
    for number in 0..10 {
        producer.send(NewRecord::new("t").value(number.to_string())).await.unwrap();
    }
    producer.flush().await.unwrap();
    assert_eq!(admin.delete_records("t", P0, Some(Offset(7))).await.unwrap(), Offset(7));
    let read = async |reset, wait| {
        let options = ConsumerOptions { reset, ..Default::default() };
        let mut consumer = Consumer::new(&client, options);
        consumer.assign("t", P0, Start::Offset(Offset(2)));
        let records = consumer.poll(wait).await?;
        Ok::<_, ClientError>(records.first().map(|record| record.offset))
    };
    assert_eq!(read(Reset::Beginning, TIMEOUT).await.unwrap(), Some(Offset(7)));
    assert_eq!(read(Reset::default(), TIMEOUT).await.unwrap(), Some(Offset(7)));
    let reported = read(Reset::Fail, TIMEOUT).await.unwrap_err();
    assert_eq!(reported.code(), Some(ErrorCode::OFFSET_OUT_OF_RANGE));
}

/// Records fetched before a seek are not returned after it, and a pause takes effect.
#[tokio::test]
async fn positions_are_the_callers() {
    let (_broker, client) = start().await;
    let producer = Producer::new(client.clone(), ProducerOptions::default());
    for number in 0..100 {
        producer.send(NewRecord::new("t").value(number.to_string())).await.unwrap();
    }
    producer.flush().await.unwrap();
    let options = ConsumerOptions { max_poll_records: 10, ..Default::default() };
    let mut consumer = Consumer::new(&client, options);
    consumer.assign("t", P0, Start::Beginning);
    let first = consumer.poll(TIMEOUT).await.unwrap();
    assert_eq!(first.len(), 10);
    assert_eq!(consumer.position("t", P0), Some(Offset(10)), "the others are not returned yet");
    consumer.seek("t", P0, Start::Offset(Offset(50)));
    let next = consumer.poll(TIMEOUT).await.unwrap();
    assert_eq!(next.first().map(|record| record.offset), Some(Offset(50)));
    consumer.seek("t", P0, Start::BeforeEnd(3));
    consumer.pause("t", P0);
    assert!(consumer.poll(Duration::from_millis(200)).await.unwrap().is_empty());
    consumer.resume("t", P0);
    let last = consumer.poll(TIMEOUT).await.unwrap();
    assert_eq!(last.first().map(|record| record.offset), Some(Offset(97)));
}

#[tokio::test]
async fn administration_responds_for_each() {
    let (_broker, client) = start().await;
    let admin = Admin::new(client.clone());
    let wanted = [NewTopic::new("a").partitions(2), NewTopic::new("bad name")];
    let made = admin.create_topics(&wanted, false).await.unwrap();
    assert_eq!(made.len(), 2);
    for (name, result) in made {
        assert_eq!(result.is_ok(), name == "a", "{name}: {result:?}");
    }
    let resource = Resource::Topic("a".to_owned());
    let set = |value: &str| ConfigChange::Set("retention.ms".to_owned(), value.to_owned());
    admin.alter_configs(&resource, &[set("1000")], false).await.unwrap();
    let error = admin.alter_configs(&resource, &[set("soon")], false).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::INVALID_CONFIG));
    let entries = admin.describe_configs(&resource, true).await.unwrap();
    let entry = entries.iter().find(|entry| entry.name == "retention.ms").unwrap();
    assert_eq!(entry.value.as_deref(), Some("1000"));
    assert!(entry.documentation.is_some());
    let isolation = Isolation::ReadCommitted;
    let ends = admin.list_offsets("a", OffsetSpec::Latest, isolation).await.unwrap();
    assert_eq!(ends.iter().map(|end| end.offset.0).collect::<Vec<_>>(), [0, 0]);
    let gone = admin.delete_topics(&["a", "never"]).await.unwrap();
    assert!(gone.iter().all(|(name, result)| result.is_ok() == (name == "a")), "{gone:?}");
    let missing = admin.describe_topic("a").await.unwrap_err();
    assert_eq!(missing.code(), Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
}

#[tokio::test]
async fn a_rejected_record_does_not_block_others() {
    let (_broker, client) = start().await;
    let admin = Admin::new(client.clone());
    let small = NewTopic::new("t").config("max.message.bytes", "1000");
    admin.create_topics(&[small], false).await.unwrap();
    // All records are in one batch, which is too large as a whole.
    let producer = Producer::new(client.clone(), ProducerOptions::default());
    let mut deliveries = Vec::new();
    for size in [10, 5_000, 10, 5_000, 10] {
        let record = NewRecord::new("t").value("x".repeat(size));
        deliveries.push((size, producer.send(record).await.unwrap()));
    }
    for (size, delivery) in deliveries {
        match delivery.wait().await {
            Ok(_) => assert_eq!(size, 10),
            Err(error) => {
                assert_eq!(size, 5_000);
                assert_eq!(error.code(), Some(ErrorCode::MESSAGE_TOO_LARGE));
            }
        }
    }
    assert_eq!(values(&client, "t", 3).await, vec!["x".repeat(10); 3]);
    let endless = NewRecord::new("t").value("x".repeat(2 << 20));
    assert!(matches!(producer.send(endless).await, Err(ClientError::Unwritable { .. })));
}

/// Programs written for 0.1.0 must still compile: they may build these types, match them without a
/// wildcard, and pass clients to `catch_unwind`.
#[test]
fn clients_are_unwind_safe() {
    fn is_unwind_safe<T: std::panic::UnwindSafe + std::panic::RefUnwindSafe>() {}
    is_unwind_safe::<milena_client::admin::Admin>();
    is_unwind_safe::<milena_client::consumer::Consumer>();
    is_unwind_safe::<milena_client::group::GroupConsumer>();
}

#[tokio::test]
async fn a_recreated_topic_is_not_taken_for_the_old_one() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Process::start(directory.path(), &[]);
    let create = async |values: &[&'static str]| {
        let client = connect(&broker.address).await;
        let created = Admin::new(client.clone()).create_topics(&[NewTopic::new("t")], false).await;
        created.unwrap().remove(0).1.unwrap();
        write_each(&client, values.iter().map(|value| NewRecord::new("t").value(*value))).await;
    };
    create(&["old"]).await;
    let mut consumers = Vec::new();
    for reset in [Reset::default(), Reset::Fail] {
        let options = ConsumerOptions { reset, ..ConsumerOptions::default() };
        let mut consumer = Consumer::new(&connect(&broker.address).await, options);
        consumer.assign("t", P0, Start::Beginning);
        assert_eq!(consumer.poll(TIMEOUT).await.unwrap().len(), 1);
        consumers.push(consumer);
    }
    let admin = Admin::new(connect(&broker.address).await);
    let old = admin.describe_topic("t").await.unwrap();
    admin.delete_topics_by_id(&[("t", old.id)]).await.unwrap().remove(0).1.unwrap();
    create(&["first", "second"]).await;
    let trimmed = admin.delete_records_at_leaders(&old, &[(P0, None)].into()).await;
    assert_eq!(trimmed[&P0].clone().unwrap_err().code(), Some(ErrorCode::INCONSISTENT_TOPIC_ID));
    admin.client().coordinator("g").await.unwrap();
    let reset = admin.reset_group_offsets("g", &old, &[(P0, Offset(1))].into()).await.unwrap();
    assert_eq!(reset[0].1.clone().unwrap_err().code, ErrorCode::UNKNOWN_TOPIC_ID);
    let (name, deleted) = admin.delete_topics_by_id(&[("t", old.id)]).await.unwrap().remove(0);
    assert_eq!((name.as_str(), deleted.unwrap_err().code), ("t", ErrorCode::UNKNOWN_TOPIC_ID));
    let records = consumers[0].poll(TIMEOUT).await.unwrap();
    assert_eq!(records[0].value.as_deref(), Some(b"first".as_slice()));
    let error = consumers[1].poll(TIMEOUT).await.unwrap_err();
    assert!(error.to_string().contains("recreated"), "{error}");
}
