//! Tests on systems that lack some system calls: nothing is lost or reported as damaged.

#[path = "support/refusal.rs"]
mod refusal;
mod support;

use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{Offset, PartitionIndex};
use milena_storage::{CompactionBudget, LogConfig, LogDirectory, ReadLimit, RealDisk};
use refusal::{optional_calls, rejected};
use support::keyed::*;
use support::*;

/// More logs than are synced one by one.
const LOGS: i32 = 40;

fn open_logs(directory: &LogDirectory) -> Vec<milena_storage::Log> {
    let config = LogConfig { segment_bytes: 64 << 10, ..LogConfig::default() };
    let open = |partition| {
        let partition = PartitionIndex(partition);
        directory.open_log("plain", TOPIC_ID, partition, config.clone()).unwrap()
    };
    (0..LOGS).map(open).collect()
}

/// Writes, syncs, compacts, restarts and reads.
fn use_everything(root: &Path) {
    let (directory, mut table) = start_log(root, RealDisk, compacted());
    for round in 0..40 {
        let value = format!("{round:0200}");
        write(&mut table, NO_PRODUCER, &[pair("a", Some(&value)), pair("b", Some(&value))]);
    }
    table.roll(NOW).unwrap();
    let mut logs = open_logs(&directory);
    for log in &mut logs {
        append(log, &[vec![1; 100]]).unwrap();
        append(log, &[vec![2; 20_000]]).unwrap();
    }
    for _ in 0..10 {
        append(&mut logs[0], &[vec![3; 20_000]]).unwrap();
    }
    directory.maintain().unwrap();
    assert!(logs.iter().all(|log| log.flushed_offset() == log.log_end_offset()));
    let compaction = table.compaction();
    let done = compaction.compact(&CompactionBudget::default(), NOW, &mut |_| true).unwrap();
    assert!(done.is_some_and(|done| done.after_bytes < done.before_bytes / 10));
    let expected = (read_all(&table, 700), read_all(&logs[0], 50_000));
    assert_eq!((expected.0.len(), expected.1.len()), (2, 12));
    assert!(!directory.is_offline());
    drop((table, logs, directory));

    let directory = open_directory(root, Arc::new(RealDisk));
    let (table, mut logs) = (open_log(&directory, compacted()), open_logs(&directory));
    let reader = logs[0].reader();
    let (mut at, end) = (Offset(0), reader.offsets().log_end_offset);
    while at < end {
        // As a fetch does it.
        let limit = ReadLimit::new(end, 50_000);
        let slice = match reader.may_block(at, limit) {
            true => reader.read_blocking(at, limit).unwrap(),
            false => reader.read_in_memory(at, limit).unwrap().unwrap(),
        };
        let batches = milena_protocol::record::run::Batches::new(&slice.records);
        at = batches.last().unwrap().next_offset();
    }
    assert_eq!((read_all(&table, 700), read_all(&logs[0], 50_000)), expected);
    append(&mut logs[0], &[vec![4; 100]]).unwrap();
    logs[0].truncate_to(Offset(3), NOW).unwrap();
    assert_eq!(read_all(&logs[0], 50_000), expected.1[..3]);
    directory.delete_log("plain", PartitionIndex(0)).unwrap();
    directory.maintain().unwrap();
    assert!(!directory.is_offline());
}

/// On an old kernel, a network file system or in a sandbox, fetches must not report corruption and
/// appends must not take the directory offline.
#[test]
fn an_unsupported_syscall_is_not_damage() {
    for (name, rejections) in optional_calls() {
        println!("without {name}");
        let root = tempfile::tempdir().unwrap();
        rejected(&rejections, || use_everything(root.path()));
    }
}
