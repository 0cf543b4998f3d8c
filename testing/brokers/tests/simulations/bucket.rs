//! Runs the simulation of a cluster with a bucket and an operator.

use std::process::{Command, Stdio};

use milena_brokers::bucket::BucketBug;
use milena_seeds::quick_or_long;

/// The number of timings within which the example of a bug must reveal it.
const EXAMPLE_SEEDS: u64 = 12;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

fn simulation(seeds: impl ToString) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate-brokers"));
    command.args(["bucket", &seeds.to_string()]);
    command
}

fn transcript(command: &mut Command) -> String {
    String::from_utf8(command.stderr(Stdio::null()).output().unwrap().stdout).unwrap()
}

fn violation(command: &mut Command) -> Option<String> {
    let transcript = transcript(command);
    let (_, end) = transcript.lines().last().and_then(|line| line.split_once(" ms: ")).unwrap();
    (end != "-").then(|| end.to_owned())
}

#[test]
fn no_record_leaves_both_the_disks_and_the_bucket() {
    if let Some(seed) = number("BUCKET_SEED") {
        let filter = std::env::var("BROKERS_LOG").unwrap_or("warn,turmoil=off".to_owned());
        assert!(simulation(seed).env("BROKERS_LOG", filter).status().unwrap().success());
        return;
    }
    let first = number("BUCKET_FIRST_SEED").unwrap_or(0);
    let end = first + number("BUCKET_SEEDS").unwrap_or(quick_or_long(4, 100));
    let printed = transcript(&mut simulation(format!("{first}..{end}")));
    print!("{printed}");
    assert!(printed.ends_with(" 0 violations\n"));
}

/// The replay runs with logging, which must not change the run.
#[test]
fn a_seed_replays_exactly() {
    for seed in 1..=quick_or_long(1, 20) {
        let first = transcript(&mut simulation(seed));
        assert!(first.contains("the bucket's checksum"), "{first}");
        assert_eq!(first, transcript(simulation(seed).env("BROKERS_LOG", "info,turmoil=off")));
    }
}

/// The same seed must pass without the bug, so that the violation is the bug's.
#[test]
fn each_known_loss_is_found_as_a_planted_bug() {
    for bug in BucketBug::ALL.into_iter().take(quick_or_long(1, usize::MAX)) {
        let (actions, nodes) = bug.example();
        let example = |seed| {
            let mut command = simulation(seed);
            command.env("BUCKET_ACTIONS", actions);
            command
        };
        // These seeds have the same cluster, but for its number of nodes.
        let mut seeds = (0..EXAMPLE_SEEDS).map(|round| round * 840 + nodes as u64 - 1);
        let found = seeds.find_map(|it| Some((it, violation(example(it).arg(bug.name()))?)));
        let (seed, found) = found.unwrap_or_else(|| panic!("{} is not found", bug.name()));
        println!("{}, seed {seed}: {found}", bug.name());
        assert_eq!(violation(&mut example(seed)), None, "{} without the bug", bug.name());
    }
}

#[test]
fn an_original_that_was_down_during_a_drill_keeps_the_records_on_its_disk() {
    let drill = |seed| {
        let mut command = simulation(seed);
        command.env("BUCKET_ACTIONS", "write,write,drill-while-down,write,short-retention,pause");
        command
    };
    assert!(violation(drill(2).arg(BucketBug::SnapshotIsTrusted.name())).is_some());
    for seed in [0, 2] {
        assert_eq!(violation(&mut drill(seed)), None);
    }
}

#[test]
fn a_log_that_is_trimmed_beyond_the_bucket_keeps_its_end_over_a_restart() {
    let actions = "write,flush,outage,write,trim,trim,trim,pause,pause,pause,stop,pause,write";
    for seed in [2, 4, 8, 10] {
        assert_eq!(violation(simulation(seed).env("BUCKET_ACTIONS", actions)), None);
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
            assert_eq!(violation(simulation(seed).env("BUCKET_ACTIONS", actions)), None);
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
    assert_eq!(violation(simulation(9414).env("BUCKET_ACTIONS", actions)), None);
}

#[test]
fn an_empty_mount_does_not_complete_a_switch_off() {
    let actions = "write,short-retention,off:plain,write,empty-mount,trim,trim,off,pause,\
                   on:transactional,empty-mount";
    assert_eq!(violation(simulation(6100).env("BUCKET_ACTIONS", actions)), None);
}

#[test]
fn a_restarted_controller_saves_no_outdated_metadata_after_a_flush() {
    let actions = "short-retention,off,write,write,pause,pause,kill,on";
    assert_eq!(violation(simulation(4045).env("BUCKET_ACTIONS", actions)), None);
}

#[test]
fn no_manifest_is_claimed_without_the_token_when_a_mount_returns() {
    let actions = "write,empty-mount:compacted,snapshot,off";
    assert_eq!(violation(simulation(9382).env("BUCKET_ACTIONS", actions)), None);
}

#[test]
fn no_flush_succeeds_before_the_node_has_taken_its_token_from_a_snapshot() {
    assert_eq!(violation(&mut simulation(9382)), None);
}

#[test]
fn a_new_replica_remembers_a_trim_that_the_manifest_lacks() {
    assert_eq!(violation(&mut simulation(9927)), None);
}
