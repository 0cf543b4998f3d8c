//! Replicas and the directories of one broker.

use std::path::Path;
use std::sync::Arc;

use milena_cluster::configs::StaticValues;
use milena_cluster::controller::Controller;
use milena_cluster::metadata::delta::MetadataChanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::PartitionIndex;
use milena_protocol::metadata_record::{
    MetadataRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};
use milena_replication::replicas::ReplicaManager;
use milena_storage::{DirectoryOptions, LogDirectory, RealDisk, RecordValidation};

use super::*;

pub(super) const NODE: NodeId = NodeId(1);

pub(super) fn manager(root: &Path) -> Arc<ReplicaManager> {
    let open = |name: &str| {
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NODE) };
        Arc::new(LogDirectory::open(&root.join(name), options, Arc::new(RealDisk)).unwrap())
    };
    let directories = vec![open("a"), open("b"), open("c")];
    ReplicaManager::new(NODE, StaticValues::default(), RecordValidation::Records, directories)
        .into()
}

/// Metadata in which these nodes have a replica of the topic.
fn image(replicas: &[i32], directory: Uuid) -> Arc<MetadataImage> {
    let mut controller = Controller::new(NODE, StaticValues::default(), MetadataImage::default());
    let replicas: Vec<NodeId> = replicas.iter().copied().map(NodeId).collect();
    let partition = PartitionRecord {
        partition_id: PARTITION,
        topic_id: TOPIC_ID,
        directories: vec![directory; replicas.len()],
        isr: replicas.clone(),
        leader: replicas[0],
        replicas,
        ..Default::default()
    };
    let records: [MetadataRecord; 2] =
        [TopicRecord { name: TOPIC.into(), topic_id: TOPIC_ID }.into(), partition.into()];
    controller.replay(Offset(1), LeaderEpoch(1), &records).unwrap();
    Arc::new(controller.image().clone())
}

pub(super) fn apply(manager: &Arc<ReplicaManager>, image: &Arc<MetadataImage>) {
    manager.apply(image, &MetadataChanges::between(&manager.image(), image));
}

/// A directory requested before a reassignment is honoured, even after a restart.
#[test]
fn a_replica_is_made_in_the_directory_that_was_requested_for_it() {
    let root = tempfile::tempdir().unwrap();
    let place = |name: &str| root.path().join(name).display().to_string();
    let ask = |manager: &ReplicaManager, path: &str| manager.move_replica(TOPIC, PARTITION, path);
    let first = manager(root.path());
    let named = first.directories()[1].id();
    assert_eq!(ask(&first, &place("c")), Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    apply(&first, &image(&[2], Uuid::UNASSIGNED_DIRECTORY));
    assert_eq!(ask(&first, &place("nowhere")), Err(ErrorCode::LOG_DIR_NOT_FOUND));
    assert_eq!(ask(&first, &place("c")), Err(ErrorCode::REPLICA_NOT_AVAILABLE));
    drop(first);

    let second = manager(root.path());
    apply(&second, &image(&[2, 1], named));
    let hosted = second.hosting(&TOPIC_ID, PARTITION).unwrap();
    assert_eq!(hosted.directory_id(), second.directories()[2].id());
    assert!(root.path().join("c").join(format!("{TOPIC}-{PARTITION}")).exists());
    assert_eq!(ask(&second, &place("c")), Ok(()), "it is there");
    assert!(second.moves().all().is_empty());
}

#[test]
fn a_directory_can_be_requested_before_the_topic_exists() {
    let root = tempfile::tempdir().unwrap();
    let manager = manager(root.path());
    let path = root.path().join("c").display().to_string();
    let result = manager.move_replica(TOPIC, PARTITION, &path);
    assert_eq!(result, Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    apply(&manager, &image(&[1], Uuid::UNASSIGNED_DIRECTORY));
    let hosted = manager.hosting(&TOPIC_ID, PARTITION).unwrap();
    assert_eq!(hosted.directory_id(), manager.directories()[2].id());
}

#[test]
fn a_follower_compares_the_leader_epoch_first() {
    let root = tempfile::tempdir().unwrap();
    let manager = manager(root.path());
    apply(&manager, &image(&[2, 1], Uuid::UNASSIGNED_DIRECTORY));
    let error = |epoch| manager.leading_in_epoch(&TOPIC_ID, PARTITION, epoch).err();
    assert_eq!(error(LeaderEpoch(9)), Some(ErrorCode::UNKNOWN_LEADER_EPOCH));
    assert_eq!(error(LeaderEpoch::NONE), Some(ErrorCode::NOT_LEADER_OR_FOLLOWER));
}

/// A log that an operator has moved by hand keeps its records.
#[test]
fn a_log_is_opened_where_it_lies() {
    let root = tempfile::tempdir().unwrap();
    let name = format!("{TOPIC}-{PARTITION}");
    let first = manager(root.path());
    let [a, b, _] = [0, 1, 2].map(|index| first.directories()[index].id());
    apply(&first, &image(&[1], a));
    drop(first);
    std::fs::rename(root.path().join("a").join(&name), root.path().join("b").join(&name)).unwrap();
    let second = manager(root.path());
    apply(&second, &image(&[1], a));
    assert_eq!(second.hosting(&TOPIC_ID, PARTITION).unwrap().directory_id(), b);
    assert!(!root.path().join("a").join(&name).exists());
}

/// New partitions must not go to a disk that an operator is decommissioning.
#[test]
fn new_logs_go_to_the_directory_with_the_fewest_that_is_not_cordoned() {
    let root = tempfile::tempdir().unwrap();
    let manager = manager(root.path());
    let [a, b, c] = [0, 1, 2].map(|index| manager.directories()[index].id());
    let mut controller = Controller::new(NODE, StaticValues::default(), MetadataImage::default());
    let registration = RegisterBrokerRecord {
        broker_id: NODE,
        log_dirs: vec![a, b, c],
        cordoned_log_dirs: Some(vec![a]),
        ..Default::default()
    };
    let partition = |index| PartitionRecord {
        partition_id: PartitionIndex(index),
        topic_id: TOPIC_ID,
        directories: vec![Uuid::UNASSIGNED_DIRECTORY],
        isr: vec![NODE],
        leader: NODE,
        replicas: vec![NODE],
        ..Default::default()
    };
    let mut records: Vec<MetadataRecord> =
        vec![registration.into(), TopicRecord { name: TOPIC.into(), topic_id: TOPIC_ID }.into()];
    records.extend((0..4).map(|index| partition(index).into()));
    controller.replay(Offset(1), LeaderEpoch(1), &records).unwrap();
    apply(&manager, &Arc::new(controller.image().clone()));
    let place = |index| manager.hosting(&TOPIC_ID, PartitionIndex(index)).unwrap().directory_id();
    assert_eq!([0, 1, 2, 3].map(place), [b, c, b, c]);
}
