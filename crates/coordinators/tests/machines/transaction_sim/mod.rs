//! Simulates the transaction coordinator with producers, partitions and time.
//!
//! A seed determines the whole run: `TRANSACTION_SEEDS=N` runs that many, `TRANSACTION_SEED=S`
//! shows one.

mod bugs;
mod checks;
mod partition;
mod plan;
mod producer;
mod world;

use bugs::PartitionBug;
use milena_coordinators::transaction::{KafkaTransactionRules, TransactionRules};
use milena_seeds::simulation;
use milena_seeds::simulation::{Outcome, quietly};
use world::TransactionSimulation;

const SEEDS: u64 = 300;

fn run<R: TransactionRules>(bug: PartitionBug) -> impl Fn(u64, bool) -> Outcome {
    move |seed, is_traced| {
        let mut world = TransactionSimulation::<R>::new(seed, bug, is_traced);
        let violation = quietly(|| world.run()).err();
        (world.report(), violation)
    }
}

fn run_correct() -> impl Fn(u64, bool) -> Outcome {
    run::<KafkaTransactionRules>(PartitionBug::None)
}

/// Also checks that no transaction takes partial effect and no two producers share an epoch.
#[test]
fn every_transaction_is_decided_once_whatever_happens() {
    let expected = [
        "aborted",
        "append refused",
        "committed",
        "crashed",
        "ended",
        "fenced",
        "markers",
        "needs a producer id",
        "waited",
        "waited too long",
    ];
    simulation::holds("TRANSACTION", SEEDS, run_correct(), &expected);
}

/// Regression seeds. In 30342, the second attempt at a marker was dropped with the rejected records
/// of another transaction in the same step, and never repeated.
#[test]
fn seeds_that_failed_hold() {
    let found: &[u64] = &[30_342];
    for seed in found {
        assert_eq!(run_correct()(*seed, false).1, None, "seed {seed}");
    }
}

#[test]
fn a_seed_gives_the_same_run_again() {
    simulation::repeats(run_correct());
}

fn found<R: TransactionRules>(name: &str) -> bool {
    simulation::finds("TRANSACTION", name, run::<R>(PartitionBug::None))
}

fn found_in_partitions(name: &str, bug: PartitionBug) -> bool {
    simulation::finds("TRANSACTION", name, run::<KafkaTransactionRules>(bug))
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    let found = [
        found::<bugs::FenceKeepsEpoch>("a fence keeps the epoch"),
        found::<bugs::EndKeepsEpoch>("an end keeps the epoch"),
        found::<bugs::AnyProducerRetries>("any producer may retry"),
        found::<bugs::AnyReport>("any report counts"),
        found::<bugs::AlmostComplete>("almost complete is complete"),
        found::<bugs::NeverResumes>("a new coordinator does not resume"),
        found_in_partitions("unreplicated markers count", PartitionBug::UnreplicatedMarkers),
        found_in_partitions("a marker is written twice", PartitionBug::MarkerTwice),
        found_in_partitions("transactions are not verified", PartitionBug::UnverifiedTransactions),
    ];
    assert!(found.iter().all(|found| *found), "a planted bug was not found");
}
