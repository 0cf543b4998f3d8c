//! Creates topics, and writes and reads one partition at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use milena_client::admin::NewTopic;
use milena_nemesis::history::partition::{Write, check_partition};
use milena_protocol::ids::Timestamp;
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use tokio::time::{Instant, sleep};

use crate::enumeration::{DAY_MS, Partition, RunError, Session, Source, node_id};
use crate::fetched::{next_offset, visible_records};

/// The time within which the cluster must reach each expected state.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Every few records of this size, a segment needs more space.
pub(super) const VALUE_BYTES: usize = 24 << 10;

/// The keys of records, by offset.
pub(super) type Keys = BTreeMap<i64, String>;

/// Repeats an attempt until it succeeds. After the timeout, its last error is the `violation`.
pub(super) async fn eventually<T>(
    violation: &str,
    mut attempt: impl AsyncFnMut() -> Result<T, RunError>,
) -> Result<T, RunError> {
    let (deadline, mut pause) = (Instant::now() + TIMEOUT, Duration::from_millis(20));
    loop {
        match attempt().await {
            Ok(result) => return Ok(result),
            Err(error) if Instant::now() >= deadline => {
                return Err(format!("{violation}: {error}").into());
            }
            Err(_) => sleep(pause).await,
        }
        pause = (pause * 3 / 2).min(Duration::from_secs(1));
    }
}

/// Returns a topic with a partition on each of these lists of nodes.
pub(super) fn new_topic(name: &str, assignment: &[Vec<usize>], is_synced: bool) -> NewTopic {
    let mut topic = NewTopic::new(name);
    topic.assignment =
        assignment.iter().map(|it| it.iter().copied().map(node_id).collect()).collect();
    if is_synced { topic.config("flush.messages", "1") } else { topic }
}

pub(super) async fn create_topics(session: &Session, topics: &[NewTopic]) -> Result<(), RunError> {
    for (_, created) in session.admin.create_topics(topics, false).await? {
        created?;
    }
    session.refresh().await;
    Ok(())
}

/// Encodes one record, with a timestamp that is `days` ahead.
pub(super) fn batch(options: BatchOptions, key: &str, value_bytes: usize, days: i64) -> Bytes {
    let now = turmoil::since_epoch().unwrap_or_default().as_millis() as i64;
    let mut builder = BatchBuilder::new(options);
    let (timestamp, value) = (Timestamp(now + days * i64::from(DAY_MS)), vec![b'.'; value_bytes]);
    builder.append(timestamp, Some(key.as_bytes()), Some(&value), &[]);
    builder.build().expect("the batch is not compressed")
}

/// Sends a batch once, and returns its offset.
pub(super) async fn try_write(
    session: &Session,
    partition: Partition,
    batch: &Bytes,
) -> Result<i64, RunError> {
    let results = session.produce(None, [(partition, batch.clone())].into_iter()).await;
    let error = match results.get(&partition) {
        Some(Ok(offset)) => return Ok(*offset),
        Some(Err(code)) => format!("{partition} returns {code}"),
        None => format!("{partition} has no leader that responds"),
    };
    session.refresh().await;
    Err(error.into())
}

/// Writes a record, and returns its offset and key.
pub(super) async fn write(
    session: &Session,
    partition: Partition,
    key: &str,
) -> Result<(i64, String), RunError> {
    let batch = batch(BatchOptions::default(), key, VALUE_BYTES, 0);
    let offset = eventually("unwritable", async || try_write(session, partition, &batch).await);
    Ok((offset.await?, key.to_owned()))
}

/// What a consumer gets from a partition.
pub(super) struct Reading {
    pub(super) keys: Keys,
    pub(super) last_stable_offset: i64,
    pub(super) high_watermark: i64,
}

/// Reads a partition from its start, without the records that the broker reports as aborted, and
/// those with an empty key.
pub(super) async fn read(
    session: &Session,
    source: Source,
    partition: Partition,
) -> Result<Reading, RunError> {
    let (mut keys, mut next) = (Keys::new(), 0);
    loop {
        let response =
            session.fetch(source, [(partition, next)].into_iter()).await.remove(&partition);
        let response = match response {
            Some(response) if response.error_code.is_none() => response,
            failed => {
                session.refresh().await;
                let code = failed.map_or("nothing".to_owned(), |it| it.error_code.to_string());
                return Err(format!("{partition} returns {code} at offset {next}").into());
            }
        };
        for record in visible_records(&response)?.into_iter().filter(|it| !it.key.is_empty()) {
            keys.insert(record.offset, String::from_utf8(record.key)?);
        }
        let end = next_offset(&response, next);
        let (last_stable_offset, high_watermark) =
            (response.last_stable_offset.0, response.high_watermark.0);
        if end <= next || end >= high_watermark {
            return Ok(Reading { keys, last_stable_offset, high_watermark });
        }
        next = end;
    }
}

/// Waits until a source returns each of these records at its offset.
pub(super) async fn require_records(
    session: &Session,
    source: Source,
    partition: Partition,
    expected: &Keys,
) -> Result<(), RunError> {
    eventually("lost", async || {
        let found = read(session, source, partition).await?.keys;
        let code =
            |(offset, key): (&i64, &String)| (*offset, crc32fast::hash(key.as_bytes()).into());
        // A retry of these writes may have left a duplicate at another offset.
        let read = found.iter().filter(|(offset, _)| expected.contains_key(offset)).map(code);
        let context = format!("{source:?} of {partition} has {found:?}");
        Ok(check_partition(&context, expected.iter().map(code).map(Write::stored), read)?)
    })
    .await
}
