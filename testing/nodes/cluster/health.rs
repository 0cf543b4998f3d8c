//! `milena cluster health` with dedicated controllers, and with limited permissions.

use milena_harness::command::{CommandLine, assert_contains, stdout};
use milena_harness::files::copy_directory;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::{Cluster, FindBy};
use milena_harness::process::small_disk::SmallDisk;
use milena_harness::settings::AUTHORIZER;

const SETTINGS: [&str; 2] = [AUTHORIZER, "allow.everyone.if.no.acl.found=true"];

#[test]
fn a_partition_below_a_hidden_minimum_is_reported_as_under_replicated() {
    let mut cluster = Cluster::split(1, 2, FindBy::Voters, &SETTINGS);
    cluster.until_live(&[2, 3]);
    cluster.run("topic create t -r 2 -c min.insync.replicas=2");
    cluster.node(3).stop();
    let finds = |kind: &str| stdout(&cluster.output("cluster health --json")).contains(kind);
    until("the minimum", || finds("partitions under min.insync.replicas"));
    // The first ACL on the topic denies all other operations.
    until("the ACL", || cluster.succeeds("acl add ANONYMOUS describe --topic t"));
    until("the lesser finding", || finds("under-replicated partitions"));
}

/// Without ACLs on the cluster, the caller has ClusterAction.
#[test]
fn a_hidden_topic_counts_for_a_caller_with_all_permissions_on_the_cluster() {
    let mut cluster = Cluster::split(1, 2, FindBy::Voters, &SETTINGS);
    cluster.until_live(&[2, 3]);
    cluster.run("topic create t -r 2");
    cluster.until_known("t");
    until("the ACL", || cluster.succeeds("acl add bob read --topic t"));
    until("a hidden topic", || cluster.json("topic list") == serde_json::json!([]));
    cluster.node(3).stop();
    let health = || stdout(&cluster.output("cluster health --json"));
    until("the finding", || health().contains("under-replicated partitions"));
    let verdict = cluster.output("cluster can-stop 2");
    assert!(!verdict.status.success());
    assert_contains(&stdout(&verdict), &["would fall below min.insync.replicas"]);
}

#[test]
fn two_brokers_are_advised_to_keep_two_replicas() {
    let cluster = Cluster::split(1, 2, FindBy::Voters, &[]);
    cluster.until_live(&[2, 3]);
    cluster.run("topic create t -r 1");
    cluster.until_prints("cluster health", "--replicas 2");
}

#[test]
fn a_failing_job_of_a_dedicated_controller_is_reported() {
    let cluster = Cluster::split(1, 1, FindBy::Voters, &["milena.audit.topic=events"]);
    cluster.until_live(&[2]);
    // The controller cannot write the event about this creation.
    cluster.create("events", 1, 1, &[("max.message.bytes", "100")]);
    cluster.until_reported("audit topic on node 1");
}

#[test]
fn a_dedicated_controller_that_lacks_disk_space_is_reported() {
    let Some(disk) = SmallDisk::make(64) else { return };
    let mut cluster = Cluster::split(1, 1, FindBy::Voters, &[]);
    cluster.node(1).stop();
    copy_directory(cluster.node(1).directory(), &disk.seen_from_outside().join("data"));
    cluster.node(1).start_on(&disk);
    cluster.until_healthy();
    disk.fill();
    let item = format!("{}/data of node 1 (", disk.path().display());
    cluster.until_outcome("cluster health --json", |it| stdout(it).contains(&item));
}
