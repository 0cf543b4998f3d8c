//! The two keys that identify a partition. Both are ordered by topic, then by partition index.

use std::fmt;

use crate::codec::Text;
use crate::ids::{PartitionIndex, Uuid};

/// A partition, by topic name. A clone shares the name. Displays as `orders-3`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    pub topic: Text,
    /// The index within the topic.
    pub partition: PartitionIndex,
}

impl TopicPartition {
    /// Builds a key. A `&str` is copied; a [`Text`] or `String` is not.
    pub fn new(topic: impl Into<Text>, partition: PartitionIndex) -> Self {
        Self { topic: topic.into(), partition }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A partition, by topic id. Unlike a name, the id differs when a topic is deleted and recreated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicIdPartition {
    /// The id that the controller gave the topic.
    pub topic_id: Uuid,
    /// The index within the topic.
    pub partition: PartitionIndex,
}

impl TopicIdPartition {
    /// Builds a key.
    pub const fn new(topic_id: Uuid, partition: PartitionIndex) -> Self {
        Self { topic_id, partition }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Range scans over the partitions of one topic depend on this order.
    #[test]
    fn keys_are_ordered_by_topic_first() {
        let sorted =
            [(1_u128, 2), (1, 10), (2, 0)].map(|(topic, index)| (topic, PartitionIndex(index)));
        assert!(
            sorted.map(|(topic, index)| TopicPartition::new(topic.to_string(), index)).is_sorted()
        );
        assert!(
            sorted
                .map(|(topic, index)| TopicIdPartition::new(Uuid::from_u128(topic), index))
                .is_sorted()
        );
    }
}
