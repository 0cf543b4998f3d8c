//! The subscriptions and assignments that classic members exchange inside JoinGroup and SyncGroup:
//! an `int16` version, then the message. Undecodable bytes count as empty, so that one faulty
//! member does not stop the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use milena_protocol::codec::{Reader, Writer};
use milena_protocol::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolAssignmentTopicPartition,
    ConsumerProtocolSubscription, ConsumerProtocolSubscriptionTopicPartition,
};
use milena_protocol::ids::PartitionIndex;
use milena_protocol::message::Message;

use super::assignor::MemberSubscription;
use crate::consumer::Key;

/// Encodes a member's subscription and owned partitions.
pub fn write_subscription(
    topics: &BTreeSet<Arc<str>>,
    owned: &BTreeSet<Key>,
    generation: i32,
    rack: Option<&str>,
) -> Bytes {
    let topic = |(topic, partitions): (&str, Vec<PartitionIndex>)| {
        ConsumerProtocolSubscriptionTopicPartition { topic: topic.into(), partitions }
    };
    write(&ConsumerProtocolSubscription {
        topics: topics.iter().map(|topic| (**topic).into()).collect(),
        user_data: None,
        owned_partitions: by_topic(owned).into_iter().map(topic).collect(),
        generation_id: generation,
        rack_id: rack.map(Into::into),
    })
}

/// Encodes a member's assignment.
pub fn write_assignment(share: &BTreeSet<Key>) -> Bytes {
    let topic = |(topic, partitions): (&str, Vec<PartitionIndex>)| {
        ConsumerProtocolAssignmentTopicPartition { topic: topic.into(), partitions }
    };
    write(&ConsumerProtocolAssignment {
        assigned_partitions: by_topic(share).into_iter().map(topic).collect(),
        user_data: None,
    })
}

/// Decodes a member's subscription, for the leader of the group.
pub fn read_subscription(bytes: &Bytes) -> MemberSubscription {
    let subscription: ConsumerProtocolSubscription = read(bytes).unwrap_or_default();
    let owned = subscription.owned_partitions.iter();
    MemberSubscription {
        instance_id: None,
        topics: subscription.topics.iter().map(|topic| (**topic).into()).collect(),
        owned: owned.flat_map(|topic| keys(&topic.topic, &topic.partitions)).collect(),
        generation: subscription.generation_id,
    }
}

/// Decodes an assignment; `None` if that is not possible.
pub fn read_assignment(bytes: &Bytes) -> Option<BTreeSet<Key>> {
    let assignment: ConsumerProtocolAssignment = read(bytes)?;
    let topics = assignment.assigned_partitions.iter();
    Some(topics.flat_map(|topic| keys(&topic.topic, &topic.partitions)).collect())
}

fn write<M: Message>(message: &M) -> Bytes {
    let version = M::VERSIONS.max;
    let mut writer = Writer::new();
    writer.plain().extend_from_slice(&version.to_be_bytes());
    message.write(&mut writer, version);
    // A name that is too long for the protocol also makes the request itself fail.
    writer.into_bytes().unwrap_or_default()
}

fn read<M: Message>(bytes: &Bytes) -> Option<M> {
    let version = i16::from_be_bytes(*bytes.first_chunk::<2>()?);
    // Newer versions only append fields.
    let version = version.clamp(0, M::VERSIONS.max);
    M::read(&mut Reader::new(bytes.slice(2..)), version).ok()
}

fn by_topic(keys: &BTreeSet<Key>) -> BTreeMap<&str, Vec<PartitionIndex>> {
    let mut topics: BTreeMap<&str, Vec<PartitionIndex>> = BTreeMap::new();
    for (topic, partition) in keys {
        topics.entry(topic).or_default().push(*partition);
    }
    topics
}

fn keys(topic: &str, partitions: &[PartitionIndex]) -> Vec<Key> {
    let topic: Arc<str> = topic.into();
    partitions.iter().map(|partition| (Arc::clone(&topic), *partition)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Other clients must understand their assignment, and one member's undecodable bytes must not
    /// stop the leader.
    #[test]
    fn what_is_written_is_read_and_nothing_else_breaks() {
        let share: BTreeSet<Key> =
            [("a", 0), ("a", 2), ("b", 1)].map(|(t, p)| (t.into(), PartitionIndex(p))).into();
        let bytes = write_assignment(&share);
        assert_eq!(read_assignment(&bytes), Some(share.clone()));
        let topics = BTreeSet::from(["a".into(), "b".into()]);
        let reported = write_subscription(&topics, &share, 7, Some("here"));
        let candidate = read_subscription(&reported);
        assert_eq!((candidate.topics, candidate.owned), (topics, share));
        assert_eq!(candidate.generation, 7);
        for length in 0..reported.len() {
            let _ = read_subscription(&reported.slice(..length));
            let _ = read_assignment(&bytes.slice(..length.min(bytes.len() - 1)));
        }
        assert_eq!(read_assignment(&Bytes::new()), None);
    }
}
