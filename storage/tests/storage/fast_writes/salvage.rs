//! Records in the write buffer or the sync journal whose log has lost the ones before them.

use std::fs;
use std::sync::Arc;

use milena_protocol::ids::Offset;
use milena_storage::LogConfig;
use milena_storage::disk::FaultDisk;

use super::fixture::{FIRST_SEGMENT, Holder, crash_with, edit};
use crate::support::{NOW, PARTITION, TOPIC, TOPIC_ID, open_directory, open_log, read_all};

#[test]
fn the_newest_records_keep_their_offsets_although_the_segment_is_lost() {
    for (holder, is_deleted) in
        [(Holder::Buffer, true), (Holder::Buffer, false), (Holder::Journal, true)]
    {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let expected = crash_with(holder, root.path(), &disk);
        match is_deleted {
            true => fs::remove_dir_all(root.path().join("orders-0")).unwrap(),
            false => edit(root.path(), FIRST_SEGMENT, |it| it.truncate(5000)),
        }
        let directory = open_directory(root.path(), Arc::new(disk));
        directory.replace_missing_log(TOPIC, TOPIC_ID, PARTITION).unwrap();
        let mut log = open_log(&directory, LogConfig::default());

        let [batches] = &log.find_salvage()[..] else { panic!("{holder:?}: no single run") };
        assert!(batches.offsets.start > log.log_end_offset(), "{holder:?}: nothing is lost");
        log.append_salvaged(batches, NOW).unwrap();
        let found = read_all(&log, 1 << 20);
        assert!(found.iter().all(|(at, value)| expected[at.0 as usize] == *value), "{holder:?}");
        assert_eq!(found.last().unwrap().0, Offset(expected.len() as i64 - 1), "{holder:?}");
    }
}
