//! A write buffer or sync journal that is damaged between two processes.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::PartitionIndex;
use milena_storage::disk::FaultDisk;
use milena_storage::{Log, LogConfig, LogDirectory, RealDisk};

use super::fixture::{CHUNK_BYTES, durable, fill_buffer, fill_journal, open, values};
use crate::support::{TOPIC, TOPIC_ID, open_directory, open_log};

const CHUNKS: &str = "write-buffer";
const TABLE: &str = "write-buffer-table";
const JOURNAL: &str = "sync-journal";
/// The position of the journal's second group.
const SECOND_GROUP: usize = 2 * 4096;

type Damage = fn(&Path);

fn edit(root: &Path, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(root.join(name)).unwrap();
    change(&mut bytes);
    fs::write(root.join(name), bytes).unwrap();
}

fn delete(root: &Path, names: &[&str]) {
    names.iter().for_each(|name| fs::remove_file(root.join(name)).unwrap());
}

fn flip_chunks(root: &Path) {
    edit(root, CHUNKS, |bytes| bytes.iter_mut().step_by(CHUNK_BYTES).for_each(|it| *it ^= 1));
}

/// Replaces files by those of a process that has not used them yet.
fn replace_by_stale(root: &Path, names: &[&str]) {
    let other = tempfile::tempdir().unwrap();
    let directory = open(other.path(), Arc::new(FaultDisk::new()));
    let mut log = open_log(&directory, LogConfig::default());
    crate::support::append(&mut log, &[vec![1; 3 * CHUNK_BYTES]]).unwrap();
    directory.maintain().unwrap();
    for name in names {
        fs::copy(other.path().join(name), root.join(name)).unwrap();
    }
}

/// Changes a field of the loss witness, as a reboot or a new container does.
fn change_witness(root: &Path, field: &str) {
    edit(root, "loss-witness", |bytes| {
        let text = std::str::from_utf8(bytes).unwrap();
        let body = text.split_once("crc=").unwrap().0.replace(field, &format!("{field}1"));
        *bytes = format!("{body}crc={:08x}\n", crc32fast::hash(body.as_bytes())).into_bytes();
    });
}

fn is_tail_lost(log: &Log) -> bool {
    log.incomplete().is_some_and(|it| it.is_tail_lost)
}

/// Kills a process whose newest records are only in the buffer. Partition 1 is idle.
fn kill_with_buffer(root: &Path) -> Vec<Vec<u8>> {
    let directory = open(root, Arc::new(FaultDisk::new()));
    open_idle_log(&directory);
    fill_buffer(&directory, &mut open_log(&directory, LogConfig::default()))
}

fn open_idle_log(directory: &LogDirectory) -> Log {
    directory.open_log(TOPIC, TOPIC_ID, PartitionIndex(1), LogConfig::default()).unwrap()
}

#[test]
fn records_that_are_lost_with_the_buffer_are_reported() {
    let damages: [(&str, Damage); 11] = [
        ("flipped bits", flip_chunks),
        ("no chunks", |root| delete(root, &[CHUNKS])),
        ("no table", |root| delete(root, &[TABLE])),
        ("neither file", |root| delete(root, &[CHUNKS, TABLE])),
        ("an empty table", |root| edit(root, TABLE, Vec::clear)),
        ("a zeroed table", |root| edit(root, TABLE, |bytes| bytes.fill(0))),
        ("zeroed entries", |root| edit(root, TABLE, |bytes| bytes[..16 * 512].fill(0))),
        ("stale files", |root| replace_by_stale(root, &[CHUNKS, TABLE])),
        ("flipped bits in a new container", |root| {
            flip_chunks(root);
            change_witness(root, "mount.id=");
        }),
        ("flipped bits after a disk failure", |root| {
            flip_chunks(root);
            delete(root, &["loss-witness"]);
        }),
        ("neither file on another machine", |root| {
            delete(root, &[CHUNKS, TABLE]);
            change_witness(root, "boot.id=");
        }),
    ];
    for (name, damage) in damages {
        let root = tempfile::tempdir().unwrap();
        let expected = kill_with_buffer(root.path());
        damage(root.path());

        let directory = open_directory(root.path(), Arc::new(RealDisk));
        assert!(directory.has_lost_buffer() && !directory.is_lossless_restart(), "{name}");
        let found = values(&open_log(&directory, LogConfig::default()));
        assert!(found.len() < expected.len() && expected.starts_with(&found), "{name}");
        assert!(!is_tail_lost(&open_idle_log(&directory)), "{name}: an idle log is marked");
        drop(directory);
        let directory = open_directory(root.path(), Arc::new(RealDisk));
        let incomplete = open_log(&directory, LogConfig::default()).incomplete().unwrap();
        assert!(incomplete.is_tail_lost || incomplete.expected_end.is_some(), "{name}");
    }
}

/// The kernel writes the pages of the buffer and of its table at different times.
#[test]
fn chunks_that_a_power_loss_has_torn_are_not_reported() {
    let root = tempfile::tempdir().unwrap();
    kill_with_buffer(root.path());
    flip_chunks(root.path());
    change_witness(root.path(), "boot.id=");
    assert!(!open_directory(root.path(), Arc::new(RealDisk)).has_lost_buffer());
}

fn kill_with_journal(root: &Path, disk: &FaultDisk) -> Vec<Vec<u8>> {
    let directory = open(root, Arc::new(disk.clone()));
    fill_journal(&directory, &mut open_log(&directory, durable()))
}

#[test]
fn records_that_are_lost_with_the_journal_are_reported() {
    let damages: [(&str, Damage); 7] = [
        ("no file", |root| delete(root, &[JOURNAL])),
        ("a stale file", |root| replace_by_stale(root, &[JOURNAL])),
        ("a truncated file", |root| edit(root, JOURNAL, |it| it.truncate(SECOND_GROUP))),
        ("a flipped header", |root| edit(root, JOURNAL, |it| it[9] ^= 1)),
        ("a flipped length", |root| edit(root, JOURNAL, |it| it[SECOND_GROUP + 4] ^= 1)),
        ("a flipped record", |root| edit(root, JOURNAL, |it| it[SECOND_GROUP + 150] ^= 1)),
        ("a zeroed block", |root| edit(root, JOURNAL, |it| it[SECOND_GROUP..][..4096].fill(0))),
    ];
    for (name, damage) in damages {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let expected = kill_with_journal(root.path(), &disk);
        disk.cut_power(root.path()).unwrap();
        change_witness(root.path(), "boot.id=");
        damage(root.path());

        let directory = open_directory(root.path(), Arc::new(RealDisk));
        let log = open_log(&directory, durable());
        assert!(values(&log).len() < expected.len(), "{name}: nothing is lost");
        assert!(directory.has_damaged_journal() && is_tail_lost(&log), "{name}");
    }
}

#[test]
fn a_journal_that_is_deleted_after_a_kill_loses_nothing_in_a_later_power_cut() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let expected = kill_with_journal(root.path(), &disk);
    delete(root.path(), &[JOURNAL]);
    assert!(open_directory(root.path(), Arc::new(disk.clone())).has_damaged_journal());
    disk.cut_power(root.path()).unwrap();
    let directory = open_directory(root.path(), Arc::new(disk));
    let log = open_log(&directory, durable());
    assert_eq!((values(&log), is_tail_lost(&log)), (expected, false));
}
