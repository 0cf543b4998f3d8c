//! Periodic tasks of the active controller.

use std::time::Duration;

use super::machine::{Controller, ControllerDecision};
use crate::configs::broker_keys;

/// Upper bound on the partitions changed at once; the rest follows in the next run.
const MAX_CHANGES: usize = 1000;
/// Every partition returns to its preferred leader: Kafka 4 tolerates no percentage of imbalance.
const NO_IMBALANCE: usize = 0;
/// Delay of the next run if one run was not enough.
const SOON: Duration = Duration::from_millis(500);

impl Controller {
    /// Moves leadership back to the preferred replicas (`auto.leader.rebalance.enable`), and elects
    /// leaders for leaderless partitions if unclean elections are allowed
    /// (`unclean.leader.election.enable`). It also forgets the topics that have finished growing.
    /// Returns the number of partitions with a new leader.
    pub fn run_maintenance(&self) -> ControllerDecision<usize> {
        let ControllerDecision { mut records, response: elected } =
            self.elect_where_unclean_is_allowed(MAX_CHANGES);
        records.extend(self.end_finished_growth());
        let resolver = self.resolver();
        if !resolver.broker(broker_keys::AUTO_LEADER_REBALANCE_ENABLE) {
            return ControllerDecision { records, response: elected };
        }
        let ControllerDecision { records: more, response: balanced } =
            self.balance_leaders(NO_IMBALANCE, MAX_CHANGES - elected);
        records.extend(more);
        ControllerDecision { records, response: elected + balanced }
    }

    /// The delay until the next run, given the number of partitions that the last one changed
    /// (`leader.imbalance.check.interval.seconds`).
    pub fn maintenance_interval(&self, changed: usize) -> Duration {
        if changed >= MAX_CHANGES {
            return SOON;
        }
        let interval = self.resolver().broker(broker_keys::LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS);
        interval.max(Duration::from_secs(1))
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{NodeId, Uuid};
    use milena_protocol::metadata_record::{PartitionRecord, TopicRecord};

    use super::*;
    use crate::configs::StaticValues;
    use crate::controller::fixture::{broker_record, healthy_partition};
    use crate::metadata::image::MetadataImage;

    /// One partition with the first broker as preferred leader and the second as leader, both in
    /// sync.
    fn controller(values: StaticValues) -> Controller {
        let topic_id = Uuid::from_u128(4711);
        let broker = |id| broker_record(id, i64::from(id), false);
        let partition = PartitionRecord {
            leader: NodeId(2),
            ..healthy_partition(topic_id, &[1, 2].map(NodeId))
        };
        let topic = TopicRecord { name: "topic".into(), topic_id };
        let records = [broker(1), broker(2), topic.into(), partition.into()];
        let mut controller = Controller::new(NodeId(0), values, MetadataImage::default());
        controller.replay_next(&records);
        controller
    }

    #[test]
    fn every_partition_returns_to_its_preferred_leader() {
        assert_eq!(controller(StaticValues::new()).run_maintenance().response, 1);
    }

    #[test]
    fn no_leader_changes_if_balancing_is_off() {
        let off = ("auto.leader.rebalance.enable".to_owned(), "false".to_owned());
        assert_eq!(controller(StaticValues::from([off])).run_maintenance().response, 0);
    }
}
