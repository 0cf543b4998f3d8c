//! Simulates the plan of a link's rounds, with the real controllers of two clusters. Groups run in
//! both, the source loses records, and an operator truncates, promotes, fails over and reverses,
//! also between any two requests of a round.
//!
//! `MIRROR_PLAN_SEEDS=N` runs that many seeds, and `MIRROR_PLAN_SEED=S` shows one.

mod checks;
mod examples;
mod region;
mod round;
mod world;

use milena_seeds::simulation::{self, Outcome, quietly};
use region::INPUTS;
use world::{GROUPS, World};

const NAME: &str = "MIRROR_PLAN";
const SEEDS: u64 = 1_000;
/// The seeds of every test run.
const QUICK_SEEDS: u64 = 40;
const ROUNDS: usize = 40;

/// A fault in what the planner reads or how its plan is applied, which has the effect of a missing
/// rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    NoBarrier,
    EndsBeforeOffsets,
    ElectionsOverlooked,
    /// A commit here leaves the group to the source.
    NoClaim,
    MembersOverlooked,
    OfflineGroupsOverlooked,
    FailureOverlooked,
    HigherOffsetWins,
    CutSparesExcludedGroups,
    CutKeepsFinishedRecords,
    FailoverAlwaysAccepted,
}

impl PlantedBug {
    const ALL: [Self; 11] = [
        Self::NoBarrier,
        Self::EndsBeforeOffsets,
        Self::ElectionsOverlooked,
        Self::NoClaim,
        Self::MembersOverlooked,
        Self::OfflineGroupsOverlooked,
        Self::FailureOverlooked,
        Self::HigherOffsetWins,
        Self::CutSparesExcludedGroups,
        Self::CutKeepsFinishedRecords,
        Self::FailoverAlwaysAccepted,
    ];
}

fn live(world: &mut World) {
    world.is_eventful = true;
    for _ in 0..ROUNDS {
        (0..world.rng.below(8)).for_each(|_| world.step(false));
        let at = if world.rng.one_in(5) { world.primary } else { 1 - world.primary };
        world.round(at);
    }
    // Once the members stop, everything ends, and a promotion is possible.
    GROUPS.into_iter().for_each(|id| (0..2).for_each(|at| world.stop(at, id)));
    world.settle();
    world.reverse(true);
    let secondary = 1 - world.primary;
    world.set_paused(secondary, false);
    world.settle();
    INPUTS.into_iter().for_each(|slot| world.truncate(secondary, slot));
    world.promote(secondary);
    world.settle();
    let wait = world.coordinators[secondary].planner.promotions.wait();
    assert_eq!(world.primary, secondary, "liveness: the promotion waits for {wait:?}");
}

fn run(bug: Option<PlantedBug>) -> impl Fn(u64, bool) -> Outcome {
    move |seed, is_traced| {
        let mut world = World::new(seed, bug, is_traced);
        let lived = || {
            live(&mut world);
            Ok(())
        };
        let violation = quietly(lived).err();
        (world.report, violation)
    }
}

#[test]
fn no_group_skips_a_record_or_repeats_more_than_the_lag() {
    let expected = [
        "coordinator replaced",
        "failover",
        "failover rejected",
        "group set back",
        "members awaited",
        "offset copied",
        "offset deleted",
        "promotion",
        "reversal",
        "tail found by its leader",
        "truncation",
    ];
    simulation::holds(NAME, SEEDS, run(None), &expected);
}

#[test]
fn the_first_seeds_pass_in_every_run() {
    for seed in 0..QUICK_SEEDS {
        assert_eq!(run(None)(seed, false).1, None, "{NAME}_SEED={seed}");
    }
}

#[test]
fn a_seed_gives_the_same_run_again() {
    simulation::repeats(run(None));
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    let found =
        PlantedBug::ALL.map(|bug| simulation::finds(NAME, &format!("{bug:?}"), run(Some(bug))));
    assert!(found.iter().all(|found| *found), "a planted bug was not found");
}
