//! Segment files that are lost or renamed.

use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::Offset;
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{Disk, Log, LogConfig, LogVerifier, RealDisk, inspect_damage};

use super::fixture::{Replica, positions, set_len, small_segments_on};
use crate::support::keyed::*;
use crate::support::*;

/// A log whose segments have three small batches each, and so no offset index entries. All records
/// have one timestamp, so the time index names only the first batch.
fn small_segments() -> Replica {
    small_segments_on(Arc::new(RealDisk))
}

fn remove_with_indexes(segment: &Path) {
    for extension in ["log", "index", "timeindex", "snapshot", "txncheck"] {
        RealDisk.remove_if_present(&segment.with_extension(extension)).unwrap();
    }
}

/// Does to the log's directory what Apache Kafka does when it opens the log.
fn remove_deleted_files(replica: &Replica) {
    replica.files("deleted").iter().for_each(|file| std::fs::remove_file(file).unwrap());
}

#[test]
fn every_lost_segment_of_a_compacted_log_is_found_at_the_start_and_repaired() {
    type Change = fn(&Path);
    let changes: [(&str, Change); 3] = [
        ("emptied", |file| set_len(file, 0)),
        ("without its last batch", |file| {
            set_len(file, *positions(file).iter().nth_back(1).unwrap())
        }),
        ("deleted with its indexes", remove_with_indexes),
    ];
    let source = small_segments();
    for (is_compacted, (name, change)) in [false, true].map(|it| changes.map(|c| (it, c))).concat()
    {
        for index in 0..5 {
            let case = format!("segment {index} {name}, compacted: {is_compacted}");
            let mut replica = source.follower();
            if is_compacted {
                compact_once(&replica.log, NOW).unwrap().unwrap();
                replica.settle();
            }
            let replica = replica.restart(|files| change(&files[index]));
            let damage = inspect_damage(&replica.log.reader(), NOW).unwrap();
            assert_eq!(damage.len(), 1, "{case}");
            assert!(replica.read_from(Offset(0)).1.is_some(), "{case}");
            assert_eq!(replica.repair_from(&source), Ok(()), "{case}");
            let mut replica = replica.restart(|_| ());
            replica.settle();
            assert_eq!(replica.scrub(), [], "{case}");
            assert_eq!(table(&replica.committed()), table(&source.committed()), "{case}");
        }
    }
}

#[test]
fn the_loss_of_a_segment_that_was_sealed_just_before_a_kill_is_found() {
    let mut replica = small_segments();
    write(&mut replica.log, NO_PRODUCER, &[pair("last", Some("v"))]);
    replica.log.roll(NOW).unwrap();
    let replica = replica.restart(|files| set_len(&files[files.len() - 2], 0));
    assert_eq!(replica.scrub().pop().map(|range| range.offsets), Some(Offset(18)..Offset(19)));
}

#[test]
fn the_offline_check_finds_a_deleted_first_segment() {
    let replica = small_segments();
    remove_with_indexes(&replica.segments()[0]);
    let (verifier, directory) = (LogVerifier::new(replica.root.path()), replica.log.path());
    let found = verifier.verify(directory, (TOPIC, PARTITION), &mut |_| ()).unwrap().damage;
    assert_eq!(found.into_iter().map(|it| it.offsets).collect::<Vec<_>>(), [Offset(0)..Offset(3)]);
}

#[test]
fn changes_by_an_earlier_release_are_no_damage_but_later_losses_are() {
    let replica = small_segments();
    remove_deleted_files(&replica);
    let replica = replica.restart(|files| remove_with_indexes(&files[2])).restart(|_| ());
    assert_eq!(replica.scrub(), []);
    assert_eq!(replica.restart(|files| remove_with_indexes(&files[3])).scrub().len(), 1);
}

#[test]
fn a_truncation_into_a_hole_removes_the_hole() {
    let mut replica = small_segments().restart(|files| remove_with_indexes(&files[2]));
    replica.log.truncate_to(Offset(8), NOW).unwrap();
    assert_eq!(replica.log.log_end_offset(), Offset(6));
}

#[test]
fn a_crash_at_any_step_of_a_change_causes_no_false_alarm() {
    type Change = fn(&mut Log) -> bool;
    let changes: [(&str, Change); 5] = [
        ("roll", |log| log.roll(NOW).is_ok()),
        ("compaction", |log| {
            log.set_config(compacted());
            compact_once(log, NOW).is_ok()
        }),
        ("truncation", |log| log.truncate_to(Offset(7), NOW).is_ok()),
        ("restart", |log| log.truncate_fully_and_start_at(Offset(4), NOW).is_ok()),
        ("retention", |log| {
            log.set_config(LogConfig { retention_bytes: 500, ..LogConfig::default() });
            log.apply_retention(NOW).is_ok()
        }),
    ];
    for (cuts_power, (name, change)) in [false, true].map(|it| changes.map(|c| (it, c))).concat() {
        for step in fault_steps() {
            let disk = FaultDisk::new();
            let mut replica = small_segments_on(Arc::new(disk.clone()));
            let (root, config) = (replica.root.path().to_owned(), replica.log.config());
            disk.fail_in(step, InjectedFault::Crash);
            let is_done = change(&mut replica.log);
            replica.log.set_config(LogConfig::clone(&config));
            let replica = replica.restart(|_| {
                if cuts_power {
                    disk.cut_power(&root).unwrap();
                    RealDisk.remove_if_present(&root.join("milena-tail-checkpoint")).unwrap();
                }
            });
            let gap = replica.log.incomplete().and_then(|it| it.gap);
            let case = format!("{name}, step {step}, power cut: {cuts_power}");
            assert_eq!((replica.scrub(), gap), (vec![], None), "{case}");
            if is_done {
                break;
            }
        }
    }
}

fn base_offset_of(segment: &Path) -> i64 {
    segment.file_stem().unwrap().to_str().unwrap().parse().unwrap()
}

/// Renames the files with these extensions of a segment by so many offsets.
fn rename_by(segment: &Path, extensions: &[&str], distance: i64) {
    let renamed = segment.with_file_name(format!("{:020}", base_offset_of(segment) + distance));
    for extension in extensions.iter().filter(|it| segment.with_extension(it).exists()) {
        std::fs::rename(segment.with_extension(extension), renamed.with_extension(extension))
            .unwrap();
    }
}

#[test]
fn a_renamed_segment_gets_its_name_back() {
    let source = Replica::filled();
    let (written, count) = (batches(&source.log), source.segments().len());
    let all = ["log", "index", "timeindex", "snapshot"];
    for (index, distance) in [(0, 1), (1, 1), (1, -1), (1, 40), (2, 500), (count - 1, 1)] {
        for (extensions, is_listed) in [(&all[..1], true), (&all[..], true), (&all[..1], false)] {
            let case = format!("segment {index} by {distance}: {extensions:?}, {is_listed}");
            let replica = source.follower();
            if !is_listed {
                remove_deleted_files(&replica);
            }
            let replica = replica.restart(|files| rename_by(&files[index], extensions, distance));
            assert_eq!(replica.log.repairs_at_open().len(), 1, "{case}");
            assert_eq!((replica.scrub(), replica.log.incomplete()), (vec![], None), "{case}");
            assert_eq!(batches(&replica.log), written, "{case}");
        }
    }
}

#[test]
fn a_segment_renamed_while_its_log_is_open_is_repaired_and_its_file_quarantined() {
    let source = Replica::filled();
    let replica = source.follower().restart(|_| ());
    rename_by(&replica.segments()[1], &["log"], 1);
    assert_eq!(replica.scrub().len(), 1);
    assert_eq!(replica.repair_from(&source), Ok(()));
    let replica = replica.restart(|_| ());
    assert_eq!((batches(&replica.log), replica.scrub()), (batches(&source.log), vec![]));
    assert_eq!(replica.files("quarantined").len(), 1);
}
