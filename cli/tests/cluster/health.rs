//! `milena cluster health` with limited permissions.

use std::process::Command;

use milena_harness::milena;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::{Cluster, FindBy};

const SETTINGS: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
];

#[test]
fn a_partition_below_a_hidden_minimum_is_reported_as_under_replicated() {
    let mut cluster = Cluster::split(1, 2, FindBy::Voters, &SETTINGS);
    cluster.until_live(&[2, 3]);
    let address = cluster.node(2).address();
    let run = |line: &str| {
        Command::new(milena()).args(line.split(' ')).args(["-b", &address]).output().unwrap()
    };
    let finds =
        |kind: &str| String::from_utf8_lossy(&run("cluster health --json").stdout).contains(kind);
    assert!(run("topic create t -r 2 -c min.insync.replicas=2").status.success());
    cluster.node(3).stop();
    until("the minimum", || finds("partitions under min.insync.replicas"));
    // The first ACL on the topic denies all other operations.
    until("the ACL", || run("acl add ANONYMOUS describe --topic t").status.success());
    until("the lesser finding", || finds("under-replicated partitions"));
}
