//! Random histories of three replicas that compact independently. One is damaged and repaired from
//! the others, of which one may have diverged, and may crash during the repair. A consumer that
//! reaches the end of the repaired log must have the same table as one of an undamaged log.
//! `histories` has longer ones, in which all replicas are damaged or one is a copy of another.
//!
//! A seed determines the whole run: `REPAIR_SEEDS=N` runs that many, `REPAIR_SEED=S` only that one.

mod histories;

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::segment_repair::driver;
use crate::segment_repair::fixture::scrub_segments;
use crate::support::keyed::*;
use crate::support::*;
use histories::{all_damaged, ambiguous_damage, damaged_copy};
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::run::Batches;
use milena_seeds::Rng;
use milena_seeds::simulation::{finds_among, passes};
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{
    Log, LogConfig, LogDirectory, ReadLimit, RepairError, RepairRules, SafeRepairRules,
};

const SEEDS: u64 = 60;
/// How many seeds are searched when the recorded one no longer reveals a bug.
const SEEDS_PER_BUG: u64 = 300;
const RECORDS: u64 = 24;

type Table = BTreeMap<Vec<u8>, Vec<u8>>;

/// A bug outside of [`RepairRules`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Bug {
    None,
    /// The list of sealed segments is ignored at the start.
    NoManifest,
    /// The batches beside gaps have no witnesses.
    NoWitnesses,
    /// The leader epochs are rebuilt from the batches at the start.
    NoEpochs,
    /// A rebuild needs one intact replica.
    NoMerge,
}

struct Replica {
    log: Log,
    directory: LogDirectory,
    disk: FaultDisk,
    root: tempfile::TempDir,
}

impl Replica {
    fn open(root: tempfile::TempDir) -> Self {
        let disk = FaultDisk::new();
        let (directory, mut log) =
            start_log(root.path(), disk.clone(), LogConfig { segment_bytes: 340, ..compacted() });
        log.update_high_watermark(log.log_end_offset());
        Self { log, directory, disk, root }
    }

    /// Writes the records in one leader epoch, and compacts up to three times. The third pass
    /// removes tombstones.
    fn with(records: &[Pair], epoch: i32, passes: u64) -> Self {
        let mut replica = Self::open(tempfile::tempdir().unwrap());
        let filler = [pair("filler", Some("x"))];
        let append = |log: &mut Log, pairs: &[Pair]| {
            log.append_as_leader(&keyed_batch(NO_PRODUCER, NOW, pairs), context(epoch)).unwrap();
            log.update_high_watermark(log.log_end_offset());
        };
        for (index, pairs) in records.chunks(1).enumerate() {
            append(&mut replica.log, pairs);
            // The last records have a segment each, in which no neighbour confirms their offsets.
            if index + 4 >= records.len() {
                replica.log.roll(NOW).unwrap();
            }
        }
        for pass in 0..3 {
            append(&mut replica.log, &filler);
            replica.log.roll(NOW).unwrap();
            replica.directory.maintain().unwrap();
            if pass < passes {
                compact_once(&replica.log, Timestamp(NOW.0 + pass as i64 * 5_000)).unwrap();
            }
        }
        append(&mut replica.log, &filler);
        replica.directory.maintain().unwrap();
        replica
    }

    fn restart(self, change: impl FnOnce()) -> Self {
        let Self { log, directory, root, .. } = self;
        drop((log, directory));
        change();
        Self::open(root)
    }

    /// The sealed segments that have batches.
    fn segments(&self) -> Vec<PathBuf> {
        let mut files = files_ending_in(self.log.path(), ".log");
        files.pop();
        files.retain(|path| path.metadata().unwrap().len() > 0);
        files
    }

    fn scrub(&self) {
        scrub_segments(&self.log);
    }

    /// The table of a consumer; `None` if damage stops it.
    fn table(&self) -> Option<Table> {
        let (end, mut next) = (self.log.log_end_offset(), self.log.log_start_offset());
        while next < end {
            let slice = self.log.reader().read(next, ReadLimit::new(end, 1 << 20)).ok()?;
            next = Batches::new(&slice.records).last()?.next_offset();
        }
        Some(table(&consume(&self.log, Offset::ZERO, 1 << 20, false)))
    }

    fn repair<R: RepairRules>(&self, sources: &[&Self], merges: bool) -> Result<(), RepairError> {
        let sources = Vec::from_iter(sources.iter().map(|source| source.log.reader()));
        driver::repair::<R>(&self.log.reader(), &sources, merges)
    }
}

fn records(random: &mut Rng) -> Vec<Pair> {
    let record = |_| {
        let (key, value) = (format!("k{:02}", random.below(14)), 1000 + random.below(9000));
        pair(&key, (random.below(4) > 0).then_some(&value.to_string()))
    };
    (0..RECORDS).map(record).collect()
}

fn damage(segments: &[PathBuf], random: &mut Rng) {
    let path = &segments[random.below(segments.len() as u64) as usize];
    let mut bytes = std::fs::read(path).unwrap();
    let sizes: Vec<usize> = Batches::new(&bytes).map(|batch| batch.total_bytes()).collect();
    let position: usize = sizes[..random.below(sizes.len() as u64) as usize].iter().sum();
    match random.below(5) {
        0 => bytes[position + 30 + random.below(30) as usize] ^= 1 << random.below(8),
        1 => bytes.truncate(position),
        2 => bytes.truncate(position + 40),
        3 => bytes = std::fs::read(segments.last().unwrap()).unwrap(),
        _ => {
            for extension in ["log", "index", "timeindex"] {
                std::fs::remove_file(path.with_extension(extension)).unwrap();
            }
            return;
        }
    }
    std::fs::write(path, bytes).unwrap();
}

fn run<R: RepairRules>(seed: u64, bug: Bug) -> Result<(), String> {
    let mut random = Rng::from_state(seed);
    let written = records(&mut random);
    let (passes, damage_seed) = (random.below(2) * 3, random.draw());
    let source_passes = random.below(2) * 3;
    let source = Replica::with(&written, 1, source_passes);
    // A rebuild from one replica is what remains when a merge fails.
    let merges = seed % 4 == 2;
    let diverged = Replica::with(&records(&mut random), 2, 0);
    let damaged = || {
        let replica = Replica::with(&written, 1, passes);
        let (expected, segments) = (replica.table(), replica.segments());
        let manifest = replica.log.path().join("milena-segments");
        let replica = replica.restart(|| {
            damage(&segments, &mut Rng::from_state(damage_seed));
            if bug == Bug::NoManifest {
                std::fs::remove_file(manifest).unwrap();
            }
        });
        replica.scrub();
        (replica, expected)
    };
    // A twin shows how many steps the repair takes, so that the crash comes while it swaps.
    let (twin, _) = damaged();
    let before = twin.disk.steps();
    twin.repair::<R>(&[&diverged, &source], merges)
        .map_err(|error| format!("the repair fails: {error}"))?;
    let steps = twin.disk.steps() - before;
    let mut steps_from_end = vec![random.below(70)];
    if passes != source_passes {
        // Only a crash in the few steps between two renames can leave a mix of both logs.
        steps_from_end.extend((random.below(6)..36).step_by(6));
    }
    steps_from_end.into_iter().try_for_each(|from_end| {
        let (replica, expected) = damaged();
        replica.disk.fail_in((steps + 2).saturating_sub(from_end).max(1), InjectedFault::Crash);
        check_interrupted_repair::<R>(replica, expected.as_ref(), [&diverged, &source], merges)
    })
}

/// Repairs a replica whose disk is set to crash, restarts it, and repairs it again.
fn check_interrupted_repair<R: RepairRules>(
    replica: Replica,
    expected: Option<&Table>,
    [diverged, source]: [&Replica; 2],
    merges: bool,
) -> Result<(), String> {
    let repaired = replica.repair::<R>(&[diverged, source], merges);
    if !replica.disk.has_crashed() {
        repaired.map_err(|error| format!("the repair fails: {error}"))?;
    }
    let replica = replica.restart(|| ());
    if replica.table().is_some_and(|found| Some(&found) != expected) {
        return Err("a consumer gets other values after the first repair".to_owned());
    }
    replica.scrub();
    replica
        .repair::<R>(&[source], merges)
        .map_err(|error| format!("the second repair fails: {error}"))?;
    match replica.table() {
        None => Err("the damage stays although a replica has a copy".to_owned()),
        found if found.as_ref() != expected => {
            Err("a consumer gets other values in the end".to_owned())
        }
        _ => Ok(()),
    }
}

/// A simulation under one set of rules.
type Simulation = fn(u64, Bug) -> Result<(), String>;

fn assert_holds(simulation: Simulation, seeds: u64) {
    passes("REPAIR", seeds, |seed| simulation(seed, Bug::None));
}

#[test]
fn a_repaired_log_has_the_same_table() {
    assert_holds(run::<SafeRepairRules>, SEEDS);
}

/// With this seed a crash interrupts a rebuild, and the next repair could patch the log.
#[test]
fn a_repair_after_an_interrupted_rebuild_keeps_the_table() {
    assert_eq!(run::<SafeRepairRules>(52, Bug::None), Ok(()));
}

#[test]
fn three_damaged_replicas_repair_each_other() {
    assert_holds(all_damaged::<SafeRepairRules>, 500);
}

#[test]
fn a_repair_waits_while_a_tombstone_may_be_lost() {
    assert_holds(ambiguous_damage::<SafeRepairRules>, 20);
}

#[test]
fn a_repaired_copy_of_a_compacted_log_has_the_same_table() {
    assert_holds(damaged_copy::<SafeRepairRules>, 500);
}

fn finds(simulation: Simulation, name: &str, bug: Bug, revealing_seed: u64) -> bool {
    let seeds = std::iter::once(revealing_seed).chain(0..SEEDS_PER_BUG);
    finds_among("REPAIR", name, seeds, &|seed| simulation(seed, bug).err())
}

enum AnyEpoch {}

impl RepairRules for AnyEpoch {
    fn is_copy(_: bool) -> bool {
        true
    }
}

enum IgnoresOwnCompaction {}

impl RepairRules for IgnoresOwnCompaction {
    fn may_patch(matches_remains: bool, is_complete_there: bool, _: bool) -> bool {
        matches_remains || is_complete_there
    }
}

enum IgnoresOtherCompaction {}

impl RepairRules for IgnoresOtherCompaction {
    fn may_patch(matches_remains: bool, _: bool, is_uncompacted_here: bool) -> bool {
        matches_remains || is_uncompacted_here
    }
}

enum RestoresAnyBaseOffset {}

impl RepairRules for RestoresAnyBaseOffset {
    fn may_restore_base_offset(_: u32, _: bool) -> bool {
        true
    }
}

enum SwapsDamagedFirst {}

impl RepairRules for SwapsDamagedFirst {
    fn is_swapped_last(is_damaged: bool) -> bool {
        !is_damaged
    }
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    let found = [
        finds(run::<AnyEpoch>, "a batch of another epoch is a copy", Bug::None, 0),
        finds(run::<IgnoresOwnCompaction>, "a compacted log is patched", Bug::None, 82),
        finds(run::<IgnoresOtherCompaction>, "a patch comes from a compacted log", Bug::None, 9),
        finds(run::<RestoresAnyBaseOffset>, "any base offset is recomputed", Bug::None, 75),
        finds(run::<SwapsDamagedFirst>, "a rebuild swaps the damaged segment first", Bug::None, 1),
        finds(run::<SafeRepairRules>, "sealed segments are not listed", Bug::NoManifest, 5),
    ];
    assert_eq!(found, [true; 6]);
}

enum IgnoresActiveGaps {}

impl RepairRules for IgnoresActiveGaps {
    fn may_lack_tombstones(has_sealed_gap: bool, _: bool, has_damage: bool) -> bool {
        has_sealed_gap || has_damage
    }
}

enum IgnoresLaterDamage {}

impl RepairRules for IgnoresLaterDamage {
    fn may_lack_tombstones(has_sealed_gap: bool, has_active_gap: bool, _: bool) -> bool {
        has_sealed_gap || has_active_gap
    }
}

enum KeepsActiveSegment {}

impl RepairRules for KeepsActiveSegment {
    fn rebuilds_active_segment(_: bool) -> bool {
        false
    }
}

enum IgnoresCopyInProgress {}

impl RepairRules for IgnoresCopyInProgress {
    fn may_add_records(_: bool) -> bool {
        true
    }
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_in_the_repair_of_a_copy_are_found() {
    let found = [
        finds(damaged_copy::<IgnoresActiveGaps>, "a patch ignores active gaps", Bug::None, 20),
        finds(damaged_copy::<IgnoresLaterDamage>, "a patch ignores later damage", Bug::None, 93),
        finds(damaged_copy::<KeepsActiveSegment>, "a rebuild keeps active gaps", Bug::None, 20),
        finds(damaged_copy::<IgnoresCopyInProgress>, "a partial copy is mixed", Bug::None, 33),
    ];
    assert_eq!(found, [true; 4]);
}

enum KeepsAnyRecord {}

impl RepairRules for KeepsAnyRecord {
    fn keeps_record(_: bool) -> bool {
        true
    }
}

enum DropsDeletions {}

impl RepairRules for DropsDeletions {
    fn keeps_deletion(is_on_all_readable_replicas: bool) -> bool {
        is_on_all_readable_replicas
    }
}

enum LeavesAnyGap {}

impl RepairRules for LeavesAnyGap {
    fn may_leave_gap(_: bool) -> bool {
        true
    }
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_in_the_repair_of_all_replicas_are_found() {
    let found = [
        finds(all_damaged::<KeepsAnyRecord>, "a merge keeps every record", Bug::None, 1),
        finds(all_damaged::<DropsDeletions>, "a merge drops tombstones", Bug::None, 9),
        finds(ambiguous_damage::<LeavesAnyGap>, "a merge trusts any gap", Bug::None, 0),
        finds(all_damaged::<SafeRepairRules>, "replicas are not merged", Bug::NoMerge, 42),
        finds(all_damaged::<SafeRepairRules>, "epochs come from the batches", Bug::NoEpochs, 0),
        finds(all_damaged::<SafeRepairRules>, "gaps have no witnesses", Bug::NoWitnesses, 0),
    ];
    assert_eq!(found, [true; 6]);
}
