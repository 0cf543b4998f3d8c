//! Simulates a share partition and its members with lost and failed writes, changes of the leader,
//! slow, wrong and dying members, transactions, compacted and deleted records, retry backoffs,
//! delivery delays, key order, delivery times and a wall clock that jumps. It is compared with a
//! model that has one entry for each offset. Some violations name one of these invariants:
//!
//! | Name | Invariant |
//! | --- | --- |
//! | Q1 | With key order, no record is acquired while an earlier one of its key is |
//! | Q2 | Nor before each earlier one is stored as finished, or deleted |
//! | Q3 | No first delivery is early by the leader's wall clock |
//! | Q4 | The stored state finishes no blocked or scheduled record |
//! | Q5 | Every acquired record is in its response |
//! | Q6 | An eligible record within the look-ahead wakes a waiting fetch |
//! | Q7 | Every job is accepted, waiting, a dead letter, or counted as dropped with the reason |
//! | Q8 | From their second close on, records return in halved responses; they pause only later |
//!
//! A seed determines the whole run: `SHARE_PARTITION_SEEDS=N` runs that many,
//! `SHARE_PARTITION_SEED=S` shows one.

mod bugs;
mod ledger;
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
        "blocker named",
        "clock set",
        "compacted",
        "delayed",
        "deleted",
        "deleted without a leader",
        "dropped at the delivery limit",
        "dropped by a deletion",
        "dropped by a rejection",
        "dropped by compaction",
        "dropped without its letter",
        "finished",
        "group came back",
        "in parts",
        "isolated",
        "key advanced",
        "last delivery",
        "leader changed",
        "letters failed",
        "letters written",
        "look-ahead full",
        "member closed",
        "member left",
        "paused",
        "refused",
        "renewed",
        "retried",
        "returned",
        "scheduled",
        "slow read",
        "slow scan",
        "stored",
        "waiting across a failover",
        "window full",
        "write failed",
        "write lost",
    ];
    simulation::holds("SHARE_PARTITION", SEEDS, run::<KafkaShareRules>, &expected);
}

#[test]
fn an_operator_changes_only_the_records_that_a_command_names() {
    let expected = ["purged", "retried early", "skipped"];
    let run = |seed: u64, is_traced: bool| -> Outcome {
        let mut world = SharePartitionSimulation::<KafkaShareRules>::new(seed, is_traced);
        world.operator_per_mille = 80;
        let violation = quietly(|| world.run()).err();
        let mut report = world.report();
        report.met.retain(|event, _| expected.contains(event));
        (report, violation)
    };
    simulation::holds("SHARE_OPERATOR", SEEDS, run, &expected);
}

/// Seed 0, which the quick tests run, has key order and delivery times.
#[test]
fn a_group_without_key_order_delivers_in_the_order_of_the_log() {
    assert_eq!(run::<KafkaShareRules>(5, false).1, None);
}

#[test]
fn a_full_window_may_pass_the_rest_of_an_aborted_batch() {
    assert_eq!(run::<KafkaShareRules>(8737, false).1, None);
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
        found::<bugs::SilentDeliveryLimit>("a record at the delivery limit is not counted"),
        found::<bugs::SilentCompaction>("a compacted record is not counted"),
        found::<bugs::SilentDeletion>("a deletion without a leader is not counted"),
        found::<bugs::ForgottenBackoff>("a new leader retries at once"),
        found::<bugs::ForgottenDelay>("a new leader takes all records for old"),
        found::<bugs::CloseFails>("an orderly close counts as a failed delivery"),
        found::<bugs::CloseRepeats>("the records of a close return together"),
        found::<bugs::BackoffUnblocks>("a record in its backoff unblocks its key"),
        found::<bugs::UnstoredEndUnblocks>("a key advances before that is stored"),
        found::<bugs::StartPassesHeld>("the stored start passes held records"),
        found::<bugs::HeldStoredAsFinished>("a finished range covers held records"),
        found::<bugs::UnscannedGaps>("a new leader delivers before it scans"),
        found::<bugs::BlockedOffered>("blocked records are offered for reading"),
        found::<bugs::DeletedBlocks>("a deleted record blocks its key"),
        found::<bugs::CompactedBlocks>("a compacted record blocks its key"),
        found::<bugs::AbortedBlocks>("markers and aborted records block keys"),
        found::<bugs::StaleWallClock>("the wall clock is read once"),
        found::<bugs::LostWakeUp>("an eligible record wakes no fetch"),
        found::<bugs::NoRescan>("new settings skip the scanned records"),
        found::<bugs::UnreadAcquired>("a response lacks acquired records"),
    ];
    assert!(found.iter().all(|found| *found), "a planted bug was not found");
}
