//! The leader epochs and the level of a cluster after an upgrade by a full stop.

use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
use milena_protocol::metadata_record::{FeatureLevelRecord, PartitionRecord, TopicRecord};

use super::*;
use crate::controller::brokers::{BrokerRegistration, UncheckedRegistration};
use crate::controller::features::{FeatureUpdate, METADATA_VERSION, ranges};
use crate::controller::fixture::healthy_partition;
use crate::controller::{BrokerSessions, Controller};
use crate::time::MonotonicTime;

/// The features of a broker of the first release.
fn first() -> Vec<FeatureRange> {
    vec![(METADATA_VERSION.into(), 7, 30)]
}

/// The features of a later release that has kept the first one's placement.
fn following(level: i16) -> Vec<FeatureRange> {
    let own = [(MILENA_VERSION.into(), 0, level), ("milena.placement.legacy".into(), 0, 0)];
    [first(), own.into()].concat()
}

struct Cluster(Controller);

impl Cluster {
    /// Creates two brokers with these features, and three partitions. Partitions 0 and 2 exchange
    /// keys and have epochs 7 and 2.
    fn stopped_with(features: &[FeatureRange]) -> Self {
        let mut cluster = Self(Controller::empty());
        let level = FeatureLevelRecord { name: METADATA_VERSION.into(), feature_level: 30 };
        cluster.0.replay_next(&[level.into()]);
        for id in [1, 2] {
            let decision = cluster.0.register_broker(&cluster.registration(id), features);
            cluster.0.replay_next(&decision.records);
        }
        let topic_id = Uuid::from_u128(9 << 64);
        cluster.0.replay_next(&[TopicRecord { name: TRANSACTIONS_TOPIC.into(), topic_id }.into()]);
        for (index, epoch) in [(0, 7), (1, 0), (2, 2)] {
            // Their broker is never restarted, so that only the migration changes them.
            let partition = PartitionRecord {
                partition_id: PartitionIndex(index),
                leader_epoch: LeaderEpoch(epoch),
                ..healthy_partition(topic_id, &[NodeId(9)])
            };
            cluster.0.replay_next(&[partition.into()]);
        }
        cluster
    }

    fn registration(&self, id: u8) -> BrokerRegistration {
        let incarnation = u128::from(self.0.image().offset().0.unsigned_abs());
        BrokerRegistration {
            id: NodeId(id.into()),
            incarnation_id: Uuid::from_u128(1000 + incarnation),
            previous_epoch: None,
            endpoints: Vec::new(),
            rack: None,
            log_dirs: vec![Uuid::from_u128(1000 + u128::from(id))],
        }
    }

    fn start(&mut self, id: u8, features: Vec<FeatureRange>) -> Result<(), String> {
        let registration = self.registration(id);
        let request = UncheckedRegistration { registration, features, is_migrating: false };
        let (now, timeout) = (MonotonicTime::default(), self.0.session_timeout());
        let sessions = BrokerSessions::begin(now, timeout, self.0.image());
        let decision = self.0.admit_broker(now, &request, &sessions);
        self.0.replay_next(&decision.records);
        decision.response.map(drop).map_err(|error| error.message)
    }

    fn epochs(&self) -> Vec<i32> {
        let partitions = self.0.image().topic(TRANSACTIONS_TOPIC).unwrap().partitions();
        partitions.map(|(_, it)| it.leader_epoch.0).collect()
    }
}

#[test]
fn the_first_upgraded_broker_ends_the_first_placement_and_levels_the_epochs() {
    for features in [first(), following(5), following(6)] {
        let mut cluster = Cluster::stopped_with(&features);
        assert!(has_first_placement(cluster.0.image()));
        assert_eq!(cluster.epochs(), [7, 0, 2]);
        for id in [1, 2] {
            cluster.start(id, ranges()).unwrap();
            assert!(!has_first_placement(cluster.0.image()));
            assert_eq!(cluster.epochs(), [7, 0, 7]);
        }
    }
}

#[test]
fn a_broker_that_is_older_than_the_previous_release_cannot_register() {
    for features in [first(), following(5)] {
        let error = Cluster::stopped_with(&features).start(1, features).unwrap_err();
        assert!(error.contains("older than the previous one"), "{error}");
    }
}

#[test]
fn only_the_levels_between_0_and_6_are_raised() {
    for stored in 0..=7 {
        let mut controller = Controller::empty();
        let level = FeatureLevelRecord { name: MILENA_VERSION.into(), feature_level: stored };
        controller.replay_next(&[level.into()]);
        let raised = Vec::from_iter(controller.raise_stored_level());
        controller.replay_next(&raised);
        let expected = if (1..6).contains(&stored) { 6 } else { stored };
        assert_eq!(controller.image().milena_version(), expected);
    }
}

#[test]
fn a_voter_that_is_no_broker_must_support_the_level() {
    let cluster = Cluster::stopped_with(&first());
    for name in [MILENA_VERSION, crate::metadata::image::STORAGE_VERSION] {
        let update = FeatureUpdate { name: name.to_owned(), level: 1, upgrade_type: 1 };
        let voters = [NodeId(1), NodeId(2), NodeId(3)];
        let error = cluster.0.check_voters(&update, &voters).unwrap_err();
        assert!(error.message.contains("Controller 3 does not support"), "{}", error.message);
    }
}
