//! `milena topic dead-letters` sends each record back once, even if it is killed and run again.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use milena_client::admin::{Admin, NewTopic};
use milena_client::client::{Client, ClientOptions};
use milena_client::consumer::{ConsumedRecord, Consumer, ConsumerOptions, Isolation, Start};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_harness::command::succeeded;
use milena_harness::milena;
use milena_harness::process::Process;
use milena_protocol::ids::PartitionIndex;

/// Starts a broker whose topic `dlq` has `count` records that came from partition 1 of `orders`.
async fn start(directory: &std::path::Path, count: usize) -> (Process, Client) {
    let broker = Process::start(directory, &[]);
    let client = Client::connect(ClientOptions::new(&broker.address)).await.unwrap();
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
    producer.flush().await;
    (broker, client)
}

fn command(broker: &Process, arguments: &[&str]) -> Command {
    let mut command = Command::new(milena());
    command.args(["topic", "dead-letters", "dlq", "-b", &broker.address]).args(arguments);
    command
}

fn run(broker: &Process, arguments: &[&str]) -> String {
    succeeded(command(broker, arguments).output().unwrap())
}

/// Returns the committed records of `orders`.
async fn returned(client: &Client) -> Vec<ConsumedRecord> {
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
    records
}

/// Records return to their original partition once, without the failure headers.
#[tokio::test]
async fn chosen_records_go_back_where_they_came_from() {
    let directory = tempfile::tempdir().unwrap();
    let (broker, client) = start(directory.path(), 4).await;
    let listed = run(&broker, &["--search", "reason 1"]);
    assert_eq!(listed.matches("orders").count(), 2, "{listed}");
    assert_eq!(run(&broker, &["--search", "reason 1", "--send-back"]), "2 records sent back\n");
    assert_eq!(run(&broker, &["--send-back"]), "2 records sent back\n");
    assert_eq!(run(&broker, &["--send-back"]), "0 records sent back\n");
    assert!(run(&broker, &[]).contains("no pending dead letters"));
    let records = returned(&client).await;
    let values: BTreeSet<_> = records.iter().filter_map(|one| one.value.clone()).collect();
    assert_eq!((records.len(), values.len()), (4, 4));
    for record in records {
        assert_eq!(record.partition, PartitionIndex(1));
        let names: Vec<&str> = record.headers.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["app", "milena.sent-back"]);
    }
}

/// A kill neither loses nor duplicates records.
#[tokio::test]
async fn a_kill_while_they_go_back_repeats_none() {
    const COUNT: usize = 5_000;
    let directory = tempfile::tempdir().unwrap();
    let (broker, client) = start(directory.path(), COUNT).await;
    let mut sender = command(&broker, &["--send-back"]).spawn().unwrap();
    let mut first = Consumer::new(&client, ConsumerOptions::default());
    first.assign("orders", PartitionIndex(1), Start::Beginning);
    assert!(!first.poll(Duration::from_secs(20)).await.unwrap().is_empty());
    sender.kill().unwrap();
    sender.wait().unwrap();
    run(&broker, &["--send-back"]);
    let records = returned(&client).await;
    let values: BTreeSet<_> = records.iter().filter_map(|one| one.value.clone()).collect();
    assert_eq!((records.len(), values.len()), (COUNT, COUNT));
}

/// If a share group did not copy the record, no empty record is written in its place and the dead
/// letter does not count as sent.
#[tokio::test]
async fn a_letter_without_its_record_stays() {
    let directory = tempfile::tempdir().unwrap();
    let (broker, client) = start(directory.path(), 1).await;
    let producer = Producer::new(client.clone(), ProducerOptions::default());
    let letter = NewRecord::new("dlq").header("__dlq.errors.topic", "orders");
    producer.send(letter).await.unwrap().wait().await.unwrap();
    let output = command(&broker, &["--send-back"]).output().unwrap();
    assert_eq!((output.status.code(), &*output.stdout), (Some(1), &b"1 record sent back\n"[..]));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("errors.deadletterqueue.copy.record.enable=true"), "{said}");
    assert_eq!(returned(&client).await.len(), 1);
    assert_eq!(run(&broker, &[]).matches("orders").count(), 1, "it still waits");
}

#[tokio::test]
async fn two_users_at_once_send_each_record_back_once() {
    const COUNT: usize = 1_000;
    let directory = tempfile::tempdir().unwrap();
    let (broker, client) = start(directory.path(), COUNT).await;
    // Either may fence the other.
    std::thread::scope(|scope| {
        for mut sender in [(); 2].map(|()| command(&broker, &["--send-back"])) {
            scope.spawn(move || sender.output().unwrap());
        }
    });
    run(&broker, &["--send-back"]);
    let records = returned(&client).await;
    let values: BTreeSet<_> = records.iter().filter_map(|one| one.value.clone()).collect();
    assert_eq!((records.len(), values.len()), (COUNT, COUNT));
}
