//! Completes notes that are older than the records, as those of a backup or of a mirror can be.
//!
//! A resent record names its dead letter in the header [`SENT_BACK`]. That alone proves nothing:
//! the dead-letter topic may have lost its tail, and another letter may have that offset. So the
//! record must also have the letter's key and value, and follow the record that failed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use bytes::Bytes;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp};

use super::letter::SENT_BACK;
use super::ranges::SentRanges;
use super::{notes, pending};
use crate::admin::Admin;
use crate::client::Client;
use crate::consumer::{ConsumerOptions, Start};
use crate::error::{BoxedFuture, ClientError};

/// How much earlier than its commit a record can be dated, by its transaction and its sender's
/// clock.
const MARGIN_MS: i64 = 120_000;
/// The header of a letter can name any topic.
const NO_TOPIC: [ErrorCode; 2] =
    [ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::INVALID_TOPIC_EXCEPTION];
/// The prefix that brokers by default require of a share group's dead-letter topic.
const DEFAULT_PREFIX: &str = "dlq.";

/// Returns those of the topics that have notes, or take the dead letters of share groups. If the
/// client cannot read a topic's settings, for example without permission, the name decides.
pub fn find_topics<'a>(client: &'a Client, names: &'a [&'a str]) -> BoxedFuture<'a, Vec<&'a str>> {
    Box::pin(async move {
        let admin = Admin::new(client.clone());
        let settings = admin.topics_setting(names, "errors.deadletterqueue.group.enable").await;
        let (settings, topics) = (settings.unwrap_or_default(), admin.list_topics().await);
        let noted = notes::read_all(client, &notes::consumer_options()).await.unwrap_or_default();
        let mut topics = topics.unwrap_or_default();
        topics.retain(|topic| noted.contains_key(&topic.id));
        let has_letters = |name: &&str| {
            let is_enabled = settings.get(*name).map(|it| it.eq_ignore_ascii_case("true"));
            is_enabled.unwrap_or(name.starts_with(DEFAULT_PREFIX))
                || topics.iter().any(|topic| *topic.name == **name)
        };
        names.iter().copied().filter(has_letters).collect()
    })
}

/// Notes the pending letters of a topic whose records were sent back. The existing notes are
/// complete as of `since`, which bounds the search, unless they name an earlier time.
pub fn note_resent<'a>(
    client: &'a Client,
    name: &'a str,
    since: Option<Timestamp>,
) -> BoxedFuture<'a, Result<(), ClientError>> {
    Box::pin(async move { search(client, &pending::consumer_options(), name, since).await })
}

/// [`note_resent`] with the limits of a caller.
pub(super) fn search<'a>(
    client: &'a Client,
    options: &'a ConsumerOptions,
    name: &'a str,
    since: Option<Timestamp>,
) -> BoxedFuture<'a, Result<(), ClientError>> {
    Box::pin(async move {
        let topic = client.topic(name, false).await?;
        let sent = notes::read(client, options, &topic).await?;
        let unfinished = notes::search_from(&sent);
        let since = since.map(|at| at.min(unfinished.unwrap_or(at)));
        let mut pending: BTreeMap<String, BTreeMap<u64, PendingLetter>> = BTreeMap::new();
        let reading = pending::read(client, options, (&topic, &sent), None, |letter| {
            let (resent, record) = (letter.resent(), &letter.record);
            let (partition, offset, epoch) = (record.partition, record.offset, record.leader_epoch);
            let found = PendingLetter { partition, offset, epoch, origin: letter.origin.offset };
            let digest = digest(&resent.key, &resent.value, &resent.headers);
            pending.entry(letter.origin.topic).or_default().extend(digest.map(|it| (it, found)));
            true
        });
        reading.await?;
        let mut found = Vec::new();
        for (origin, mut pending) in pending {
            let partitions = match client.topic(&origin, false).await {
                Ok(origin) => Vec::from_iter(origin.partitions.iter().map(|it| it.index)),
                Err(error) if error.code().is_some_and(|it| NO_TOPIC.contains(&it)) => continue,
                Err(error) => return Err(error),
            };
            let start =
                |at: Timestamp| Start::Time(Timestamp(at.0.saturating_sub(MARGIN_MS).max(0)));
            let start = since.map_or(Start::Beginning, start);
            let partitions = partitions.into_iter().map(|index| (index, start));
            let reading = notes::read_to_end(client, options, &origin, partitions, |record| {
                let letter = digest(&record.key, &record.value, &record.headers)
                    .filter(|it| pending.get(it).is_some_and(|it| it.origin < Some(record.offset)));
                found.extend(letter.and_then(|it| pending.remove(&it)));
                !pending.is_empty()
            });
            reading.await?;
        }
        if found.is_empty() && unfinished.is_none() {
            return Ok(());
        }
        // Others may have been sent back during the search.
        let mut sent = notes::read(client, options, &topic).await?;
        let has_epochs = notes::may_have_epochs(client).await?;
        for letter in found {
            let epoch = has_epochs.then_some(letter.epoch);
            sent.entry(letter.partition).or_default().add(letter.offset, epoch);
        }
        // The last note ends the search, so that an interruption leaves it unfinished.
        let mut sent = Vec::from_iter(sent);
        sent.sort_by_key(|(_, it)| Reverse(it.search_from.map_or(i64::MAX, |at| at.0)));
        let note = |(at, mut ranges): (_, SentRanges)| {
            ranges.search_from = None;
            notes::note(topic.id, at, &ranges)
        };
        notes::write(client, Vec::from_iter(sent.into_iter().map(note))).await
    })
}

struct PendingLetter {
    partition: PartitionIndex,
    offset: Offset,
    epoch: LeaderEpoch,
    /// The offset of the record that failed.
    origin: Option<Offset>,
}

/// Identifies a resent record; `None` for any other.
fn digest(
    key: &Option<Bytes>,
    value: &Option<Bytes>,
    headers: &[(String, Option<Bytes>)],
) -> Option<u64> {
    let (_, letter) = headers.iter().find(|(name, _)| name == SENT_BACK)?;
    let mut hasher = DefaultHasher::new();
    (letter, key, value).hash(&mut hasher);
    Some(hasher.finish())
}
