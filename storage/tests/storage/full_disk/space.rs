//! The state of a data directory's space, and the shares of its reserve.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::record::batch::patch;
use milena_protocol::record::control::ControlType;
use milena_storage::disk::{DirectoryEntry, DiskInodes, DiskSpace, OpenMode};
use milena_storage::{
    AppendContext, AppendError, AppendOrigin, Disk, Log, LogCleanupPolicy, LogConfig, LogDirectory,
    OpenLogError, RealDisk, Shortage, SpaceState, StorageError,
};
use rustix::io::Errno;
use tempfile::TempDir;

use crate::support::*;

const TOTAL_BYTES: u64 = 16 << 20;
const RESERVED_BYTES: u64 = TOTAL_BYTES / 64;
const TOTAL_INODES: u64 = 10_000;
const FULL: AppendError = AppendError::Storage(StorageError::Full);
const METADATA: &str = "__cluster_metadata";

/// A file system of [`TOTAL_BYTES`] that holds one directory.
#[derive(Debug)]
struct SmallDisk {
    inner: RealDisk,
    root: PathBuf,
    /// What other programs use.
    foreign_bytes: AtomicU64,
    /// The part of `foreign_bytes` that is free for privileged users.
    withheld_bytes: AtomicU64,
    foreign_inodes: AtomicU64,
    /// The most that the directory may use, which the file system does not report.
    quota_bytes: AtomicU64,
    rejects_renames: AtomicBool,
}

fn used_bytes(path: &Path) -> u64 {
    let size = |path: &PathBuf| match fs::metadata(path) {
        Ok(file) if file.is_dir() => used_bytes(path),
        file => file.map_or(0, |file| file.len().next_multiple_of(4096)),
    };
    files_ending_in(path, "").iter().map(size).sum()
}

impl SmallDisk {
    fn usable_bytes(&self) -> u64 {
        TOTAL_BYTES.saturating_sub(used_bytes(&self.root) + self.foreign_bytes.load(SeqCst))
    }

    /// Lets another program take all but `bytes`.
    fn leave(&self, bytes: u64) {
        self.foreign_bytes.store(TOTAL_BYTES - used_bytes(&self.root) - bytes, SeqCst);
    }

    fn grow(&self, file: &File, end: u64) -> io::Result<()> {
        let blocks = |bytes: u64| bytes.next_multiple_of(4096);
        match blocks(end).saturating_sub(blocks(file.metadata()?.size())) {
            0 => Ok(()),
            added if added > self.usable_bytes() => Err(Errno::NOSPC.into()),
            added if used_bytes(&self.root) + added > self.quota_bytes.load(SeqCst) => {
                Err(Errno::DQUOT.into())
            }
            _ => Ok(()),
        }
    }
}

impl Disk for SmallDisk {
    delegate! {
        open(path: &Path, mode: OpenMode) -> io::Result<File>;
        set_len(file: &File, len: u64) -> io::Result<()>;
        remove_file(path: &Path) -> io::Result<()>;
        create_directory(path: &Path) -> io::Result<()>;
        remove_directory(path: &Path) -> io::Result<()>;
        list(path: &Path) -> io::Result<Vec<DirectoryEntry>>;
    }

    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
        self.grow(file, position + bytes.len() as u64)?;
        self.inner.write_at(file, bytes, position)
    }
    fn allocate(&self, file: &File, start: u64, end: u64) -> io::Result<()> {
        self.grow(file, end).and_then(|()| self.inner.allocate(file, start, end))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if self.rejects_renames.load(SeqCst) && !to.exists() {
            return Err(Errno::NOSPC.into());
        }
        self.inner.rename(from, to)
    }
    fn sync_data(&self, _: &File) -> io::Result<()> {
        Ok(())
    }
    fn sync_directory(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
    fn sync_all(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
    fn space(&self, _: &Path) -> io::Result<Option<DiskSpace>> {
        let (usable_bytes, withheld_bytes) =
            (self.usable_bytes(), self.withheld_bytes.load(SeqCst));
        Ok(Some(DiskSpace { total_bytes: TOTAL_BYTES, usable_bytes, withheld_bytes }))
    }
    fn inodes(&self, _: &Path) -> io::Result<Option<DiskInodes>> {
        let free = TOTAL_INODES - self.foreign_inodes.load(SeqCst);
        Ok(Some(DiskInodes { total: TOTAL_INODES, free }))
    }
}

struct Fixture {
    directory: LogDirectory,
    disk: Arc<SmallDisk>,
    root: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let disk = Arc::new(SmallDisk {
            inner: RealDisk,
            root: root.path().to_owned(),
            foreign_bytes: AtomicU64::new(0),
            withheld_bytes: AtomicU64::new(0),
            foreign_inodes: AtomicU64::new(0),
            quota_bytes: AtomicU64::new(u64::MAX),
            rejects_renames: AtomicBool::new(false),
        });
        Self { directory: open_directory(root.path(), disk.clone()), disk, root }
    }

    fn restart(self) -> Self {
        let Self { directory, disk, root } = self;
        drop(directory);
        Self { directory: open_directory(root.path(), disk.clone()), disk, root }
    }

    fn try_open(&self, topic: &str, partition: i32) -> Result<Log, OpenLogError> {
        let cleanup =
            LogCleanupPolicy { delete: topic == TOPIC, compact: topic == "__consumer_offsets" };
        let id = match topic {
            METADATA => Uuid::METADATA_TOPIC,
            _ => Uuid::from_u128(u128::from(crc32fast::hash(topic.as_bytes())) << 64),
        };
        let config = LogConfig { cleanup, ..LogConfig::default() };
        self.directory.open_log(topic, id, PartitionIndex(partition), config)
    }

    fn open(&self, topic: &str) -> Log {
        self.try_open(topic, 0).unwrap()
    }

    fn state_with(&self, free_bytes: u64) -> SpaceState {
        self.disk.leave(free_bytes);
        self.directory.measure_space().state
    }
}

fn lead(log: &mut Log, bytes: usize) -> Result<(), AppendError> {
    let origin =
        if log.topic() == TOPIC { AppendOrigin::Client } else { AppendOrigin::Coordinator };
    log.append_as_leader(&batch(&[vec![7; bytes]]), AppendContext { origin, ..context(0) })?;
    log.update_high_watermark(log.log_end_offset());
    Ok(())
}

fn follow(log: &mut Log, bytes: usize) -> Result<(), AppendError> {
    let mut batch = batch(&[vec![7; bytes]]);
    patch::place(&mut batch, log.log_end_offset(), context(0).leader_epoch);
    log.append_as_follower(&batch, NOW).map(drop)
}

/// Appends until the log rejects a batch, and returns the number that it took.
fn fill(
    log: &mut Log,
    append: fn(&mut Log, usize) -> Result<(), AppendError>,
    bytes: usize,
) -> u64 {
    let mut count = 0;
    while append(log, bytes).inspect_err(|error| assert_eq!(*error, FULL)).is_ok() {
        count += 1;
    }
    count
}

#[test]
fn each_state_ends_at_a_higher_level_than_it_begins_at() {
    use SpaceState::{Fine, Full, Low};
    let fixture = Fixture::new();
    let changes = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&changes);
    fixture.directory.on_space_change(move |space| seen.lock().unwrap().push(space.state));
    let states = [11, 9, 11, 13, 0, 11, 13]
        .map(|percent| fixture.state_with(RESERVED_BYTES + TOTAL_BYTES * percent / 100));
    assert_eq!(states, [Fine, Low, Low, Fine, Full, Full, Fine]);
    assert_eq!(*changes.lock().unwrap(), [Low, Fine, Full, Fine]);
}

#[test]
fn space_for_privileged_users_does_not_count_as_used() {
    let fixture = Fixture::new();
    fixture.disk.withheld_bytes.store(TOTAL_BYTES * 3 / 4, SeqCst);
    assert_eq!(fixture.state_with(RESERVED_BYTES + TOTAL_BYTES * 9 / 100), SpaceState::Fine);
}

#[test]
fn a_filling_directory_estimates_the_time_until_it_is_full() {
    let fixture = Fixture::new();
    assert_eq!(fixture.directory.space().time_until_full, None);
    fixture.disk.leave(TOTAL_BYTES / 6);
    let mut measured = (0..600).map(|_| {
        std::thread::park_timeout(Duration::from_millis(50));
        fixture.directory.measure_space()
    });
    let space = measured.find(|space| space.time_until_full.is_some()).unwrap();
    assert!(space.time_until_full < Some(Duration::from_secs(10)), "{space:?}");
    assert_eq!(space.state, SpaceState::Low, "more than a tenth is free, but not for long");
}

#[test]
fn a_directory_without_inodes_is_full() {
    let fixture = Fixture::new();
    let mut log = fixture.open(TOPIC);
    for (free, state) in [(500, SpaceState::Low), (50, SpaceState::Full)] {
        fixture.disk.foreign_inodes.store(TOTAL_INODES - free, SeqCst);
        let space = fixture.directory.measure_space();
        assert_eq!((space.state, space.shortage), (state, Some(Shortage::Inodes)));
    }
    assert_eq!(lead(&mut log, 10), Err(FULL));
    fixture.disk.foreign_inodes.store(0, SeqCst);
    assert_eq!(lead(&mut log, 10), Ok(()));
}

#[test]
fn a_directory_is_full_until_its_quota_is_raised() {
    let fixture = Fixture::new();
    fixture.directory.keep_reserve();
    let (mut log, mut metadata) = (fixture.open(TOPIC), fixture.open(METADATA));
    fixture.disk.quota_bytes.store(2 << 20, SeqCst);
    fill(&mut log, lead, 4000);
    assert_eq!(lead(&mut metadata, 20_000), Ok(()));
    let space = fixture.directory.measure_space();
    assert_eq!((space.state, space.shortage), (SpaceState::Full, Some(Shortage::RejectedWrites)));
    assert_eq!(lead(&mut log, 10), Err(FULL), "what the metadata has freed is not for records");
    fixture.disk.quota_bytes.store(u64::MAX, SeqCst);
    assert_eq!(fixture.directory.measure_space().state, SpaceState::Fine);
    assert_eq!(lead(&mut log, 10), Ok(()));
}

#[test]
fn a_follower_leaves_the_reserve() {
    let fixture = Fixture::new();
    let mut log = fixture.open(TOPIC);
    fixture.disk.leave(1 << 20);
    assert!(fill(&mut log, follow, 10_000) > 50);
    assert!(fixture.directory.is_full());
    assert!(fixture.disk.usable_bytes() > RESERVED_BYTES * 7 / 8);
}

#[test]
fn each_purpose_leaves_space_for_the_more_urgent_ones() {
    for append in [lead, follow] {
        let fixture = Fixture::new();
        let topics = [TOPIC, "__consumer_offsets", "__transaction_state", METADATA];
        let mut logs = topics.map(|topic| fixture.open(topic));
        fixture.disk.leave(RESERVED_BYTES + 100_000);
        for log in &mut logs {
            assert!(fill(log, append, 4000) > 4, "{}", log.topic());
        }
    }
}

#[test]
fn a_transaction_ends_after_offsets_have_used_up_their_share() {
    for free_bytes in [RESERVED_BYTES + 100_000, 0] {
        let fixture = Fixture::new();
        fixture.directory.keep_reserve();
        let (mut log, mut offsets) = (fixture.open(TOPIC), fixture.open("__consumer_offsets"));
        fixture.disk.leave(free_bytes);
        fill(&mut log, lead, 1000);
        assert!(fill(&mut offsets, lead, 1000) > 20, "with {free_bytes} bytes");
        (0..100).for_each(|producer| append_marker(&mut log, producer, ControlType::Abort, NOW, 0));
    }
}

#[test]
fn new_logs_leave_space_for_offsets() {
    let fixture = Fixture::new();
    let mut offsets = fixture.open("__consumer_offsets");
    assert_eq!(fixture.state_with(RESERVED_BYTES), SpaceState::Full);
    let rejected = (0..100).find_map(|partition| fixture.try_open(TOPIC, partition).err());
    assert!(matches!(rejected, Some(OpenLogError::Storage(StorageError::Full))), "{rejected:?}");
    assert_eq!(lead(&mut offsets, 1000), Ok(()));
}

#[test]
fn compaction_frees_a_disk_that_offsets_have_filled() {
    let fixture = Fixture::new();
    let mut offsets = fixture.open("__consumer_offsets");
    fixture.disk.leave(4 << 20);
    fill(&mut offsets, lead, 20_000);
    assert!(offsets.compaction().roll_if_overdue(NOW).unwrap());
    fixture.directory.maintain().unwrap();
    assert!(offsets.compaction().assess(NOW).unwrap().unwrap().is_due());
    compact_once(&offsets, NOW).unwrap().unwrap();
    assert_ne!(fixture.directory.measure_space().state, SpaceState::Full);
    assert_eq!(lead(&mut offsets, 20_000), Ok(()));
}

#[test]
fn offsets_use_again_what_compaction_frees_on_a_disk_that_another_program_filled() {
    let fixture = Fixture::new();
    fixture.directory.keep_reserve();
    let mut offsets = fixture.open("__consumer_offsets");
    let compact = |offsets: &mut Log| {
        offsets.roll(NOW).unwrap();
        fixture.directory.maintain().unwrap();
        compact_once(offsets, NOW).unwrap().unwrap();
    };
    // The checkpoints exist on a disk that has been in use.
    lead(&mut offsets, 1000).unwrap();
    compact(&mut offsets);
    fixture.disk.leave(0);
    for round in 0..3 {
        assert!(fill(&mut offsets, lead, 1000) > 20, "round {round}");
        compact(&mut offsets);
    }
}

/// Each segment loses one record, so that its copy is almost as large.
#[test]
fn the_reserve_has_room_to_compact_the_largest_segment() {
    use crate::support::keyed::{NO_PRODUCER, pair, write};
    let fixture = Fixture::new();
    let (mut log, mut compacted) = (fixture.open(TOPIC), fixture.open("__consumer_offsets"));
    let value = "v".repeat(20_000);
    for number in 0..80 {
        let key = if number % 20 == 0 { "same".to_owned() } else { number.to_string() };
        write(&mut compacted, NO_PRODUCER, &[pair(&key, Some(&value))]);
    }
    compacted.update_high_watermark(compacted.log_end_offset());
    compacted.roll(NOW).unwrap();
    fixture.directory.maintain().unwrap();
    fixture.disk.leave(2 << 20);
    fill(&mut log, lead, 20_000);
    let done = compact_once(&compacted, NOW).unwrap().unwrap();
    assert!(done.after_bytes < done.before_bytes, "{done:?}");
}

#[test]
fn deleting_half_of_the_records_heals_a_full_disk() {
    for partitions in [1, 12] {
        let fixture = Fixture::new();
        let mut logs =
            Vec::from_iter((0..partitions).map(|at| fixture.try_open(TOPIC, at).unwrap()));
        while logs.iter_mut().all(|log| lead(log, 60_000).is_ok()) {}
        for log in &mut logs {
            log.advance_log_start_offset(Offset(log.log_end_offset().0 / 2)).unwrap();
            log.apply_retention(NOW).unwrap();
        }
        fixture.directory.maintain().unwrap();
        let free_bytes = fixture.disk.usable_bytes();
        assert!(free_bytes > TOTAL_BYTES / 4, "{partitions} partitions: {free_bytes}");
        assert!(!fixture.directory.is_full());
    }
}

#[test]
fn a_deleted_log_is_unlinked_although_nothing_can_be_written_or_renamed() {
    for rejects_renames in [false, true] {
        let fixture = Fixture::new();
        let (mut log, mut other) = (fixture.open(TOPIC), fixture.open("other"));
        (0..40).for_each(|_| lead(&mut log, 100_000).unwrap());
        lead(&mut other, 10).unwrap();
        fixture.disk.leave(0);
        fixture.disk.rejects_renames.store(rejects_renames, SeqCst);
        fixture.directory.delete_log(TOPIC, PARTITION).unwrap();
        let _ = fixture.directory.maintain();
        assert!(fixture.disk.usable_bytes() > 3 << 20, "{rejects_renames}");
    }
}

#[test]
fn a_start_frees_space_on_a_disk_without_a_free_byte() {
    for has_reserve in [true, false] {
        let mut fixture = Fixture::new();
        if has_reserve {
            fixture.directory.keep_reserve();
        }
        let mut log = fixture.open(TOPIC);
        (0..400).for_each(|_| lead(&mut log, 5000).unwrap());
        fixture.directory.maintain().unwrap();
        drop(log);
        // The other program also takes what each start has freed.
        for _ in 0..2 {
            fixture.disk.leave(0);
            fixture = fixture.restart();
            fixture
                .directory
                .persist_incarnation(Uuid::from_u128(used_bytes(fixture.root.path()).into()))
                .unwrap();
            let (log, mut metadata) = (fixture.open(TOPIC), fixture.open(METADATA));
            assert_eq!(lead(&mut metadata, 100), Ok(()));
            assert_eq!((values(&log).len(), log.incomplete()), (400, None));
            let found = log.reader().offset_for_timestamp(Timestamp(1), Offset(400)).unwrap();
            assert_eq!(found.map(|found| found.offset), Some(Offset(0)));
        }
        fixture.disk.foreign_bytes.store(0, SeqCst);
        assert_eq!(lead(&mut fixture.open(TOPIC), 10), Ok(()));
    }
}

#[test]
fn records_that_may_be_committed_are_not_truncated_without_a_copy() {
    let fixture = Fixture::new();
    let mut log = fixture.open(TOPIC);
    (0..3).for_each(|_| follow(&mut log, 10_000).unwrap());
    drop(log);
    let fixture = fixture.restart();
    let mut log = fixture.open(TOPIC);
    fixture.disk.leave(0);
    assert_eq!(log.quarantine_from(Offset(1), NOW), Err(StorageError::Full));
    fixture.disk.foreign_bytes.store(0, SeqCst);
    fixture.directory.maintain().unwrap();
    assert_eq!(log.quarantine_from(Offset(1), NOW).unwrap().unwrap().files.len(), 1);
}
