//! Removing a tombstone or a transaction marker never brings a record back.

use std::sync::Arc;

use crate::support::keyed::*;
use crate::support::*;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::Batch;
use milena_protocol::record::compression::Compression;
use milena_protocol::record::control::ControlType;
use milena_storage::{CompactionBudget, CompactionStats, Log, LogConfig, LogDirectory, RealDisk};

const ZSTD: Writer = Writer { compression: Compression::Zstd, ..NO_PRODUCER };
const ALL_REPLICATED: Offset = Offset(i64::MAX);

struct Fixture {
    log: Log,
    directory: LogDirectory,
    root: tempfile::TempDir,
    budget: CompactionBudget,
}

impl Fixture {
    fn new() -> Self {
        Self::open(tempfile::tempdir().unwrap())
    }

    fn open(root: tempfile::TempDir) -> Self {
        let directory = open_directory(root.path(), Arc::new(RealDisk));
        let config = LogConfig { segment_bytes: 1 << 20, delete_retention_ms: 0, ..compacted() };
        let log = open_log(&directory, config);
        Self { log, directory, root, budget: CompactionBudget::default() }
    }

    fn close(self) -> tempfile::TempDir {
        self.directory.maintain().unwrap();
        self.root
    }

    fn pass(&mut self, replicated_end: Offset) -> CompactionStats {
        write(&mut self.log, NO_PRODUCER, &[pair("filler", Some("x"))]);
        self.log.roll(NOW).unwrap();
        self.directory.maintain().unwrap();
        let compaction = self.log.compaction().with_replicated_end(replicated_end);
        compaction.compact(&self.budget, Timestamp(NOW.0 + 1), &mut |_| true).unwrap().unwrap()
    }

    /// The value sizes of a key's committed records; `None` for a tombstone.
    fn history(&self, key: &str) -> Vec<Option<usize>> {
        let records = consume(&self.log, Offset(0), 1 << 20, true).into_iter();
        let of_key = records.filter(|record| record.pair.0 == key.as_bytes());
        of_key.map(|record| record.pair.1.map(|value| value.len())).collect()
    }

    fn marker_count(&self) -> usize {
        let is_marker = |bytes: &&Vec<u8>| {
            let batch = Batch::parse(bytes).unwrap().0;
            batch.attributes().is_control() && batch.record_count() > 0
        };
        batches(&self.log).iter().filter(is_marker).count()
    }
}

#[test]
fn a_batch_above_the_decompression_limit_is_compacted() {
    let mut world = Fixture::new();
    let value = "v".repeat(1 << 20);
    let pairs: Vec<Pair> = (0..34).map(|key| pair(&format!("k{key}"), Some(&value))).collect();
    write(&mut world.log, NO_PRODUCER, &[pair("k9", Some("older"))]);
    write(&mut world.log, ZSTD, &pairs);
    let mut expected = consume(&world.log, Offset(1), 1 << 20, true);
    expected.remove(7);
    write(&mut world.log, NO_PRODUCER, &[pair("k7", None)]);
    world.pass(ALL_REPLICATED);
    world.pass(ALL_REPLICATED);
    let mut found = consume(&world.log, Offset(0), 1 << 20, true);
    assert_eq!(found.pop().unwrap().pair.0, b"filler");
    assert_eq!(found.len(), expected.len());
    assert!(found == expected, "the other records keep their offsets, timestamps and values");
}

#[test]
fn a_batch_that_is_kept_whole_holds_back_later_tombstones() {
    let mut world = Fixture::new();
    write(&mut world.log, NO_PRODUCER, &[pair("earlier", None)]);
    write(&mut world.log, ZSTD, &[pair("huge", Some(&"v".repeat(33 << 20))), pair("k", Some("v"))]);
    write(&mut world.log, NO_PRODUCER, &[pair("k", None)]);
    world.pass(ALL_REPLICATED);
    assert_eq!(world.pass(ALL_REPLICATED).retained_expired, 1);
    assert_eq!(world.history("k"), [Some(1), None]);
    assert_eq!(world.history("earlier"), []);
}

#[test]
fn a_cleaner_checkpoint_that_skips_a_tombstone_brings_nothing_back() {
    let mut world = Fixture::new();
    write(&mut world.log, NO_PRODUCER, &[pair("k", Some("v"))]);
    write(&mut world.log, NO_PRODUCER, &[pair("k", None)]);
    world.log.roll(NOW).unwrap();
    let root = world.close();
    std::fs::write(root.path().join("cleaner-offset-checkpoint"), "0\n1\norders 0 2\n").unwrap();
    let mut world = Fixture::open(root);
    world.pass(ALL_REPLICATED);
    assert_eq!(world.history("k"), [Some(1), None]);
    world.pass(ALL_REPLICATED);
    assert_eq!(world.history("k"), []);
}

#[test]
fn expired_tombstones_that_do_not_fit_into_the_map_go_in_later_passes() {
    let mut world = Fixture::new();
    let tombstones: Vec<Pair> = (0..12).map(|key| pair(&format!("k{key}"), None)).collect();
    write(&mut world.log, NO_PRODUCER, &tombstones);
    world.pass(ALL_REPLICATED);
    world.budget.dedupe_buffer_bytes = 24 * 10;
    let retained = [(); 3].map(|()| world.pass(ALL_REPLICATED).retained_expired);
    assert_eq!(retained, [8, 4, 0]);
}

#[test]
fn tombstones_and_markers_stay_until_they_are_replicated() {
    let mut world = Fixture::new();
    let writer =
        Writer { producer: 5, epoch: 0, sequence: 0, is_transactional: true, ..NO_PRODUCER };
    write(&mut world.log, NO_PRODUCER, &[pair("k", Some("v"))]);
    write(&mut world.log, writer, &[pair("aborted", Some("v"))]);
    let follower_end = world.log.log_end_offset();
    write(&mut world.log, NO_PRODUCER, &[pair("k", None)]);
    end(&mut world.log, 5, 1, ControlType::Abort);
    let retained = [(); 3].map(|()| world.pass(follower_end).retained_expired);
    assert_eq!(retained, [0, 1, 2]);
    assert_eq!((world.history("k"), world.marker_count()), (vec![None], 1));
    assert_eq!(world.pass(ALL_REPLICATED).retained_expired, 0);
    assert_eq!((world.history("k"), world.marker_count()), (vec![], 0));
}
