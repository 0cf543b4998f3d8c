//! Damage in one replica's segments is never served, is found, and is repaired from another.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::support::keyed::*;
use crate::support::*;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::control::ControlType;
use milena_protocol::record::run::Batches;
use milena_seeds::{Rng, quick_or_long};
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{
    CompactionBudget, DamageKind, DamagedRange, Disk, Log, LogConfig, LogDirectory, LogReader,
    LogRepair, LogVerifier, ReadError, ReadLimit, RealDisk, RepairError, SegmentScrub,
    inspect_damage,
};

struct Replica {
    log: Log,
    directory: LogDirectory,
    root: tempfile::TempDir,
}

fn config() -> LogConfig {
    LogConfig { segment_bytes: 2048, index_interval_bytes: 200, ..LogConfig::default() }
}

impl Replica {
    fn open(root: tempfile::TempDir, config: LogConfig, disk: Arc<dyn Disk>) -> Self {
        let directory = open_directory(root.path(), disk);
        Self { log: open_log(&directory, config), directory, root }
    }

    fn new(config: LogConfig) -> Self {
        Self::open(tempfile::tempdir().unwrap(), config, Arc::new(RealDisk))
    }

    /// A log of several segments and three leader epochs, no two of which differ by one bit.
    fn filled() -> Self {
        let mut replica = Self::new(config());
        let mut random = Rng::from_state(5);
        for number in 0..45 {
            let context = context([0, 3, 5][number / 15]);
            replica
                .log
                .append_as_leader(&batch(&random_values(&mut random, 4, 100)), context)
                .unwrap();
        }
        replica.settle();
        replica
    }

    fn follower(&self) -> Self {
        let mut follower = Self::new(LogConfig::clone(&self.log.config()));
        for batch in batches(&self.log) {
            follower.log.append_as_follower(&batch, NOW).unwrap();
        }
        follower.settle();
        follower
    }

    fn settle(&mut self) {
        self.log.update_high_watermark(self.log.log_end_offset());
        self.directory.maintain().unwrap();
    }

    /// Changes the files while the log is closed.
    fn restart(self, change: impl FnOnce(&[PathBuf])) -> Self {
        self.restart_on(Arc::new(RealDisk), change)
    }

    fn restart_on(self, disk: Arc<dyn Disk>, change: impl FnOnce(&[PathBuf])) -> Self {
        let (config, segments) = (LogConfig::clone(&self.log.config()), self.segments());
        let Self { log, directory, root } = self;
        drop((log, directory));
        change(&segments);
        Self::open(root, config, disk)
    }

    fn files(&self, extension: &str) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.root.path().join("orders-0")).unwrap();
        let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        files.retain(|path| path.extension().is_some_and(|it| it == extension));
        files.sort();
        files
    }

    fn segments(&self) -> Vec<PathBuf> {
        self.files("log")
    }

    fn scrub(&self) -> Vec<DamagedRange> {
        let (reader, mut from) = (self.log.reader(), Offset::ZERO);
        while let Some(mut scrub) = SegmentScrub::begin(&reader, from).unwrap() {
            while scrub.step().unwrap() > 0 {}
            from = scrub.base_offset().plus(1);
            drop(scrub.finish());
        }
        inspect_damage(&reader, NOW).unwrap()
    }

    /// The batches that a reader gets from an offset on, and the error that stops it.
    fn read_from(&self, mut offset: Offset) -> (Vec<Vec<u8>>, Option<ReadError>) {
        let (end, mut found) = (self.log.log_end_offset(), Vec::new());
        while offset < end {
            let slice = match self.log.reader().read_blocking(offset, ReadLimit::new(end, 500)) {
                Ok(slice) => slice,
                Err(error) => return (found, Some(error)),
            };
            assert!(!slice.records.is_empty(), "an empty response at {offset}");
            for batch in Batches::new(&slice.records) {
                found.push(batch.bytes().to_vec());
                offset = batch.next_offset();
            }
        }
        (found, None)
    }

    /// Repairs as the broker does, until no damage is left or the source cannot help.
    fn repair_from(&self, source: &Self) -> Result<(), RepairError> {
        let (reader, source) = (self.log.reader(), source.log.reader());
        for _ in 0..100 {
            let damage = inspect_damage(&reader, NOW)?;
            let Some(range) = damage.first() else { return Ok(()) };
            let mut repair = match LogRepair::begin(&reader, range) {
                Err(RepairError::Disturbed) => continue,
                begun => begun?,
            };
            repair.restore_headers()?;
            match copy(&source, &mut repair) {
                Err(RepairError::CompactedDifferently) => {
                    drop(repair);
                    repair = LogRepair::rebuild(&reader);
                    copy(&source, &mut repair)?;
                }
                Err(RepairError::Rejected(_)) if repair.can_commit() => {}
                copied => copied?,
            }
            repair.commit()?;
        }
        panic!("the repair does not end");
    }

    fn compact(&mut self, after_ms: i64) {
        write(&mut self.log, NO_PRODUCER, &[pair("filler", Some("x"))]);
        self.log.roll(NOW).unwrap();
        self.settle();
        let now = Timestamp(NOW.0 + after_ms);
        self.log.compaction().compact(&CompactionBudget::default(), now, &mut |_| true).unwrap();
    }

    fn committed(&self) -> Vec<Found> {
        consume(&self.log, Offset(0), 500, true)
    }
}

fn copy(source: &LogReader, repair: &mut LogRepair) -> Result<(), RepairError> {
    while let Some(offset) = repair.next_offset().filter(|_| !repair.is_segment_full()) {
        let limit = ReadLimit::new(source.offsets().log_end_offset, 600);
        let slice = source.read(offset, limit).map_err(|_| RepairError::Rejected("unreadable"))?;
        repair.accept(&slice.records)?;
    }
    Ok(())
}

fn flip(path: &Path, position: usize, bit: u64) {
    use std::os::unix::fs::FileExt;
    let byte = std::fs::read(path).unwrap()[position] ^ (1 << bit);
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[byte], position as u64).unwrap();
}

/// The positions of a segment's batches, and their end.
fn positions(path: &Path) -> Vec<usize> {
    let bytes = std::fs::read(path).unwrap();
    let mut positions = vec![0];
    for batch in Batches::new(&bytes) {
        positions.push(positions.last().unwrap() + batch.total_bytes());
    }
    positions
}

/// Flips a bit under the checksum of a segment's n-th batch.
fn damage_batch(path: &Path, n: usize) {
    flip(path, positions(path)[n] + 62, 3);
}

fn set_len(path: &Path, len: usize) {
    std::fs::File::options().write(true).open(path).unwrap().set_len(len as u64).unwrap();
}

/// Checks that readers get only intact batches without a hole, and are stopped by the damage.
fn assert_contained(replica: &Replica, written: &[Vec<u8>], case: &str) {
    let (read, error) = replica.read_from(Offset(0));
    assert!(written.starts_with(&read), "{case}: other batches were served");
    assert!(matches!(error, Some(ReadError::Corrupt { .. })), "{case}: {error:?}");
    assert_eq!(replica.directory.take_suspected_logs(), [(TOPIC_ID, PARTITION)], "{case}");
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
    // After a reboot, and as an earlier release leaves the tail checkpoint.
    for (count, has_tail_mark) in [(1, false), (1, true), (3, false), (3, true)] {
        let case = format!("{count} batches, tail mark: {has_tail_mark}");
        let mut replica = Replica::new(config());
        for _ in 0..count {
            replica
                .log
                .append_as_leader(
                    &batch(&random_values(&mut Rng::from_state(1), 2, 20)),
                    context(1),
                )
                .unwrap();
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
        replica
            .log
            .append_as_leader(&batch(&random_values(&mut Rng::from_state(1), 2, 20)), context(2))
            .unwrap();
    }
}

#[test]
fn a_copy_of_a_compacted_log_is_not_patched_with_a_deleted_key() {
    let mut source = Replica::new(compacted());
    write(&mut source.log, NO_PRODUCER, &[pair("deleted", Some("x")), pair("a", Some("x"))]);
    write(&mut source.log, NO_PRODUCER, &[pair("b", Some("x"))]);
    write(&mut source.log, NO_PRODUCER, &[pair("deleted", None)]);
    write(&mut source.log, NO_PRODUCER, &[pair("c", Some("x"))]);
    source.settle();
    let mut leader = source.follower();
    for after_ms in [0, 1 << 32, 1 << 33] {
        leader.compact(after_ms);
        write(&mut source.log, NO_PRODUCER, &[pair("filler", Some("x"))]);
    }
    source.settle();
    let mut replica = leader.follower();
    replica.log.roll(NOW).unwrap();
    replica.settle();
    let expected = table(&replica.committed());
    let replica = replica.restart(|files| damage_batch(&files[0], 0));
    drop(replica.scrub());
    assert_eq!(replica.repair_from(&source), Ok(()));
    assert_eq!(table(&replica.committed()), expected);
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

/// Transactions of one producer that span segments; every other one is aborted.
fn transactional() -> Replica {
    let mut replica = Replica::new(config());
    for number in 0..24 {
        let writer = Writer {
            producer: 7,
            epoch: 0,
            sequence: number,
            is_transactional: true,
            ..NO_PRODUCER
        };
        write(&mut replica.log, writer, &[pair("k", Some(&format!("{number:0200}")))]);
        if number % 2 == 1 {
            let marker = if number % 4 == 1 { ControlType::Abort } else { ControlType::Commit };
            end(&mut replica.log, 7, 0, marker);
        }
    }
    replica.settle();
    replica
}

#[test]
fn a_repaired_segment_knows_its_aborted_transactions() {
    let source = transactional();
    let replica = source.follower().restart(|files| {
        for extension in ["log", "txnindex", "snapshot"] {
            std::fs::remove_file(files[1].with_extension(extension)).unwrap();
        }
    });
    drop(replica.scrub());
    assert_eq!(replica.repair_from(&source), Ok(()));
    assert_eq!(replica.restart(|_| ()).committed(), source.committed());
}

#[test]
fn a_repair_keeps_no_index_entry_from_a_damaged_abort_marker() {
    let source = transactional();
    let replica = source.follower().restart(|files| {
        // The third batch is an abort marker. Its entry is rebuilt from the wrong offset.
        flip(&files[0], positions(&files[0])[2] + 4, 4);
        std::fs::remove_file(files[0].with_extension("txnindex")).unwrap();
    });
    let (reader, end) = (replica.log.reader(), replica.log.log_end_offset());
    let first = reader.read(Offset(0), ReadLimit::new(Offset(1), 1 << 20)).unwrap();
    drop(reader.aborted_in(&first, end));
    drop(replica.scrub());
    assert_eq!(replica.repair_from(&source), Ok(()));
    let aborted = |replica: &Replica| replica.log.reader().aborted_transactions(Offset(0), end);
    assert_eq!(aborted(&replica), aborted(&source));
}

#[test]
fn aborted_transactions_are_not_looked_up_across_a_hole() {
    let replica = transactional().restart(|files| {
        for extension in ["log", "txnindex"] {
            std::fs::remove_file(files[1].with_extension(extension)).unwrap();
        }
    });
    let (reader, end) = (replica.log.reader(), replica.log.log_end_offset());
    let slice = reader.read(Offset(0), ReadLimit::new(end, 1 << 20)).unwrap();
    let aborted = reader.aborted_in(&slice, end);
    assert!(matches!(aborted, Err(ReadError::Corrupt { .. })), "{aborted:?}");
}

#[test]
fn skipping_loses_only_the_damaged_offsets_even_with_an_abort_marker() {
    let replica = transactional();
    let committed = replica.committed();
    let replica = replica.restart(|files| damage_batch(&files[0], 2));
    let damage = replica.scrub().remove(0);
    assert_eq!((damage.kind, &damage.offsets), (DamageKind::Checksum, &(Offset(2)..Offset(3))));
    let mut repair = LogRepair::begin(&replica.log.reader(), &damage).unwrap();
    assert_eq!(repair.skip(&(Offset(5)..Offset(9))), Ok(None));
    assert_eq!(repair.skip(&damage.offsets), Ok(Some(damage.offsets.clone())));
    repair.commit().unwrap();
    let replica = replica.restart(|_| ());
    assert_eq!((replica.committed(), replica.scrub()), (committed, vec![]));
}

/// Two replicas of a log in which `deleted` gets a value at offset 1 and a tombstone later.
fn with_tombstone() -> (Replica, Replica) {
    let mut first = Replica::new(compacted());
    for number in 0..24 {
        let pair = match number {
            1 => pair("deleted", Some("old")),
            15 => pair("deleted", None),
            _ => pair(&format!("key {number}"), Some(&format!("{number:0200}"))),
        };
        write(&mut first.log, NO_PRODUCER, &[pair]);
    }
    let mut second = first.follower();
    for after_ms in [0, 5_000, 10_000] {
        first.compact(after_ms);
        write(&mut second.log, NO_PRODUCER, &[pair("filler", Some("x"))]);
        second.log.roll(NOW).unwrap();
    }
    second.settle();
    assert!(first.committed().iter().all(|found| found.pair.0 != b"deleted"));
    (first, second)
}

#[test]
fn the_gaps_of_compaction_are_no_damage() {
    let (compacted, _) = with_tombstone();
    let compacted = compacted.restart(|_| ());
    assert_eq!((compacted.read_from(Offset(0)).1, compacted.scrub()), (None, vec![]));
}

#[test]
fn a_less_compacted_replica_brings_no_deleted_value_back() {
    let changes: [fn(&[PathBuf]); 2] = [|it| damage_batch(&it[0], 0), |it| set_len(&it[0], 0)];
    for change in changes {
        let (compacted, uncompacted) = with_tombstone();
        let expected = table(&compacted.committed());
        let mut replica = compacted.restart(change);
        assert_eq!(replica.scrub().len(), 1);
        assert_eq!(replica.repair_from(&uncompacted), Ok(()));
        assert_eq!(table(&replica.committed()), expected);
        for after_ms in [20_000, 30_000] {
            replica.compact(after_ms);
        }
        assert_eq!(table(&replica.committed()), expected);
    }
}

#[test]
fn a_more_compacted_replica_takes_no_tombstone_away() {
    let (compacted, uncompacted) = with_tombstone();
    let replica = uncompacted.restart(|files| {
        for path in files {
            let bytes = std::fs::read(path).unwrap();
            let mut offsets = Batches::new(&bytes).map(|batch| batch.base_offset());
            if let Some(n) = offsets.position(|offset| offset == Offset(15)) {
                damage_batch(path, n);
            }
        }
    });
    assert_eq!(replica.scrub().len(), 1);
    assert_eq!(replica.repair_from(&compacted), Ok(()));
    assert_eq!(table(&replica.committed()), table(&compacted.committed()));
}

#[test]
fn compaction_does_not_erase_a_hole() {
    let (_, replica) = with_tombstone();
    let replica = replica.restart(|files| set_len(&files[1], 0));
    let compacted =
        replica.log.compaction().compact(&CompactionBudget::default(), NOW, &mut |_| true);
    assert!(compacted.is_err(), "{compacted:?}");
    assert_eq!(replica.scrub().len(), 1);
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
fn recovery_after_a_reboot_keeps_no_batch_with_a_raised_base_offset() {
    let source = Replica::filled();
    for from_end in [2, 3] {
        let replica = source.follower();
        let mark = replica.root.path().join("milena-tail-checkpoint");
        let replica = replica.restart(|files| {
            std::fs::remove_file(mark).unwrap();
            let (active, positions) = (files.last().unwrap(), positions(files.last().unwrap()));
            flip(active, positions[positions.len() - from_end] + 5, 0);
        });
        assert!(batches(&source.log).starts_with(&batches(&replica.log)), "{from_end}");
        assert!(replica.log.damage().is_some_and(|damage| damage.may_be_missed));
    }
}

/// A log whose segments have three small batches each, and so no offset index entries. All records
/// have one timestamp, so the time index names only the first batch.
fn small_segments() -> Replica {
    small_segments_on(Arc::new(RealDisk))
}

fn small_segments_on(disk: Arc<dyn Disk>) -> Replica {
    let config = LogConfig { segment_bytes: 250, ..compacted() };
    let mut replica = Replica::open(tempfile::tempdir().unwrap(), config, disk);
    for number in 0..18 {
        let key = if number % 6 == 2 { "again".to_owned() } else { format!("key {number}") };
        write(&mut replica.log, NO_PRODUCER, &[pair(&key, Some("v"))]);
    }
    replica.settle();
    replica
}

fn remove_with_indexes(segment: &Path) {
    for extension in ["log", "index", "timeindex", "snapshot", "txncheck"] {
        RealDisk.remove_if_present(&segment.with_extension(extension)).unwrap();
    }
}

/// Does to the log's directory what an earlier release or Apache Kafka does when it opens the log.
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
                let budget = CompactionBudget::default();
                replica.log.compaction().compact(&budget, NOW, &mut |_| true).unwrap().unwrap();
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
            log.compaction().compact(&CompactionBudget::default(), NOW, &mut |_| true).is_ok()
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
