//! `milena topic dead-letters` sends each record back once, even if it is killed and run again.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_client::admin::{Admin, NewTopic};
use milena_client::client::Client;
use milena_client::consumer::{ConsumedRecord, Consumer, ConsumerOptions, Isolation, Start};
use milena_client::dead_letters::{DeadLetterTopic, NOTES_TOPIC, notes};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_harness::TIMEOUT;
use milena_harness::client::{connect, write_each};
use milena_harness::command::{CommandLine, assert_contains, stderr, stdout_of};
use milena_harness::process::broker::{Broker, in_parallel};
use milena_protocol::ids::PartitionIndex;

const LIST: &str = "topic dead-letters dlq";
const SEND_BACK: &str = "topic dead-letters dlq --send-back";

/// Starts a broker whose topic `dlq` has `count` records that came from partition 1 of `orders`.
async fn start(count: usize) -> (Broker, Client) {
    let broker = Broker::start(&[]);
    let client = connect(&broker.process.address).await;
    let topics = ["orders", "dlq"].map(|name| NewTopic::new(name).partitions(2));
    Admin::new(client.clone()).create_topics(&topics, false).await.unwrap();
    let producer = Producer::new(client.clone(), ProducerOptions::default());
    for number in 0..count {
        let letter = NewRecord::new("dlq")
            .value(number.to_string())
            .header("app", "web")
            .header("__connect.errors.topic", "orders")
            .header("__connect.errors.partition", "1")
            .header("__connect.errors.exception.message", format!("reason {}", number % 2));
        drop(producer.send(letter).await.unwrap());
    }
    producer.flush().await.unwrap();
    (broker, client)
}

/// Returns the committed records of `orders`, which must be `count` different ones.
async fn returned_once(client: &Client, count: usize) -> Vec<ConsumedRecord> {
    let options =
        ConsumerOptions { isolation: Isolation::ReadCommitted, ..ConsumerOptions::default() };
    let mut consumer = Consumer::new(client, options);
    for index in 0..2 {
        consumer.assign("orders", PartitionIndex(index), Start::Beginning);
    }
    let mut records = Vec::new();
    while !consumer.is_at_end() {
        records.extend(consumer.poll(Duration::from_millis(100)).await.unwrap());
    }
    let values: BTreeSet<_> = records.iter().filter_map(|one| one.value.clone()).collect();
    assert_eq!((records.len(), values.len()), (count, count));
    records
}

/// Records return to their original partition once, without the failure headers.
#[tokio::test]
async fn chosen_records_go_back_where_they_came_from() {
    let (broker, client) = start(4).await;
    let search = |line| stdout_of(broker.command(line).args(["--search", "reason 1"]));
    let listed = search(LIST);
    assert_eq!(listed.matches("orders").count(), 2, "{listed}");
    assert_eq!(search(SEND_BACK), "2 records sent back\n");
    assert_eq!(broker.run(SEND_BACK), "2 records sent back\n");
    assert_eq!(broker.run(SEND_BACK), "0 records sent back\n");
    assert!(broker.run(LIST).contains("no pending dead letters"));
    let lists = ["topic list", "topic list --internal"].map(|line| broker.run(line));
    assert_eq!(lists.map(|it| it.contains(NOTES_TOPIC)), [false, true]);
    for record in returned_once(&client, 4).await {
        assert_eq!(record.partition, PartitionIndex(1));
        let names: Vec<&str> = record.headers.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["app", "milena.sent-back"]);
    }
}

#[tokio::test]
async fn a_kill_while_they_go_back_repeats_none() {
    const COUNT: usize = 5_000;
    let (broker, client) = start(COUNT).await;
    let sender = broker.spawn(SEND_BACK);
    let mut first = Consumer::new(&client, ConsumerOptions::default());
    first.assign("orders", PartitionIndex(1), Start::Beginning);
    assert!(!first.poll(TIMEOUT).await.unwrap().is_empty());
    drop(sender);
    broker.run(SEND_BACK);
    returned_once(&client, COUNT).await;
}

/// If a share group did not copy the record, no empty record is written in its place and the dead
/// letter does not count as sent.
#[tokio::test]
async fn a_letter_without_its_record_stays() {
    let (broker, client) = start(1).await;
    write_each(&client, [NewRecord::new("dlq").header("__dlq.errors.topic", "orders")]).await;
    let output = broker.output(SEND_BACK);
    assert_eq!((output.status.code(), &*output.stdout), (Some(1), &b"1 record sent back\n"[..]));
    assert_contains(&stderr(&output), &["errors.deadletterqueue.copy.record.enable=true"]);
    returned_once(&client, 1).await;
    assert_eq!(broker.run(LIST).matches("orders").count(), 1, "it still waits");
}

#[tokio::test]
async fn two_users_at_once_send_each_record_back_once() {
    const COUNT: usize = 1_000;
    let (broker, client) = start(COUNT).await;
    // Either may fence the other.
    in_parallel([SEND_BACK; 2], |line| drop(broker.output(line)));
    broker.run(SEND_BACK);
    returned_once(&client, COUNT).await;
}

#[tokio::test]
async fn a_killed_send_back_of_another_topic_neither_hides_a_note_nor_delays() {
    let (broker, client) = start(4).await;
    notes::create_topic(&client).await.unwrap();
    let options = ProducerOptions {
        transactional_id: Some("milena-dead-letters-other".to_owned()),
        transaction_timeout: Duration::from_mins(15),
        ..ProducerOptions::default()
    };
    let killed = Producer::new(client.clone(), options);
    killed.init_transactions().await.unwrap();
    killed.begin_transaction().unwrap();
    let note = NewRecord::new(NOTES_TOPIC).key("other").value("0");
    killed.send(note).await.unwrap().wait().await.unwrap();
    let id = DeadLetterTopic::transactional_id("dlq");
    let options = ProducerOptions { transactional_id: Some(id), ..ProducerOptions::default() };
    let aborted = Producer::new(client.clone(), options);
    aborted.init_transactions().await.unwrap();
    aborted.begin_transaction().unwrap();
    let key = format!("{} 0", client.topic("dlq", false).await.unwrap().id);
    let note = NewRecord::new(NOTES_TOPIC).key(key).value("0-3");
    aborted.send(note).await.unwrap().wait().await.unwrap();
    assert_eq!(broker.run(SEND_BACK), "4 records sent back\n");
    assert_contains(&broker.run(LIST), &["no pending dead letters"]);
    assert_eq!(broker.run(SEND_BACK), "0 records sent back\n");
    returned_once(&client, 4).await;
}
