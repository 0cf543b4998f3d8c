//! Entries whose log is not where the previous process had it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{Log, LogConfig, LogDirectory, OpenLogError, RealDisk, locate_log};

use super::fixture::{
    FIRST_SEGMENT, Holder, append_numbered, crash_with, edit, is_tail_lost, options,
};
use crate::support::{
    PARTITION, TOPIC, TOPIC_ID, files_ending_in, open_directory, open_log, values,
};

const LOG: &str = "orders-0";

/// A crashed node with two data directories. The log is in the first, and lacks its newest records.
struct Node {
    root: tempfile::TempDir,
    disk: FaultDisk,
    expected: Vec<Vec<u8>>,
}

impl Node {
    fn crashed(holder: Holder) -> Self {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let expected = crash_with(holder, &root.path().join("first"), &disk);
        fs::create_dir(root.path().join("second")).unwrap();
        Self { root, disk, expected }
    }

    fn each() -> [Self; 2] {
        [Holder::Buffer, Holder::Journal].map(Self::crashed)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    fn open_first(&self) -> LogDirectory {
        open_directory(&self.path("first"), Arc::new(self.disk.clone()))
    }

    /// Opens both directories, and the log where it is. Returns `None` if the disk fails.
    fn start(&self) -> Option<(Log, [Arc<LogDirectory>; 2])> {
        let open = |name| {
            LogDirectory::open(&self.path(name), options(), Arc::new(self.disk.clone())).ok()
        };
        let directories = [Arc::new(open("first")?), Arc::new(open("second")?)];
        let found = locate_log(&directories, (TOPIC, TOPIC_ID, PARTITION), None).ok()?.unwrap();
        let log = found.directory.open_log(TOPIC, TOPIC_ID, PARTITION, LogConfig::default());
        Some((log.ok()?, directories))
    }

    fn waiting(&self) -> Vec<PathBuf> {
        files_ending_in(&self.path("first"), ".undelivered")
    }

    /// Whether Apache Kafka rejects the directory, even without the guard of fast writes.
    fn is_guarded(&self) -> bool {
        let meta = fs::read_to_string(self.path("first/meta.properties")).unwrap();
        let read = meta.split("\n# Fast writes").next().unwrap();
        read.lines().rfind(|line| line.starts_with("version=")) == Some("version=00")
    }

    fn assert_delivered(&self) {
        let (log, _directories) = self.start().unwrap();
        assert_eq!((values(&log), is_tail_lost(&log)), (self.expected.clone(), false));
        assert!(self.waiting().is_empty() && !self.is_guarded());
    }
}

#[test]
fn a_log_that_was_moved_to_another_directory_gets_its_entries() {
    [Holder::Buffer, Holder::Journal].into_iter().for_each(|it| check_moved_log(it, |_| ()));
}

/// Moves a log after a crash, and starts twice. `between` gets the first data directory.
pub fn check_moved_log(holder: Holder, between: fn(&Path)) {
    let node = Node::crashed(holder);
    node.rename("first/orders-0", "second/orders-0");
    drop(node.open_first());
    between(&node.path("first"));
    node.assert_delivered();
}

#[test]
fn a_crash_at_any_step_of_the_delivery_loses_nothing() {
    for step in 1.. {
        let mut node = Node::crashed(Holder::Journal);
        node.rename("first/orders-0", "second/orders-0");
        node.disk.fail_in(step, InjectedFault::Torn);
        let has_crashed = node.start().is_none() || node.disk.has_crashed();
        node.disk = node.disk.restarted();
        node.assert_delivered();
        if !has_crashed {
            return;
        }
    }
}

#[test]
fn entries_wait_for_a_log_that_cannot_be_read_and_keep_earlier_releases_out() {
    for node in Node::each() {
        node.rename("first/orders-0", "unmounted");
        std::os::unix::fs::symlink(node.path("mounted"), node.path("first").join(LOG)).unwrap();
        drop(node.open_first());
        let directory = node.open_first();
        let open = |partition| directory.open_log(TOPIC, TOPIC_ID, partition, LogConfig::default());
        assert!(matches!(open(PARTITION), Err(OpenLogError::Io { .. })));
        open(PartitionIndex(1)).unwrap();
        directory.set_fast_writes(true);
        directory.maintain().unwrap();
        assert!(node.is_guarded(), "with a new journal");
        directory.end_fast_writes().unwrap();
        assert!(node.is_guarded(), "after a shutdown");

        node.rename("unmounted", "mounted");
        assert_eq!(values(&open(PARTITION).unwrap()), node.expected);
        assert!(node.waiting().is_empty() && !node.is_guarded());
    }
}

/// Starts without the log, and writes to its replacement. Then runs `work`.
fn replace_log(node: &Node, work: impl FnOnce(&LogDirectory, &mut Log)) {
    node.rename("first/orders-0", "aside");
    let directory = node.open_first();
    directory.replace_missing_log(TOPIC, TOPIC_ID, PARTITION).unwrap();
    let mut log = open_log(&directory, LogConfig::default());
    assert!(log.incomplete().is_some());
    directory.write_outdated_checkpoints();
    append_numbered(&mut log, 100);
    work(&directory, &mut log);
}

#[test]
fn entries_are_not_written_to_a_replacement_and_still_wait_for_the_original() {
    for node in Node::each() {
        replace_log(&node, |_, _| ());
        assert_eq!(values(&node.start().unwrap().0).len(), 1);
        assert!(node.is_guarded());
        fs::remove_dir_all(node.path("first").join(LOG)).unwrap();
        node.rename("aside", "first/orders-0");
        node.assert_delivered();
    }
}

#[test]
fn entries_stop_waiting_when_the_replacement_is_complete_and_its_loss_is_acknowledged() {
    let node = Node::crashed(Holder::Buffer);
    replace_log(&node, |directory, log| {
        log.report_loss("records were lost").unwrap();
        log.mark_complete().unwrap();
        directory.end_fast_writes().unwrap();
        assert!(node.is_guarded());
        fs::remove_file(log.loss_report_path()).unwrap();
        directory.end_fast_writes().unwrap();
        assert!(node.waiting().is_empty() && !node.is_guarded());
        assert_eq!(files_ending_in(log.path(), ".undelivered.quarantined").len(), 1);
    });
}

#[test]
fn another_topic_of_the_same_name_gets_no_entries() {
    let node = Node::crashed(Holder::Buffer);
    fs::remove_dir_all(node.path("first").join(LOG)).unwrap();
    let directory = node.open_first();
    let other = Uuid::from_u128(7 << 64);
    let log = directory.open_log(TOPIC, other, PARTITION, LogConfig::default()).unwrap();
    assert_eq!((values(&log).len(), is_tail_lost(&log)), (0, false));
    let [waiting] = &directory.undelivered_records()[..] else { panic!("one file waits") };
    assert_eq!(waiting.topic_id, Some(TOPIC_ID));
    directory.delete_undelivered(waiting).unwrap();
    assert!(node.waiting().is_empty() && !node.is_guarded());
}

#[test]
fn entries_that_a_log_does_not_get_are_reported() {
    type Damage = fn(&Node);
    let damages: [(&str, Damage); 4] = [
        ("an emptied segment", |node| edit(&node.path("first"), FIRST_SEGMENT, Vec::clear)),
        ("no segment", |node| fs::remove_file(node.path("first").join(FIRST_SEGMENT)).unwrap()),
        ("a moved log and no journal", |node| {
            node.rename("first/orders-0", "second/orders-0");
            fs::remove_file(node.path("first/sync-journal")).unwrap();
        }),
        ("a moved log and damaged entries", |node| {
            node.rename("first/orders-0", "second/orders-0");
            drop(open_directory(&node.path("first"), Arc::new(RealDisk)));
            edit(Path::new("/"), node.waiting()[0].to_str().unwrap(), |it| it[100] ^= 1);
        }),
    ];
    for (name, damage) in damages {
        let node = Node::crashed(Holder::Journal);
        damage(&node);
        let (log, _directories) = node.start().unwrap();
        assert!(values(&log).len() < node.expected.len() && log.incomplete().is_some(), "{name}");
    }
}
