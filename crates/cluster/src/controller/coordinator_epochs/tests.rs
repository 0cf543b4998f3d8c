//! The placement of keys and the leader epochs of a cluster, through upgrades and rollbacks.

use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
use milena_protocol::metadata_record::{FeatureLevelRecord, PartitionRecord, TopicRecord};

use super::*;
use crate::controller::brokers::{BrokerRegistration, UncheckedRegistration};
use crate::controller::features::{FeatureRange, FeatureUpdate, METADATA_VERSION, ranges};
use crate::controller::fixture::healthy_partition;
use crate::controller::{BrokerSessions, Controller};
use crate::time::MonotonicTime;

#[derive(Clone, Copy)]
enum Release {
    First,
    Second,
    Current,
}

impl Release {
    fn features(self) -> Vec<FeatureRange> {
        match self {
            Self::First => vec![(METADATA_VERSION.into(), 7, 30)],
            Self::Second => ranges().into_iter().filter(|it| it.0 != MILENA_VERSION).collect(),
            Self::Current => ranges(),
        }
    }
}

struct Cluster(Controller);

impl Cluster {
    /// Creates two 0.1.0 brokers and three partitions. Partitions 0 and 2 exchange keys and have
    /// epochs 7 and 2.
    fn of_first_release() -> Self {
        let mut cluster = Self(Controller::empty());
        let level = FeatureLevelRecord { name: METADATA_VERSION.into(), feature_level: 30 };
        cluster.0.replay_next(&[level.into()]);
        cluster.start(1, Release::First);
        cluster.start(2, Release::First);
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

    fn start(&mut self, id: u8, release: Release) {
        let incarnation = u128::from(self.0.image().offset().0.unsigned_abs());
        let registration = BrokerRegistration {
            id: NodeId(id.into()),
            incarnation_id: Uuid::from_u128(1000 + incarnation),
            previous_epoch: None,
            endpoints: Vec::new(),
            rack: None,
            log_dirs: vec![Uuid::from_u128(1000 + u128::from(id))],
        };
        let features = release.features();
        let request = UncheckedRegistration { registration, features, is_migrating: false };
        let (now, timeout) = (MonotonicTime::default(), self.0.session_timeout());
        let sessions = BrokerSessions::begin(now, timeout, self.0.image());
        let decision = self.0.admit_broker(now, &request, &sessions);
        decision.response.unwrap();
        self.0.replay_next(&decision.records);
    }

    fn raise(&mut self, name: &str, level: i16) {
        let update = FeatureUpdate { name: name.to_owned(), level, upgrade_type: 1 };
        let decision = self.0.update_features(&[update], false);
        assert!(decision.response[0].1.is_ok(), "{:?}", decision.response);
        self.0.replay_next(&decision.records);
    }

    fn state(&self) -> (KeyPlacement, Vec<i32>) {
        let partitions = self.0.image().topic(TRANSACTIONS_TOPIC).unwrap().partitions();
        (KeyPlacement::of(self.0.image()), partitions.map(|(_, it)| it.leader_epoch.0).collect())
    }
}

#[test]
fn the_legacy_placement_lasts_until_a_level_rules_out_the_rollback() {
    for (name, level) in [(MILENA_VERSION, 1), (METADATA_VERSION, 33)] {
        let mut cluster = Cluster::of_first_release();
        for release in [Release::Current, Release::First, Release::Current, Release::Current] {
            for id in [1, 2] {
                cluster.start(id, release);
                assert_eq!(cluster.state(), (KeyPlacement::Legacy, vec![7, 0, 2]));
            }
        }
        cluster.raise(name, level);
        assert_eq!(cluster.state(), (KeyPlacement::Kafka, vec![8, 0, 8]));
    }
}

#[test]
fn kafkas_placement_stays_once_a_broker_has_used_it() {
    let mut cluster = Cluster::of_first_release();
    cluster.start(1, Release::Second);
    assert_eq!(cluster.state(), (KeyPlacement::Kafka, vec![7, 0, 2]));
    for id in [1, 2] {
        cluster.start(id, Release::Current);
        assert_eq!(cluster.state(), (KeyPlacement::Kafka, vec![7, 0, 7]));
    }
}

#[test]
fn leaders_are_fenced_when_the_last_broker_of_the_first_release_is_removed() {
    let mut cluster = Cluster::of_first_release();
    for (id, expected) in
        [(1, (KeyPlacement::Legacy, vec![7, 0, 2])), (2, (KeyPlacement::Kafka, vec![8, 0, 8]))]
    {
        let decision = cluster.0.unregister_broker(NodeId(id));
        cluster.0.replay_next(&decision.records);
        assert_eq!(cluster.state(), expected);
    }
}

#[test]
fn a_voter_that_is_no_broker_must_support_the_level() {
    let cluster = Cluster::of_first_release();
    for name in [MILENA_VERSION, crate::metadata::image::STORAGE_VERSION] {
        let update = FeatureUpdate { name: name.to_owned(), level: 1, upgrade_type: 1 };
        let voters = [NodeId(1), NodeId(2), NodeId(3)];
        let error = cluster.0.check_voters(&update, &voters).unwrap_err();
        assert!(error.message.contains("Controller 3 does not support"), "{}", error.message);
    }
}
