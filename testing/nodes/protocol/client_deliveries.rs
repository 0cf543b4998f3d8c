//! A failed write of the client crate is returned or logged.

use std::fs::{self, File};
use std::sync::Arc;
use std::time::Duration;

use milena_client::client::Client;
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_client::{ErrorCode, Offset};
use milena_harness::client::{connect, transactional_producer};
use milena_harness::command::assert_contains;
use milena_harness::process::broker::Broker;
use tempfile::NamedTempFile;
use tracing::subscriber::{DefaultGuard, NoSubscriber};
use tracing::{Dispatch, Level};

const TOO_LARGE: Option<ErrorCode> = Some(ErrorCode::MESSAGE_TOO_LARGE);

/// Starts a broker that rejects [`large`] records, and a producer that sends only when flushed.
async fn start() -> (Broker, Client, Producer) {
    let broker = Broker::with_topic(&[("max.message.bytes", "1000")]);
    let client = connect(&broker.process.address).await;
    let options = ProducerOptions { linger: Duration::from_secs(100), ..Default::default() };
    let producer = Producer::new(client.clone(), options);
    (broker, client, producer)
}

fn small() -> NewRecord {
    NewRecord::new("t").value("small")
}

fn large() -> NewRecord {
    NewRecord::new("t").value(vec![0; 2000])
}

/// The errors that this thread logs.
struct ErrorLog {
    file: NamedTempFile,
    _installed: DefaultGuard,
    /// With a single subscriber, `tracing` caches the disinterest of other tests' threads.
    _second: Dispatch,
}

impl ErrorLog {
    fn capture() -> Self {
        let file = NamedTempFile::new().unwrap();
        let writer: Arc<File> = Arc::new(file.reopen().unwrap());
        let lines = tracing_subscriber::fmt().with_max_level(Level::ERROR).with_ansi(false);
        let _second = Dispatch::new(NoSubscriber::default());
        let _installed = tracing::subscriber::set_default(lines.with_writer(writer).finish());
        Self { file, _installed, _second }
    }

    fn text(&self) -> String {
        fs::read_to_string(self.file.path()).unwrap()
    }
}

#[tokio::test]
async fn an_awaited_delivery_follows_its_record_through_a_split() {
    let (_broker, _, producer) = start().await;
    let first = producer.send(small()).await.unwrap();
    let rejected = producer.send(large()).await.unwrap();
    let last = producer.send(small()).await.unwrap();
    let (first, rejected, last, flushed) = tokio::join!(first, rejected, last, producer.flush());
    assert_eq!(flushed.unwrap_err().code(), TOO_LARGE);
    assert_eq!((first.unwrap().offset, last.unwrap().offset), (Offset(0), Offset(1)));
    assert_eq!(rejected.unwrap_err().code(), TOO_LARGE);
}

#[tokio::test]
async fn a_flush_reports_an_earlier_failure_once() {
    let (_broker, _, producer) = start().await;
    // It fills its batch, which then does not linger.
    let full = NewRecord::new("t").value(vec![0; ProducerOptions::default().batch_bytes]);
    producer.send(full).await.unwrap().await.unwrap_err();
    producer.send(small()).await.unwrap();
    let (one, other) = tokio::join!(producer.flush(), producer.flush());
    assert_eq!((one.unwrap_err().code(), other.unwrap_err().code()), (TOO_LARGE, TOO_LARGE));
    producer.send(small()).await.unwrap();
    producer.flush().await.unwrap();
    producer.send(large()).await.unwrap();
    assert_eq!(producer.close().await.unwrap_err().code(), TOO_LARGE);
}

#[tokio::test]
async fn a_task_learns_of_its_failed_record_although_another_task_has_flushed() {
    let (_broker, _, producer) = start().await;
    let producer = Arc::new(producer);
    producer.send(large()).await.unwrap();
    let flush_elsewhere = || {
        let producer = Arc::clone(&producer);
        tokio::spawn(async move { producer.flush().await })
    };
    assert_eq!(flush_elsewhere().await.unwrap().unwrap_err().code(), TOO_LARGE);
    flush_elsewhere().await.unwrap().unwrap();
    assert_eq!(producer.flush().await.unwrap_err().code(), TOO_LARGE);
    producer.flush().await.unwrap();
}

#[tokio::test]
async fn only_a_failure_that_nobody_awaited_is_logged() {
    let log = ErrorLog::capture();
    let (_broker, _, producer) = start().await;
    let awaited = producer.send(large()).await.unwrap();
    producer.flush().await.unwrap_err();
    awaited.await.unwrap_err();
    assert_eq!(log.text(), "");
    producer.send(large()).await.unwrap();
    producer.flush().await.unwrap_err();
    assert_contains(&log.text(), &["topic=t partition=0 records=1", "MESSAGE_TOO_LARGE"]);
    for _ in 0..3 {
        producer.send(small()).await.unwrap();
    }
    drop(producer);
    assert_contains(&log.text(), &["records=3", "was closed"]);
}

#[tokio::test]
async fn an_abort_settles_the_failures_of_its_transaction() {
    let log = ErrorLog::capture();
    let (_broker, client, _) = start().await;
    let producer = transactional_producer(&client, "id").await;
    producer.begin_transaction().unwrap();
    producer.send(large()).await.unwrap();
    assert_eq!(producer.commit_transaction().await.unwrap_err().code(), TOO_LARGE);
    producer.abort_transaction().await.unwrap();
    producer.close().await.unwrap();
    assert_eq!(log.text(), "");
}

#[tokio::test]
async fn statistics_account_for_every_record() {
    let (_broker, _, producer) = start().await;
    for record in [small(), large(), small()] {
        producer.send(record).await.unwrap();
    }
    let before = producer.statistics();
    assert!(before.pending_records == 3 && before.buffered_bytes > 2000, "{before:?}");
    producer.flush().await.unwrap_err();
    let after = producer.statistics();
    assert_eq!((after.acknowledged_records, after.failed_records), (2, 1));
    assert_eq!((after.pending_records, after.buffered_bytes), (0, 0));
    assert!(after.retries > 0 && after.acknowledged_bytes > 0, "{after:?}");
}
