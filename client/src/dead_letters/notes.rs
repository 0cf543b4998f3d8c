//! Notes that record which dead letters were sent back, kept in a compacted topic. Unlike committed
//! offsets, they never expire.
//!
//! A dead-letter topic can lose its newest records, in a restore or an unclean election, and then
//! reuses their offsets. A note's leader epoch shows which of its offsets that concerns. That holds
//! in a mirror too: a source with such notes is Milena, whose epochs never fall.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};
use tokio::time::Instant;

use super::ranges::SentRanges;
use super::unstable::UnstableTail;
use crate::admin::written::FetchLimits;
use crate::admin::{Admin, NewTopic};
use crate::client::{Client, Topics};
use crate::consumer::{ConsumedRecord, Consumer, ConsumerOptions, Isolation, Reset, Start};
use crate::error::{ClientError, Refused};
use crate::metadata::Topic;
use crate::offsets::{OffsetSpec, look_up_epoch_end, look_up_offset};
use crate::producer::{NewRecord, Producer, ProducerOptions};

/// The topic that records which dead letters were sent back.
pub const NOTES_TOPIC: &str = "__milena_dead_letters";
/// The header of a note that has the leader epoch of the last letter that it marks.
const EPOCH_HEADER: &str = "milena.leader-epoch";
/// The feature and its level from which notes have that header.
const EPOCH_LEVEL: (&str, i16) = ("milena.version", 6);
/// The header of a note that has its [`SentRanges::search_from`].
const SEARCH_HEADER: &str = "milena.search-from";
/// The timeout of one poll, which elapses in full at the end of a topic.
const POLL: Duration = Duration::from_millis(10);
/// The topic's `max.message.bytes`. A note grows with the gaps among the letters that were sent.
const MAX_NOTE_BYTES: &str = "67108864";
/// The largest decompressed batch of notes. Nodes read them too, and a client could write a batch
/// that expands a thousandfold.
pub const MAX_BATCH_BYTES: usize = 4 << 20;
/// How long a reader waits for open transactions. It covers the transaction timeout of a killed
/// sender, and the 10 seconds that Apache Kafka can take to notice it.
const STABLE_TIMEOUT: Duration = Duration::from_secs(45);

/// The offsets that were sent back, for each partition of one topic.
pub type Sent = BTreeMap<PartitionIndex, SentRanges>;

/// Creates the notes topic if it does not exist.
pub async fn create_topic(client: &Client) -> Result<(), ClientError> {
    if client.topic(NOTES_TOPIC, false).await.is_ok() {
        return Ok(());
    }
    let wanted = NewTopic::new(NOTES_TOPIC).partitions(1).config("cleanup.policy", "compact");
    let wanted = wanted.config("max.message.bytes", MAX_NOTE_BYTES);
    for (_, outcome) in Admin::new(client.clone()).create_topics(&[wanted], false).await? {
        match outcome {
            Err(Refused { code: ErrorCode::TOPIC_ALREADY_EXISTS, .. }) | Ok(_) => {}
            Err(error) => return Err(error.of(format!("topic {NOTES_TOPIC}"))),
        }
    }
    // With `true`, the client waits until all brokers know it.
    client.topic(NOTES_TOPIC, true).await.map(drop)
}

/// Reads all notes for a topic that were committed before the call. The topic id distinguishes it
/// from an earlier topic of the same name. Offsets whose records the topic has lost are left out.
pub(super) async fn read(
    client: &Client,
    options: &ConsumerOptions,
    topic: &Topic,
) -> Result<Sent, ClientError> {
    let mut sent =
        read_of(client, options, Some(topic.id)).await?.remove(&topic.id).unwrap_or_default();
    remove_lost(client, &topic.name, topic.partitions.len(), &mut sent).await?;
    Ok(sent)
}

/// Returns whether the cluster's feature level lets a note have a leader epoch.
pub(super) async fn may_have_epochs(client: &Client) -> Result<bool, ClientError> {
    let (connection, (name, level)) = (client.any().await?, EPOCH_LEVEL);
    Ok(connection.features().iter().any(|it| it.name == name && it.finalized >= Some(level)))
}

/// Removes the offsets whose records a topic has lost from its notes.
pub async fn remove_lost(
    client: &Client,
    topic: &str,
    partition_count: usize,
    sent: &mut Sent,
) -> Result<(), ClientError> {
    let exists = |index| usize::try_from(index).is_ok_and(|it| it < partition_count);
    for (partition, ranges) in sent.iter_mut().filter(|(index, _)| exists(index.0)) {
        let Some(epoch) = ranges.last_epoch else { continue };
        let lookup = || look_up_epoch_end(client, topic, *partition, epoch);
        ranges.lost_from = until_found(client, topic, lookup).await?;
    }
    Ok(())
}

/// Reads the notes that were committed before the call, by the id of their topic.
pub async fn read_all(
    client: &Client,
    options: &ConsumerOptions,
) -> Result<BTreeMap<Uuid, Sent>, ClientError> {
    read_of(client, options, None).await
}

/// Like [`read_all`]. With `only`, it neither reads nor waits for the notes of other topics.
async fn read_of(
    client: &Client,
    options: &ConsumerOptions,
    only: Option<Uuid>,
) -> Result<BTreeMap<Uuid, Sent>, ClientError> {
    let notes = match client.topic(NOTES_TOPIC, false).await {
        Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
            return Ok(BTreeMap::new());
        }
        notes => notes?,
    };
    let wanted = |record: &ConsumedRecord| {
        parse(record).filter(|(id, ..)| only.is_none_or(|only| only == *id))
    };
    let mut latest: BTreeMap<(Uuid, PartitionIndex), (Offset, SentRanges)> = BTreeMap::new();
    let mut add = |record: ConsumedRecord| {
        if let Some((id, partition, ranges)) = wanted(&record)
            && latest.get(&(id, partition)).is_none_or(|(offset, _)| *offset < record.offset)
        {
            latest.insert((id, partition), (record.offset, ranges));
        }
    };
    for partition in &notes.partitions {
        let is_wanted = |record: &ConsumedRecord| wanted(record).is_some();
        let unstable = read_unstable(client, options, partition.index, is_wanted).await?;
        unstable.into_iter().for_each(&mut add);
    }
    let partitions = notes.partitions.iter().map(|one| (one.index, Start::Beginning));
    read_to_end(client, options, NOTES_TOPIC, partitions, |record| {
        add(record);
        true
    })
    .await?;
    let mut sent: BTreeMap<Uuid, Sent> = BTreeMap::new();
    for ((id, partition), (_, ranges)) in latest {
        sent.entry(id).or_default().insert(partition, ranges);
    }
    Ok(sent)
}

/// Returns the committed notes that an open transaction hides from a consumer. It waits for the
/// transactions that have wanted notes now, because their markers may be on the way.
async fn read_unstable(
    client: &Client,
    options: &ConsumerOptions,
    partition: PartitionIndex,
    is_wanted: impl Fn(&ConsumedRecord) -> bool,
) -> Result<Vec<ConsumedRecord>, ClientError> {
    let high_watermark = end_offset(client, partition, Isolation::ReadUncommitted).await?;
    let stable_end = end_offset(client, partition, Isolation::ReadCommitted).await?;
    let (mut tail, deadline) =
        (UnstableTail::starting_at(stable_end), Instant::now() + STABLE_TIMEOUT);
    while !tail.is_decided_before(high_watermark) {
        if Instant::now() >= deadline {
            let what = format!("a transaction in the topic {NOTES_TOPIC} did not end");
            let hint = "it hides which dead letters were sent back; retry, or find and abort it \
                        with `milena txn`";
            let last = Some(hint.to_owned());
            return Err(ClientError::GaveUp { what, after: STABLE_TIMEOUT, last });
        }
        let from = tail.next;
        let fetch = || fetch_uncommitted(client, partition, from, options.max_bytes);
        let fetched = until_found(client, NOTES_TOPIC, fetch).await?;
        tail.add((NOTES_TOPIC, partition), &fetched, options, &is_wanted)?;
    }
    Ok(tail.committed)
}

async fn fetch_uncommitted(
    client: &Client,
    partition: PartitionIndex,
    from: Offset,
    max_bytes: i32,
) -> Result<FetchPartitionResponse, ClientError> {
    let limits = FetchLimits { isolation: Isolation::ReadUncommitted, max_bytes, max_wait_ms: 50 };
    let (admin, leader) =
        (Admin::new(client.clone()), client.leader(NOTES_TOPIC, partition).await?);
    admin.fetch_partition(&leader, (NOTES_TOPIC, partition), from, limits).await
}

async fn end_offset(
    client: &Client,
    partition: PartitionIndex,
    isolation: Isolation,
) -> Result<Offset, ClientError> {
    let lookup = || look_up_offset(client, NOTES_TOPIC, partition, OffsetSpec::Latest, isolation);
    Ok(until_found(client, NOTES_TOPIC, lookup).await?.offset)
}

/// Repeats a lookup at a leader of a topic.
async fn until_found<T, F: Future<Output = Result<T, ClientError>>>(
    client: &Client,
    topic: &str,
    lookup: impl Fn() -> F,
) -> Result<T, ClientError> {
    let mut retries = client.patience(format!("the end of the topic {topic} was not found"));
    loop {
        let error = match lookup().await {
            Ok(found) => return Ok(found),
            Err(error) => error,
        };
        retries.wait(Some(error)).await?;
        // If this fails, so does the next lookup.
        let _ = client.refresh(Topics::Named(&[topic]), false).await;
    }
}

fn parse_header<T: FromStr>(record: &ConsumedRecord, header: &str) -> Option<T> {
    let (_, value) = record.headers.iter().find(|(name, _)| name == header)?;
    std::str::from_utf8(value.as_deref()?).ok()?.parse().ok()
}

/// Returns the time from which a topic's notes are incomplete, if they are.
pub fn search_from(sent: &Sent) -> Option<Timestamp> {
    sent.values().filter_map(|it| it.search_from).min()
}

/// Returns the arguments of [`note`] for a record.
pub fn parse(record: &ConsumedRecord) -> Option<(Uuid, PartitionIndex, SentRanges)> {
    let (id, partition) = std::str::from_utf8(record.key.as_deref()?).ok()?.rsplit_once(' ')?;
    let mut ranges = SentRanges::of_text(std::str::from_utf8(record.value.as_deref()?).ok()?);
    ranges.last_epoch = parse_header(record, EPOCH_HEADER).map(LeaderEpoch);
    ranges.search_from = parse_header(record, SEARCH_HEADER).map(Timestamp);
    Some((Uuid::parse(id)?, PartitionIndex(partition.parse().ok()?), ranges))
}

/// Builds the record that notes which offsets of a partition were sent back.
pub fn note(topic: Uuid, partition: PartitionIndex, sent: &SentRanges) -> NewRecord {
    let mut record =
        NewRecord::new(NOTES_TOPIC).key(format!("{topic} {partition}")).value(sent.to_text());
    if let Some(at) = sent.search_from {
        record = record.header(SEARCH_HEADER, at.0.to_string());
    }
    match sent.last_epoch {
        Some(epoch) => record.header(EPOCH_HEADER, epoch.0.to_string()),
        None => record,
    }
}

/// Writes notes of records that are in this cluster already.
pub async fn write(client: &Client, notes: Vec<NewRecord>) -> Result<(), ClientError> {
    create_topic(client).await?;
    let producer = Producer::new(client.clone(), ProducerOptions::default()).without_size_limit();
    for note in notes {
        producer.send(note).await?.wait().await?;
    }
    Ok(())
}

/// The options for reading notes and dead letters.
pub fn consumer_options() -> ConsumerOptions {
    ConsumerOptions {
        isolation: Isolation::ReadCommitted,
        reset: Reset::Beginning,
        max_wait: POLL,
        max_batch_bytes: MAX_BATCH_BYTES,
        ..ConsumerOptions::default()
    }
}

/// Passes the committed records of a topic to `take`, until it returns false or the end is reached.
pub(super) async fn read_to_end(
    client: &Client,
    options: &ConsumerOptions,
    topic: &str,
    partitions: impl Iterator<Item = (PartitionIndex, Start)>,
    take: impl FnMut(ConsumedRecord) -> bool,
) -> Result<(), ClientError> {
    let mut consumer = Consumer::new(client, options.clone());
    for (partition, start) in partitions {
        consumer.assign(topic, partition, start);
    }
    poll_to_end(&mut consumer, take).await
}

/// Passes a consumer's records to `take`, until it returns false or the end is reached.
pub async fn poll_to_end(
    consumer: &mut Consumer,
    mut take: impl FnMut(ConsumedRecord) -> bool,
) -> Result<(), ClientError> {
    loop {
        let records = consumer.poll(POLL).await?;
        for record in records {
            if !take(record) {
                return Ok(());
            }
        }
        if consumer.confirm_end().await? {
            return Ok(());
        }
    }
}
