//! When the save thread writes the files that shorten recovery.

use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{
    LeaderEpoch, NodeId, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp, Uuid,
};
use milena_protocol::record::{BatchBuilder, BatchOptions};

use super::{DirectoryOptions, LogDirectory};
use crate::config::LogConfig;
use crate::disk::RealDisk;
use crate::error::AppendError;
use crate::log::admission::AppendOrigin;
use crate::log::writer::{AppendContext, AppendInfo, Log};

mod background;
mod cold_reads;
mod parking;

fn open(root: &Path) -> (LogDirectory, [Log; 2]) {
    let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
    let directory = LogDirectory::open(root, options, Arc::new(RealDisk)).unwrap();
    let logs = [0, 1].map(PartitionIndex).map(|index| {
        directory.open_log("t", Uuid::from_u128(9 << 64), index, LogConfig::default()).unwrap()
    });
    (directory, logs)
}

/// Appends a megabyte from an idempotent producer.
fn append(log: &mut Log, sequence: i32) -> Result<AppendInfo, AppendError> {
    append_bytes(log, sequence, 1_000_000)
}

fn append_bytes(log: &mut Log, sequence: i32, bytes: usize) -> Result<AppendInfo, AppendError> {
    let mut batch = BatchBuilder::new(BatchOptions {
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(sequence),
        ..BatchOptions::default()
    });
    batch.append(Timestamp(1), None, Some(&vec![7; bytes]), &[]);
    let (leader_epoch, now) = (LeaderEpoch(0), Timestamp(1));
    let context = AppendContext { leader_epoch, now, origin: AppendOrigin::Client };
    log.append_as_leader(&batch.build().unwrap(), context)
}

fn count_files(root: &Path, extension: &str) -> usize {
    let paths = std::fs::read_dir(root.join("t-0")).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension() == Some(extension.as_ref())).count()
}

#[test]
fn a_tick_saves_logs_only_when_they_have_much_to_recover_together() {
    let root = tempfile::tempdir().unwrap();
    let (directory, mut logs) = open(root.path());
    for sequence in 0..17 {
        assert_eq!(count_files(root.path(), "producers"), 0, "saved after {sequence} batches");
        logs.iter_mut().for_each(|log| assert!(append(log, sequence).is_ok()));
        directory.registry.save(&[]).unwrap();
    }
    assert_eq!(count_files(root.path(), "producers"), 1);
    assert_eq!(count_files(root.path(), "snapshot"), 0);
}

#[test]
fn a_producer_is_recovered_without_the_files_of_a_tick() {
    let root = tempfile::tempdir().unwrap();
    let (directory, mut logs) = open(root.path());
    for sequence in 0..17 {
        logs.iter_mut().for_each(|log| assert!(append(log, sequence).is_ok()));
    }
    directory.registry.save(&[]).unwrap();
    drop((logs, directory));
    std::fs::remove_file(root.path().join("t-0/00000000000000000017.producers")).unwrap();
    let (_directory, [mut log, _]) = open(root.path());
    assert!(append(&mut log, 16).unwrap().duplicate);
}

/// The descriptor would keep the space of the deleted segment.
#[test]
fn a_sync_that_runs_during_a_deletion_leaves_no_file_open() {
    let root = tempfile::tempdir().unwrap();
    let (_directory, [mut log, _]) = open(root.path());
    append(&mut log, 0).unwrap();
    let (state, environment) = (&log.state, &log.state.environment);
    state.set_deleted();
    let before = environment.descriptors.count();
    state.active().file(environment).unwrap();
    assert_eq!(environment.descriptors.count(), before);
}

/// A share partition that no consumer reads keeps its handle for long.
#[test]
fn a_handle_of_a_deleted_log_keeps_no_segment_mapped() {
    let root = tempfile::tempdir().unwrap();
    let (directory, [mut log, _]) = open(root.path());
    append(&mut log, 0).unwrap();
    let map = Arc::downgrade(&log.state.active().current_map().unwrap());
    directory.delete_log("t", PartitionIndex(0)).unwrap();
    assert_eq!(map.strong_count(), 0);
}
