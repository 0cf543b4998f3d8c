//! Acknowledgements that are not sent yet.

use std::collections::BTreeMap;

use milena_protocol::api::share_acknowledge::{
    ShareAcknowledgeBatch, ShareAcknowledgePartition, ShareAcknowledgeTopic,
};
use milena_protocol::api::share_fetch::ShareFetchAcknowledgementBatch;
use milena_protocol::ids::Offset;
use milena_protocol::partition::TopicIdPartition;

use super::options::Acknowledgement;

/// The acknowledgement type for an offset without a record: a control record, or one removed by
/// compaction.
pub(super) const GAP: i8 = 0;
/// The acknowledgement type that restarts a lock (KIP-1222).
pub(super) const RENEW: i8 = 4;

impl Acknowledgement {
    /// Returns the wire value.
    pub(super) fn number(self) -> i8 {
        match self {
            Self::Accept => 1,
            Self::Release => 2,
            Self::Reject => 3,
        }
    }
}

/// The acknowledgements for one leader. For each partition, maps the first offset of a range to its
/// last offset and acknowledgement type.
#[derive(Clone, Debug, Default)]
pub(super) struct Acknowledgements(BTreeMap<TopicIdPartition, BTreeMap<Offset, (Offset, i8)>>);

/// Consecutive offsets with the same acknowledgement type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AcknowledgedRange {
    pub first: Offset,
    pub last: Offset,
    pub kind: i8,
}

impl Acknowledgements {
    pub(super) fn note(&mut self, partition: TopicIdPartition, offset: Offset, kind: i8) {
        self.note_range(partition, (offset, offset), kind);
    }

    /// Records an acknowledgement for the offsets from `first` to `last`, inclusive.
    pub(super) fn note_range(
        &mut self,
        partition: TopicIdPartition,
        (first, last): (Offset, Offset),
        kind: i8,
    ) {
        self.0.entry(partition).or_default().insert(first, (last, kind));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has_renewal(&self) -> bool {
        self.0.values().flat_map(BTreeMap::values).any(|(_, kind)| *kind == RENEW)
    }

    /// Returns the ranges of each partition, in order.
    pub(super) fn ranges(
        &self,
    ) -> impl Iterator<Item = (TopicIdPartition, Vec<AcknowledgedRange>)> {
        self.0.iter().map(|(partition, offsets)| (*partition, ranges(offsets)))
    }

    /// Builds the topics of a ShareAcknowledge request.
    pub(super) fn to_topics(&self) -> Vec<ShareAcknowledgeTopic> {
        let mut topics: Vec<ShareAcknowledgeTopic> = Vec::new();
        for (TopicIdPartition { topic_id, partition: partition_index }, ranges) in self.ranges() {
            let batch = |range: AcknowledgedRange| ShareAcknowledgeBatch {
                first_offset: range.first,
                last_offset: range.last,
                acknowledge_types: vec![range.kind],
            };
            let acknowledgement_batches = ranges.into_iter().map(batch).collect();
            let partition = ShareAcknowledgePartition { partition_index, acknowledgement_batches };
            match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(partition),
                None => {
                    topics.push(ShareAcknowledgeTopic { topic_id, partitions: vec![partition] });
                }
            }
        }
        topics
    }
}

impl From<AcknowledgedRange> for ShareFetchAcknowledgementBatch {
    fn from(range: AcknowledgedRange) -> Self {
        Self {
            first_offset: range.first,
            last_offset: range.last,
            acknowledge_types: vec![range.kind],
        }
    }
}

/// Returns the next offset. Saturates at the maximum, which only a faulty broker would send.
pub(super) fn following(offset: Offset) -> Offset {
    Offset(offset.0.saturating_add(1))
}

fn ranges(offsets: &BTreeMap<Offset, (Offset, i8)>) -> Vec<AcknowledgedRange> {
    let mut ranges: Vec<AcknowledgedRange> = Vec::new();
    for (first, (last, kind)) in offsets {
        match ranges.last_mut() {
            Some(before) if following(before.last) == *first && before.kind == *kind => {
                before.last = *last;
            }
            _ => ranges.push(AcknowledgedRange { first: *first, last: *last, kind: *kind }),
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{PartitionIndex, Uuid};

    use super::*;

    /// Merging must not acknowledge a record that the application has not seen, or change its
    /// acknowledgement type.
    #[test]
    fn neighbours_with_one_fate_are_one_range() {
        let mut noted = Acknowledgements::default();
        let partition = TopicIdPartition::new(Uuid::from_u128(7), PartitionIndex(1));
        for (offset, kind) in [(5, 1), (4, 1), (6, 2), (7, 1), (9, 1), (9, 3)] {
            noted.note(partition, Offset(offset), kind);
        }
        let range = |first, last, kind| AcknowledgedRange {
            first: Offset(first),
            last: Offset(last),
            kind,
        };
        let expected = vec![range(4, 5, 1), range(6, 6, 2), range(7, 7, 1), range(9, 9, 3)];
        assert_eq!(noted.ranges().collect::<Vec<_>>(), [(partition, expected)]);
        let topics = noted.to_topics();
        assert_eq!(topics[0].partitions[0].acknowledgement_batches.len(), 4);
    }
}
