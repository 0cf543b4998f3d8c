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

mod letter;
#[doc(hidden)]
pub mod notes;
mod origin;
mod pending;
mod ranges;
#[doc(hidden)]
pub mod recovery;
mod sender;
mod unstable;

use std::sync::Arc;
use std::time::Duration;

use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::Compression;
use tokio::time::timeout;

pub use self::letter::{DeadLetter, SENT_BACK};
pub use self::notes::NOTES_TOPIC;
pub use self::origin::Origin;
#[doc(hidden)]
pub use self::origin::{EMPTY_RECORD, GENERATED_KEY, kept_header_name};
#[doc(hidden)]
pub use self::ranges::SentRanges;
use self::sender::{LetterSender, Outcome};
use crate::client::Client;
use crate::consumer::ConsumerOptions;
use crate::error::ClientError;

/// A larger letter is sent only compressed, because a broker closes the connection of a request
/// that exceeds its limit.
const MAX_UNCOMPRESSED_BYTES: usize = 8 << 20;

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
    /// The one dead letter that is read; `None` for all.
    only: Option<(PartitionIndex, Offset)>,
}

impl DeadLetterTopic {
    /// Creates a handle to the dead-letter topic with this name.
    pub fn new(client: &Client, name: &str) -> Self {
        let (limits, consumer) = (DeadLetterLimits::NONE, pending::consumer_options());
        Self { client: client.clone(), name: name.into(), limits, consumer, only: None }
    }

    /// Restricts each call to the dead letter at this offset, so that no others are read.
    #[doc(hidden)]
    #[must_use]
    pub fn only(self, partition: PartitionIndex, offset: Offset) -> Self {
        Self { only: Some((partition, offset)), ..self }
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
    /// When the topic cannot be read, or a transaction of an earlier send-back stays open for 45 s.
    pub async fn waiting(
        &self,
        limit: usize,
        mut is_chosen: impl FnMut(&DeadLetter) -> bool,
    ) -> Result<Vec<DeadLetter>, ClientError> {
        let topic = self.client.topic(&self.name, false).await?;
        let sent = notes::read(&self.client, &self.consumer, &topic).await?;
        let (mut found, mut bytes) = (Vec::new(), 0);
        pending::read(&self.client, &self.consumer, (&topic, &sent), self.only, |letter| {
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
    /// If the process or its connection fails, a consumer that reads uncommitted records can get
    /// the last batch twice. Milena's share groups do not.
    ///
    /// # Errors
    /// When a record cannot be written. If its topic rejects it, it stays pending and the others
    /// are sent first. Records sent before a failure remain sent and are recorded as such. Also
    /// as [`DeadLetterTopic::waiting`].
    pub async fn send_back(
        &self,
        mut is_chosen: impl FnMut(&DeadLetter) -> bool,
    ) -> Result<SentBack, ClientError> {
        self.edit_and_send_back(|letter| is_chosen(letter)).await
    }

    /// Like [`DeadLetterTopic::send_back`], but `is_chosen` may also change a dead letter's key,
    /// value, headers and original partition.
    #[doc(hidden)]
    pub async fn edit_and_send_back(
        &self,
        mut is_chosen: impl FnMut(&mut DeadLetter) -> bool,
    ) -> Result<SentBack, ClientError> {
        notes::create_topic(&self.client).await?;
        let topic = self.client.topic(&self.name, false).await?;
        let id = Self::transactional_id(&self.name);
        let begin = |codec| LetterSender::begin(&self.client, &self.consumer, &id, &topic, codec);
        let mut sender = begin(Compression::None).await?;
        if let Some(since) = notes::search_from(&sender.sent) {
            recovery::search(&self.client, &self.consumer, &self.name, Some(since)).await?;
            sender = begin(Compression::None).await?;
        }
        let (mut chosen, mut bytes, mut without_copy) = (Vec::new(), 0, 0);
        let mut is_incomplete = false;
        let search = pending::read(
            &self.client,
            &self.consumer,
            (&topic, &sender.sent),
            self.only,
            |mut letter| {
                is_incomplete = chosen.len() >= self.limits.records || bytes >= self.limits.bytes;
                if is_incomplete {
                    return false;
                }
                match (is_chosen(&mut letter), letter.has_copy()) {
                    (true, true) => {
                        bytes += letter.size_bytes();
                        chosen.push(letter.detached());
                    }
                    (true, false) => without_copy += 1,
                    (false, _) => {}
                }
                true
            },
        );
        let searched = timeout(self.limits.search_time, search).await;
        match searched {
            Ok(searched) => searched?,
            Err(_) => is_incomplete = true,
        }
        let (plain, mut large): (Vec<_>, Vec<_>) =
            chosen.iter().partition(|letter| letter.size_bytes() <= MAX_UNCOMPRESSED_BYTES);
        let mut outcome = Outcome::default();
        sender.send(&plain, &mut outcome).await?;
        // The original record may have fitted only because it was compressed.
        let rejected = outcome.rejected.extract_if(.., |(_, error)| error.is_about_records());
        large.extend(rejected.map(|(letter, _)| letter));
        if !large.is_empty() {
            begin(Compression::Zstd).await?.send(&large, &mut outcome).await?;
        }
        Ok(SentBack { sent: outcome.into_result()?, without_copy, is_incomplete })
    }
}
