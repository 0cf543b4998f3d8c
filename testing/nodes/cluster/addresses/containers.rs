//! What orchestrators and Testcontainers expect of a node.

use milena_harness::command::CommandLine;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::voters_setting;

use super::name::Name;
use super::node::{Node, start_all};

/// Starts a new node that waits for two others, which never start.
fn waiting_node() -> (Node, [Node; 2]) {
    let (mut node, absent) = (Node::new(), [Node::new(), Node::new()]);
    let servers = [&node, &absent[0], &absent[1]].map(Node::second_address).join(",");
    let servers = format!("controller.quorum.bootstrap.servers={servers}");
    node.launch(&node.with_controller_listener(1, &[&servers]));
    (node, absent)
}

#[test]
fn a_node_that_waits_for_the_others_is_alive_and_not_ready() {
    let (node, _absent) = waiting_node();
    node.until_status("/healthz", 200);
    assert!(node.get("/readyz").starts_with("HTTP/1.1 503"));
}

#[test]
fn a_listed_node_whose_own_name_resolves_late_becomes_a_voter() {
    let (mut early, mut late) = ([Node::new(), Node::new()], Node::new());
    let name = Name::of(0);
    let servers = [early[0].second_address(), early[1].second_address(), name.address.clone()];
    let words = |id, node: &Node, count: usize| {
        let servers = format!("controller.quorum.bootstrap.servers={}", servers[..count].join(","));
        node.with_controller_listener(id, &[&servers])
    };
    start_all(&mut early, |id, node| words(id, node, 2));
    let mut settings = words(3, &late, 3);
    settings.push(format!("advertised.listeners=CONTROLLER://{}", name.address));
    late.start(&settings);
    name.resolve_to(late.second_port);
    early[0].until_success("cluster health --voters 3");
}

/// The first process of a container does not get a signal for which it has no handler.
#[test]
fn a_node_that_waits_for_the_others_handles_signals() {
    for signal in ["TERM", "INT"] {
        let (mut node, _absent) = waiting_node();
        until("the node waits", || node.data().join("formation").exists());
        assert_eq!(node.end_by(signal), Some(0), "{signal}");
    }
}

#[test]
fn standard_output_has_kafkas_start_line() {
    let mut node = Node::new();
    node.start(&[]);
    until("the line", || node.stdout().contains("Kafka Server started"));
}

#[test]
fn a_broker_is_ready_only_once_a_peer_reaches_it() {
    let (mut first, mut second) = (Node::new(), Node::new());
    first.start(&[]);
    // As `localhost` does in a container, its name leads each peer to the peer itself.
    let name = Name::of(first.port);
    second.join_as(&first, &name.address);
    assert!(second.get("/readyz").contains("no other broker can reach this one"));
    first.until_status("/readyz", 200);
    name.resolve_to(second.port);
    second.until_status("/readyz", 200);
}

#[test]
fn a_node_that_is_cut_off_from_the_quorum_is_not_ready() {
    let mut nodes = [Node::new(), Node::new()];
    let voters = voters_setting(nodes.iter().map(Node::second_address));
    let words = |id, node: &Node| node.with_controller_listener(id, &[&voters]);
    start_all(&mut nodes, words);
    nodes[0].until_status("/readyz", 200);
    nodes[1].kill();
    assert!(nodes[0].until_status("/readyz", 503).contains("metadata quorum"));
    let second = words(2, &nodes[1]);
    nodes[1].start(&second);
    nodes[0].until_status("/readyz", 200);
}
