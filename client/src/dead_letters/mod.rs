//! Dead letters: records that an application could not process and wrote to a separate topic. This
//! module reads them and sends them back to their original topics.
//!
//! The offsets of records that were sent back are recorded in the topic [`NOTES_TOPIC`], in the
//! same transaction that writes the records. No record is therefore sent twice, even after a
//! failure.
//!
//! | written by | headers |
//! | --- | --- |
//! | Kafka Connect | `__connect.errors.topic`, `….partition`, `….offset`, `….exception.message` |
//! | share groups of Apache Kafka 4.4 | `__dlq.errors.topic`, `….partition`, `….offset`, `….message` |
//! | Spring | `kafka_dlt-original-topic`, `…-partition`, `…-offset`, `kafka_dlt-exception-message` |

mod notes;
mod origin;
mod ranges;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_base::collect::CollectBTree;
use milena_protocol::ids::{Offset, Uuid};
use milena_protocol::record::expected_offset::EXPECTED_OFFSET_HEADER;
use tokio::time::timeout;

pub use self::notes::NOTES_TOPIC;
use self::notes::Sent;
pub use self::origin::Origin;
#[doc(hidden)]
pub use self::origin::{EMPTY_RECORD, GENERATED_KEY, kept_header_name};
use self::origin::{SHARE_PREFIX, original_header_name};
#[doc(hidden)]
pub use self::ranges::SentRanges;
use crate::client::Client;
use crate::consumer::{ConsumedRecord, ConsumerOptions, Start};
use crate::error::ClientError;
use crate::metadata::Topic;
use crate::producer::{NewRecord, Producer, ProducerOptions};

/// The header on a resent record that identifies the dead letter it came from.
pub const SENT_BACK: &str = "milena.sent-back";
/// The number of records sent back in one transaction.
const BATCH: usize = 500;

/// A record that an application wrote to a dead-letter topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The record as stored in the dead-letter topic.
    pub record: ConsumedRecord,
    /// The record's original location, and why it failed.
    pub origin: Origin,
}

impl DeadLetter {
    /// Returns whether the key, the value or the reason contains this text.
    pub fn contains(&self, text: &str) -> bool {
        let has = |bytes: &Option<Bytes>| {
            bytes.as_ref().is_some_and(|bytes| String::from_utf8_lossy(bytes).contains(text))
        };
        text.is_empty()
            || has(&self.record.key)
            || has(&self.record.value)
            || self.origin.reason.contains(text)
    }

    /// Returns whether the dead letter contains the original record. A share group copies the key
    /// and value only if its setting `errors.deadletterqueue.copy.record.enable` is true.
    pub fn has_copy(&self) -> bool {
        let ConsumedRecord { value, headers, .. } = &self.record;
        let is_of_share_group = headers.iter().any(|(name, _)| name.starts_with(SHARE_PREFIX));
        self.key().is_some() || value.is_some() || self.has(EMPTY_RECORD) || !is_of_share_group
    }

    /// The key of the original record.
    fn key(&self) -> Option<&Bytes> {
        self.record.key.as_ref().filter(|_| !self.has(GENERATED_KEY))
    }

    fn has(&self, header: &str) -> bool {
        self.record.headers.iter().any(|(name, _)| name == header)
    }

    /// The memory that the record's key, value and headers take, in bytes.
    pub fn size_bytes(&self) -> usize {
        let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let ConsumedRecord { key, value, headers, .. } = &self.record;
        let texts: usize = headers.iter().map(|(name, value)| name.len() + size(value)).sum();
        size(key) + size(value) + texts + size_of_val(headers.as_slice())
    }

    /// Copies the record's bytes, so that it does not keep its whole batch in memory.
    fn detached(mut self) -> Self {
        let ConsumedRecord { key, value, headers, .. } = &mut self.record;
        let values = headers.iter_mut().map(|(_, value)| value);
        for bytes in [key, value].into_iter().chain(values).flatten() {
            *bytes = Bytes::copy_from_slice(bytes);
        }
        self
    }

    /// Rebuilds the original record, addressed to its original partition.
    fn resent(&self, partitions: usize) -> NewRecord {
        let ConsumedRecord { topic, partition, offset, value, headers, .. } = &self.record;
        let known = self
            .origin
            .partition
            .filter(|known| usize::try_from(known.0).is_ok_and(|known| known < partitions));
        let mut headers = Vec::from_iter(headers.iter().filter_map(|(name, value)| {
            let name = original_header_name(name)?;
            // Both describe an earlier write of the record.
            let is_outdated = name == SENT_BACK || name == EXPECTED_OFFSET_HEADER;
            (!is_outdated).then(|| (name.to_owned(), value.clone()))
        }));
        headers.push((SENT_BACK.to_owned(), Some(format!("{topic}-{partition}@{offset}").into())));
        NewRecord {
            partition: known,
            key: self.key().cloned(),
            value: value.clone(),
            headers,
            ..NewRecord::new(self.origin.topic.as_str())
        }
    }
}

/// The result of sending dead letters back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SentBack {
    /// The number of records sent back.
    pub sent: usize,
    /// The number of dead letters skipped because they [have no copy](DeadLetter::has_copy) of
    /// their record.
    pub without_copy: usize,
    /// Whether a [limit](DeadLetterLimits) was reached, so that more may be waiting.
    pub is_incomplete: bool,
}

/// Bounds the memory and time of one call, for servers that make it on behalf of others.
#[derive(Clone, Copy, Debug)]
pub struct DeadLetterLimits {
    /// The most records that are sent back.
    pub records: usize,
    /// Reading stops once the chosen records have this [size](DeadLetter::size_bytes).
    pub bytes: usize,
    /// The largest decompressed batch, in bytes. A larger one is an error.
    pub batch_bytes: usize,
    /// How long records are searched before they are sent back.
    pub search_time: Duration,
}

impl DeadLetterLimits {
    const NONE: Self = Self {
        records: usize::MAX,
        bytes: usize::MAX,
        batch_bytes: usize::MAX,
        search_time: Duration::MAX,
    };
}

/// A dead-letter topic.
#[derive(Clone, Debug)]
pub struct DeadLetterTopic {
    client: Client,
    name: Arc<str>,
    limits: DeadLetterLimits,
    consumer: ConsumerOptions,
}

impl DeadLetterTopic {
    /// Creates a handle to the dead-letter topic with this name.
    pub fn new(client: &Client, name: &str) -> Self {
        let (limits, consumer) = (DeadLetterLimits::NONE, notes::consumer_options());
        Self { client: client.clone(), name: name.into(), limits, consumer }
    }

    /// Applies limits to each call.
    #[must_use]
    pub fn with_limits(mut self, limits: DeadLetterLimits) -> Self {
        // One batch for each fetch, because the size of a response says little about the size of
        // its decompressed records.
        self.consumer.max_bytes = 1;
        self.consumer.max_batch_bytes = limits.batch_bytes;
        Self { limits, ..self }
    }

    /// The transactional id with which the dead letters of a topic are sent back.
    pub fn transactional_id(topic: &str) -> String {
        format!("milena-dead-letters-{topic}")
    }

    /// Returns up to `limit` selected dead letters that have not been sent back yet, partition by
    /// partition. Records without a known origin are omitted.
    ///
    /// # Errors
    /// When the topic cannot be read.
    pub async fn waiting(
        &self,
        limit: usize,
        mut is_chosen: impl FnMut(&DeadLetter) -> bool,
    ) -> Result<Vec<DeadLetter>, ClientError> {
        let topic = self.client.topic(&self.name, false).await?;
        let sent = notes::read(&self.client, &self.consumer, topic.id).await?;
        let (mut found, mut bytes) = (Vec::new(), 0);
        self.read(&topic, &sent, |letter| {
            if is_chosen(&letter) {
                bytes += letter.size_bytes();
                found.push(letter.detached());
            }
            found.len() < limit && bytes < self.limits.bytes
        })
        .await?;
        Ok(found)
    }

    /// Sends the selected dead letters back to their original topics, each exactly once. Another
    /// process that is doing the same at the time is fenced.
    ///
    /// # Errors
    /// When a record cannot be written. Records sent before the failure remain sent and are
    /// recorded as such.
    pub async fn send_back(
        &self,
        mut is_chosen: impl FnMut(&DeadLetter) -> bool,
    ) -> Result<SentBack, ClientError> {
        notes::create_topic(&self.client).await?;
        let options = ProducerOptions {
            transactional_id: Some(Self::transactional_id(&self.name)),
            create_topics: false,
            ..ProducerOptions::default()
        };
        let producer = Producer::new(self.client.clone(), options);
        // Any other process's transaction is now committed or aborted, so the notes are complete.
        producer.init_transactions().await?;
        let topic = self.client.topic(&self.name, false).await?;
        let mut sent = notes::read(&self.client, &self.consumer, topic.id).await?;
        let (mut chosen, mut bytes, mut without_copy) = (Vec::new(), 0, 0);
        let mut is_incomplete = false;
        let search = self.read(&topic, &sent, |letter| {
            is_incomplete = chosen.len() >= self.limits.records || bytes >= self.limits.bytes;
            if is_incomplete {
                return false;
            }
            match (is_chosen(&letter), letter.has_copy()) {
                (true, true) => {
                    bytes += letter.size_bytes();
                    chosen.push(letter.detached());
                }
                (true, false) => without_copy += 1,
                (false, _) => {}
            }
            true
        });
        let searched = timeout(self.limits.search_time, search).await;
        match searched {
            Ok(searched) => searched?,
            Err(_) => is_incomplete = true,
        }
        for letters in chosen.chunks(BATCH) {
            self.send_together(&producer, letters, topic.id, &mut sent).await?;
        }
        producer.close().await;
        Ok(SentBack { sent: chosen.len(), without_copy, is_incomplete })
    }

    async fn send_together(
        &self,
        producer: &Producer,
        letters: &[DeadLetter],
        id: Uuid,
        sent: &mut Sent,
    ) -> Result<(), ClientError> {
        producer.begin_transaction()?;
        let written = async {
            // The commit reports the result of each record.
            for letter in letters {
                let topic = self.client.topic(&letter.origin.topic, false).await?;
                drop(producer.send(letter.resent(topic.partitions.len())).await?);
                sent.entry(letter.record.partition).or_default().add(letter.record.offset);
            }
            let partitions: BTreeSet<_> =
                letters.iter().map(|letter| letter.record.partition).collect_btree();
            for partition in partitions {
                drop(producer.send(notes::note(id, partition, &sent[&partition])).await?);
            }
            producer.commit_transaction().await
        };
        let written = written.await;
        if written.is_err() {
            // The next run aborts the transaction anyway, so this error can be ignored.
            let _ = producer.abort_transaction().await;
        }
        written
    }

    /// Passes the dead letters that have not been sent back to `take`, until it returns false or
    /// the current end of the topic is reached.
    async fn read(
        &self,
        topic: &Topic,
        sent: &Sent,
        mut take: impl FnMut(DeadLetter) -> bool,
    ) -> Result<(), ClientError> {
        let partitions = topic.partitions.iter().map(|one| {
            let first = sent.get(&one.index).map_or(Offset::ZERO, SentRanges::start);
            (one.index, Start::Offset(first))
        });
        notes::read_to_end(&self.client, &self.consumer, &self.name, partitions, |record| {
            let is_sent = |ranges: &SentRanges| ranges.has(record.offset);
            if sent.get(&record.partition).is_some_and(is_sent) {
                return true;
            }
            Origin::of(&record).is_none_or(|origin| take(DeadLetter { record, origin }))
        })
        .await
    }
}
