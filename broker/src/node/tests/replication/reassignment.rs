//! What a broker's heartbeats say about the replicas on which a reassignment relies.

use std::sync::Arc;

use milena_cluster::configs::StaticValues;
use milena_cluster::controller::Controller;
use milena_cluster::metadata::batch::DIRECTORIES;
use milena_cluster::metadata::image::{METADATA_VERSION, MetadataImage};
use milena_protocol::metadata_record::{
    MetadataRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};

use super::directories::{NODE, apply, manager};
use super::*;

const OTHER: NodeId = NodeId(2);

/// Returns what the only in-sync replica reports once a reassignment has begun.
fn is_reported(adding: &[NodeId], removing: &[NodeId], is_incomplete: bool) -> bool {
    let root = tempfile::tempdir().unwrap();
    let manager = manager(root.path());
    let mut controller = Controller::new(NODE, StaticValues::default(), MetadataImage::default());
    let mut publish = |records: &[MetadataRecord]| {
        controller.replay(controller.image().offset().plus(1), LeaderEpoch(1), records).unwrap();
        apply(&manager, &Arc::new(controller.image().clone()));
    };
    let (topic_id, partition_id) = (TOPIC_ID, PARTITION);
    publish(&[
        FeatureLevelRecord { name: METADATA_VERSION.into(), feature_level: DIRECTORIES }.into(),
        RegisterBrokerRecord { broker_id: OTHER, ..Default::default() }.into(),
    ]);
    let partition = PartitionRecord {
        topic_id,
        partition_id,
        directories: vec![Uuid::UNASSIGNED_DIRECTORY; 2],
        replicas: vec![NODE, OTHER],
        isr: vec![NODE],
        leader: NODE,
        ..Default::default()
    };
    publish(&[TopicRecord { name: TOPIC.into(), topic_id }.into(), partition.into()]);
    if is_incomplete {
        manager.hosting(&TOPIC_ID, PARTITION).unwrap().mark_incomplete();
    }
    let change = PartitionChangeRecord {
        topic_id,
        partition_id,
        adding_replicas: Some(adding.to_vec()),
        removing_replicas: Some(removing.to_vec()),
        ..Default::default()
    };
    publish(&[change.into()]);
    manager.has_unsynced_replacement()
}

#[test]
fn only_an_incomplete_leader_holds_back_the_removal_of_another_replica() {
    assert_eq!([true, false].map(|it| is_reported(&[], &[OTHER], it)), [true, false]);
}

#[test]
fn only_an_incomplete_leader_holds_back_a_cancellation() {
    assert_eq!([true, false].map(|it| is_reported(&[OTHER], &[NODE], it)), [true, false]);
}
