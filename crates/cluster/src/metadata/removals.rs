//! Finds the committed records that prove that a broker may delete a log.
//!
//! That an image lacks a topic or a replica proves nothing: the metadata may have lost it, or been
//! restored without it, and the log may be the only copy. So a snapshot is no evidence either.

use milena_base::collections::{OrdMap, OrdSet};
use milena_protocol::ids::{NodeId, Offset, PartitionIndex, Uuid};
use milena_protocol::metadata_record::MetadataRecord;
use milena_protocol::partition::TopicIdPartition;

use crate::quorum::MembershipRecord;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplicaHistory {
    Hosted,
    RemovedAt(Offset),
}

/// What a range of the committed metadata log says about some topics and one broker's replicas.
#[derive(Debug)]
pub struct RemovalSearch {
    node: NodeId,
    wanted: OrdSet<Uuid>,
    deleted: OrdSet<Uuid>,
    replicas: OrdMap<TopicIdPartition, ReplicaHistory>,
}

impl RemovalSearch {
    pub fn new(node: NodeId, wanted: OrdSet<Uuid>) -> Self {
        Self { node, wanted, deleted: OrdSet::new(), replicas: OrdMap::new() }
    }

    /// Reads the next committed record.
    pub fn replay(&mut self, offset: Offset, record: &MetadataRecord) {
        match record {
            MetadataRecord::RemoveTopic(topic) if self.wanted.contains(&topic.topic_id) => {
                self.deleted.insert(topic.topic_id);
            }
            // A topic that is restored from the bucket keeps its id.
            MetadataRecord::Topic(topic) => {
                self.deleted.remove(&topic.topic_id);
            }
            MetadataRecord::Partition(it) => {
                self.assign(offset, (it.topic_id, it.partition_id), &it.replicas);
            }
            MetadataRecord::PartitionChange(it) => {
                if let Some(replicas) = &it.replicas {
                    self.assign(offset, (it.topic_id, it.partition_id), replicas);
                }
            }
            _ => {}
        }
    }

    /// Reads the next committed control record. A recovery of the quorum writes its version again,
    /// and may have lost the records that undid earlier removals.
    pub fn replay_control(&mut self, record: &MembershipRecord) {
        if matches!(record, MembershipRecord::KraftVersion(_)) {
            self.deleted.clear();
            self.replicas.retain(|_, history| *history == ReplicaHistory::Hosted);
        }
    }

    fn assign(
        &mut self,
        offset: Offset,
        (topic_id, index): (Uuid, PartitionIndex),
        replicas: &[NodeId],
    ) {
        if !self.wanted.contains(&topic_id) {
            return;
        }
        let key = TopicIdPartition::new(topic_id, index);
        if replicas.contains(&self.node) {
            self.replicas.insert(key, ReplicaHistory::Hosted);
        } else if let Some(history @ ReplicaHistory::Hosted) = self.replicas.get_mut(&key) {
            *history = ReplicaHistory::RemovedAt(offset);
        }
    }

    pub fn is_deleted(&self, topic_id: Uuid) -> bool {
        self.deleted.contains(&topic_id)
    }

    /// Whether a record after `last_known` has taken the replica from the broker. A record that the
    /// broker knew while it wrote the log is older than the log: the replica has returned since,
    /// even if the metadata has lost that.
    pub fn is_reassigned(&self, replica: TopicIdPartition, last_known: Offset) -> bool {
        let history = self.replicas.get(&replica);
        matches!(history, Some(ReplicaHistory::RemovedAt(at)) if *at > last_known)
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::metadata_record::{PartitionChangeRecord, RemoveTopicRecord, TopicRecord};

    use super::*;

    const TOPIC: Uuid = Uuid::from_u128(7);

    fn search(records: impl IntoIterator<Item = MetadataRecord>) -> RemovalSearch {
        let mut search = RemovalSearch::new(NodeId(1), [TOPIC].into());
        (0..).zip(records).for_each(|(offset, record)| search.replay(Offset(offset), &record));
        search
    }

    #[test]
    fn a_topic_is_deleted_by_a_record_until_it_is_restored() {
        let removal = || MetadataRecord::from(RemoveTopicRecord { topic_id: TOPIC });
        let restore = TopicRecord { name: "t".into(), topic_id: TOPIC }.into();
        assert!(!search([]).is_deleted(TOPIC));
        assert!(search([removal()]).is_deleted(TOPIC));
        assert!(!search([removal(), restore]).is_deleted(TOPIC));
    }

    #[test]
    fn a_removal_before_a_recovery_of_the_quorum_proves_nothing() {
        let mut search = search([RemoveTopicRecord { topic_id: TOPIC }.into()]);
        search.replay_control(&MembershipRecord::KraftVersion(1));
        assert!(!search.is_deleted(TOPIC));
    }

    #[test]
    fn a_replica_is_reassigned_only_by_a_new_record_that_takes_it_away() {
        let is_reassigned = |brokers: &[i32], last_known| {
            let records = brokers.iter().map(|id| {
                MetadataRecord::from(PartitionChangeRecord {
                    topic_id: TOPIC,
                    partition_id: PartitionIndex(0),
                    replicas: Some(vec![NodeId(*id)]),
                    ..Default::default()
                })
            });
            let replica = TopicIdPartition::new(TOPIC, PartitionIndex(0));
            search(records).is_reassigned(replica, Offset(last_known))
        };
        assert!(is_reassigned(&[1, 2], 0));
        assert!(!is_reassigned(&[1, 2, 3], 1), "its return may be lost");
        assert!(!is_reassigned(&[2, 3], 0), "its arrival may be lost");
        assert!(!is_reassigned(&[1, 2, 1], 0));
    }
}
