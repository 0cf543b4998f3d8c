//! What a node logs if it listens on all interfaces without TLS or SASL.

use milena_harness::background::Background;
use milena_harness::command::{assert_contains, milena_at, stdout_of};
use milena_harness::process::broker::until;
use milena_harness::process::cluster::free_ports;
use milena_harness::process::serve;

const WARNING: &str = "open to the network";

/// Starts a node, and returns its log once that has the audit event of a new topic.
fn log_of_node_at(host: &str) -> String {
    let (directory, port) = (tempfile::tempdir().unwrap(), free_ports(1)[0]);
    let address = format!("127.0.0.1:{port}");
    let listeners = format!("listeners=PLAINTEXT://{host}:{port}");
    let advertised = format!("advertised.listeners=PLAINTEXT://{address}");
    let mut command = serve(directory.path(), &[&listeners, &advertised]);
    let mut node = Background::spawn(command.args(["--log-level", "info"]));
    node.until_started();
    stdout_of(&mut milena_at(&address, "topic create orders"));
    let log = || node.stdout() + &node.stderr();
    until("the audit event", || log().contains("TOPIC:LITERAL:orders"));
    log()
}

#[test]
fn only_a_listener_beyond_loopback_causes_a_warning() {
    assert_contains(&log_of_node_at(""), &[WARNING]);
    let log = log_of_node_at("127.0.0.1");
    assert!(!log.contains(WARNING), "{log}");
}

#[test]
fn an_ipv4_client_of_a_dual_stack_listener_is_logged_as_acls_name_it() {
    assert_contains(&log_of_node_at(""), &["host=127.0.0.1 api=CreateTopics"]);
}
