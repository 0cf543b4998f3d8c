//! Directories of older formats, and what the previous release must find in a current one.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{BrokerEpoch, NodeId, Offset};
use milena_seeds::{Rng, quick_or_long};
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::state_files::{FORMAT_STAMP, INCOMPLETE, QUORUM_VOTERS};
use milena_storage::{
    DirectoryOptions, Disk as _, LogConfig, LogDirectory, OpenDirectoryError, RealDisk,
};
use rustix::io::Errno;
use tempfile::TempDir;

use crate::support::*;

const META: &str = "meta.properties";
const STAMP: &str = FORMAT_STAMP.name;
const FUTURE: &str = "orders-1.00000000000000000000000000000001-future";
const OTHER_ID: &str = "QUFBQUFBQUFBQUFBQUFBQQ";

fn try_open(root: &Path, disk: &FaultDisk) -> Result<LogDirectory, OpenDirectoryError> {
    let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
    LogDirectory::open(root, options, Arc::new(disk.clone()))
}

fn read(root: &Path, name: &str) -> String {
    fs::read_to_string(root.join(name)).unwrap()
}

fn edit(root: &Path, name: &str, change: impl FnOnce(&str) -> String) {
    fs::write(root.join(name), change(&read(root, name))).unwrap();
}

fn with_crc(text: &str) -> String {
    format!("{text}crc={:08x}\n", crc32fast::hash(text.as_bytes()))
}

fn with_trailer(text: &str) -> String {
    with_crc(&format!("{text}format=1\n"))
}

fn remove_lock(root: &Path) {
    edit(root, META, |text| text.split("\n#").next().unwrap().to_owned());
}

/// The files that 0.3.0 writes without a trailer.
fn plain_files() -> [(String, String); 5] {
    let requests = format!("0\n1\n{TOPIC_ID} 1 {OTHER_ID}\n");
    let mark = format!("version: 0\ndirectory_id: {OTHER_ID}\nwhole_until: 0\n");
    [
        ("wished-directories".to_owned(), requests.clone()),
        ("directory-moves".to_owned(), requests),
        ("orders-0/reached-offset".to_owned(), format!("1+\n{TOPIC_ID}\n")),
        ("orders-0/moved-from".to_owned(), mark.clone()),
        (format!("{FUTURE}/moving-from"), mark),
    ]
}

/// A killed node with three records, which are synced and marked so.
fn current_directory() -> (TempDir, FaultDisk) {
    let (root, disk, directory, mut log) = new_faulty_log(LogConfig::default());
    directory.persist_broker_epoch(BrokerEpoch(7)).unwrap();
    append(&mut log, &[vec![1], vec![2], vec![3]]).unwrap();
    log.set_synced_mark(true).unwrap();
    directory.maintain().unwrap();
    drop((log, directory));
    (root, disk)
}

/// A directory of 0.6.0 at level 0 that still has files of 0.3.0.
fn directory_of_0_6() -> (TempDir, FaultDisk) {
    let (directory, disk) = current_directory();
    let root = directory.path();
    fs::remove_file(root.join(STAMP)).unwrap();
    remove_lock(root);
    edit(root, "loss-witness", |text| {
        with_crc(&format!("mount.id=0\n{}", text.split("crc=").next().unwrap()))
    });
    fs::create_dir(root.join(FUTURE)).unwrap();
    plain_files().iter().for_each(|(name, text)| fs::write(root.join(name), text).unwrap());
    disk.sync_all(root).unwrap();
    (directory, disk)
}

/// A directory of 0.3.0 after a rollback, with what a later release has left in it.
fn directory_of_0_3() -> (TempDir, FaultDisk) {
    let (directory, disk) = directory_of_0_6();
    let root = directory.path();
    edit(root, "loss-witness", |text| {
        let kept = ["boot.id", "directory.id", "broker.epoch", "cache.id"];
        let lines = text.lines().filter(|line| kept.iter().any(|key| line.starts_with(key)));
        with_crc(&lines.map(|it| it.replace("cache.id", "mount.id") + "\n").collect::<String>())
    });
    for (file, directory) in [(QUORUM_VOTERS, root), (INCOMPLETE, &root.join("orders-0"))] {
        file.replace(&disk, directory, "40\n").unwrap();
        fs::write(file.path(directory), "50\n").unwrap();
    }
    disk.sync_all(root).unwrap();
    (directory, disk)
}

fn assert_migrated(root: &Path, disk: &FaultDisk, is_of_0_3: bool) {
    let directory = try_open(root, disk).unwrap();
    assert!(read(root, STAMP).starts_with("1 7 ") && read(root, META).ends_with("\nversion=01\n"));
    for (name, text) in plain_files() {
        assert_eq!(read(root, &name), with_trailer(&text));
    }
    assert!(directory.previous_witness().is_some());
    assert!(QUORUM_VOTERS.read(disk, root, |_| Some(())).is_ok());
    let log = open_log(&directory, LogConfig::default());
    assert_eq!(read_all(&log, 1000).len(), 3);
    assert_eq!(log.has_synced_mark(), !is_of_0_3);
    let expected_end = log.incomplete().map(|it| (it.expected_end, it.is_tail_lost));
    assert_eq!(expected_end, is_of_0_3.then_some((Some(Offset(50)), false)));
    for directory in [root, log.path()] {
        assert_eq!(files_ending_in(directory, ".damaged"), [] as [&Path; 0]);
    }
}

#[test]
fn a_migration_survives_a_kill_and_a_power_cut_at_every_write() {
    let mut rng = Rng::new(1);
    for is_of_0_3 in [true, false] {
        let endings = ["kill", "torn write", "power cut", "torn power cut"];
        for (first, ending) in (1..).zip(endings) {
            // The quick run gives each step one of the endings.
            for step in (quick_or_long(first, 1)..).step_by(quick_or_long(endings.len(), 1)) {
                println!("0.3.0: {is_of_0_3}, {ending} at step {step}");
                let (root, disk) = if is_of_0_3 { directory_of_0_3() } else { directory_of_0_6() };
                let is_torn = ending == "torn write";
                disk.fail_in(
                    step,
                    if is_torn { InjectedFault::Torn } else { InjectedFault::Crash },
                );
                drop(try_open(root.path(), &disk));
                let has_crashed = disk.has_crashed();
                match ending {
                    "power cut" => disk.cut_power(root.path()).unwrap(),
                    "torn power cut" => disk.cut_power_torn(root.path(), || rng.draw()).unwrap(),
                    _ => {}
                }
                assert_migrated(root.path(), &disk.restarted(), is_of_0_3);
                if !has_crashed {
                    assert!(step > 25);
                    break;
                }
            }
        }
    }
}

#[test]
fn a_directory_of_the_previous_release_opens_whichever_write_finds_the_disk_full() {
    for step in 1.. {
        let (root, disk) = directory_of_0_6();
        let last_step = disk.steps() + step;
        disk.fail_in(step, InjectedFault::Error(Errno::NOSPC));
        let directory = try_open(root.path(), &disk).unwrap();
        assert!(directory.has_kept_records(), "step {step}");
        let was_reached = disk.steps() >= last_step;
        drop(directory);
        assert_migrated(root.path(), &disk.restarted(), false);
        if !was_reached {
            break;
        }
    }
}

#[test]
fn a_converted_witness_keeps_its_page_cache_and_expects_no_marks() {
    let (root, disk) = directory_of_0_3();
    let directory = try_open(root.path(), &disk).unwrap();
    assert!(directory.has_kept_records() && !directory.lacks_marks() && !directory.follows_crash());
    assert_eq!(directory.previous_witness().unwrap().broker_epoch, BrokerEpoch(7));
    drop(directory);
    assert!(try_open(root.path(), &disk).unwrap().follows_crash());
}

/// That release does not remove the mark when the topic stops syncing its records.
#[test]
fn a_synced_mark_does_not_outlast_a_rollback_to_0_4() {
    let (root, disk) = directory_of_0_6();
    edit(root.path(), "loss-witness", |text| {
        with_crc(&text.split("crc=").next().unwrap().replace("synced.marks=true\n", ""))
    });
    assert!(!start_log(root.path(), disk, LogConfig::default()).1.has_synced_mark());
}

#[test]
fn the_steps_run_again_only_without_the_stamp_or_the_lock() {
    let losses: [fn(&Path); 3] = [
        |root| fs::remove_file(root.join(STAMP)).unwrap(),
        |root| edit(root, STAMP, |text| text.replacen('7', "8", 1)),
        remove_lock,
    ];
    for lose in losses {
        let (directory, disk) = current_directory();
        let (root, [(name, text), ..]) = (directory.path(), plain_files());
        let (stamp, meta) = (read(root, STAMP), read(root, META));
        fs::write(root.join(&name), &text).unwrap();
        drop(try_open(root, &disk).unwrap());
        assert_eq!(read(root, &name), text);
        lose(root);
        assert!(start_log(root, disk, LogConfig::default()).1.has_synced_mark());
        assert_eq!(read(root, &name), with_trailer(&text));
        assert_eq!((read(root, STAMP), read(root, META)), (stamp, meta));
    }
}

#[test]
fn a_damaged_file_gets_no_trailer() {
    let (root, disk) = directory_of_0_6();
    let damaged = with_trailer("1+\n").replacen('1', "9", 1);
    fs::write(root.path().join("orders-0/reached-offset"), &damaged).unwrap();
    drop(try_open(root.path(), &disk).unwrap());
    assert_eq!(read(root.path(), "orders-0/reached-offset"), damaged);
}

#[test]
fn the_stamp_waits_for_a_linked_log_whose_disk_is_not_mounted() {
    let ((directory, disk), elsewhere) = (directory_of_0_6(), tempfile::tempdir().unwrap());
    let (root, target) = (directory.path(), elsewhere.path().join("log"));
    std::os::unix::fs::symlink(&target, root.join("orders-2")).unwrap();
    drop(try_open(root, &disk).unwrap());
    assert!(!root.join(STAMP).exists());
    fs::create_dir(&target).unwrap();
    fs::write(target.join("reached-offset"), "5\n").unwrap();
    assert_migrated(root, &disk, false);
    assert_eq!(read(&target, "reached-offset"), with_trailer("5\n"));
}

#[test]
fn a_directory_of_a_later_format_is_rejected_unchanged() {
    let (directory, disk) = current_directory();
    let root = directory.path();
    FORMAT_STAMP.replace(&RealDisk, root, "8").unwrap();
    edit(root, META, |text| text.replace("version=1\n", "version=0001\n"));
    let steps = disk.steps();
    let error = try_open(root, &disk).unwrap_err().to_string();
    assert!(error.contains("has format 8, and this release reads formats up to 7"), "{error}");
    assert_eq!(disk.steps(), steps);
}

/// The version that a release finds, if it skips everything from one of these comments on.
fn version_seen(root: &Path, comments: &[&str]) -> String {
    let text = read(root, META);
    let ends = comments.iter().filter_map(|comment| text.find(&format!("\n# {comment}")));
    let lines = text[..ends.min().unwrap_or(text.len())].lines();
    lines.filter_map(|line| line.strip_prefix("version=")).next_back().unwrap().to_owned()
}

/// The comments that 0.6.0 skips. 0.4.0 knows three of them, and Apache Kafka none.
const COMMENTS: [&str; 4] =
    ["Fast writes", "Files named *.undelivered", "Mirroring", "milena.version is 5"];

#[test]
fn the_previous_release_is_locked_out_only_when_the_upgrade_is_finished() {
    let (directory, disk) = current_directory();
    let root = directory.path();
    let seen = || [4, 3, 0].map(|known| version_seen(root, &COMMENTS[..known]));
    assert_eq!(seen(), ["1", "01", "01"]);
    try_open(root, &disk).unwrap().finish_upgrade().unwrap();
    assert_eq!(seen(), ["001"; 3]);
    fs::remove_file(root.join(STAMP)).unwrap();
    drop(try_open(root, &disk).unwrap());
    assert_eq!(seen(), ["001"; 3]);
}

#[test]
fn finishing_the_upgrade_survives_a_power_cut_at_every_write() {
    for step in 1.. {
        let (root, disk) = current_directory();
        let directory = try_open(root.path(), &disk).unwrap();
        let id = directory.id();
        disk.fail_in(step, InjectedFault::Torn);
        let is_finished = directory.finish_upgrade().is_ok();
        drop(directory);
        disk.cut_power(root.path()).unwrap();
        assert_eq!(try_open(root.path(), &disk).unwrap().id(), id);
        assert_eq!(version_seen(root.path(), &[]), if is_finished { "001" } else { "01" });
        if is_finished {
            break;
        }
    }
}

#[test]
fn the_guards_of_every_release_give_way_to_the_lock() {
    let guards = [
        "\n# milena.version is 5. Releases up to 0.4.0 would…\nversion=01\n",
        "\n# Mirroring is in use. An earlier…\n# read-only topics.\nversion=milena-mirroring\n",
        "\n# Mirroring is in use. An earlier…\n# read-only topics.\nversion=00\n",
        "\n# Files named *.undelivered hold…\nversion=milena-undelivered-records\n",
        "\n# Fast writes are in use. Before…\nversion=milena-fast-writes\n",
    ];
    for first in 0..guards.len() {
        let (directory, disk) = current_directory();
        let (root, meta) = (directory.path(), read(directory.path(), META));
        remove_lock(root);
        edit(root, META, |text| text.to_owned() + &guards[first..].concat());
        drop(try_open(root, &disk).unwrap());
        assert_eq!(read(root, META), meta);
        assert!(!root.join("meta.properties.damaged").exists());
    }
}

#[test]
fn files_are_written_as_the_previous_release_reads_them() {
    let (directory, disk) = current_directory();
    let root = directory.path();
    let witness = read(root, "loss-witness");
    let fields: BTreeMap<_, _> = witness.lines().filter_map(|it| it.split_once('=')).collect();
    assert!(fields.contains_key("boot.id") && fields.contains_key("directory.id"));
    assert!(fields["cache.id"].parse::<u64>().is_ok());
    assert_eq!(
        [fields["broker.epoch"], fields["synced.marks"], fields["format"]],
        ["7", "true", "1"]
    );
    for file in [QUORUM_VOTERS, INCOMPLETE] {
        file.replace(&disk, root, "1\n").unwrap();
        assert_eq!(read(root, file.name), "1\n");
        assert_eq!(read(root, &format!("{}.crc", file.name)), with_trailer("1\n")[2..]);
    }
}
