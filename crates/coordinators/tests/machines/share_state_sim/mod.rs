//! Simulates a share coordinator with its log under rejected writes, restarts and deleted topics.
//! Its states are compared with a model that has one entry for each offset.
//!
//! A seed determines the whole run: `SHARE_STATE_SEEDS=N` runs that many, `SHARE_STATE_SEED=S`
//! shows one.

mod dropped;
mod model;
mod waiting;
mod world;

use milena_coordinators::share::batches;
use milena_coordinators::share::coordinator::{ShareStateOperation, ShareStateStart};
use milena_coordinators::share::state::{DeliveryState, StateBatch};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_seeds::Rng;
use milena_seeds::simulation;
use milena_seeds::simulation::{Outcome, quietly};
use model::{Model, random_batches};
use world::{DriverBug, ShareStateSimulation, change, key};

const SEEDS: u64 = 200;

fn run(seed: u64, is_traced: bool) -> Outcome {
    run_with(DriverBug::None, seed, is_traced)
}

fn run_with(bug: DriverBug, seed: u64, is_traced: bool) -> Outcome {
    let mut world = ShareStateSimulation::new(seed, is_traced);
    world.bug = bug;
    let violation = quietly(|| world.run()).err();
    (world.report, violation)
}

/// A wrong state would redeliver accepted records, or never deliver others.
#[test]
fn states_are_what_was_written_after_every_restart() {
    let expected = [
        "deleted",
        "fenced",
        "initialized",
        "loaded",
        "not written",
        "pruned",
        "read",
        "topic deleted",
        "written",
    ];
    simulation::holds("SHARE_STATE", SEEDS, run, &expected);
}

#[test]
fn a_seed_gives_the_same_run_again() {
    simulation::repeats(run);
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    for bug in [DriverBug::DeletesTooMuch, DriverBug::ForgetsTheLastRecord] {
        let name = format!("{bug:?}");
        let run = |seed, is_traced| run_with(bug, seed, is_traced);
        assert!(simulation::finds("SHARE_STATE", &name, run), "{name} was not found");
    }
}

/// No offset's state is lost or duplicated, and the list of ranges stays minimal.
#[test]
fn merged_ranges_are_those_of_a_model_with_one_entry_for_each_offset() {
    for seed in 0..5_000 {
        let mut rng = Rng::new(seed);
        let (old, new) = (random_batches(&mut rng), random_batches(&mut rng));
        let start = rng.chance(500).then(|| Offset(rng.below(40) as i64));
        let merged = batches::merge(&old, &new, start);
        let mut model = Model::default();
        [old, new].iter().for_each(|batches| model.merge(batches));
        model.start_at(start);
        assert_eq!(Model::of(&merged), model, "seed {seed}");
        let is_joined = |pair: &[StateBatch]| {
            let (left, right) = (pair[0], pair[1]);
            let is_same = (left.state, left.delivery_count) == (right.state, right.delivery_count);
            left.last < right.first && !(is_same && left.last.plus(1) == right.first)
        };
        assert!(merged.windows(2).all(is_joined), "seed {seed}: {merged:?}");
    }
}

/// The maximum offset must not crash the coordinator.
#[test]
fn ranges_reach_to_the_last_offset() {
    let batch = |first, state| StateBatch {
        first: Offset(first),
        last: Offset(i64::MAX),
        state,
        delivery_count: 1,
        failed_at: None,
    };
    let accepted = batch(7, DeliveryState::Acknowledged);
    let merged = batches::merge(&[batch(0, DeliveryState::Available)], &[accepted], None);
    assert_eq!(merged.len(), 2);
    assert_eq!(merged[1], accepted);
}

/// A replaced leader, or a group from before a reset, must not change the new state.
#[test]
fn older_leaders_and_older_groups_are_rejected() {
    let mut world = ShareStateSimulation::new(0, false);
    let key = key(0);
    let start = |state_epoch, start| {
        ShareStateOperation::Initialize(ShareStateStart { state_epoch, start })
    };
    let write = |state_epoch, leader| ShareStateOperation::Write(change(state_epoch, leader));
    let read = |leader| ShareStateOperation::Read(LeaderEpoch(leader));
    let steps = [
        (read(0), Err(ErrorCode::INVALID_REQUEST)),
        (write(1, 0), Err(ErrorCode::INVALID_REQUEST)),
        (ShareStateOperation::Summary, Ok(())),
        (start(5, None), Ok(())),
        (start(4, None), Err(ErrorCode::FENCED_STATE_EPOCH)),
        (read(3), Ok(())),
        (read(2), Err(ErrorCode::FENCED_LEADER_EPOCH)),
        (write(5, 2), Err(ErrorCode::FENCED_LEADER_EPOCH)),
        (write(4, 3), Err(ErrorCode::FENCED_STATE_EPOCH)),
        (write(5, 3), Ok(())),
        (start(6, Some(Offset(9))), Ok(())),
        (write(5, 3), Err(ErrorCode::FENCED_STATE_EPOCH)),
        (write(6, 2), Err(ErrorCode::FENCED_LEADER_EPOCH)),
        (ShareStateOperation::Delete, Ok(())),
        (ShareStateOperation::Delete, Ok(())),
        (read(3), Err(ErrorCode::INVALID_REQUEST)),
    ];
    for (step, (ask, expected)) in steps.into_iter().enumerate() {
        world.load();
        assert_eq!(world.ask(&key, ask.clone()).map(drop), expected, "step {step}: {ask:?}");
    }
}

/// If the first response was lost, the retry must not cause accepted records to be redelivered.
#[test]
fn a_repeated_creation_keeps_the_state() {
    let mut world = ShareStateSimulation::new(0, false);
    let key = key(0);
    let create = ShareStateOperation::Initialize(ShareStateStart { state_epoch: 1, start: None });
    world.ask(&key, create.clone()).unwrap();
    world.ask(&key, ShareStateOperation::Write(change(1, 0))).unwrap();
    let before = world.ask(&key, ShareStateOperation::Read(LeaderEpoch(0))).unwrap();
    assert!(!before.batches.is_empty());
    world.ask(&key, create).unwrap();
    assert_eq!(world.ask(&key, ShareStateOperation::Read(LeaderEpoch(0))), Ok(before));
}

/// A queue that nobody reads must not keep every change of all other queues on disk.
#[test]
fn an_idle_state_does_not_hold_the_log() {
    let mut world = ShareStateSimulation::new(0, false);
    for key in [key(0), key(1)] {
        let start = Some(Offset(0));
        world
            .ask(&key, ShareStateOperation::Initialize(ShareStateStart { state_epoch: 1, start }))
            .unwrap();
    }
    for _ in 0..5_000 {
        world.ask(&key(1), ShareStateOperation::Write(change(1, 0))).unwrap();
    }
    world.upkeep();
    assert!(world.log_len() > 5_000);
    world.upkeep();
    assert!(world.log_len() < 10, "{} records are left", world.log_len());
    world.load();
    assert!(world.ask(&key(0), ShareStateOperation::Read(LeaderEpoch(0))).is_ok());
}

/// The log would grow without limit while no leader lasts for a whole interval.
#[test]
fn a_new_leader_prunes_early() {
    let mut world = ShareStateSimulation::new(0, false);
    world.load();
    assert_eq!([world.upkeep(), world.upkeep()].map(|wait| wait.as_secs()), [30, 300]);
}
