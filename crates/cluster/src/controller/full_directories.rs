//! Moves leadership out of full log directories.
//!
//! An in-sync replica with free space takes over. It cannot report the log's end until
//! `min.insync.replicas` have fetched from it, so the old leader stays in the ISR if the others are
//! too few. A full follower is left to its leader, which removes it from the ISR when it cannot
//! store a record.

use std::time::Duration;

use milena_protocol::ids::NodeId;
use milena_protocol::metadata_record::MetadataRecord;

use super::elections::PartitionTarget;
use super::machine::Controller;
use crate::eligibility::{Duty, ReplicaCondition};
use crate::metadata::image::PartitionImage;

/// After this long without an append, the followers have all records and the high watermark.
const SETTLE_TIME: Duration = Duration::from_secs(1);

impl Controller {
    /// Returns the changes for the partitions that a broker leads in full directories.
    pub(super) fn hand_over_full_directories(
        &self,
        broker: NodeId,
        full_for: Duration,
    ) -> Vec<MetadataRecord> {
        let involves = |partition: &PartitionImage| {
            partition.leader == broker
                && self.conditions(partition, broker).contains(ReplicaCondition::Full)
        };
        self.change_each(involves, |topic, partition| {
            let leader =
                self.successor(partition, &partition.replicas, &partition.isr, Duty::TakeOver)?;
            let mut target = PartitionTarget { leader, ..PartitionTarget::same(partition) };
            let stores = |id: &&NodeId| self.verdict(partition, **id, Duty::TakeOver).is_eligible();
            let min_in_sync = self.min_insync_replicas(topic, partition);
            if partition.isr.iter().filter(stores).count() >= min_in_sync {
                // It may lack the space to truncate its log, and would then never fetch.
                target.isr.retain(|id| *id != broker);
                return Some(target);
            }
            // So it must have nothing to truncate. Internal topics grow even in a full directory.
            let is_settled = full_for >= SETTLE_TIME && !topic.is_internal();
            (is_settled && partition.isr.len() >= min_in_sync).then_some(target)
        })
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{BrokerEpoch, PartitionIndex, Uuid};
    use milena_protocol::metadata_record::{PartitionRecord, RegisterBrokerRecord, TopicRecord};

    use super::*;
    use crate::configs::StaticValues;
    use crate::controller::fixture::healthy_partition;
    use crate::eligibility::{BrokerReport, BrokerReports};
    use crate::metadata::image::MetadataImage;

    const TOPIC: Uuid = Uuid::from_u128(4711);

    fn directory(id: i32) -> Uuid {
        Uuid::from_u128(1000 + id as u128)
    }

    /// Broker 1 leads a partition on brokers 1 to 3 with `min.insync.replicas=2`. Returns its
    /// leader and ISR after every broker's first heartbeat and a preferred leader election.
    fn settle(isr: &[i32], full: &[i32]) -> (i32, Vec<i32>) {
        let broker = |id: i32| RegisterBrokerRecord {
            broker_id: NodeId(id),
            broker_epoch: BrokerEpoch(1),
            log_dirs: vec![directory(id), directory(id + 10)],
            fenced: false,
            ..Default::default()
        };
        let partition = PartitionRecord {
            directories: [1, 2, 3].map(directory).to_vec(),
            isr: isr.iter().copied().map(NodeId).collect(),
            ..healthy_partition(TOPIC, &[1, 2, 3].map(NodeId))
        };
        let mut records: Vec<MetadataRecord> = (1..=3).map(|id| broker(id).into()).collect();
        records
            .extend([TopicRecord { name: "t".into(), topic_id: TOPIC }.into(), partition.into()]);
        let mut reports = BrokerReports::default();
        for id in full {
            let report = BrokerReport { full: vec![directory(*id)], ..BrokerReport::default() };
            reports.by_broker.insert(NodeId(id % 10), report.into());
        }
        let values = StaticValues::from([("min.insync.replicas".to_owned(), "2".to_owned())]);
        let controller = Controller::new(NodeId(0), values, MetadataImage::default());
        let mut controller = Controller { reports, ..controller };
        let mut apply = |decide: &dyn Fn(&Controller) -> Vec<MetadataRecord>| {
            controller.replay_next(&decide(&controller));
        };
        apply(&|_| records.clone());
        for id in (1..=3).map(NodeId) {
            apply(&|it| it.hand_over_full_directories(id, Duration::ZERO));
        }
        apply(&|it| it.run_maintenance().records);
        apply(&|it| it.elect_leaders(None, false).records);
        let partition = controller.image.partition(TOPIC, PartitionIndex(0)).unwrap();
        (partition.leader.0, partition.isr.iter().map(|id| id.0).collect())
    }

    #[test]
    fn an_in_sync_replica_with_space_takes_over_and_keeps_the_leadership() {
        assert_eq!(settle(&[1, 2, 3], &[1]), (2, vec![2, 3]));
    }

    #[test]
    fn a_leader_that_has_just_filled_up_stays_unless_the_others_can_commit() {
        assert_eq!(settle(&[1, 2, 3], &[1, 2, 3]), (1, vec![1, 2, 3]), "all are full");
        assert_eq!(settle(&[1, 2, 3], &[1, 2]), (1, vec![1, 2, 3]), "3 alone commits nothing");
        assert_eq!(settle(&[1, 3], &[1]), (1, vec![1, 3]), "3 alone commits nothing");
        assert_eq!(settle(&[1, 2], &[1, 2]), (1, vec![1, 2]), "3 may lack records");
        assert_eq!(settle(&[1, 2, 3], &[11]), (1, vec![1, 2, 3]), "its other disk is full");
    }
}
