//! Key order and delivery times of records that are only in the bucket.

use milena_harness::command::CommandLine;
use milena_harness::process::broker::{keyed, until};

use super::fixture::{OFFLOADED, Tiered};
use crate::queue_work::{accept, begin_work, continue_work, finish_work};

fn start(nodes: usize) -> Tiered {
    let tiered = Tiered::start(nodes, &[]);
    tiered.create(&[&OFFLOADED[..], &[("milena.schedule.max.ms", "86400000")]].concat());
    tiered.until_in_sync(nodes);
    begin_work(&tiered);
    tiered.until_offloaded();
    tiered
}

#[test]
fn waiting_records_survive_a_failover_and_a_restart() {
    let mut tiered = start(3);
    let leader = tiered.elected().id;
    tiered.cluster.node(leader).kill();
    tiered.cluster.until_live(&Vec::from_iter((1..=3).filter(|id| *id != leader)));
    continue_work(&tiered, "t");
    tiered.until_offloaded();
    tiered.cluster.kill_all();
    tiered.cluster.start_all();
    tiered.cluster.until_live(&[1, 2, 3]);
    finish_work(&tiered, "t");
}

#[test]
fn the_index_outlasts_the_last_member_but_not_a_reset() {
    let tiered = start(1);
    // A second scan would need the bucket, and the next record stays on the disk.
    tiered.set_store_away(true);
    continue_work(&tiered, "t");
    tiered.set_store_away(false);
    let seek = "group seek workers --share --topic t --to 0";
    until("the reset", || tiered.output(seek).status.success());
    accept(&tiered, "t", &["one", "two", "new"]);
}

#[test]
fn a_consumer_that_stops_within_a_batch_starts_no_backoff() {
    let tiered = Tiered::offloaded(keyed(&["a=one", "b=two"]));
    tiered.run("group config workers --set milena.share.retry.backoff.ms=3600000");
    tiered.run("group seek workers --share --topic t --to 0");
    accept(&tiered, "t", &["one"]);
    accept(&tiered, "t", &["two"]);
}
