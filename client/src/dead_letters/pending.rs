//! Reads the dead letters that have not been sent back.

use milena_protocol::ids::{Offset, PartitionIndex};

use super::letter::DeadLetter;
use super::notes::{self, Sent};
use super::origin::Origin;
use super::ranges::SentRanges;
use crate::client::Client;
use crate::consumer::{ConsumerOptions, Start};
use crate::error::ClientError;
use crate::metadata::Topic;

/// The options for reading dead letters, whose batches can be larger than those of notes.
pub(super) fn consumer_options() -> ConsumerOptions {
    let max_batch_bytes = ConsumerOptions::default().max_batch_bytes;
    ConsumerOptions { max_batch_bytes, ..notes::consumer_options() }
}

/// Passes the dead letters that have not been sent back to `take`, until it returns false or the
/// current end of the topic is reached. With `only`, it reads no other letter.
pub(super) async fn read(
    client: &Client,
    options: &ConsumerOptions,
    (topic, sent): (&Topic, &Sent),
    only: Option<(PartitionIndex, Offset)>,
    mut take: impl FnMut(DeadLetter) -> bool,
) -> Result<(), ClientError> {
    let partitions = topic.partitions.iter().filter_map(|one| {
        let first = match only {
            Some((partition, offset)) => (partition == one.index).then_some(offset)?,
            None => sent.get(&one.index).map_or(Offset::ZERO, SentRanges::start),
        };
        Some((one.index, Start::Offset(first)))
    });
    notes::read_to_end(client, options, &topic.name, partitions, |record| {
        if let Some((_, offset)) = only.filter(|(_, offset)| *offset != record.offset) {
            return record.offset < offset;
        }
        let epoch = Some(record.leader_epoch);
        let is_sent = |ranges: &SentRanges| ranges.has(record.offset, epoch);
        if sent.get(&record.partition).is_some_and(is_sent) {
            return true;
        }
        Origin::of(&record).is_none_or(|origin| take(DeadLetter { record, origin }))
    })
    .await
}
