//! Damaged batches are contained, found and repaired.

use std::path::PathBuf;
use std::sync::Arc;

use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::partition::TopicIdPartition;
use milena_protocol::record::run::Batches;
use milena_seeds::{Rng, quick_or_long};
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{
    DamageKind, LogRepair, LogVerifier, ReadError, ReadLimit, RepairError, SegmentScrub,
    inspect_damage,
};

use super::fixture::{Replica, config, damage_batch, flip, positions, set_len, transactional};
use crate::support::keyed::*;
use crate::support::*;

/// Checks that readers get only intact batches without a hole, and are stopped by the damage.
fn assert_contained(replica: &Replica, written: &[Vec<u8>], case: &str) {
    let (read, error) = replica.read_from(Offset(0));
    assert!(written.starts_with(&read), "{case}: other batches were served");
    assert!(matches!(error, Some(ReadError::Corrupt { .. })), "{case}: {error:?}");
    assert_eq!(
        replica.directory.take_suspected_logs(),
        [TopicIdPartition::new(TOPIC_ID, PARTITION)],
        "{case}"
    );
    for (index, bytes) in written.iter().enumerate() {
        let batch = Batches::new(bytes).next().unwrap();
        let limit = ReadLimit::new(replica.log.log_end_offset(), 1);
        for offset in [batch.base_offset(), batch.last_offset()] {
            if let Ok(slice) = replica.log.reader().read(offset, limit) {
                assert_eq!(slice.records, written[index], "{case}: at offset {offset}");
            }
        }
    }
}

#[test]
fn any_flipped_bit_is_contained_found_and_repaired() {
    let mut random = Rng::from_state(seed());
    let source = Replica::filled();
    let written = batches(&source.log);
    for round in 0..quick_or_long(18, 120) {
        let replica = source.follower();
        let segments = replica.segments();
        let path = &segments[random.below(segments.len() as u64) as usize];
        let positions = positions(path);
        let batch = random.below(positions.len() as u64 - 1) as usize;
        // Most rounds hit the fields that the checksum does not cover.
        let within = if round % 3 == 0 { positions[batch + 1] - positions[batch] } else { 21 };
        let (byte, bit) = (random.below(within as u64) as usize, random.below(8));
        let case = format!("{}, batch {batch}, byte {byte}, bit {bit}", path.display());
        flip(path, positions[batch] + byte, bit);
        let replica = if round % 2 == 0 { replica.restart(|_| ()) } else { replica };
        if round % 4 < 2 {
            assert_contained(&replica, &written, &case);
            assert!(!inspect_damage(&replica.log.reader(), NOW).unwrap().is_empty(), "{case}");
        } else {
            assert_eq!(replica.scrub().len(), 1, "{case}");
        }
        assert_eq!(replica.repair_from(&source), Ok(()), "{case}");
        assert_eq!(batches(&replica.log), written, "{case}");
        assert_eq!(replica.files("quarantined").len(), 1, "{case}");
        let replica = replica.restart(|_| ());
        assert_eq!((batches(&replica.log), replica.scrub()), (written.clone(), vec![]), "{case}");
    }
}

#[test]
fn emptied_shortened_zeroed_and_missing_segments_are_contained_and_repaired() {
    type Change = fn(&[PathBuf]);
    let cases: [(&str, Change); 7] = [
        ("first emptied", |files| set_len(&files[0], 0)),
        ("emptied", |files| set_len(&files[1], 0)),
        ("cut between batches", |files| set_len(&files[1], positions(&files[1])[2])),
        ("cut in a batch", |files| set_len(&files[1], positions(&files[1])[2] + 70)),
        ("zeroed", |files| {
            let mut bytes = std::fs::read(&files[1]).unwrap();
            bytes[300..1200].fill(0);
            std::fs::write(&files[1], bytes).unwrap();
        }),
        ("missing", |files| std::fs::remove_file(&files[1]).unwrap()),
        ("two missing with their indexes", |files| {
            for extension in ["log", "index", "timeindex", "snapshot"] {
                let remove = |it: &PathBuf| std::fs::remove_file(it.with_extension(extension));
                files[1..3].iter().try_for_each(remove).unwrap();
            }
        }),
    ];
    let source = Replica::filled();
    let written = batches(&source.log);
    for (case, change) in cases {
        let replica = source.follower().restart(change);
        assert_contained(&replica, &written, case);
        let verifier = LogVerifier::new(replica.root.path());
        let directory = replica.root.path().join("orders-0");
        let offline = verifier.verify(&directory, (TOPIC, PARTITION), &mut |_| ()).unwrap();
        assert_eq!(offline.damage, replica.scrub(), "{case}");
        assert_eq!(replica.repair_from(&source), Ok(()), "{case}");
        let replica = replica.restart(|_| ());
        assert_eq!((batches(&replica.log), replica.scrub()), (written.clone(), vec![]), "{case}");
    }
}

#[test]
fn a_search_by_time_does_not_pass_over_an_emptied_segment() {
    let mut replica = Replica::new(config());
    for time in 0..30 {
        let batch = batch_at(Timestamp(NOW.0 + time), &[vec![1; 200]]);
        replica.log.append_as_leader(&batch, context(0)).unwrap();
    }
    replica.settle();
    let replica = replica.restart(|files| set_len(&files[1], 0));
    let time = Timestamp(NOW.0 + replica.scrub()[0].offsets.start.0 + 1);
    let found = replica.log.reader().offset_for_timestamp(time, Offset(30));
    assert!(matches!(found, Err(ReadError::Corrupt { .. })), "{found:?}");
}

#[test]
fn retention_does_not_hide_an_emptied_first_segment() {
    let mut replica = Replica::filled().restart(|files| set_len(&files[0], 0));
    assert_eq!(replica.log.apply_retention(NOW), Ok(vec![]));
}

#[test]
fn a_restart_remembers_damage() {
    let replica = Replica::filled().restart(|files| damage_batch(&files[0], 2));
    let damage = replica.scrub();
    let replica = replica.restart(|_| ());
    assert_eq!(replica.directory.take_suspected_logs().len(), 1);
    assert_eq!(inspect_damage(&replica.log.reader(), NOW), Ok(damage));
}

#[test]
fn two_replicas_with_different_damage_repair_each_other() {
    let first = Replica::filled();
    let (second, written) = (first.follower(), batches(&first.log));
    let first = first.restart(|files| {
        damage_batch(&files[0], 1);
        damage_batch(&files[0], 5);
        damage_batch(&files[1], 3);
    });
    let second = second.restart(|files| {
        damage_batch(&files[0], 3);
        set_len(&files[1], positions(&files[1])[4]);
    });
    drop((first.scrub(), second.scrub()));
    for _ in 0..3 {
        let _ = (first.repair_from(&second), second.repair_from(&first));
    }
    assert_eq!((batches(&first.log), batches(&second.log)), (written.clone(), written));
}

#[test]
fn records_of_another_leader_epoch_are_no_copy() {
    let mut diverged = Replica::new(config());
    let replica = Replica::filled();
    for mut bytes in batches(&replica.log) {
        // A client's batch has base offset 0.
        bytes[..8].fill(0);
        diverged.log.append_as_leader(&bytes, context(1)).unwrap();
    }
    let replica = replica.restart(|files| damage_batch(&files[0], 2));
    drop(replica.scrub());
    let rejected = RepairError::Rejected("it has records of another leader epoch");
    assert_eq!(replica.repair_from(&diverged), Err(rejected));
}

#[test]
fn a_damaged_header_is_restored_without_another_replica() {
    let source = Replica::filled();
    for byte in [7, 11, 15, 16] {
        let replica = source.follower().restart(|it| flip(&it[1], positions(&it[1])[2] + byte, 6));
        drop(replica.scrub());
        assert_eq!(replica.repair_from(&Replica::new(config())), Ok(()), "byte {byte}");
        assert_eq!(batches(&replica.log), batches(&source.log));
    }
}

/// No later batch contradicts the last one, and an epoch above the partition's stops a replica.
#[test]
fn a_raised_epoch_in_the_last_batch_is_restored() {
    let batch = batch(&random_values(&mut Rng::from_state(1), 2, 20));
    // After a reboot, and as an earlier release leaves the tail checkpoint.
    for (count, has_tail_mark) in [(1, false), (1, true), (3, false), (3, true)] {
        let case = format!("{count} batches, tail mark: {has_tail_mark}");
        let mut replica = Replica::new(config());
        for _ in 0..count {
            replica.log.append_as_leader(&batch, context(1)).unwrap();
        }
        replica.settle();
        let written = batches(&replica.log);
        let marks = replica.root.path().join("milena-tail-checkpoint");
        let points = replica.root.path().join("recovery-point-offset-checkpoint");
        let end = replica.log.log_end_offset();
        let mut replica = replica.restart(|files| {
            flip(&files[0], positions(&files[0])[count - 1] + 15, 6);
            std::fs::write(points, format!("0\n1\norders 0 {}\n", end.0)).unwrap();
            let text = std::fs::read_to_string(&marks).unwrap();
            let kernel = text.lines().next().unwrap().rsplit_once(' ').unwrap().0;
            let body = format!("0\n1\n{}\n", text.lines().nth(3).unwrap());
            let crc = crc32fast::hash(body.as_bytes());
            match has_tail_mark {
                true => std::fs::write(marks, format!("{kernel} {crc:08x}\n{body}")).unwrap(),
                false => std::fs::remove_file(marks).unwrap(),
            }
        });
        assert_eq!(replica.log.latest_epoch().map(|epoch| epoch.0), Some(1), "{case}");
        let kinds: Vec<_> = replica.scrub().iter().map(|range| range.kind).collect();
        assert_eq!(kinds, [DamageKind::LeaderEpoch], "{case}");
        assert_eq!(replica.repair_from(&Replica::new(config())), Ok(()), "{case}");
        assert_eq!(batches(&replica.log), written, "{case}");
        replica.log.append_as_leader(&batch, context(2)).unwrap();
    }
}

/// Copies the first segment over the second, which has as many records.
fn assert_copied_segment_needs_a_replica(value_bytes: usize, batches_per_segment: usize) {
    let mut source = Replica::new(config());
    for number in 0..16 {
        let batch = batch_at(NOW, &[vec![number; value_bytes]]);
        source.log.append_as_leader(&batch, context(0)).unwrap();
    }
    source.settle();
    let replica = source.follower().restart(|files| {
        assert_eq!(positions(&files[0]).len(), batches_per_segment + 1);
        std::fs::copy(&files[0], &files[1]).unwrap();
    });
    let damage = replica.scrub().remove(0);
    let restored = LogRepair::begin(&replica.log.reader(), &damage).unwrap().restore_headers();
    assert_eq!(restored, Ok(false));
    assert_eq!(replica.repair_from(&source), Ok(()));
    assert_eq!((batches(&replica.log), replica.scrub()), (batches(&source.log), vec![]));
}

#[test]
fn a_segment_overwritten_by_another_is_fetched_from_a_replica() {
    // With four batches in a segment, each base offset is wrong by only one bit.
    assert_copied_segment_needs_a_replica(400, 4);
}

#[test]
fn a_segment_of_one_batch_overwritten_by_another_is_fetched_from_a_replica() {
    assert_copied_segment_needs_a_replica(1500, 1);
}

#[test]
fn a_repair_survives_a_crash_at_every_step() {
    let source = transactional();
    for step in fault_steps() {
        let disk = FaultDisk::new();
        let replica = source.follower();
        let replica = replica.restart_on(Arc::new(disk.clone()), |it| damage_batch(&it[0], 2));
        drop(replica.scrub());
        disk.fail_in(step, InjectedFault::Crash);
        let _ = replica.repair_from(&source);
        let has_crashed = disk.has_crashed();
        let replica = replica.restart(|_| ());
        assert_eq!(replica.files("repair"), [] as [PathBuf; 0], "step {step}");
        assert_eq!(replica.repair_from(&source), Ok(()), "step {step}");
        assert_eq!(replica.committed(), source.committed(), "step {step}");
        if !has_crashed {
            assert!(step > 10);
            break;
        }
    }
}

#[test]
fn recovery_serves_no_batch_with_a_raised_base_offset() {
    let source = Replica::filled();
    for from_end in [2, 3] {
        let replica = source.follower();
        let mark = replica.root.path().join("milena-tail-checkpoint");
        let replica = replica.restart(|files| {
            std::fs::remove_file(mark).unwrap();
            let (active, positions) = (files.last().unwrap(), positions(files.last().unwrap()));
            flip(active, positions[positions.len() - from_end] + 5, 0);
        });
        let (served, error) = replica.read_from(Offset::ZERO);
        assert!(batches(&source.log).starts_with(&served) && error.is_some(), "{from_end}");
        assert_eq!(replica.log.log_end_offset(), source.log.log_end_offset());
    }
}

#[test]
fn a_truncation_during_a_scan_does_not_hide_its_damage() {
    let mut replica = Replica::filled();
    flip(&replica.segments()[0], 62, 1);
    let reader = replica.log.reader();
    let mut scrub = SegmentScrub::begin(&reader, Offset::ZERO).unwrap().unwrap();
    while scrub.step().unwrap() > 0 {}
    replica.log.truncate_to(Offset(replica.log.log_end_offset().0 - 1), NOW).unwrap();
    assert!(!reader.may_be_damaged(), "the truncation has found the damage");
    drop(scrub.finish());
    assert!(reader.may_be_damaged());
    assert_eq!(inspect_damage(&reader, NOW).unwrap().len(), 1);
}
