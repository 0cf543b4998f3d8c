//! Checks that each model holds for the correct design and finds the bugs in the faulty ones.

use std::fmt::Debug;
use std::hash::Hash;

use milena_models::check::{DesignModel, check};
use milena_models::consensus::{CoinKind, MessageScheduler, mean_rounds};
use milena_models::runs::{self, ExplorationSize};
use milena_seeds::quick_or_long;

fn size() -> ExplorationSize {
    quick_or_long(ExplorationSize::Quick, ExplorationSize::Small)
}

fn assert_as_claimed<M>(correct: Vec<M>, faulty: Vec<M>)
where
    M: DesignModel + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Debug + PartialEq,
{
    for model in correct.into_iter().chain(faulty) {
        let report = check(model, 1);
        println!("{report}");
        assert!(report.is_as_claimed(), "{report}");
    }
}

/// No committed record is lost, and each epoch has at most one leader.
#[test]
fn only_the_correct_rules_of_elections_hold() {
    assert_as_claimed(runs::elections(size()), runs::wrong_elections());
}

/// No acknowledged record is lost, and no consumer reads a record that is lost later.
#[test]
fn only_the_correct_rules_of_replication_hold() {
    assert_as_claimed(runs::replications(size()), runs::wrong_replications());
}

/// Covers every order of stops, kills, mounts and reboots.
#[test]
fn only_the_correct_rules_of_the_loss_witness_hold() {
    assert_as_claimed(runs::restarts(size()), runs::wrong_restarts());
}

#[test]
fn only_the_correct_rules_of_tiered_storage_hold() {
    assert_as_claimed(runs::tiers(size()), runs::wrong_tiers());
}

/// A mirror has the source's records, through elections, cuts, switches and reversals.
#[test]
fn only_the_correct_rules_of_mirroring_hold() {
    assert_as_claimed(runs::mirrors(size()), runs::wrong_mirrors());
}

/// A group skips no record after a failover, and also repeats none after a promotion.
#[test]
fn only_the_correct_rules_of_mirrored_offsets_hold() {
    assert_as_claimed(runs::mirrored_offsets(size()), runs::wrong_mirrored_offsets());
}

/// No transaction is partially committed or blocks its partitions for ever.
#[test]
fn only_the_correct_rules_of_transactions_hold() {
    assert_as_claimed(runs::transactions(size()), runs::wrong_transactions());
}

/// No power cut exposes an undecided record, aborts a commit, or leaves a transaction open.
#[test]
fn only_the_correct_syncs_of_transactions_hold() {
    assert_as_claimed(runs::transaction_syncs(size()), runs::wrong_transaction_syncs());
}

/// The comparison in `docs/decisions/0007` assumes that this algorithm reaches consensus.
#[test]
fn only_the_correct_rules_of_ben_or_hold() {
    assert_as_claimed(runs::consensuses(ExplorationSize::Small), runs::wrong_consensuses());
}

/// Checks the documented effect of the coins: against an adversary, a common coin decides in two
/// rounds, while local coins decide only once all show the same side.
#[test]
fn a_common_coin_decides_in_two_rounds_against_an_adversary() {
    for voters in [3, 5, 7] {
        let common = mean_rounds(voters, CoinKind::Common, MessageScheduler::Adversary, 200);
        assert_eq!(common.longest, 2, "{voters} voters");
        let local = mean_rounds(voters, CoinKind::Local, MessageScheduler::Adversary, 200);
        let alike = f64::from(1u32 << (voters - 1));
        assert!((local.rounds / (1.0 + alike) - 1.0).abs() < 0.3, "{voters} voters: {local:?}");
    }
}
