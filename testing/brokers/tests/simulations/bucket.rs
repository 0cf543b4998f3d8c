//! Runs the simulation of a cluster with a bucket and an operator.

use std::process::Command;

use milena_brokers::bucket::BucketBug;
use milena_seeds::simulation::campaign;

use crate::command::{run_seed, simulator, violation};

pub fn simulation(seed: u64) -> Command {
    simulator(&["bucket", &seed.to_string()])
}

pub fn example(seed: u64, actions: &str) -> Command {
    let mut command = simulation(seed);
    command.env("BUCKET_ACTIONS", actions);
    command
}

#[test]
fn no_record_leaves_both_the_disks_and_the_bucket() {
    campaign("BUCKET", 100, &|seed, is_traced| run_seed(simulation(seed), is_traced));
}

#[test]
fn a_restored_queue_delivers_its_waiting_jobs_and_no_finished_one() {
    // One node, and three.
    for seed in [0, 7] {
        assert_eq!(violation(&mut example(seed, "write,restore-queue")), None);
    }
}

#[test]
fn an_original_that_was_down_during_a_drill_keeps_the_records_on_its_disk() {
    let drill = |seed| example(seed, "write,write,drill-while-down,write,short-retention,pause");
    assert!(violation(drill(2).arg(BucketBug::SnapshotIsTrusted.name())).is_some());
    for seed in [0, 2] {
        assert_eq!(violation(&mut drill(seed)), None);
    }
}

#[test]
fn records_that_a_copy_has_expired_block_a_consumer_only_until_the_conflict_is_resolved() {
    let actions = format!("write,short-retention,{}clone", "pause,".repeat(7));
    assert_eq!(violation(&mut example(24, &actions)), None);
}

#[test]
fn a_log_that_is_trimmed_beyond_the_bucket_keeps_its_end_over_a_restart() {
    let actions = "write,flush,outage,write,trim,trim,trim,pause,pause,pause,stop,pause,write";
    for seed in [2, 4, 8, 10] {
        assert_eq!(violation(&mut example(seed, actions)), None);
    }
}

#[test]
fn no_failover_deletes_what_a_replica_has_skipped_before_tiering_is_switched_off() {
    for actions in [
        "write,flush,add-replicas,pause,pause,off,elect,write,verify,stop,write,kill",
        "write,flush,add-replicas,pause,pause,elect,off,pause,write,verify,on,write",
        "write,flush,add-replicas,off,write,elect,kill,pause",
    ] {
        // Their replicas skip, with two nodes and with three.
        for seed in [1, 43] {
            assert_eq!(violation(&mut example(seed, actions)), None);
        }
    }
}

#[test]
fn an_upload_with_a_damaged_first_offset_does_not_make_the_manifest_look_outdated() {
    for seed in [1925, 2506] {
        assert_eq!(violation(&mut simulation(seed)), None);
    }
}

#[test]
fn an_empty_leader_keeps_waiting_for_the_bucket_when_tiering_is_switched_off() {
    let actions = "write,off,pause,on,outage,restore,off";
    assert_eq!(violation(&mut example(9414, actions)), None);
}

#[test]
fn an_empty_mount_does_not_complete_a_switch_off() {
    let actions = "write,short-retention,off:plain,write,empty-mount,trim,trim,off,pause,\
                   on:transactional,empty-mount";
    assert_eq!(violation(&mut example(6100, actions)), None);
}

#[test]
fn a_restarted_controller_saves_no_outdated_metadata_after_a_flush() {
    let actions = "short-retention,off,write,write,pause,pause,kill,on";
    assert_eq!(violation(&mut example(4045, actions)), None);
}

#[test]
fn no_manifest_is_claimed_without_the_token_when_a_mount_returns() {
    let actions = "write,empty-mount:compacted,snapshot,off";
    assert_eq!(violation(&mut example(9382, actions)), None);
}

#[test]
fn no_flush_succeeds_before_the_node_has_taken_its_token_from_a_snapshot() {
    assert_eq!(violation(&mut simulation(9382)), None);
}

#[test]
fn a_new_replica_remembers_a_trim_that_the_manifest_lacks() {
    assert_eq!(violation(&mut simulation(9927)), None);
}
