//! Records of a share group, and how they are decoded from a leader's response.
//!
//! The response contains whole batches. Only the offsets that it lists as acquired belong to this
//! member.

use std::collections::BTreeMap;
use std::ops::Deref;

use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::api::share_fetch::ShareFetchPartitionResponse;
use milena_protocol::ids::{NodeId, Offset};
use milena_protocol::partition::TopicIdPartition;

use super::acknowledgements::following;
use super::options::ShareOptions;
use crate::consumer::{ConsumedRecord, ConsumerOptions, Key, read_records};

/// A record that is locked for this member until it is acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedRecord {
    /// The record's content and position.
    pub record: ConsumedRecord,
    /// The number of times it has been delivered, including this one.
    pub delivery_count: i16,
    /// The leader that holds the lock.
    pub(super) node_id: NodeId,
    pub(super) place: TopicIdPartition,
}

impl Deref for SharedRecord {
    type Target = ConsumedRecord;

    fn deref(&self) -> &ConsumedRecord {
        &self.record
    }
}

/// The part of a leader's response for one partition.
#[derive(Debug, Default)]
pub(super) struct AcquiredPartition {
    pub records: Vec<SharedRecord>,
    /// Ranges of offsets without a record, inclusive. They have to be acknowledged too.
    pub gaps: Vec<(Offset, Offset)>,
}

/// Decodes the acquired records.
///
/// # Errors
/// A description of what is wrong with the bytes. No records of the partition are returned then.
pub(super) fn read(
    key: &Key,
    place: TopicIdPartition,
    node_id: NodeId,
    response: &ShareFetchPartitionResponse,
    options: &ShareOptions,
) -> Result<AcquiredPartition, String> {
    let Some(first) = response.acquired_records.iter().map(|range| range.first_offset).min() else {
        return Ok(AcquiredPartition::default());
    };
    let reading = ConsumerOptions {
        max_batch_bytes: options.max_batch_bytes,
        verify: options.verify,
        ..ConsumerOptions::default()
    };
    let fetched =
        FetchPartitionResponse { records: response.records.clone(), ..Default::default() };
    let records = read_records(key, first, &fetched, &reading)?;
    let mut by_offset: BTreeMap<Offset, ConsumedRecord> =
        records.into_iter().map(|record| (record.offset, record)).collect();
    let mut acquired = AcquiredPartition::default();
    for range in &response.acquired_records {
        let delivery_count = range.delivery_count;
        let mut rest = by_offset.split_off(&range.first_offset);
        let after = rest.split_off(&following(range.last_offset));
        by_offset.extend(after);
        let mut next = range.first_offset;
        for (offset, record) in rest {
            if next < offset {
                acquired.gaps.push((next, offset.plus(-1)));
            }
            next = following(offset);
            acquired.records.push(SharedRecord { record, delivery_count, node_id, place });
        }
        if next <= range.last_offset {
            acquired.gaps.push((next, range.last_offset));
        }
    }
    Ok(acquired)
}
