//! Commands of a user who may not describe the cluster.

use milena_harness::process::broker::until;

use crate::nodes::secure_nodes::{SecureNode, stdout};

#[test]
fn a_denied_command_does_not_report_that_nothing_exists() {
    let node = SecureNode::founder(&[]);
    node.run(&format!("user add app --client-config={}", node.file("app.properties").display()));
    until("the user", || node.succeeds("app.properties", "cluster info"));
    let run = |line: &str| node.command("app.properties", line).output().unwrap();
    let denied = [
        ("cluster ca status", "`milena acl add USER describe --cluster`"),
        ("client list", "CLUSTER_AUTHORIZATION_FAILED"),
    ];
    for (line, expected) in denied {
        let output = run(line);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(expected), "{line}: {error}");
    }
    assert!(stdout(&run("cluster info")).contains("controller  not reported"));

    node.run("acl add app describe --cluster");
    for (line, _) in denied {
        until(line, || node.succeeds("app.properties", line));
    }
}

#[test]
fn a_password_change_replaces_the_credential_of_each_mechanism() {
    let node = SecureNode::founder(&[]);
    node.run(&format!("user add app --client-config={}", node.file("app.properties").display()));
    let accepts = |mechanism: &str| {
        let file = node.read("app.properties") + &format!("\nsasl.mechanism={mechanism}\n");
        std::fs::write(node.file("probe.properties"), file).unwrap();
        node.succeeds("probe.properties", "topic list")
    };
    let mechanisms = ["SCRAM-SHA-256", "SCRAM-SHA-512"];
    assert_eq!(mechanisms.map(accepts), [true; 2]);
    node.run("user password app --generate");
    assert_eq!(mechanisms.map(accepts), [false; 2]);
}
