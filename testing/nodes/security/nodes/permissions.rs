//! Commands of a user who may not describe the cluster.

use milena_harness::command::{CommandLine, assert_contains, failed, succeeded};
use milena_harness::process::broker::until;
use milena_harness::process::secure_node::SecureNode;

#[test]
fn a_denied_command_does_not_report_that_nothing_exists() {
    let node = SecureNode::founder(&[]);
    node.add_user("app");
    until("the user", || node.succeeds_as("app.properties", "cluster info"));
    let run = |line: &str| node.output_as("app.properties", line);
    let denied = [
        ("cluster ca status", "`milena acl add USER describe --cluster`"),
        ("client list", "CLUSTER_AUTHORIZATION_FAILED"),
    ];
    for (line, expected) in denied {
        assert_contains(&failed(run(line)), &[expected]);
    }
    assert!(succeeded(run("cluster info")).contains("controller  not reported"));

    node.run("acl add app describe --cluster");
    for (line, _) in denied {
        until(line, || node.succeeds_as("app.properties", line));
    }
}

#[test]
fn a_password_change_replaces_the_credential_of_each_mechanism() {
    let node = SecureNode::founder(&[]);
    node.add_user("app");
    let accepts = |mechanism: &str| {
        let file = node.read("app.properties") + &format!("\nsasl.mechanism={mechanism}\n");
        std::fs::write(node.file("probe.properties"), file).unwrap();
        node.succeeds_as("probe.properties", "topic list")
    };
    let mechanisms = ["SCRAM-SHA-256", "SCRAM-SHA-512"];
    assert_eq!(mechanisms.map(accepts), [true; 2]);
    node.run("user password app --generate");
    assert_eq!(mechanisms.map(accepts), [false; 2]);
}
