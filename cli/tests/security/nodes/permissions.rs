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
