//! A queue whose start offset a scheduled record holds back, for tests of mirrors and backups.

use milena_harness::command::{CommandLine, assert_contains};
use milena_harness::process::broker::until;

/// The options of a topic with delivery times.
pub const SCHEDULED: &str = "--partitions 1 --config milena.schedule.max.ms=86400000";

pub fn send(cluster: &impl CommandLine, topic_and_options: &str, value: &str) {
    cluster.run_with_input(&format!("topic produce {topic_and_options}"), format!("{value}\n"));
}

/// Has `workers` accept records, which must be these.
#[track_caller]
pub fn accept(cluster: &impl CommandLine, topic: &str, values: &[&str]) {
    let line = format!("topic consume {topic} --share workers --count {}", values.len());
    assert_eq!(Vec::from_iter(cluster.run(&line).lines()), values);
}

/// Fills `t` with a scheduled, a finished, a blocked and another finished record.
pub fn begin_work(cluster: &impl CommandLine) {
    cluster.run("group config workers --set milena.share.ordering=key");
    cluster.run("group config workers --set share.delivery.count.limit=7");
    cluster.run("group seek workers --share --topic t --to 0");
    send(cluster, "t --key a --delay 12h", "scheduled");
    send(cluster, "t --key b", "one");
    send(cluster, "t --key a", "blocked");
    send(cluster, "t --key c", "two");
    accept(cluster, "t", &["one", "two"]);
}

/// Checks that no record is repeated, early or out of order, since it would precede a new one.
#[track_caller]
pub fn continue_work(cluster: &impl CommandLine, topic: &str) {
    send(cluster, topic, "new");
    accept(cluster, topic, &["new"]);
}

/// Also checks that the waiting records of [`begin_work`] are not lost.
#[track_caller]
pub fn finish_work(cluster: &impl CommandLine, topic: &str) {
    continue_work(cluster, topic);
    cluster.run(&format!("topic alter {topic} --set milena.schedule.max.ms=0"));
    accept(cluster, topic, &["scheduled", "blocked"]);
}

/// Has `workers` finish a record of `t`, which then gets a second partition with another one.
pub fn add_partition_without_workers(cluster: &impl CommandLine) {
    cluster.run("group seek workers --share --topic t --to 0");
    continue_work(cluster, "t");
    cluster.run("topic alter t --partitions 2");
    send(cluster, "t --partition 1", "added");
}

/// Checks that the record of the added partition counts as lag, and is delivered.
#[track_caller]
pub fn finish_added_partition(cluster: &impl CommandLine) {
    until("the lag of the added partition", || {
        cluster.json("group describe workers")["partitions"][1]["lag"] == 1
    });
    accept(cluster, "t", &["added"]);
}

#[track_caller]
pub fn assert_has_settings(cluster: &impl CommandLine) {
    let exported = cluster.run("export --only groups");
    assert_contains(&exported, &[r#"ordering" = "key""#, r#"count.limit" = "7""#]);
}

/// Sends a record, and returns the target's records once the broker has stored that it is copied.
pub fn pass_through(cluster: &impl CommandLine, topic: &str, target: &str, value: &str) -> String {
    send(cluster, topic, value);
    let read = format!("topic consume {target} --offset beginning --exit --format %s,");
    cluster.until_prints(&read, value);
    until("the copy is acknowledged", || {
        cluster.json("group describe __milena_schedule")["partitions"][0]["lag"] == 0
    });
    cluster.run(&read)
}
