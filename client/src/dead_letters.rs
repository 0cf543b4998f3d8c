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

use milena_protocol::ids::{Offset, Uuid};

pub use self::notes::NOTES_TOPIC;
use self::notes::Sent;
pub use self::origin::Origin;
use self::origin::SHARE_PREFIX;
use self::ranges::SentRanges;
use crate::client::Client;
use crate::consumer::{ConsumedRecord, Start};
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
        let has = |bytes: &Option<bytes::Bytes>| {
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
}

/// A topic with dead letters.
#[derive(Clone, Debug)]
pub struct DeadLetterTopic {
    client: Client,
    name: Arc<str>,
}

impl DeadLetterTopic {
    /// The topic of this name.
    #[must_use]
    pub fn new(client: &Client, name: &str) -> Self {
        Self { client: client.clone(), name: name.into() }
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
        let sent = notes::read(&self.client, topic.id).await?;
        let mut found = Vec::new();
        self.read(&topic, &sent, |letter| {
            if is_chosen(&letter) {
                found.push(letter);
            }
            found.len() < limit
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
            transactional_id: Some(format!("milena-dead-letters-{}", self.name)),
            create_topics: false,
            ..ProducerOptions::default()
        };
        let producer = Producer::new(self.client.clone(), options);
        // What another program has sent is committed or aborted now, so the notes are complete.
        producer.init_transactions().await?;
        let topic = self.client.topic(&self.name, false).await?;
        let mut sent = notes::read(&self.client, topic.id).await?;
        let (mut chosen, mut without_copy) = (Vec::new(), 0);
        self.read(&topic, &sent, |letter| {
            match (is_chosen(&letter), letter.has_copy()) {
                (true, true) => chosen.push(letter),
                (true, false) => without_copy += 1,
                (false, _) => {}
            }
            true
        })
        .await?;
        for letters in chosen.chunks(BATCH) {
            self.send_together(&producer, letters, topic.id, &mut sent).await?;
        }
        producer.close().await;
        Ok(SentBack { sent: chosen.len(), without_copy })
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
        notes::read_to_end(&self.client, &self.name, partitions, |record| {
            let is_sent = |ranges: &SentRanges| ranges.has(record.offset);
            if sent.get(&record.partition).is_some_and(is_sent) {
                return true;
            }
            Origin::of(&record).is_none_or(|origin| take(DeadLetter { record, origin }))
        })
        .await
    }
}
