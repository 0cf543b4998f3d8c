//! What a broker's heartbeats say about the replicas on which a reassignment relies.

use std::fs::File;
use std::sync::Arc;

use milena_cluster::configs::StaticValues;
use milena_cluster::controller::Controller;
use milena_cluster::eligibility::ReplicaCondition;
use milena_cluster::metadata::batch::DIRECTORIES;
use milena_cluster::metadata::image::{METADATA_VERSION, MetadataImage};
use milena_protocol::metadata_record::{
    MetadataRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};

use super::directories::{NODE, apply, manager};
use super::*;

const OTHER: NodeId = NodeId(2);

#[derive(Clone, Copy)]
enum LogCondition {
    Intact,
    Incomplete,
    Offline,
}

const CONDITIONS: [LogCondition; 3] =
    [LogCondition::Intact, LogCondition::Incomplete, LogCondition::Offline];
const REPORTS: [Option<ReplicaCondition>; 3] =
    [None, Some(ReplicaCondition::Incomplete), Some(ReplicaCondition::Damaged)];

/// Returns what the only in-sync replica reports once a reassignment has begun.
fn reported(
    adding: &[NodeId],
    removing: &[NodeId],
    condition: LogCondition,
) -> Option<ReplicaCondition> {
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
    let hosted = manager.hosting(&TOPIC_ID, PARTITION).unwrap();
    match condition {
        LogCondition::Intact => {}
        LogCondition::Incomplete => hosted.completeness().mark_incomplete(),
        LogCondition::Offline => {
            let append = |value| {
                hosted.append_as_leader(parsed(&batch(value)), 1, Timestamp(1), None).is_ok()
            };
            assert!(append("first"));
            let segment = root.path().join(format!("a/{TOPIC}-{PARTITION}/{:020}.log", 0));
            File::options().write(true).open(segment).unwrap().set_len(0).unwrap();
            // The log notices the truncation when its file has to grow.
            let large = "v".repeat(900_000);
            assert!(!append(&large) && hosted.reader().has_failed());
        }
    }
    let change = PartitionChangeRecord {
        topic_id,
        partition_id,
        adding_replicas: Some(adding.to_vec()),
        removing_replicas: Some(removing.to_vec()),
        ..Default::default()
    };
    publish(&[change.into()]);
    // The first heartbeat requests the scans.
    manager.awaited_logs();
    manager.due_scans().into_iter().for_each(|key| manager.note_scan(key));
    manager.awaited_logs().into_values().next()
}

#[test]
fn only_a_damaged_leader_holds_back_the_removal_of_another_replica() {
    assert_eq!(CONDITIONS.map(|it| reported(&[], &[OTHER], it)), REPORTS);
}

#[test]
fn only_a_damaged_leader_holds_back_a_cancellation() {
    assert_eq!(CONDITIONS.map(|it| reported(&[OTHER], &[NODE], it)), REPORTS);
}
