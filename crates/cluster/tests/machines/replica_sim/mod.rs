//! Simulates the replicas of a partition with the real leader, follower and controller code, on
//! simulated logs, network and time.
//!
//! A seed determines the whole run: `REPLICA_SEEDS=N` runs that many, `REPLICA_SEED=S` shows one.

mod broker;
mod bugs;
mod checks;
mod comparison;
mod demotion;
mod figures;
mod log;
mod plan;
mod power_loss;
mod register;
mod world;

use bugs::Bug;
use milena_cluster::replica::{KafkaReplicaRules, ReplicaRules};
use milena_seeds::simulation;
use milena_seeds::simulation::script;
use milena_seeds::simulation::{Outcome, quietly};
use world::ReplicaSimulation;

const SEEDS: u64 = 200;

fn run<R: ReplicaRules>(bug: Bug) -> impl Fn(u64, bool) -> Outcome {
    move |seed, is_traced| {
        let mut world = ReplicaSimulation::<R>::new(seed, bug, is_traced);
        let violation = quietly(|| world.run()).err();
        (world.report(), violation)
    }
}

/// Runs seeds in which logs lose records while their brokers are down.
fn run_damaged<R: ReplicaRules>(bug: Bug) -> impl Fn(u64, bool) -> Outcome {
    move |seed, is_traced| {
        let mut world = ReplicaSimulation::<R>::with_damage(seed, bug, is_traced);
        let violation = quietly(|| world.run()).err();
        (world.report(), violation)
    }
}

#[test]
fn nothing_acknowledged_is_lost_while_one_replica_has_a_good_copy() {
    let expected = [
        "acknowledged",
        "best log leads",
        "cut",
        "damaged",
        "demoted",
        "elected",
        "elected of the eligible",
        "expanded",
        "fetch refused",
        "handed over",
        "late",
        "log reported as lost",
        "lossless restart",
        "proposal refused",
        "refused",
        "shrunk",
        "withdrawn",
    ];
    simulation::holds("REPLICA", SEEDS, run_damaged::<KafkaReplicaRules>(Bug::None), &expected);
}

/// Also checks that no partition stays blocked after all faults have ended.
#[test]
fn nothing_acknowledged_is_lost_whatever_happens() {
    let expected = [
        "acknowledged",
        "cut",
        "demoted",
        "elected",
        "elected of the eligible",
        "expanded",
        "fetch refused",
        "handed over after a power cut",
        "late",
        "loss told",
        "lossless restart",
        "lossy restart",
        "proposal refused",
        "refused",
        "shrunk",
        "unclean",
        "withdrawn",
    ];
    simulation::holds("REPLICA", SEEDS, run::<KafkaReplicaRules>(Bug::None), &expected);
}

#[test]
fn a_seed_gives_the_same_run_again() {
    simulation::repeats(run::<KafkaReplicaRules>(Bug::None));
}

fn found<R: ReplicaRules>(name: &str, bug: Bug) -> bool {
    simulation::finds("REPLICA", name, run::<R>(bug))
}

fn found_damaged<R: ReplicaRules>(name: &str, bug: Bug) -> bool {
    simulation::finds("REPLICA", name, run_damaged::<R>(bug))
}

fn scripted(name: &str, scenario: impl Fn(u64) -> Result<(), String> + Sync) -> bool {
    script::finds("REPLICA", name, scenario)
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    use comparison::Evidence;
    let found = [
        found::<KafkaReplicaRules>("truncate to the high watermark", Bug::TruncateToHighWatermark),
        found::<KafkaReplicaRules>("a fetch is not validated", Bug::UnvalidatedFetch),
        found::<bugs::NoEpochStart>("join before the epoch began", Bug::None),
        found::<KafkaReplicaRules>("join without the broker epoch", Bug::JoinWithoutBrokerEpoch),
        found::<bugs::SmallerIsrCounts>("high watermark over the smaller ISR", Bug::None),
        found::<bugs::ProposedDoNotCount>("proposed replicas do not count", Bug::None),
        found::<bugs::AcknowledgedBelowMinimum>("acknowledge below min.insync", Bug::None),
        scripted("a fetch of an older epoch counts", |_| {
            figures::fetch_of_an_older_epoch::<bugs::OldEpochCounts>()
        }),
        found::<bugs::FailedProposalForgotten>("a failed proposal is forgotten", Bug::None),
        found::<KafkaReplicaRules>("a lossy restart keeps its place", Bug::LossyRestartKept),
        found::<KafkaReplicaRules>("a lossy restart is eligible", Bug::LossyEligible),
        found::<KafkaReplicaRules>("elected outside of the ISR", Bug::ElectedOutsideIsr),
        found::<KafkaReplicaRules>("a restart keeps its epoch", Bug::RestartKeepsEpoch),
        found::<KafkaReplicaRules>(
            "a role from before the registration",
            Bug::RoleBeforeRegistration,
        ),
        found::<KafkaReplicaRules>("unsynced records count", Bug::UnsyncedCounts),
        found::<KafkaReplicaRules>("roles without the witness", Bug::RoleWithoutWitness),
        found::<KafkaReplicaRules>("a registration is not noted", Bug::UnnotedRegistration),
        scripted("writes wait for a demoted follower", |seed| {
            demotion::frozen_followers::<bugs::DemotedFollowerAwaited>(seed)
        }),
        found_damaged::<KafkaReplicaRules>("a loss of records is ignored", Bug::LossIgnored),
        found_damaged::<KafkaReplicaRules>("a restart forgets a loss", Bug::MarkForgotten),
        found_damaged::<bugs::NoComparison>("the last one in sync compares no logs", Bug::None),
        found_damaged::<bugs::FirstLogSuffices>("one other log is enough", Bug::None),
        found_damaged::<bugs::ShortPrefixWins>("a short prefix wins", Bug::None),
        found::<KafkaReplicaRules>("committed records always stay", Bug::NeverTruncatesCommitted),
        scripted("the epoch of the last record wins", |seed| {
            comparison::former_leader_returns::<bugs::LastEpochWins>(seed, Evidence::FollowedEpoch)
        }),
        scripted("the first fetch of an epoch counts", |seed| {
            comparison::former_leader_returns::<bugs::FirstFetchCounts>(
                seed,
                Evidence::FollowedEpoch,
            )
        }),
        scripted("high watermarks are no evidence", |seed| {
            let evidence = Evidence::HighWatermark;
            comparison::former_leader_returns::<bugs::HighWatermarksIgnored>(seed, evidence)
        }),
        scripted("no logs are compared after a power cut", |seed| {
            power_loss::one_log_survives::<bugs::NeverYields>(seed)
        }),
        scripted("a later epoch wins after a power cut", |seed| {
            power_loss::uncommitted_tail_of_a_later_epoch::<bugs::YieldsToLaterEpoch>(seed)
        }),
        scripted("an earlier incarnation counts", |_| {
            figures::earlier_incarnation::<bugs::OldIncarnationCounts>()
        }),
        scripted("the last one in sync stays so", |seed| {
            figures::last_replica_standing::<bugs::NeverYields>(seed, false, Bug::None)
        }),
        scripted("the last one in sync comes back as it was", |seed| {
            figures::last_replica_standing::<KafkaReplicaRules>(seed, true, Bug::LossyRestartKept)
        }),
    ];
    assert!(found.iter().all(|found| *found), "a planted bug was not found");
}

#[test]
fn a_frozen_follower_is_demoted_only_if_writes_continue_without_it() {
    for seed in 0..20 {
        let scenario = || demotion::frozen_followers::<KafkaReplicaRules>(seed);
        assert_eq!(quietly(scenario), Ok(()), "seed {seed}");
    }
}

/// Scripted, because random runs reach this scenario too rarely.
#[test]
fn a_late_fetch_of_an_earlier_incarnation_acknowledges_nothing() {
    assert_eq!(figures::earlier_incarnation::<KafkaReplicaRules>(), Ok(()));
}

/// The last in-sync replica must not lead without records that were acknowledged together with
/// others.
#[test]
fn the_last_replica_standing_waits_for_a_complete_one() {
    for seed in 0..20 {
        let scenario =
            || figures::last_replica_standing::<KafkaReplicaRules>(seed, true, Bug::None);
        assert_eq!(quietly(scenario), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_fetch_of_an_older_leader_epoch_acknowledges_nothing() {
    assert_eq!(figures::fetch_of_an_older_epoch::<KafkaReplicaRules>(), Ok(()));
}
