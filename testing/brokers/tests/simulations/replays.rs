//! A seed or a name determines every event that clients observe, and the checksum of every segment.

use std::process::Command;

use milena_seeds::on_all_cores;

use crate::command::{SHAPE, simulator, transcript};
use crate::{brokers, bucket, mirror, queues};

/// Returns the transcript. The replay runs with logging, which must not change the run.
fn replay(mut command: Command) -> String {
    let first = transcript(command.env(SHAPE, "drawn"));
    let second = transcript(command.env("BROKERS_LOG", "info,turmoil=off"));
    for (line, (first, second)) in (1..).zip(first.lines().zip(second.lines())) {
        assert_eq!(first, second, "{command:?} diverges in line {line}");
    }
    assert_eq!(first.len(), second.len(), "{command:?}");
    first
}

#[test]
fn a_seed_of_three_brokers_replays_exactly() {
    on_all_cores(1..=20, |seed| _ = replay(brokers::simulation(seed)));
}

#[test]
fn a_seed_with_a_bucket_replays_exactly() {
    on_all_cores(1..=20, |seed| {
        let transcript = replay(bucket::simulation(seed));
        assert!(transcript.contains("the bucket's checksum"), "{transcript}");
    });
}

#[test]
fn a_seed_of_two_clusters_replays_exactly() {
    on_all_cores(3..8, |seed| _ = replay(mirror::example(seed, "ambush,split,reverse,promote")));
    on_all_cores(0..2, |seed| _ = replay(mirror::example_of("regions", seed, "kill,lose-region")));
}

#[test]
fn a_seed_with_queues_replays_exactly() {
    on_all_cores(0..4, |seed| _ = replay(queues::simulation(seed)));
}

#[test]
fn a_name_replays_its_case_exactly() {
    let transcript = replay(simulator(&["step", "move-1-replica-unsynced/move.3/cut/1+3/torn"]));
    assert!(transcript.contains("at step move.3"), "{transcript}");
}
