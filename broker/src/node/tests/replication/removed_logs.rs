//! Logs that are created and deleted after the metadata change that asks for it.

use std::path::Path;
use std::sync::Arc;

use milena_cluster::configs::StaticValues;
use milena_cluster::controller::Controller;
use milena_cluster::metadata::delta::MetadataChanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::PartitionIndex;
use milena_protocol::metadata_record::{MetadataRecord, PartitionRecord, TopicRecord};
use milena_replication::replicas::ReplicaManager;
use milena_storage::{DirectoryOptions, LogDirectory, RealDisk, RecordValidation};

use super::*;

const NODE: NodeId = NodeId(1);
const NEXT_TOPIC_ID: Uuid = Uuid::from_u128(77 << 64);

fn start(root: &Path, image: &Arc<MetadataImage>) -> Arc<ReplicaManager> {
    let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NODE) };
    let all = vec![Arc::new(LogDirectory::open(root, options, Arc::new(RealDisk)).unwrap())];
    let manager =
        ReplicaManager::new(NODE, StaticValues::default(), RecordValidation::Records, all);
    manager.begin(image, &MetadataChanges::between(&MetadataImage::default(), image));
    manager.quarantine_stray_logs();
    Arc::new(manager)
}

/// Metadata with one topic, whose partitions all have their only replica on `node`.
fn image(topic_id: Uuid, partitions: i32, node: NodeId) -> Arc<MetadataImage> {
    let mut controller = Controller::new(NODE, StaticValues::default(), MetadataImage::default());
    let partition = |index| PartitionRecord {
        partition_id: PartitionIndex(index),
        topic_id,
        directories: vec![Uuid::UNASSIGNED_DIRECTORY],
        isr: vec![node],
        leader: node,
        replicas: vec![node],
        ..Default::default()
    };
    let mut records: Vec<MetadataRecord> =
        vec![TopicRecord { name: TOPIC.into(), topic_id }.into()];
    records.extend((0..partitions).map(|index| partition(index).into()));
    controller.replay(Offset(1), LeaderEpoch(1), &records).unwrap();
    Arc::new(controller.image().clone())
}

fn apply(manager: &Arc<ReplicaManager>, image: &Arc<MetadataImage>) {
    manager.apply(image, &MetadataChanges::between(&manager.image(), image));
}

/// Creates the topic after the start, because a log that is missing at the start reports a loss.
fn start_with_new_topic(root: &Path) -> Arc<ReplicaManager> {
    let manager = start(root, &Arc::default());
    apply(&manager, &image(TOPIC_ID, 2, NODE));
    manager
}

fn count_names_ending(root: &Path, ending: &str) -> usize {
    let names = std::fs::read_dir(root).unwrap().map(|entry| entry.unwrap().file_name());
    names.filter(|name| name.to_string_lossy().ends_with(ending)).count()
}

#[test]
fn a_removed_partition_leaves_service_before_its_log_is_deleted() {
    for next in [Arc::default(), image(TOPIC_ID, 2, NodeId(2))] {
        let root = tempfile::tempdir().unwrap();
        let manager = start_with_new_topic(root.path());
        let hosted = manager.hosting(&TOPIC_ID, PARTITION).unwrap();
        apply(&manager, &next);
        assert!(hosted.is_retired() && manager.count() == 0 && manager.assigned_count() == 0);
        assert_eq!(count_names_ending(root.path(), "-delete"), 0);
        while manager.delete_next(0) {}
        assert_eq!(count_names_ending(root.path(), "-delete"), 2);
        assert!(!root.path().join("removed-logs").exists());
    }
}

#[test]
fn a_log_that_takes_the_name_of_a_removed_one_is_not_deleted_in_its_place() {
    for topic_id in [TOPIC_ID, NEXT_TOPIC_ID] {
        let root = tempfile::tempdir().unwrap();
        let manager = start_with_new_topic(root.path());
        apply(&manager, &image(TOPIC_ID, 2, NodeId(2)));
        apply(&manager, &image(topic_id, 1, NODE));
        while manager.delete_next(0) {}
        assert!(manager.hosting(&topic_id, PartitionIndex(0)).is_ok());
        let logs = manager.directories()[0].partitions();
        assert_eq!(logs.iter().map(|log| log.topic_id).collect::<Vec<_>>(), [Some(topic_id)]);
        assert_eq!(["-delete", "-stray"].map(|it| count_names_ending(root.path(), it)), [2, 0]);
    }
}

#[test]
fn a_start_deletes_the_logs_that_were_waiting_if_it_has_a_valid_list() {
    for (is_damaged, expected) in [(false, [2, 0]), (true, [0, 2])] {
        let root = tempfile::tempdir().unwrap();
        apply(&start(root.path(), &image(TOPIC_ID, 2, NODE)), &Arc::default());
        if is_damaged {
            std::fs::write(root.path().join("removed-logs"), format!("{TOPIC_ID} 0\n")).unwrap();
        }
        let _manager = start(root.path(), &image(NEXT_TOPIC_ID, 1, NODE));
        assert_eq!(["-delete", "-stray"].map(|it| count_names_ending(root.path(), it)), expected);
        assert!(!root.path().join("removed-logs").exists());
    }
}

#[test]
fn the_last_logs_of_a_large_topic_are_created_later_and_count_as_complete() {
    const PARTITIONS: i32 = 1_030;
    let root = tempfile::tempdir().unwrap();
    let manager = start(root.path(), &Arc::default());
    manager.share_descriptors(256);
    apply(&manager, &image(TOPIC_ID, PARTITIONS, NODE));
    assert_eq!((manager.waiting_count(), manager.assigned_count()), (6, 1_030));
    manager.open_next(0);
    let last = manager.leading(&TOPIC_ID, PartitionIndex(PARTITIONS - 1)).unwrap();
    assert!(last.completeness().incomplete().is_none() && manager.waiting_count() == 0);
}
