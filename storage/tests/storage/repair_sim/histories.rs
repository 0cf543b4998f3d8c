//! Histories with transactions and batches of several records, which each replica compacts at its
//! own times. Whenever a consumer reaches the end of a replica, it must have the history's table,
//! and every record at its original offset.

use std::collections::BTreeSet;
use std::path::PathBuf;

use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Timestamp};
use milena_protocol::record::batch::{Batch, patch};
use milena_protocol::record::compression::Compression;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::run::Batches;
use milena_seeds::Rng;
use milena_storage::{CompactionBudget, CopySource, RepairError, RepairRules, inspect_damage};

use super::{Bug, Replica, driver};
use crate::support::keyed::*;
use crate::support::*;

const BATCHES: usize = 14;
/// Rounds in which each replica attempts each of its ranges, at first with sources missing.
const ROUNDS: usize = 6;
const ROUNDS_WITH_OUTAGES: usize = 2;
const DELETED_VALUE: Offset = Offset(1);
const TOMBSTONE: Offset = Offset(21);

/// What was written, and the replica that has all of it.
struct History {
    uncompacted: Replica,
    batches: Vec<Vec<u8>>,
    records: Vec<Found>,
}

impl History {
    /// `reuse` is the percentage of records that replace or delete an earlier one. With 0, only
    /// the key at [`DELETED_VALUE`] is deleted, at [`TOMBSTONE`].
    fn new(random: &mut Rng, reuse: u64, has_transactions: bool) -> Self {
        let mut draft = Replica::open(tempfile::tempdir().unwrap());
        let (log, mut keys, mut sequence) = (&mut draft.log, 0, 0);
        for number in 0..BATCHES {
            let record = |index| {
                if reuse == 0 && (number, index) == (11, 0) {
                    return pair("k1", None);
                }
                let is_reused = keys > 0 && random.below(100) < reuse;
                let key = if is_reused { random.below(keys) } else { keys };
                keys += u64::from(!is_reused);
                let value = format!("{number}.{index}");
                pair(&format!("k{key}"), (!is_reused || random.below(3) == 0).then_some(&value))
            };
            let pairs = Vec::from_iter((0..1 + number % 3).map(record));
            let compression = [Compression::None, Compression::Lz4][number % 2];
            if !has_transactions || random.below(3) > 0 {
                write(log, Writer { compression, ..NO_PRODUCER }, &pairs);
                continue;
            }
            let writer =
                Writer { producer: 7, epoch: 0, sequence, is_transactional: true, compression };
            sequence += pairs.len() as i32;
            write(log, writer, &pairs);
            end(log, 7, 0, [ControlType::Abort, ControlType::Commit][random.below(2) as usize]);
        }
        (0..4).for_each(|it| _ = write(log, NO_PRODUCER, &[pair(&format!("z{it}"), Some("x"))]));
        let (mut batches, records) = (batches(log), consume(log, Offset::ZERO, 1 << 20, true));
        for batch in &mut batches {
            let base_offset = Batches::new(batch).next().unwrap().base_offset();
            patch::place(batch, base_offset, epoch_at(base_offset));
        }
        let mut uncompacted = Replica::open(tempfile::tempdir().unwrap());
        uncompacted.copy(&batches);
        Self { uncompacted, batches, records }
    }

    /// A replica that has compacted after each of these numbers of batches.
    fn replica(&self, passes: &[usize]) -> Replica {
        let mut replica = Replica::open(tempfile::tempdir().unwrap());
        for (index, batch) in self.batches.iter().enumerate() {
            replica.copy(std::slice::from_ref(batch));
            if passes.contains(&(index + 1)) {
                replica.log.roll(NOW).unwrap();
                replica.directory.maintain().unwrap();
                let (budget, now) = (CompactionBudget::default(), NOW.0 + index as i64 * 5_000);
                replica.log.compaction().compact(&budget, Timestamp(now), &mut |_| true).unwrap();
            }
        }
        replica.directory.maintain().unwrap();
        replica
    }

    /// Passes that remove every tombstone and marker that they may.
    fn last_passes(&self) -> Vec<usize> {
        Vec::from_iter(self.batches.len() - 3..self.batches.len())
    }

    /// Returns whether a consumer reaches the end of the replica.
    fn check(&self, replica: &Replica) -> Result<bool, String> {
        let Some(_) = replica.table() else { return Ok(false) };
        let records = consume(&replica.log, Offset::ZERO, 1 << 20, true);
        if let Some(record) = records.iter().find(|record| !self.records.contains(record)) {
            return Err(format!("a consumer gets a wrong record at offset {}", record.offset));
        }
        let has_wrong_epoch =
            |batch: Batch<'_>| batch.leader_epoch() != epoch_at(batch.base_offset());
        if Batches::new(&batches(&replica.log).concat()).any(has_wrong_epoch) {
            return Err("a batch has another leader epoch".to_owned());
        }
        match table(&records) == table(&self.records) {
            true => Ok(true),
            false => Err("a consumer gets other values".to_owned()),
        }
    }
}

/// The two epochs differ in one bit.
fn epoch_at(base_offset: Offset) -> LeaderEpoch {
    LeaderEpoch(2 + i32::from(base_offset.0 >= 12))
}

/// A stored batch.
#[derive(Clone, Debug)]
struct Target {
    path: PathBuf,
    bytes: std::ops::Range<usize>,
    base_offset: Offset,
}

impl Replica {
    fn copy(&mut self, batches: &[Vec<u8>]) {
        batches.iter().for_each(|batch| _ = self.log.append_as_follower(batch, NOW).unwrap());
        self.log.update_high_watermark(self.log.log_end_offset());
    }

    /// The batches of the sealed segments.
    fn targets(&self) -> Vec<Target> {
        let mut targets = Vec::new();
        for path in self.segments() {
            let (file, mut position) = (std::fs::read(&path).unwrap(), 0);
            for batch in Batches::new(&file) {
                let bytes = position..position + batch.total_bytes();
                position = bytes.end;
                targets.push(Target {
                    path: path.clone(),
                    bytes,
                    base_offset: batch.base_offset(),
                });
            }
        }
        targets
    }

    /// Makes one attempt at each damaged range, until one succeeds.
    fn attempt<R: RepairRules>(&self, sources: &[&Self], merges: bool) -> Result<(), String> {
        let (log, sources) = (self.log.reader(), sources.iter().map(|it| it.log.reader()));
        let sources = Vec::from_iter(sources);
        for range in inspect_damage(&log, NOW).unwrap() {
            match driver::repair_range::<R>(&log, &range, &sources, merges) {
                Err(RepairError::Rejected(_)) => {}
                Ok(()) | Err(RepairError::Disturbed) => break,
                Err(error) => return Err(format!("the repair fails: {error}")),
            }
        }
        inspect_damage(&log, NOW).map(drop).map_err(|error| error.to_string())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    Record,
    Zeros,
    BaseOffset,
    LeaderEpoch,
}

impl Target {
    fn damage(&self, damage: Damage, random: &mut Rng) {
        let mut file = std::fs::read(&self.path).unwrap();
        let batch = &mut file[self.bytes.clone()];
        match damage {
            Damage::Record => batch[21 + random.below(batch.len() as u64 - 21) as usize] ^= 4,
            Damage::Zeros => batch.fill(0),
            Damage::BaseOffset => batch[7] ^= 1 << random.below(2),
            Damage::LeaderEpoch => batch[15] ^= 1,
        }
        std::fs::write(&self.path, file).unwrap();
    }
}

fn pick<T: Clone>(items: &[T], random: &mut Rng) -> T {
    items[random.below(items.len() as u64) as usize].clone()
}

/// The sources in a random order; in the first rounds, one may be down.
fn available<'r>(
    mut sources: Vec<&'r Replica>,
    round: usize,
    random: &mut Rng,
) -> Vec<&'r Replica> {
    sources.rotate_left(random.below(2) as usize);
    sources.truncate(if round < ROUNDS_WITH_OUTAGES { 1 + random.below(2) as usize } else { 2 });
    sources
}

/// Each of three replicas is damaged in another batch.
pub fn all_damaged<R: RepairRules>(seed: u64, bug: Bug) -> Result<(), String> {
    let random = &mut Rng::from_state(seed);
    let history = History::new(random, 45, seed % 2 == 1);
    let (mut replicas, mut damaged) = (Vec::new(), BTreeSet::new());
    for _ in 0..3 {
        let some = Vec::from_iter((0..3).map(|_| random.below(BATCHES as u64 + 4) as usize));
        let replica = history.replica(&pick(&[vec![], some, history.last_passes()], random));
        let mut targets = replica.targets();
        targets.retain(|target| !damaged.contains(&target.base_offset));
        let target = pick(&targets, random);
        damaged.insert(target.base_offset);
        let kinds = [
            Damage::Record,
            Damage::Record,
            Damage::Zeros,
            Damage::Zeros,
            Damage::BaseOffset,
            Damage::LeaderEpoch,
        ];
        let damage = pick(&kinds, random);
        let has_neighbour = target.bytes.len() as u64 != target.path.metadata().unwrap().len();
        let replica = replica.restart(|| {
            target.damage(damage, random);
            let _ = std::fs::remove_file(match bug {
                Bug::NoWitnesses => target.path.with_extension("gaps"),
                Bug::NoEpochs => target.path.with_file_name("leader-epoch-checkpoint"),
                _ => return,
            });
        });
        replica.scrub();
        if damage == Damage::BaseOffset && has_neighbour || damage == Damage::LeaderEpoch {
            replica.attempt::<R>(&[], true)?;
            if !history.check(&replica)? {
                return Err("a header is not restored without another replica".to_owned());
            }
        }
        replicas.push(replica);
    }
    for round in 0..ROUNDS {
        let mut intact = 0;
        for (index, replica) in replicas.iter().enumerate() {
            let others = vec![&replicas[(index + 1) % 3], &replicas[(index + 2) % 3]];
            replica.attempt::<R>(&available(others, round, random), bug != Bug::NoMerge)?;
            intact += usize::from(history.check(replica)?);
        }
        if intact == 3 {
            return Ok(());
        }
    }
    let left = replicas.iter().flat_map(|it| inspect_damage(&it.log.reader(), NOW).unwrap());
    let left = Vec::from_iter(left.map(|range| range.offsets));
    Err(format!("{left:?} stay damaged, although {damaged:?} each have two good copies"))
}

/// One replica is damaged at a tombstone, and another, which has removed it, at the value. Nothing
/// shows whether the key was deleted until the third replica is back.
pub fn ambiguous_damage<R: RepairRules>(seed: u64, _: Bug) -> Result<(), String> {
    let random = &mut Rng::from_state(seed);
    let history = History::new(random, 0, false);
    let mut damaged = |passes: &[usize], offset| {
        let replica = history.replica(passes);
        let target = replica.targets().into_iter().find(|it| it.base_offset == offset).unwrap();
        let damage = pick(&[Damage::Record, Damage::Zeros], random);
        let replica = replica.restart(|| target.damage(damage, random));
        replica.scrub();
        replica
    };
    let (first, second) = (damaged(&[], TOMBSTONE), damaged(&history.last_passes(), DELETED_VALUE));
    for (replica, other) in [(&first, &second), (&second, &first)] {
        replica.attempt::<R>(&[other], true)?;
        history.check(replica)?;
    }
    let third = history.replica(&pick(&[vec![], history.last_passes()], random));
    for (replica, other) in [(&first, &second), (&second, &first)] {
        replica.attempt::<R>(&[other, &third], true)?;
        if !history.check(replica)? {
            return Err("the damage stays although a replica has a copy".to_owned());
        }
    }
    Ok(())
}

/// A replica has copied all or part of a compacted leader, and is damaged in one or two batches.
pub fn damaged_copy<R: RepairRules>(seed: u64, _: Bug) -> Result<(), String> {
    let random = &mut Rng::from_state(seed);
    let reuse = pick(&[0, 8, 30], random);
    let history = History::new(random, reuse, false);
    let leader = history.replica(&history.last_passes());
    let (all, mut replica) = (batches(&leader.log), Replica::open(tempfile::tempdir().unwrap()));
    let copied = pick(&[all.len(), all.len(), all.len() / 2], random);
    let source =
        CopySource { node: Some(NodeId(2)), end_offset: Some(leader.log.log_end_offset()) };
    replica.log.set_copy_source(Some(source)).unwrap();
    // The rest of the log fits into the active segment.
    let sealed = 1 + random.below(copied as u64) as usize;
    replica.copy(&all[..sealed]);
    replica.log.roll(NOW).unwrap();
    replica.log.set_config(compacted());
    replica.copy(&all[sealed..copied]);
    replica.directory.maintain().unwrap();
    let targets = replica.targets();
    let mut replica = replica.restart(|| {
        // Those that compaction has thinned out or that follow a gap are the ones that matter.
        let is_changed = |index: &usize| !history.batches.contains(&all[*index]);
        let changed = Vec::from_iter((0..targets.len()).filter(is_changed));
        let first = changed.first().copied().unwrap_or(0);
        targets[first].damage(Damage::Record, random);
        if let Some(last) = changed.last().filter(|last| **last > first && random.below(2) == 0) {
            targets[*last].damage(Damage::Record, random);
        }
    });
    replica.scrub();
    let merges = random.below(2) == 0;
    for round in 0..ROUNDS {
        let sources = available(vec![&history.uncompacted, &leader], round, random);
        replica.attempt::<R>(&sources, merges)?;
        if round == 0 {
            replica.copy(&all[copied..]);
        }
        if history.check(&replica)? {
            return Ok(());
        }
    }
    Err("the damage stays although a replica has a copy".to_owned())
}
