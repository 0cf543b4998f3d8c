//! Logs that move from one directory to another while they are written to.

use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{Offset, Uuid};
use milena_seeds::quick_or_long;
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::state_files::{self, FileScope, OnMove};
use milena_storage::{Disk, Log, LogConfig, LogDirectory, LogRelocation, RealDisk, locate_log};

use crate::support::{NOW, PARTITION, TOPIC, TOPIC_ID, append, open_directory, values};

/// Two directories of one node.
struct Node {
    directories: Vec<Arc<LogDirectory>>,
    log: Log,
}

/// Records that were sent.
#[derive(Default)]
struct Sent {
    values: Vec<Vec<u8>>,
    /// How many of them were acknowledged.
    acknowledged: usize,
}

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 600,
        index_interval_bytes: 100,
        flush_messages: 1,
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    }
}

impl Node {
    /// Opens the log wherever it is, or creates it in the first directory.
    fn start(root: &Path, disk: Arc<dyn Disk>) -> Self {
        let open = |name| Arc::new(open_directory(&root.join(name), Arc::clone(&disk)));
        let directories = vec![open("a"), open("b")];
        disk.sync_directory(root).unwrap();
        let key = (TOPIC, TOPIC_ID, PARTITION);
        let found = locate_log(&directories, key, None).unwrap();
        let directory = found.map_or(Arc::clone(&directories[0]), |found| {
            assert!(!found.is_orphan, "the log was never lost");
            found.directory
        });
        let log = directory.open_log(TOPIC, TOPIC_ID, PARTITION, config()).unwrap();
        Self { directories, log }
    }

    /// Lists the directories that hold the log or a copy of it.
    fn names(root: &Path) -> Vec<String> {
        let mut names = Vec::new();
        for directory in ["a", "b"] {
            for entry in std::fs::read_dir(root.join(directory)).unwrap() {
                let name = entry.unwrap().file_name().into_string().unwrap();
                if name.starts_with(TOPIC) && !name.ends_with("-delete") {
                    names.push(format!("{directory}/{name}"));
                }
            }
        }
        names.sort();
        names
    }

    /// Appends a record, which counts once it is synced.
    fn write(&mut self, sent: &mut Sent) -> bool {
        let value = vec![b'a' + (sent.values.len() % 26) as u8; 90];
        sent.values.push(value.clone());
        let is_written = append(&mut self.log, &[value]).is_ok() && self.log.flush().is_ok();
        let end = self.log.log_end_offset();
        self.log.update_high_watermark(end);
        sent.acknowledged += usize::from(is_written);
        is_written
    }

    /// Moves the log from the first directory to the second, appending a record after each step.
    /// Returns false on a disk error.
    fn relocate(&mut self, sent: &mut Sent) -> bool {
        let [from, to] = &self.directories[..] else { panic!("two directories") };
        let Ok(mut moving) =
            LogRelocation::begin(&self.log.reader(), Arc::clone(from), Arc::clone(to))
        else {
            return false;
        };
        for _ in 0..6 {
            if moving.copy(256, NOW).is_err() || !self.write(sent) {
                return false;
            }
        }
        loop {
            match moving.copy(4096, NOW) {
                Ok(0) => break,
                Ok(_) => {}
                Err(_) => return false,
            }
        }
        if moving.settle().is_err() || !self.write(sent) {
            return false;
        }
        if !moving.take_over(&mut self.log, NOW).is_ok_and(|is_done| is_done) {
            return false;
        }
        self.write(sent) && moving.finish().is_ok() && self.write(sent)
    }
}

/// Also checks that readers follow the log.
#[test]
fn a_log_moves_while_it_is_written_to() {
    let root = tempfile::tempdir().unwrap();
    let mut node = Node::start(root.path(), Arc::new(RealDisk));
    let mut sent = Sent::default();
    (0..20).for_each(|_| assert!(node.write(&mut sent)));
    let (reader, flush) = (node.log.reader(), node.log.flush_handle());
    assert!(node.relocate(&mut sent));
    assert_eq!(values(&node.log), sent.values);
    let end = Offset(sent.values.len() as i64);
    assert_eq!((reader.offsets().log_end_offset, flush.flushed_offset()), (end, end));
    assert_eq!(Node::names(root.path()), ["b/orders-0"]);
    drop(node);
    let node = Node::start(root.path(), Arc::new(RealDisk));
    assert_eq!(values(&node.log), sent.values);
}

/// The rename of the copy would fail, which takes a healthy directory offline.
#[test]
fn a_log_does_not_move_back_before_its_former_files_are_deleted() {
    let root = tempfile::tempdir().unwrap();
    let (_, mut node, _) = begin(root.path());
    let [first, second] = [0, 1].map(|index| Arc::clone(&node.directories[index]));
    let mut moving =
        LogRelocation::begin(&node.log.reader(), Arc::clone(&first), Arc::clone(&second)).unwrap();
    while moving.copy(4096, NOW).unwrap() > 0 {}
    moving.settle().unwrap();
    assert!(moving.take_over(&mut node.log, NOW).unwrap());
    let back = || LogRelocation::begin(&node.log.reader(), Arc::clone(&second), Arc::clone(&first));
    assert!(back().is_err_and(|error| error.to_string().contains("a former log")));
    moving.finish().unwrap();
    assert!(back().is_ok());
}

#[test]
fn a_move_keeps_the_synced_records_of_any_topic_in_a_power_cut() {
    let root = tempfile::tempdir().unwrap();
    let (disk, mut node, mut sent) = begin(root.path());
    node.log.set_config(LogConfig { segment_bytes: 1 << 20, ..LogConfig::default() });
    let [from, to] = [0, 1].map(|index| Arc::clone(&node.directories[index]));
    let mut moving = LogRelocation::begin(&node.log.reader(), from, to).unwrap();
    while moving.copy(4096, NOW).unwrap() > 0 {}
    moving.settle().unwrap();
    assert!(node.write(&mut sent));
    assert!(moving.take_over(&mut node.log, NOW).unwrap());
    moving.finish().unwrap();
    drop(node);
    disk.cut_power(root.path()).unwrap();
    assert_eq!(values(&Node::start(root.path(), Arc::new(FaultDisk::new())).log), sent.values);
}

/// Starts a node whose second directory appears to ignore case.
fn start_ignoring_case(root: &Path) -> Node {
    drop(Node::start(root, Arc::new(RealDisk)));
    std::fs::write(root.join("b/.LOCK"), "").unwrap();
    Node::start(root, Arc::new(RealDisk))
}

fn open_other_spelling(directory: &LogDirectory) -> Result<Log, String> {
    let opened = directory.open_log("Orders", Uuid::from_u128(77 << 64), PARTITION, config());
    opened.map_err(|error| error.to_string())
}

#[test]
fn a_log_does_not_move_to_a_name_that_differs_only_in_case_until_that_is_free() {
    let root = tempfile::tempdir().unwrap();
    let node = start_ignoring_case(root.path());
    let [from, to] = &node.directories[..] else { panic!("two directories") };
    let begin = || LogRelocation::begin(&node.log.reader(), Arc::clone(from), Arc::clone(to));
    drop(open_other_spelling(to).unwrap());
    assert!(begin().is_err_and(|error| error.to_string().contains("ignores case")));
    to.delete_log("Orders", PARTITION).unwrap();
    let _moving = begin().unwrap();
    assert!(open_other_spelling(to).is_err_and(|error| error.contains("ignores case")));
}

#[test]
fn the_last_copy_of_a_log_does_not_take_a_name_that_differs_only_in_case() {
    let root = tempfile::tempdir().unwrap();
    let node = start_ignoring_case(root.path());
    let [from, to] = [0, 1].map(|index| Arc::clone(&node.directories[index]));
    drop(LogRelocation::begin(&node.log.reader(), from, to).unwrap());
    drop(node);
    std::fs::create_dir(root.path().join("b/Orders-0")).unwrap();
    let open = |name| Arc::new(open_directory(&root.path().join(name), Arc::new(RealDisk)));
    let directories = [open("b"), open("c")];
    let located = locate_log(&directories, (TOPIC, TOPIC_ID, PARTITION), None);
    assert!(located.is_err_and(|error| error.to_string().contains("ignores case")));
    assert!(directories[0].has_future_log(TOPIC, TOPIC_ID, PARTITION));
}

/// A log of a few segments on a disk, and what it has.
fn begin(root: &Path) -> (Arc<FaultDisk>, Node, Sent) {
    let disk = Arc::new(FaultDisk::new());
    let mut node = Node::start(root, disk.clone());
    let values: Vec<Vec<u8>> = (0..8).map(|index| vec![b'A' + index; 90]).collect();
    for value in &values {
        append(&mut node.log, std::slice::from_ref(value)).unwrap();
    }
    node.log.flush().unwrap();
    (disk, node, Sent { acknowledged: values.len(), values })
}

/// A crash during a move must neither lose acknowledged records nor leave two logs for one
/// partition.
#[test]
fn a_crash_at_any_step_leaves_one_whole_log() {
    let steps_of_move = {
        let root = tempfile::tempdir().unwrap();
        let (disk, mut node, mut sent) = begin(root.path());
        let before = disk.steps();
        assert!(node.relocate(&mut sent));
        disk.steps() - before
    };
    std::thread::scope(|scope| {
        for first in [1, 2] {
            let steps = (first..=steps_of_move).step_by(quick_or_long(14, 2));
            scope.spawn(move || steps.for_each(|step| crash_at(step, steps_of_move)));
        }
    });
}

fn crash_at(step: u64, steps_of_move: u64) {
    let root = tempfile::tempdir().unwrap();
    let (disk, mut node, mut sent) = begin(root.path());
    let fault = if step % 4 < 2 { InjectedFault::Crash } else { InjectedFault::Torn };
    disk.fail_in(step, fault);
    node.relocate(&mut sent);
    assert!(disk.has_crashed(), "step {step} of {steps_of_move}");
    drop(node);
    let cuts_power = step.is_multiple_of(3);
    if cuts_power {
        disk.cut_power(root.path()).unwrap();
    }

    let mut node = Node::start(root.path(), Arc::new(FaultDisk::new()));
    let context = format!("step {step} of {steps_of_move}, power cut: {cuts_power}");
    let found = values(&node.log);
    assert!(found.len() >= sent.acknowledged, "{context}: {}", found.len());
    assert_eq!(found, sent.values[..found.len()], "{context}");
    let names = Node::names(root.path());
    let logs = names.iter().filter(|name| name.ends_with("/orders-0")).count();
    assert_eq!(logs, 1, "{context}: {names:?}");
    if names.contains(&"b/orders-0".to_owned()) {
        return;
    }
    // The next process resumes the move.
    sent = Sent { acknowledged: found.len(), values: found };
    assert!(node.relocate(&mut sent), "{context}");
    assert_eq!(values(&node.log), sent.values, "{context}");
    assert_eq!(Node::names(root.path()), ["b/orders-0"], "{context}");
}

/// If the source disk is gone, the copy holds the last remaining records.
#[test]
fn a_copy_takes_the_place_of_a_lost_log() {
    let root = tempfile::tempdir().unwrap();
    let (_, node, sent) = begin(root.path());
    let [from, to] = &node.directories[..] else { panic!("two directories") };
    let reader = node.log.reader();
    let mut moving = LogRelocation::begin(&reader, Arc::clone(from), Arc::clone(to)).unwrap();
    while moving.copy(4096, NOW).unwrap() > 0 {}
    moving.settle().unwrap();
    drop((moving, node));
    std::fs::remove_dir_all(root.path().join("a")).unwrap();
    let open = |name| Arc::new(open_directory(&root.path().join(name), Arc::new(RealDisk)));
    let directories = [open("a"), open("b")];
    let key = (TOPIC, TOPIC_ID, PARTITION);
    let found = locate_log(&directories, key, Some(directories[0].id())).unwrap().unwrap();
    assert!(found.is_orphan && found.directory.id() == directories[1].id());
    let log = found.directory.open_log(TOPIC, TOPIC_ID, PARTITION, config()).unwrap();
    assert_eq!(values(&log), sent.values);
}

/// The metadata still names the old directory, whose log lacks the newest records.
#[test]
fn a_moved_log_with_a_damaged_mark_still_replaces_the_old_one() {
    let root = tempfile::tempdir().unwrap();
    let (_, mut node, mut sent) = begin(root.path());
    let [from, to] = [0, 1].map(|index| Arc::clone(&node.directories[index]));
    let old_id = from.id();
    let mut moving = LogRelocation::begin(&node.log.reader(), from, to).unwrap();
    while moving.copy(4096, NOW).unwrap() > 0 {}
    moving.settle().unwrap();
    assert!(moving.take_over(&mut node.log, NOW).unwrap() && node.write(&mut sent));
    drop((moving, node));
    let mark = root.path().join("b/orders-0/moved-from");
    let mut bytes = std::fs::read(&mark).unwrap();
    bytes["version: 0\ndirectory_id: ".len() + 3] ^= 1;
    std::fs::write(&mark, bytes).unwrap();

    let open = |name| Arc::new(open_directory(&root.path().join(name), Arc::new(RealDisk)));
    let key = (TOPIC, TOPIC_ID, PARTITION);
    let found = locate_log(&[open("a"), open("b")], key, Some(old_id)).unwrap().unwrap();
    let log = found.directory.open_log(TOPIC, TOPIC_ID, PARTITION, config()).unwrap();
    assert_eq!(values(&log), sent.values);
    assert!(Node::names(root.path())[0].ends_with("-stray"), "the old log is kept");
}

/// A move must not acknowledge a loss for the operator or delete quarantined records.
#[test]
fn reports_and_quarantined_records_move_with_the_log() {
    let root = tempfile::tempdir().unwrap();
    let mut node = Node::start(root.path(), Arc::new(RealDisk));
    let mut sent = Sent::default();
    (0..3).for_each(|_| assert!(node.write(&mut sent)));
    let file = node.log.quarantine_from(Offset(2), NOW).unwrap().unwrap().files.remove(0);
    let records = std::fs::read(&file).unwrap();
    node.log.report_loss("offset 2 is lost").unwrap();
    let source = Some(milena_storage::CopySource::default());
    node.log.set_copy_source(source).unwrap();
    assert!(node.relocate(&mut sent));
    assert_eq!(std::fs::read(node.log.path().join(file.file_name().unwrap())).unwrap(), records);
    assert_eq!(node.directories[1].loss_reports()[0].description, "offset 2 is lost");
    assert_eq!(node.log.copy_source(), source);
}

#[test]
fn unconfirmed_records_move_with_the_log_until_they_expire() {
    let root = tempfile::tempdir().unwrap();
    let mut node = Node::start(root.path(), Arc::new(RealDisk));
    let mut sent = Sent::default();
    assert!(node.write(&mut sent));
    let name = format!("{:020}.log.{}.unconfirmed.quarantined", 1, i64::MAX);
    std::fs::write(node.log.path().join(&name), "records").unwrap();
    assert!(node.relocate(&mut sent));
    assert_eq!(std::fs::read_to_string(node.log.path().join(name)).unwrap(), "records");
}

#[test]
fn records_that_are_quarantined_at_the_end_of_a_move_are_moved_too() {
    let root = tempfile::tempdir().unwrap();
    let mut node = Node::start(root.path(), Arc::new(RealDisk));
    let mut sent = Sent::default();
    (0..3).for_each(|_| assert!(node.write(&mut sent)));
    let [from, to] = [0, 1].map(|index| Arc::clone(&node.directories[index]));
    let mut moving = LogRelocation::begin(&node.log.reader(), from, to).unwrap();
    while moving.copy(4096, NOW).unwrap() > 0 {}
    moving.settle().unwrap();
    node.log.cut_tail(Offset(2), NOW).unwrap();
    assert!(moving.take_over(&mut node.log, NOW).unwrap());
    assert_eq!(node.log.quarantined_files().len(), 1);
}

#[test]
fn every_state_file_that_is_declared_as_copied_moves_with_the_log() {
    let root = tempfile::tempdir().unwrap();
    let (_, mut node, mut sent) = begin(root.path());
    let copied = state_files::ALL.iter().filter(|it| it.scope == FileScope::Log(OnMove::Copied));
    for file in copied.clone() {
        file.replace(&RealDisk, node.log.path(), "1 2").unwrap();
    }
    assert!(node.relocate(&mut sent));
    for file in copied {
        let read = file.read(&RealDisk, node.log.path(), |text| Some(text == "1 2"));
        assert_eq!(read.unwrap(), Some(true), "{}", file.name);
    }
}

/// Otherwise it would abort transactions that their coordinators may have committed.
#[test]
fn a_moved_log_still_knows_that_it_has_lost_only_unsynced_records() {
    let root = tempfile::tempdir().unwrap();
    let (disk, node, _) = begin(root.path());
    let (path, end) = (node.log.path().to_owned(), node.log.log_end_offset());
    drop(node);
    state_files::INCOMPLETE.replace(&*disk, &path, "20\n").unwrap();
    state_files::LOST_UNSYNCED.replace(&*disk, &path, &format!("{end} 20")).unwrap();
    let mut node = Node::start(root.path(), disk);
    assert!(node.log.has_lost_only_unsynced());

    let [from, to] = [0, 1].map(|index| Arc::clone(&node.directories[index]));
    let mut moving = LogRelocation::begin(&node.log.reader(), from, to).unwrap();
    while moving.copy(4096, NOW).unwrap() > 0 {}
    moving.settle().unwrap();
    assert!(moving.take_over(&mut node.log, NOW).unwrap());
    assert!(node.log.has_lost_only_unsynced());
}

/// An outdated `milena-synced` or `lost-unsynced` would understate what a power cut has taken.
#[test]
fn state_files_of_an_interrupted_takeover_do_not_return_with_the_copy() {
    let root = tempfile::tempdir().unwrap();
    let (disk, mut node, _) = begin(root.path());
    let [from, to] = [0, 1].map(|index| Arc::clone(&node.directories[index]));
    let mut moving = LogRelocation::begin(&node.log.reader(), from, to).unwrap();
    while moving.copy(4096, NOW).unwrap() > 0 {}
    moving.settle().unwrap();
    let outdated = [state_files::SYNCED, state_files::LOST_UNSYNCED, state_files::INCOMPLETE];
    for file in outdated {
        file.replace(&*disk, &root.path().join("b/orders-0"), "20").unwrap();
    }

    assert!(moving.take_over(&mut node.log, NOW).unwrap());
    for file in outdated {
        assert!(!file.path(node.log.path()).exists(), "{}", file.name);
    }
}
