//! What a node keeps of topics and replicas that were removed while it was down.

use std::fs;
use std::path::Path;

use milena_harness::command::{CommandLine, assert_contains, stdout};
use milena_harness::files::{copy_directory, files_ending};
use milena_harness::process::broker::{Broker, batch, until};
use milena_harness::process::cluster::{Cluster, FindBy};
use milena_protocol::ids::Uuid;

fn logs_of(directory: &Path, topic: &str) -> usize {
    let names = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name());
    names.filter(|name| name.to_string_lossy().starts_with(topic)).count()
}

#[test]
fn what_was_removed_while_a_node_was_down_is_deleted_when_it_returns() {
    let mut cluster = Cluster::live(3, &[]);
    for topic in ["deleted", "recreated", "moved"] {
        cluster.until_created(topic, 1, if topic == "moved" { 2 } else { 3 }, &[]);
        cluster.write(topic, batch(&[1]));
    }
    cluster.run("topic move moved --partition 0 --to 1,3");
    cluster.node(3).stop();
    for line in [
        "topic delete deleted --yes --if-exists",
        "topic delete recreated --yes --if-exists",
        "topic create recreated -p 1 -r 3 --if-not-exists",
        "topic move moved --partition 0 --to 1,2",
    ] {
        until(line, || cluster.succeeds(line));
    }
    cluster.node(3).start();
    let directory = cluster.node(3).directory();
    until("the logs are deleted", || {
        ["deleted", "recreated", "moved"].map(|topic| logs_of(directory, topic)) == [0, 1, 0]
    });
}

#[test]
fn a_replica_that_returns_right_after_the_start_leaves_no_stray_log() {
    let mut cluster = Cluster::live(3, &[]);
    cluster.until_created("moved", 1, 2, &[]);
    cluster.write("moved", batch(&[1]));
    cluster.run("topic move moved --partition 0 --to 1,3");
    cluster.node(3).stop();
    until("it is moved away", || cluster.succeeds("topic move moved --partition 0 --to 1,2"));
    cluster.node(3).start();
    until("it is moved back", || cluster.succeeds("topic move moved --partition 0 --to 1,3"));
    let directory = cluster.node(3).directory();
    until("only the new log is left", || logs_of(directory, "moved") == 1);
}

/// Starts a controller and the brokers 2 and 3, with one record of the topic `moved` on both.
fn start_two_brokers() -> Cluster {
    let cluster = Cluster::split(1, 2, FindBy::Voters, &["min.insync.replicas=1"]);
    cluster.until_live(&[2, 3]);
    cluster.until_created("moved", 1, 2, &[]);
    cluster.write("moved", batch(&[1]));
    cluster
}

fn move_to(cluster: &Cluster, brokers: &[i32]) {
    cluster.reassign("moved", brokers);
    until("the move completes", || cluster.replicas("moved") == [brokers]);
}

#[test]
fn a_source_that_is_killed_as_its_move_completes_deletes_its_log() {
    let mut cluster = start_two_brokers();
    let (root, before) = (cluster.node(3).directory().to_owned(), tempfile::tempdir().unwrap());
    copy_directory(&root.join("moved-0"), &before.path().join("moved-0"));
    for marks in files_ending(&root, "-marks") {
        fs::copy(&marks, before.path().join(marks.file_name().unwrap())).unwrap();
    }
    move_to(&cluster, &[2]);
    until("the log is deleted", || {
        !root.join("moved-0").exists() && !root.join("removed-logs").exists()
    });
    // It has stored the removal, but not applied it.
    cluster.node(3).kill();
    copy_directory(before.path(), &root);

    cluster.node(3).start();
    // A kill before the search loses no evidence.
    cluster.node(3).restart();
    until("the log is deleted again", || !root.join("moved-0").exists());
    assert!(files_ending(&root, "-stray").is_empty());
}

#[test]
fn a_log_that_an_unclean_election_has_passed_over_is_kept() {
    let mut cluster = start_two_brokers();
    cluster.run("topic alter moved --set unclean.leader.election.enable=true");
    cluster.node(2).stop();
    cluster.write("moved", batch(&[2]));
    cluster.node(3).stop();
    cluster.node(2).start();
    until("the outdated replica leads", || cluster.partition("moved").leader_id.0 == 2);
    move_to(&cluster, &[2]);
    cluster.node(3).start();
    cluster.until_outcome("cluster health --json", |it| stdout(it).contains("1 stray log takes"));
}

#[test]
fn what_no_record_has_removed_is_listed_with_its_size_or_expires() {
    let mut broker = Broker::start(&[]);
    broker.create("kept", &[]);
    broker.produce("kept", batch(&[1]));
    let root = broker.directory.path().to_owned();
    let unknown = root.join("unknown-0");
    copy_directory(&root.join("kept-0"), &unknown);
    let metadata = format!("version: 0\ntopic_id: {}\n", Uuid::from_u128(77 << 64));
    fs::write(unknown.join("partition.metadata"), metadata).unwrap();
    let [committed, expired] = ["quarantined", "unconfirmed.quarantined"]
        .map(|suffix| root.join(format!("kept-0/00000000000000000000.log.1000.{suffix}")));
    for file in [&committed, &expired] {
        fs::write(file, [1; 2048]).unwrap();
    }
    let broker = broker.restart(&[]);
    let health = || stdout(&broker.process.output("cluster health --json"));
    until("the stray log is listed", || health().contains("1 stray log takes disk space"));
    let stray = files_ending(&root, "-stray").pop().expect("it is kept");
    let quarantined = format!("{} of node 1 (2.0 KiB)", committed.display());
    assert_contains(&health(), &[&format!("{} of node 1 (", stray.display()), &quarantined]);
    assert!(committed.exists() && !expired.exists());
}

/// The log is that of a topic that was restored from the bucket, in records that are lost.
#[test]
fn with_a_bucket_a_log_is_kept_if_its_node_knew_of_the_deletion() {
    let (bucket, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let url = format!("milena.tier.url=file://{}", bucket.path().display());
    let mut broker = Broker::start(&[&url]);
    until("the topic is tiered", || {
        let line = "topic create restored --if-not-exists -c remote.storage.enable=true";
        broker.process.succeeds(line) && broker.process.succeeds("tier flush")
    });
    broker.produce("restored", batch(&[1]));
    let log = broker.directory.path().join("restored-0");
    copy_directory(&log, copy.path());
    assert!(broker.delete_topic("restored").is_none());
    until("the log is deleted", || {
        !log.exists() && !broker.directory.path().join("removed-logs").exists()
    });
    copy_directory(copy.path(), &log);
    let broker = broker.restart(&[&url]);
    let health = || stdout(&broker.process.output("cluster health --json"));
    until("the stray log is listed", || health().contains("1 stray log takes disk space"));
}
