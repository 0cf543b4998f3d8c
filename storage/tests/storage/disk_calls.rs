//! The calls that wait for a busy disk, at a start and under the partition's lock, and files that
//! another thread removes.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crate::support::keyed::*;
use crate::support::*;
use milena_protocol::ids::Offset;
use milena_storage::disk::{DirectoryEntry, DiskSpace, OpenMode};
use milena_storage::{Disk, Log, LogConfig, LogDirectory, RealDisk};

/// Counts syncs and unlinks.
#[derive(Debug, Default)]
struct ObservedDisk {
    inner: RealDisk,
    slow_calls: AtomicUsize,
    /// Whether a snapshot is gone between its listing and its removal.
    loses_snapshots: AtomicBool,
    lost_snapshots: AtomicUsize,
}

impl ObservedDisk {
    fn count(&self) -> io::Result<()> {
        self.slow_calls.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn slow_calls_of(&self, work: impl FnOnce()) -> usize {
        self.slow_calls.store(0, Ordering::Relaxed);
        work();
        self.slow_calls.load(Ordering::Relaxed)
    }
}

impl Disk for ObservedDisk {
    delegate! {
        open(path: &Path, mode: OpenMode) -> io::Result<File>;
        write_at(file: &File, bytes: &[u8], position: u64) -> io::Result<()>;
        allocate(file: &File, start: u64, end: u64) -> io::Result<()>;
        set_len(file: &File, len: u64) -> io::Result<()>;
        rename(from: &Path, to: &Path) -> io::Result<()>;
        create_directory(path: &Path) -> io::Result<()>;
        remove_directory(path: &Path) -> io::Result<()>;
        list(path: &Path) -> io::Result<Vec<DirectoryEntry>>;
        space(path: &Path) -> io::Result<Option<DiskSpace>>;
    }

    fn sync_data(&self, _: &File) -> io::Result<()> {
        self.count()
    }
    fn sync_directory(&self, _: &Path) -> io::Result<()> {
        self.count()
    }
    fn sync_all(&self, _: &Path) -> io::Result<()> {
        self.count()
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let is_snapshot = path.extension().is_some_and(|extension| extension == "snapshot");
        if is_snapshot && self.loses_snapshots.load(Ordering::Relaxed) {
            RealDisk.remove_file(path)?;
            self.lost_snapshots.fetch_add(1, Ordering::Relaxed);
        }
        self.count().and_then(|()| RealDisk.remove_file(path))
    }
}

struct Fixture {
    log: Log,
    directory: LogDirectory,
    disk: Arc<ObservedDisk>,
    root: tempfile::TempDir,
}

fn config() -> LogConfig {
    LogConfig { segment_bytes: 1 << 20, file_delete_delay_ms: 3_600_000, ..compacted() }
}

impl Fixture {
    fn new() -> Self {
        let (root, disk) = (tempfile::tempdir().unwrap(), Arc::<ObservedDisk>::default());
        let directory = open_directory(root.path(), disk.clone());
        Self { log: open_log(&directory, config()), directory, disk, root }
    }

    /// A log with the files of so many segments that compaction has removed, and as many segments
    /// that are sealed and not saved yet.
    fn with_segments(count: usize) -> Self {
        let mut fixture = Self::new();
        fixture.add_segments(count);
        fixture.directory.maintain().unwrap();
        fixture.compact();
        fixture.add_segments(count);
        fixture.write();
        fixture
    }

    fn write(&mut self) {
        let sequence = self.log.log_end_offset().0 as i32;
        let writer = Writer { producer: 1, epoch: 0, sequence, ..NO_PRODUCER };
        write(&mut self.log, writer, &[pair("key", Some("value"))]);
    }

    fn add_segments(&mut self, count: usize) {
        for _ in 0..count {
            self.write();
            self.log.roll(NOW).unwrap();
        }
    }

    fn compact(&self) {
        compact_once(&self.log, NOW).unwrap().unwrap();
    }
}

#[test]
fn a_start_does_not_wait_for_the_disk_once_per_segment() {
    let [few, many] = [2, 100].map(|count| {
        let Fixture { log, directory, disk, root } = Fixture::with_segments(count);
        drop((log, directory));
        let directory = open_directory(root.path(), disk.clone());
        disk.slow_calls_of(|| drop(open_log(&directory, config())))
    });
    assert_eq!(many, few);
}

#[test]
fn removed_files_that_a_start_finds_are_unlinked_in_the_background() {
    let Fixture { log, directory, disk, root } = Fixture::with_segments(2);
    let removed = log.path().join(format!("{:020}.log.deleted", 1));
    drop((log, directory));
    let directory = open_directory(root.path(), disk);
    let _log = open_log(&directory, config());
    assert!(removed.exists());
    directory.maintain().unwrap();
    assert!(!removed.exists());
}

#[test]
fn a_truncation_does_not_wait_for_the_disk_once_per_removed_file() {
    let [few, many] = [2, 100].map(|count| {
        let Fixture { mut log, disk, directory: _directory, root: _root } =
            Fixture::with_segments(count);
        let end = log.log_end_offset().plus(-1);
        disk.slow_calls_of(|| log.truncate_to(end, NOW).unwrap())
    });
    assert_eq!(many, few);
}

#[test]
fn a_snapshot_that_another_thread_removes_takes_no_directory_offline() {
    let changes: [fn(&mut Fixture); 2] =
        [|fixture| fixture.compact(), |fixture| fixture.log.truncate_to(Offset(2), NOW).unwrap()];
    for change in changes {
        let mut fixture = Fixture::new();
        fixture.add_segments(2);
        fixture.write();
        fixture.write();
        fixture.log.roll(NOW).unwrap();
        fixture.write();
        fixture.directory.maintain().unwrap();
        // One that is at no segment's base offset is not removed with a segment.
        std::fs::write(fixture.log.path().join(format!("{:020}.snapshot", 3)), b"").unwrap();
        fixture.disk.loses_snapshots.store(true, Ordering::Relaxed);
        change(&mut fixture);
        assert!(fixture.disk.lost_snapshots.load(Ordering::Relaxed) > 0);
        assert!(!fixture.directory.is_offline());
    }
}
