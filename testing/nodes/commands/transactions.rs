//! `milena txn` against a real broker process, as people and scripts use it.

use milena_client::producer::{NewRecord, Producer};
use milena_harness::client::{connect, transactional_producer};
use milena_harness::command::CommandLine;
use milena_harness::process::broker::Broker;

/// Creates a producer with an open transaction in partition 0 of topic `t`.
async fn open(broker: &Broker, id: &str) -> Producer {
    let producer = transactional_producer(&connect(&broker.process.address).await, id).await;
    producer.begin_transaction().unwrap();
    let record = NewRecord::new("t").partition(0.into()).value("v");
    producer.send(record).await.unwrap().wait().await.unwrap();
    producer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_are_seen_and_ended() {
    let shell = Broker::start(&[]);
    shell.assert_prints("txn list", &["`transactional.id`"]);
    let error = shell.error("txn describe copier");
    assert!(error.contains("TRANSACTIONAL_ID_NOT_FOUND"), "{error}");
    assert!(error.contains("milena txn list"), "{error}");
    // The command creates no transactional id.
    shell.assert_fails("txn abort copier", &["milena txn list"]);

    let producer = open(&shell, "copier").await;
    let listed = shell.run("txn list --state Ongoing");
    assert!(listed.starts_with("TRANSACTIONAL ID  PRODUCER  STATE\ncopier"), "{listed}");
    assert!(shell.error("txn list --state Odd").contains("Odd is not a transaction state"));
    let described = &shell.json("txn describe copier")[0];
    assert_eq!(described["state"], "Ongoing");
    assert_eq!(described["timeout_ms"], 60_000);
    assert_eq!(described["partitions"], serde_json::json!([{ "topic": "t", "partition": 0 }]));
    shell.assert_prints("txn describe copier", &["wrote to     t 0", "timeout      1 min"]);

    let said = shell.run("txn abort copier");
    assert!(said.starts_with("copier: its transaction is aborted"), "{said}");
    assert!(producer.commit_transaction().await.unwrap_err().ends_producer());
    assert!(shell.run("txn abort copier").contains("it had no open transaction"));
    assert_eq!(shell.json("txn list --state Ongoing"), serde_json::json!([]));
}

/// An active transaction is not mistaken for a hanging one, and is aborted only as a whole.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_in_a_partition_are_ended() {
    let shell = Broker::start(&[]);
    let _producer = open(&shell, "copier").await;
    assert_eq!(shell.run("txn list --hanging --open-for 0"), "there are no hanging transactions\n");
    assert_eq!(shell.json("txn list --hanging --topic t"), serde_json::json!([]));
    assert_eq!(shell.run("topic consume t --committed -e"), "");
    let error = shell.error("txn abort --topic t --partition 0 --start-offset 7");
    assert!(error.contains("milena txn list --hanging"), "{error}");
    assert!(shell.error("txn abort --topic t").contains("--partition"));
    let in_partition = "txn abort --topic t --partition 0 --start-offset 0";
    shell.assert_fails(in_partition, &["does not hang", "milena txn abort ID"]);
    shell.run("txn abort copier");
    shell.until_outcome(in_partition, |it| {
        String::from_utf8_lossy(&it.stderr).contains("no transaction is open")
    });
}
