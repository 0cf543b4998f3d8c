//! Tests of late readers and idle logs, which need to skip the directory's waiting times.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::record::{BatchBuilder, BatchOptions};
use rustix::fs::FallocateFlags;

use crate::config::LogConfig;
use crate::directory::{DirectoryOptions, LogDirectory};
use crate::disk::FaultDisk;
use crate::error::ReadError;
use crate::log::admission::AppendOrigin;
use crate::log::reader::ReadLimit;
use crate::log::writer::{AppendContext, Log};
use crate::segment::SegmentFileKind;

const VALUE_BYTES: usize = 512 << 10;

struct Fixture {
    log: Log,
    directory: LogDirectory,
    disk: FaultDisk,
    _root: tempfile::TempDir,
}

impl Fixture {
    /// A parked log with one record in each batch.
    fn parked(batches: usize) -> Self {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        let directory = LogDirectory::open(root.path(), options, Arc::new(disk.clone())).unwrap();
        let (id, index) = (Uuid::from_u128(9 << 64), PartitionIndex(0));
        let log = directory.open_log("orders", id, index, LogConfig::default()).unwrap();
        let mut fixture = Self { log, directory, disk, _root: root };
        (0..batches).for_each(|_| fixture.append(VALUE_BYTES));
        fixture.directory.maintain().unwrap();
        assert!(fixture.log.state.shrink_if_idle(0).unwrap());
        fixture
    }

    fn append(&mut self, bytes: usize) {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(Timestamp(1), None, Some(&vec![7; bytes]), &[]);
        let (leader_epoch, origin) = (LeaderEpoch(0), AppendOrigin::Coordinator);
        let context = AppendContext { leader_epoch, now: Timestamp(1), origin };
        self.log.append_as_leader(&batch.build().unwrap(), context).unwrap();
    }

    fn limit(&self) -> ReadLimit {
        ReadLimit::new(self.log.log_end_offset(), 1)
    }

    fn read(&self, offset: i64) -> Result<(), ReadError> {
        self.log.reader().read_blocking(Offset(offset), self.limit()).map(drop)
    }

    /// Whether a thread that must not block gets the batch.
    fn is_ready(&self, offset: i64) -> bool {
        let (reader, from) = (self.log.reader(), Offset(offset));
        !reader.may_block(from, self.limit())
            && reader.read_in_memory(from, self.limit()).unwrap().is_some()
    }

    fn file(&self) -> File {
        let path = self.log.state.active().path(SegmentFileKind::Log);
        File::options().write(true).open(path).unwrap()
    }

    fn spare_bytes(&self) -> u64 {
        self.file().metadata().unwrap().len() - self.log.state.active().size()
    }

    /// Evicts a page in the middle of a batch, which the disk then returns as zeros.
    fn evict_and_damage(&self, offset: i64) {
        let position = offset as u64 * VALUE_BYTES as u64 + (256 << 10);
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        rustix::fs::fallocate(self.file(), flags, position, 64 << 10).unwrap();
        // A huge page that could not be split is only zeroed in part.
        self.log.state.active().current_map().iter().for_each(|map| map.unmap_pages());
        self.file().sync_all().unwrap();
        rustix::fs::fadvise(self.file(), 0, None, rustix::fs::Advice::DontNeed).unwrap();
    }
}

#[test]
fn batches_ahead_of_a_sequential_reader_are_verified_in_the_background() {
    let fixture = Fixture::parked(12);
    fixture.read(0).unwrap();
    fixture.directory.maintain().unwrap();
    assert!(!fixture.is_ready(1), "one read is not sequential");
    fixture.read(1).unwrap();
    fixture.directory.maintain().unwrap();
    assert!(fixture.is_ready(2) && fixture.is_ready(3));
    assert!(!fixture.is_ready(11));
}

#[test]
fn damage_ahead_of_a_reader_is_not_served() {
    let fixture = Fixture::parked(8);
    fixture.evict_and_damage(3);
    for offset in 0..3 {
        fixture.read(offset).unwrap();
        fixture.directory.maintain().unwrap();
    }
    assert!(!fixture.is_ready(3));
    assert!(matches!(fixture.read(3), Err(ReadError::Corrupt { .. })));
}

#[test]
fn cached_batches_stay_verified_while_their_segment_is_unmapped() {
    let fixture = Fixture::parked(8);
    (0..8).for_each(|offset| fixture.read(offset).unwrap());
    assert!(fixture.log.state.release_if_idle(0).unwrap());
    fixture.read(0).unwrap();
    assert!(fixture.is_ready(6));
}

#[test]
fn evicted_batches_are_verified_again() {
    for way in ["read", "read nearby", "unmapped", "appended", "renewed"] {
        let mut fixture = Fixture::parked(8);
        let (state, active) = (Arc::clone(&fixture.log.state), fixture.log.state.active());
        (0..8).for_each(|offset| fixture.read(offset).unwrap());
        fixture.evict_and_damage(3);
        match way {
            "read" => assert!(!fixture.is_ready(3)),
            "read nearby" => fixture.read(1).unwrap(),
            "unmapped" => {
                assert!(state.release_if_idle(0).unwrap());
                active.map(&state.environment).unwrap();
            }
            "appended" => fixture.append(100),
            _ => assert!(!active.renew_verified(state.environment.seconds() + 5)),
        }
        if way != "read" {
            // Whatever reloads the page later, the eviction has been noticed.
            std::fs::read(active.path(SegmentFileKind::Log)).unwrap();
        }
        assert!(matches!(fixture.read(3), Err(ReadError::Corrupt { .. })), "{way}");
    }
}

#[test]
fn an_evicted_last_page_is_noticed_when_its_segment_is_mapped_again() {
    let fixture = Fixture::parked(8);
    (0..8).for_each(|offset| fixture.read(offset).unwrap());
    assert!(fixture.log.state.release_if_idle(0).unwrap());
    let last_page = 8 * VALUE_BYTES;
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    rustix::fs::fallocate(fixture.file(), flags, last_page as u64, 64 << 10).unwrap();
    // Leaves exactly the other pages in the page cache.
    let file = File::open(fixture.log.state.active().path(SegmentFileKind::Log)).unwrap();
    file.sync_all().unwrap();
    for advice in [rustix::fs::Advice::DontNeed, rustix::fs::Advice::Random] {
        rustix::fs::fadvise(&file, 0, None, advice).unwrap();
    }
    file.read_exact_at(&mut vec![0; last_page], 0).unwrap();
    assert!(matches!(fixture.read(7), Err(ReadError::Corrupt { .. })));
}

#[test]
fn an_evicted_last_page_is_noticed_before_the_check_for_truncation_reloads_it() {
    let fixture = Fixture::parked(8);
    let (state, active) = (&fixture.log.state, fixture.log.state.active());
    (0..8).for_each(|offset| fixture.read(offset).unwrap());
    assert!(state.release_if_idle(0).unwrap());
    // The pages of a new map can be evicted, because nothing has touched them.
    let map = active.map(&state.environment).unwrap().unwrap();
    let last_page = 8 * VALUE_BYTES;
    fixture.file().write_all_at(&[8], last_page as u64).unwrap();
    // Leaves exactly the other pages in the page cache.
    let file = File::open(active.path(SegmentFileKind::Log)).unwrap();
    file.sync_all().unwrap();
    for advice in [rustix::fs::Advice::DontNeed, rustix::fs::Advice::Random] {
        rustix::fs::fadvise(&file, 0, None, advice).unwrap();
    }
    file.read_exact_at(&mut vec![0; last_page], 0).unwrap();
    // tmpfs evicts nothing.
    let is_evicted = !map.is_cached(last_page..last_page + 1);
    assert_eq!(matches!(fixture.read(7), Err(ReadError::Corrupt { .. })), is_evicted);
}

#[test]
fn the_newest_batch_of_a_released_log_is_verified_after_its_next_append() {
    let mut fixture = Fixture::parked(1);
    fixture.append(VALUE_BYTES);
    fixture.log.state.flush(Offset(2)).unwrap();
    assert!(fixture.log.state.release_if_idle(0).unwrap());
    fixture.evict_and_damage(1);
    fixture.append(100);
    assert!(matches!(fixture.read(1), Err(ReadError::Corrupt { .. })));
}

#[test]
fn a_parked_log_keeps_its_map_and_is_synced_after_its_next_append() {
    let mut fixture = Fixture::parked(1);
    let map = fixture.log.state.active().current_map().unwrap();
    assert!(fixture.directory.environment().maintenance.active_logs().is_empty());
    fixture.disk.limit_space(Some(0));
    fixture.append(100);
    fixture.disk.limit_space(None);
    assert!(Arc::ptr_eq(&map, &fixture.log.state.active().current_map().unwrap()));
    fixture.directory.maintain().unwrap();
    assert_eq!(fixture.log.flushed_offset(), Offset(2));
}

#[test]
fn a_parked_log_gives_its_space_back_at_a_stop() {
    let fixture = Fixture::parked(1);
    assert!(fixture.spare_bytes() > 0);
    fixture.directory.stop().unwrap();
    assert_eq!(fixture.spare_bytes(), 0);
}

#[test]
fn a_parked_log_gives_its_space_back_when_the_disk_fills() {
    let fixture = Fixture::parked(1);
    fixture.directory.maintain().unwrap();
    assert!(fixture.spare_bytes() > 0);
    fixture.disk.limit_space(Some(1 << 20));
    fixture.directory.maintain().unwrap();
    assert_eq!(fixture.spare_bytes(), 0);
    assert!(fixture.directory.environment().maintenance.parked_logs().is_empty());
}
