//! Finds the committed records that prove that a broker may delete a log.
//!
//! That an image lacks a topic or a replica proves nothing: the metadata may have lost it, or been
//! restored without it, and the log may be the only copy. So a snapshot is no evidence either.
//!
//! The controller removes a replica only once those that replace it have synced its records. That
//! says nothing about a log that is newer than the removal, or that an unclean election has passed.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::ids::{LeaderEpoch, NodeId, Uuid};
use milena_protocol::metadata_record::{MetadataRecord, PartitionChangeRecord};
use milena_protocol::partition::TopicIdPartition;

use crate::quorum::MembershipRecord;

/// A broker's log of a partition that is now on other brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FormerReplica {
    pub key: TopicIdPartition,
    /// The last leader epoch in which the log has led or followed, if that is recorded.
    pub last_epoch: Option<LeaderEpoch>,
}

#[derive(Clone, Copy, Debug, Default)]
struct ReplicaHistory {
    is_hosted: bool,
    /// How many leader epochs have begun after the one that its removal began. `None` without such
    /// a removal, or if it has returned since.
    later_epochs: Option<i32>,
    /// Whether an unclean election has happened since it was last in sync.
    is_passed_over: bool,
    /// Whether the records include the partition's creation, or show the replica in sync.
    has_known_origin: bool,
    /// How many leader epochs the records begin.
    epoch_count: i32,
}

impl ReplicaHistory {
    fn change(&mut self, node: NodeId, record: &PartitionChangeRecord) {
        let names = |nodes: &Option<Vec<NodeId>>| nodes.as_ref().map(|it| it.contains(&node));
        let was_hosted = self.is_hosted;
        // The record that added it may no longer be retained.
        let is_leaving = names(&record.removing_replicas) == Some(true);
        self.is_hosted = names(&record.replicas).unwrap_or(was_hosted || is_leaving);
        // Below −1, the leader is unchanged.
        let begins_epoch = record.leader >= NodeId::NONE;
        self.later_epochs = match (was_hosted, self.is_hosted) {
            (_, true) => None,
            (true, false) => begins_epoch.then_some(0),
            (false, false) => self.later_epochs.map(|count| count + i32::from(begins_epoch)),
        };
        let is_in_sync = record.leader == node || names(&record.isr) == Some(true);
        let is_unclean = record.leader_recovery_state > 0;
        self.is_passed_over = !is_in_sync && (self.is_passed_over || is_unclean);
        self.has_known_origin |= is_in_sync;
        self.epoch_count += i32::from(begins_epoch);
    }
}

/// What a range of the committed metadata log says about some topics and one broker's replicas.
#[derive(Debug)]
pub struct RemovalSearch {
    node: NodeId,
    wanted: BTreeSet<Uuid>,
    deleted: BTreeSet<Uuid>,
    replicas: BTreeMap<TopicIdPartition, ReplicaHistory>,
}

impl RemovalSearch {
    pub fn new(node: NodeId, wanted: BTreeSet<Uuid>) -> Self {
        Self { node, wanted, deleted: BTreeSet::new(), replicas: BTreeMap::new() }
    }

    /// Reads the next committed record.
    pub fn replay(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::RemoveTopic(topic) if self.wanted.contains(&topic.topic_id) => {
                self.deleted.insert(topic.topic_id);
            }
            // A topic that is restored from the bucket keeps its id.
            MetadataRecord::Topic(topic) => {
                self.deleted.remove(&topic.topic_id);
            }
            MetadataRecord::Partition(it) if self.wanted.contains(&it.topic_id) => {
                let key = TopicIdPartition::new(it.topic_id, it.partition_id);
                let history = self.replicas.entry(key).or_default();
                history.is_hosted = it.replicas.contains(&self.node);
                // It may set any epoch.
                history.later_epochs = None;
                history.has_known_origin = true;
            }
            MetadataRecord::PartitionChange(it) if self.wanted.contains(&it.topic_id) => {
                let key = TopicIdPartition::new(it.topic_id, it.partition_id);
                self.replicas.entry(key).or_default().change(self.node, it);
            }
            _ => {}
        }
    }

    /// Reads the next committed control record. A recovery of the quorum writes its version again,
    /// and may have lost the records that undid earlier removals.
    pub fn replay_control(&mut self, record: &MembershipRecord) {
        if matches!(record, MembershipRecord::KraftVersion(_)) {
            self.deleted.clear();
            self.replicas.retain(|_, history| history.is_hosted);
        }
    }

    pub fn is_deleted(&self, topic_id: Uuid) -> bool {
        self.deleted.contains(&topic_id)
    }

    /// Whether a record has removed the replica after its log was last used. Otherwise it may have
    /// returned since, in records that the metadata has lost. Only the log's epoch can show that.
    ///
    /// `leader_epoch` is the partition's after the last replayed record.
    pub fn is_reassigned(&self, replica: FormerReplica, leader_epoch: LeaderEpoch) -> bool {
        let history = self.replicas.get(&replica.key).copied().unwrap_or_default();
        let Some((last_epoch, later_epochs)) = replica.last_epoch.zip(history.later_epochs) else {
            return false;
        };
        let is_log_older = last_epoch.0 < leader_epoch.0 - later_epochs;
        // A snapshot may have replaced an unclean election that the broker has missed.
        let has_all_elections =
            history.has_known_origin || last_epoch.0 >= leader_epoch.0 - history.epoch_count;
        is_log_older && has_all_elections && !history.is_passed_over
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::PartitionIndex;
    use milena_protocol::metadata_record::{RemoveTopicRecord, TopicRecord};

    use super::*;

    const TOPIC: Uuid = Uuid::from_u128(7);

    fn search(records: impl IntoIterator<Item = MetadataRecord>) -> RemovalSearch {
        let mut search = RemovalSearch::new(NodeId(1), [TOPIC].into());
        records.into_iter().for_each(|record| search.replay(&record));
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

    fn elect(broker: i32) -> PartitionChangeRecord {
        let (partition_id, leader) = (PartitionIndex(0), NodeId(broker));
        PartitionChangeRecord { topic_id: TOPIC, partition_id, leader, ..Default::default() }
    }

    fn move_to(broker: i32) -> PartitionChangeRecord {
        PartitionChangeRecord { replicas: Some(vec![NodeId(broker)]), ..elect(broker) }
    }

    /// The first record begins epoch 1.
    fn is_reassigned(records: &[PartitionChangeRecord], epoch: Option<i32>) -> bool {
        let key = TopicIdPartition::new(TOPIC, PartitionIndex(0));
        let replica = FormerReplica { key, last_epoch: epoch.map(LeaderEpoch) };
        let leader_epoch = LeaderEpoch(records.len().try_into().unwrap());
        let search = search(records.iter().cloned().map(MetadataRecord::from));
        search.is_reassigned(replica, leader_epoch)
    }

    #[test]
    fn a_log_without_an_epoch_is_kept() {
        assert!(!is_reassigned(&[1, 2].map(move_to), None));
    }

    #[test]
    fn a_log_is_reassigned_only_by_a_record_that_takes_it_away() {
        assert!(!is_reassigned(&[2, 3].map(move_to), Some(0)), "its arrival may be lost");
        assert!(!is_reassigned(&[1, 2, 1].map(move_to), Some(1)));
    }

    #[test]
    fn a_log_is_reassigned_only_if_it_was_last_used_before_the_removal() {
        let records = [move_to(1), move_to(2), elect(2), move_to(3)];
        assert!(is_reassigned(&records, Some(1)));
        assert!(!is_reassigned(&records, Some(2)), "its return is lost");
    }

    #[test]
    fn the_start_of_a_removal_shows_that_the_replica_was_hosted() {
        let start = PartitionChangeRecord { removing_replicas: Some(vec![NodeId(1)]), ..elect(2) };
        assert!(is_reassigned(&[start, move_to(2)], Some(1)));
    }

    #[test]
    fn a_log_is_kept_after_an_unclean_election_unless_it_was_in_sync_again() {
        let unclean = || PartitionChangeRecord { leader_recovery_state: 1, ..elect(2) };
        assert!(!is_reassigned(&[move_to(1), unclean(), move_to(2)], Some(1)));
        assert!(!is_reassigned(&[move_to(1), move_to(2), unclean()], Some(1)));
        assert!(is_reassigned(&[move_to(1), unclean(), elect(1), move_to(2)], Some(3)));
    }

    #[test]
    fn a_log_is_kept_if_a_snapshot_may_hide_an_unclean_election() {
        let start = PartitionChangeRecord { removing_replicas: Some(vec![NodeId(1)]), ..elect(2) };
        // These begin the epochs 6 and 7.
        let search = search([start, move_to(2)].map(MetadataRecord::from));
        let key = TopicIdPartition::new(TOPIC, PartitionIndex(0));
        for (epoch, is_deleted) in [(4, false), (5, true)] {
            let replica = FormerReplica { key, last_epoch: Some(LeaderEpoch(epoch)) };
            assert_eq!(search.is_reassigned(replica, LeaderEpoch(7)), is_deleted, "epoch {epoch}");
        }
    }
}
