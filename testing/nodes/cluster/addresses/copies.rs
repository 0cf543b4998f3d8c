//! Snapshots of nodes start at other addresses.

use std::net::TcpListener;

use milena_harness::command::{CommandLine, assert_contains, failed, milena_line, stdout_of};

use super::node::{Node, start_all};

/// The settings of nodes that list each other as bootstrap servers.
fn listed(nodes: &[Node]) -> impl Fn(usize, &Node) -> Vec<String> + use<> {
    let servers = nodes.iter().map(Node::second_address).collect::<Vec<_>>().join(",");
    let servers = format!("controller.quorum.bootstrap.servers={servers}");
    move |id: usize, node: &Node| node.with_controller_listener(id, &[&servers])
}

/// Returns three stopped nodes with the topic `orders`, and their copies.
fn originals_and_copies() -> ([Node; 3], [Node; 3]) {
    let mut nodes = [Node::new(), Node::new(), Node::new()];
    let words = listed(&nodes);
    start_all(&mut nodes, words);
    nodes[0].until_success("cluster health --brokers 3 --voters 3");
    nodes[0].until_success("topic create orders --partitions 3");
    for node in &nodes {
        node.until_output("topic list", |topics| topics.contains("orders"));
    }
    nodes.iter_mut().for_each(Node::kill);
    let copies = nodes.each_ref().map(Node::copy);
    (nodes, copies)
}

/// The third node is not copied, so the metadata keeps its addresses, also over a restart.
#[test]
fn copies_never_connect_to_the_addresses_that_were_replaced() {
    let (originals, mut copies) = originals_and_copies();
    let addresses = originals.iter().flat_map(|node| [node.address(), node.second_address()]);
    let replaced: Vec<_> = addresses.map(|address| TcpListener::bind(address).unwrap()).collect();
    let copies = &mut copies[..2];
    for topic in ["first", "second"] {
        let words = listed(copies);
        start_all(copies, words);
        copies[0].until_success(&format!("topic create {topic} --partitions 1 --replicas 2"));
        copies.iter_mut().for_each(Node::kill);
    }
    for listener in replaced {
        listener.set_nonblocking(true).unwrap();
        assert!(listener.accept().is_err(), "a copy has connected to {listener:?}");
    }
}

/// As on a cloned machine, whose settings have the original's host name.
fn check_copy_that_advertises_its_original(original: &Node, copy: &mut Node, own: Vec<String>) {
    let (broker, controller) = (original.address(), original.second_address());
    let advertised = format!("advertised.listeners=PLAINTEXT://{broker},CONTROLLER://{controller}");
    copy.launch(&[own, vec![advertised]].concat());
    assert_contains(&copy.until_refused(), &["is a copy", &broker]);
}

#[test]
fn copies_stay_out_of_a_running_cluster_and_can_be_forked() {
    let (mut originals, mut copies) = originals_and_copies();
    let words = listed(&originals);
    start_all(&mut originals, &words);
    let settings = words(2, &copies[1]);
    check_copy_that_advertises_its_original(&originals[1], &mut copies[1], settings);
    // Other names for the originals are no new addresses.
    for host in ["127.0.0.1", "localhost"] {
        let mut settings = words(3, &copies[2]);
        let servers = settings.iter_mut().find(|it| it.contains("bootstrap.servers")).unwrap();
        *servers = servers.replace("127.0.0.1", host);
        copies[2].launch(&settings);
        assert_contains(&copies[2].until_refused(), &["is a copy", "milena cluster fork"]);
    }

    let fork = |node: &Node| {
        let mut command = milena_line("cluster fork rehearsal --log-dir");
        command.arg(node.data());
        command
    };
    assert_contains(&failed(fork(&originals[0]).output().unwrap()), &["is in use"]);
    for copy in copies.iter().chain(&copies[..1]) {
        stdout_of(&mut fork(copy));
    }
    let words = listed(&copies);
    start_all(&mut copies, words);
    copies[0].until_success("topic delete orders --yes");
    let both = format!("cluster health -b {},{}", originals[0].address(), copies[0].address());
    assert_contains(&failed(milena_line(&both).output().unwrap()), &["different clusters"]);
    originals[0].until_success("cluster health --brokers 3 --voters 3");
    assert_contains(&originals[0].run("topic list"), &["orders"]);
}
