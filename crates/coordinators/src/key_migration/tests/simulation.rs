//! Random schedules of commits, deletions, transactions, crashes and compaction around a migration.
//! The target must load the same offset as a log that got every request and never moved.
#![cfg_attr(not(feature = "long"), allow(dead_code, reason = "only the long tests plant bugs"))]

use milena_seeds::Rng;
use milena_seeds::simulation::{finds_among, passes};

use super::*;

const SEEDS: u64 = 2000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    CopiesAtEveryLoad,
    CompletesBeforeTheCopy,
    DropsOpenTransactions,
    CleansUpBeforeTransactionsEnd,
    IgnoresTheTarget,
}

#[derive(Default)]
struct World {
    random: Rng,
    now: i64,
    bug: Option<Bug>,
    source: Log,
    target: Log,
    expected: Log,
    is_serving: bool,
}

impl World {
    fn below(&mut self, bound: usize) -> usize {
        self.random.index(bound)
    }

    fn request(&mut self, is_moved: bool) {
        self.now += 1;
        let (now, kind, producer) = (self.now, self.below(6), producer(self.below(2) as i64, 0));
        let log = if is_moved { &mut self.target } else { &mut self.source };
        match kind {
            0 => [log, &mut self.expected].into_iter().for_each(|log| log.delete(now)),
            1..=3 => {
                let transaction = (kind > 1).then_some(producer);
                for log in [log, &mut self.expected] {
                    log.commit(now, now, transaction);
                }
            }
            _ => self.end_transaction(producer, kind == 4),
        }
    }

    fn end_transaction(&mut self, producer: ProducerIdentity, is_commit: bool) {
        for log in [&mut self.source, &mut self.target, &mut self.expected] {
            log.0.push(Stored::Marker(producer, is_commit));
        }
    }

    /// Loads the target's coordinator, which may crash after any record.
    fn load(&mut self, may_crash: bool) {
        self.is_serving = true;
        if self.target.progress().is_copied() && self.bug != Some(Bug::CopiesAtEveryLoad) {
            return;
        }
        let is_ignored = self.bug == Some(Bug::IgnoresTheTarget);
        let known = if is_ignored { Log::default().view() } else { self.target.view() };
        let mut records = plan_copy(StateKind::Groups, &self.source.view(), &known);
        if self.bug == Some(Bug::DropsOpenTransactions) {
            records.retain(|record| record.transaction.is_none());
        }
        let at = if self.bug == Some(Bug::CompletesBeforeTheCopy) { 0 } else { records.len() };
        records.insert(at, completion_record(Timestamp(self.now)));
        if may_crash && self.below(2) == 0 {
            records.truncate(self.below(records.len()));
            self.is_serving = false;
        }
        self.target.append(&records);
    }

    fn clean_up(&mut self) {
        let (progress, outgoing) = (self.target.progress(), self.source.view());
        let is_hasty = self.bug == Some(Bug::CleansUpBeforeTransactionsEnd) && progress.is_copied();
        if is_hasty || (progress.is_complete() && !outgoing.has_open_transactions()) {
            self.source.append(&plan_cleanup(&outgoing));
        }
    }

    /// Whether the target has every tombstone of the source, or a later record of its key.
    fn target_has_deletions(&self) -> bool {
        let (source, target) = (self.source.view(), self.target.view());
        let mut tombstones = source.committed.iter().filter(|(_, it)| it.value.is_none());
        self.target.progress().is_copied()
            || tombstones.all(|(key, tombstone)| {
                target.committed.get(key).is_some_and(|it| it.timestamp >= tombstone.timestamp)
            })
    }

    fn run(seed: u64, bug: Option<Bug>) -> Result<(), String> {
        let mut world = Self { random: Rng::new(seed), bug, ..Self::default() };
        // Under 0.1.0, and then under 0.2.0, in every other run with a rollback.
        let has_rollback = seed % 2 == 1;
        let phases = [(false, 8), (true, 3), (false, 2), (true, 3)];
        for (is_moved, most) in phases.into_iter().take(if has_rollback { 4 } else { 2 }) {
            (0..world.below(most)).for_each(|_| world.request(is_moved));
        }
        for _ in 0..30 {
            match world.below(7) {
                0 => world.load(true),
                1 => world.clean_up(),
                // A deletion during the rollback is lost if it is compacted before it is copied.
                2 => {
                    let removes_tombstones = !has_rollback || world.target_has_deletions();
                    compact(&mut world.source, removes_tombstones);
                }
                3 => {
                    let removes_tombstones = world.target.progress().is_copied();
                    compact(&mut world.target, removes_tombstones);
                }
                4 if world.is_serving => world.target.end_copies(&world.source),
                5 if world.is_serving => world.request(true),
                // A broker of 0.2.0 takes over during the upgrade, maybe after half a copy.
                6 if !world.target.progress().is_copied() => world.request(true),
                _ => {}
            }
            let (found, is_pending) = world.target.loaded();
            if world.is_serving && !is_pending && found != world.expected.loaded().0 {
                return Err(format!("seed {seed}: a stable fetch returns {found:?}"));
            }
        }
        world.load(false);
        (0..2).for_each(|id| world.end_transaction(producer(id, 0), true));
        world.target.end_copies(&world.source);
        let (found, expected) = (world.target.loaded(), world.expected.loaded());
        if found == expected {
            Ok(())
        } else {
            Err(format!("seed {seed}: {found:?}, {expected:?}"))
        }
    }
}

/// Keeps only the latest value of each key, unless a transaction is open.
fn compact(log: &mut Log, removes_tombstones: bool) {
    let view = log.view();
    if view.has_open_transactions() || !log.progress().open_copies().is_empty() {
        return;
    }
    for (offset, stored) in (0..).map(Offset).zip(&mut log.0) {
        if let Stored::Record(MigrationRecord { record, .. }) = stored
            && *record != completion_record(Timestamp(0)).record
            && !view.committed.get(&record.key).is_some_and(|it| {
                it.offset == offset && (it.value.is_some() || !removes_tombstones)
            })
        {
            // The marker of a producer that writes nothing holds the offset.
            *stored = Stored::Marker(producer(99, 0), false);
        }
    }
}

#[test]
fn a_migrated_group_has_the_offset_of_one_that_never_moved() {
    passes("KEY_MIGRATION", SEEDS, |seed| World::run(seed, None));
}

fn finds(name: &str, bug: Bug) -> bool {
    finds_among("KEY_MIGRATION", name, 0..SEEDS * 10, &|seed| World::run(seed, Some(bug)).err())
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    let found = [
        finds("every load copies again", Bug::CopiesAtEveryLoad),
        finds("the completion record comes first", Bug::CompletesBeforeTheCopy),
        finds("open transactions are not copied", Bug::DropsOpenTransactions),
        finds("cleanup before transactions end", Bug::CleansUpBeforeTransactionsEnd),
        finds("the target's records are ignored", Bug::IgnoresTheTarget),
    ];
    assert_eq!(found, [true; 5]);
}
