//! Records that a program could not process and put aside in a topic of their own, and sending them
//! back to where they came from.
//!
//! What was sent back is noted in the topic [`NOTES_TOPIC`], in the same transaction that writes
//! the records. So none is sent twice, whatever fails in between.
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
use milena_protocol::ids::{Offset, Uuid};
use tokio::time::timeout;

pub use self::notes::NOTES_TOPIC;
use self::notes::Sent;
pub use self::origin::Origin;
use self::origin::SHARE_PREFIX;
use self::ranges::SentRanges;
use crate::client::Client;
use crate::consumer::{ConsumedRecord, ConsumerOptions, Start};
use crate::error::ClientError;
use crate::metadata::Topic;
use crate::producer::{NewRecord, Producer, ProducerOptions};

/// The header that names the dead letter of a record that was sent back.
pub const SENT_BACK: &str = "milena.sent-back";
/// Records that are sent back in one transaction.
const BATCH: usize = 500;

/// A record that a program has put aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The record.
    pub record: ConsumedRecord,
    /// Where it came from.
    pub origin: Origin,
}

impl DeadLetter {
    /// Whether the key, the value or the reason has this text.
    #[must_use]
    pub fn contains(&self, text: &str) -> bool {
        let has = |bytes: &Option<Bytes>| {
            bytes.as_ref().is_some_and(|bytes| String::from_utf8_lossy(bytes).contains(text))
        };
        text.is_empty()
            || has(&self.record.key)
            || has(&self.record.value)
            || self.origin.reason.contains(text)
    }

    /// Whether it has the record. A share group copies key and value only if its setting
    /// `errors.deadletterqueue.copy.record.enable` is true.
    #[must_use]
    pub fn has_copy(&self) -> bool {
        let ConsumedRecord { key, value, headers, .. } = &self.record;
        let is_of_share_group = headers.iter().any(|(name, _)| name.starts_with(SHARE_PREFIX));
        key.is_some() || value.is_some() || !is_of_share_group
    }

    /// The memory that the record's key, value and headers take, in bytes.
    #[must_use]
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

    /// The record as it was, for the partition that it came from.
    fn resent(&self, partitions: usize) -> NewRecord {
        let ConsumedRecord { topic, partition, offset, key, value, headers, .. } = &self.record;
        let known = self
            .origin
            .partition
            .filter(|known| usize::try_from(known.0).is_ok_and(|known| known < partitions));
        let mut headers = headers.clone();
        headers.retain(|(name, _)| !Origin::has_header(name) && name != SENT_BACK);
        headers.push((SENT_BACK.to_owned(), Some(format!("{topic}-{partition}@{offset}").into())));
        NewRecord {
            partition: known,
            key: key.clone(),
            value: value.clone(),
            headers,
            ..NewRecord::new(self.origin.topic.as_str())
        }
    }
}

/// What became of the dead letters that were chosen to be sent back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SentBack {
    /// How many were sent.
    pub sent: usize,
    /// How many were not, because they [have no copy](DeadLetter::has_copy) of their record.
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

/// A topic with dead letters.
#[derive(Clone, Debug)]
pub struct DeadLetterTopic {
    client: Client,
    name: Arc<str>,
    limits: DeadLetterLimits,
    consumer: ConsumerOptions,
}

impl DeadLetterTopic {
    /// The topic of this name.
    #[must_use]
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
    #[must_use]
    pub fn transactional_id(topic: &str) -> String {
        format!("milena-dead-letters-{topic}")
    }

    /// The chosen dead letters that were not sent back yet, at most `limit`, partition by
    /// partition. Records without a known origin are left out.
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

    /// Sends the chosen dead letters back to the topics that they came from, each once. Another
    /// program that does the same at this moment is stopped.
    ///
    /// # Errors
    /// When a record cannot be written. Those that were sent before stay sent, and are noted.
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
        // What another program has sent is committed or aborted now, so the notes are complete.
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
            // The result of each record counts at the commit.
            for letter in letters {
                let topic = self.client.topic(&letter.origin.topic, false).await?;
                drop(producer.send(letter.resent(topic.partitions.len())).await?);
                sent.entry(letter.record.partition).or_default().add(letter.record.offset);
            }
            let partitions: BTreeSet<_> =
                letters.iter().map(|letter| letter.record.partition).collect();
            for partition in partitions {
                drop(producer.send(notes::note(id, partition, &sent[&partition])).await?);
            }
            producer.commit_transaction().await
        };
        let written = written.await;
        if written.is_err() {
            // The next run aborts it in any case, so its own error adds nothing.
            let _ = producer.abort_transaction().await;
        }
        written
    }

    /// Passes the dead letters that were not sent back to `take`, until it returns false or all
    /// were read that are there now.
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
