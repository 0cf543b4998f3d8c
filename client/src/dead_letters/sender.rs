//! Writes dead letters to their original topics.
//!
//! A transaction has one batch, which follows its notes. So when a topic rejects a record, the
//! abort leaves nothing there that a consumer of uncommitted records would process.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::record::Compression;

use super::letter::DeadLetter;
use super::notes::{self, Sent};
use crate::client::Client;
use crate::consumer::{ConsumedRecord, ConsumerOptions};
use crate::error::ClientError;
use crate::metadata::Topic;
use crate::producer::{Producer, ProducerOptions};

/// How many consecutive letters are sorted into batches. Notes grow with the gaps that this leaves.
const WINDOW: usize = 1_000;
/// The size above which a batch is split before it is sent.
const BATCH_BYTES: usize = 512 << 10;
/// How long the open transaction of a killed process holds up the readers of its partition.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(20);

/// What has become of the letters so far.
#[derive(Default)]
pub(super) struct Outcome<'a> {
    sent: usize,
    pub(super) rejected: Vec<(&'a DeadLetter, ClientError)>,
}

impl Outcome<'_> {
    /// Adds the number of sent letters to a rejection that stops the others.
    fn add_progress(&self, mut error: ClientError) -> ClientError {
        if let ClientError::Refused { what, .. } = &mut error
            && self.sent > 0
        {
            *what = format!("after {} sent back: {what}", self.sent);
        }
        error
    }

    /// Returns the number of sent letters, or the first rejection.
    pub(super) fn into_result(self) -> Result<usize, ClientError> {
        let (sent, left) = (self.sent, self.rejected.len());
        let Some((letter, mut error)) = self.rejected.into_iter().next() else { return Ok(sent) };
        if let ClientError::Refused { what, .. } = &mut error {
            let ConsumedRecord { topic, partition, offset, .. } = &letter.record;
            *what = format!(
                "{sent} sent back and {left} still pending, the first at \
                 {topic}-{partition}@{offset}: {what}"
            );
        }
        Err(error)
    }
}

pub(super) struct LetterSender {
    producer: Producer,
    /// The id of the dead-letter topic.
    topic: Uuid,
    has_epochs: bool,
    pub(super) sent: Sent,
}

impl LetterSender {
    /// Fences every other sender with this transactional id, and reads the notes.
    pub(super) async fn begin(
        client: &Client,
        reading: &ConsumerOptions,
        transactional_id: &str,
        topic: &Topic,
        compression: Compression,
    ) -> Result<Self, ClientError> {
        let options = ProducerOptions {
            compression,
            linger: Duration::ZERO,
            transactional_id: Some(transactional_id.to_owned()),
            transaction_timeout: TRANSACTION_TIMEOUT,
            create_topics: false,
            ..ProducerOptions::default()
        };
        let producer = Producer::new(client.clone(), options).without_size_limit();
        // After this, no other process can commit a note for this topic.
        producer.init_transactions().await?;
        let (has_epochs, sent) =
            (notes::may_have_epochs(client).await?, notes::read(client, reading, topic).await?);
        Ok(Self { producer, topic: topic.id, has_epochs, sent })
    }

    /// Sends the letters that are still pending. It fails only if no further letter can be sent.
    pub(super) async fn send<'a>(
        &mut self,
        letters: &[&'a DeadLetter],
        outcome: &mut Outcome<'a>,
    ) -> Result<(), ClientError> {
        for window in letters.chunks(WINDOW) {
            let mut batches: BTreeMap<_, Vec<&DeadLetter>> = BTreeMap::new();
            for letter in window.iter().copied() {
                let (record, name) = (&letter.record, letter.origin.topic.as_str());
                let sent = self.sent.get(&record.partition);
                if sent.is_some_and(|it| it.has(record.offset, Some(record.leader_epoch))) {
                    continue;
                }
                match self.producer.client().topic(name, false).await {
                    Ok(topic) => {
                        let partition = letter.target_partition(topic.partitions.len());
                        batches.entry((name, partition)).or_default().push(letter);
                    }
                    Err(error) if error.code().is_some() => outcome.rejected.push((letter, error)),
                    Err(error) => return Err(error),
                }
            }
            for (target, letters) in batches {
                let sent = self.send_to(target, &letters, outcome).await;
                sent.map_err(|error| outcome.add_progress(error))?;
            }
        }
        Ok(())
    }

    /// Sends letters to one partition, and halves a rejected batch until it has found the culprits.
    async fn send_to<'a>(
        &mut self,
        target: (&str, PartitionIndex),
        letters: &[&'a DeadLetter],
        outcome: &mut Outcome<'a>,
    ) -> Result<(), ClientError> {
        let mut parts = vec![letters];
        while let Some(part) = parts.pop() {
            let bytes: usize = part.iter().map(|letter| letter.size_bytes()).sum();
            if part.len() == 1 || bytes <= BATCH_BYTES {
                let Some(error) = self.transact(target, part).await? else {
                    outcome.sent += part.len();
                    continue;
                };
                if part.len() == 1 || !error.is_about_records() {
                    outcome.rejected.extend(part.iter().map(|letter| (*letter, error.clone())));
                    continue;
                }
            }
            let (first, second) = part.split_at(part.len() / 2);
            parts.extend([second, first]);
        }
        Ok(())
    }

    /// Commits one batch with its notes. Returns the error if the topic rejects the batch.
    async fn transact(
        &mut self,
        (topic, partition): (&str, PartitionIndex),
        letters: &[&DeadLetter],
    ) -> Result<Option<ClientError>, ClientError> {
        let mut noted = Sent::new();
        for record in letters.iter().map(|letter| &letter.record) {
            let before = || self.sent.get(&record.partition).cloned().unwrap_or_default();
            let epoch = self.has_epochs.then_some(record.leader_epoch);
            noted.entry(record.partition).or_insert_with(before).add(record.offset, epoch);
        }
        let records = Vec::from_iter(letters.iter().map(|letter| letter.resent()));
        self.producer.begin_transaction()?;
        let written = async {
            for (index, ranges) in &noted {
                self.producer.send(notes::note(self.topic, *index, ranges)).await?.wait().await?;
            }
            match self.producer.write_batch(topic, partition, &records).await {
                Ok(_) => self.producer.commit_transaction().await.map(|()| None),
                Err(error) if error.code().is_some() => Ok(Some(error)),
                Err(error) => Err(error),
            }
        };
        match written.await {
            Ok(None) => {
                self.sent.extend(noted);
                Ok(None)
            }
            // The abort fails if the error meant that this sender is fenced.
            Ok(rejection) => self.producer.abort_transaction().await.map(|()| rejection),
            Err(error) => {
                // The next run aborts the transaction anyway, so this error can be ignored.
                let _ = self.producer.abort_transaction().await;
                Err(error)
            }
        }
    }
}
