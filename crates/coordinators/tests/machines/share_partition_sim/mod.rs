//! Simulates a share partition and its members with lost and failed writes, changes of the leader,
//! slow, wrong and dying members, transactions, compacted and deleted records, retry backoffs
//! and delivery delays. It is compared with a model that has one entry for each offset.
//!
//! A seed determines the whole run: `SHARE_PARTITION_SEEDS=N` runs that many,
//! `SHARE_PARTITION_SEED=S` shows one.

mod bugs;
mod letters;
mod log;
mod model;
mod store;
mod waits;
mod world;

use milena_coordinators::share::partition::{KafkaShareRules, ShareRules};
use milena_seeds::simulation;
use milena_seeds::simulation::{Outcome, quietly};
use world::SharePartitionSimulation;

const SEEDS: u64 = 200;

fn run<R: ShareRules>(seed: u64, is_traced: bool) -> Outcome {
    let mut world = SharePartitionSimulation::<R>::new(seed, is_traced);
    let violation = quietly(|| world.run()).err();
    (world.report(), violation)
}

#[test]
fn every_record_is_finished_once_and_held_by_one_member() {
    let expected = [
        "acquired",
        "acquired again",
        "delayed",
        "deleted",
        "finished",
        "group came back",
        "in parts",
        "last delivery",
        "leader changed",
        "letters failed",
        "letters written",
        "member left",
        "refused",
        "renewed",
        "retried",
        "returned",
        "stored",
        "waiting across a failover",
        "window full",
        "write failed",
        "write lost",
    ];
    simulation::holds("SHARE_PARTITION", SEEDS, run::<KafkaShareRules>, &expected);
}

#[test]
fn a_seed_gives_the_same_run_again() {
    simulation::repeats(run::<KafkaShareRules>);
}

fn found<R: ShareRules>(name: &str) -> bool {
    simulation::finds("SHARE_PARTITION", name, run::<R>)
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    let found = [
        found::<bugs::AnyoneAcknowledges>("members acknowledge each other's records"),
        found::<bugs::OneDeliveryMore>("one delivery more than allowed"),
        found::<bugs::EndlessWindow>("there is always room"),
        found::<bugs::EndlessLocks>("locks never end"),
        found::<bugs::ShortLocks>("locks end early"),
        found::<bugs::EarlierWriteCounts>("an earlier write stores an acknowledgement"),
        found::<bugs::HalfARequest>("half a request counts"),
        found::<bugs::StartPassesAll>("the stored start passes unfinished records"),
        found::<bugs::FormerMembersKeep>("former members keep their records"),
        found::<bugs::FailedWriteCounts>("a failed write counts"),
        found::<bugs::EarlyDeadLetters>("a dead letter is written before the state"),
        found::<bugs::LostDeadLetters>("a dead letter that cannot be written is forgotten"),
        found::<bugs::ForgottenBackoff>("a new leader retries at once"),
        found::<bugs::ForgottenDelay>("a new leader takes all records for old"),
    ];
    assert!(found.iter().all(|found| *found), "a planted bug was not found");
}
