//! Nodes restart on each other's addresses, and their names follow later.

use milena_harness::process::broker::until;

use super::name::Name;
use super::node::{Node, start_all, voters_setting};

#[test]
fn configured_voters_meet_once_their_swapped_names_follow() {
    swap_addresses(|_| {});
}

#[test]
fn voters_in_the_log_meet_once_their_swapped_names_follow() {
    swap_addresses(|node| node.until_success("cluster features upgrade kraft.version=1"));
}

fn swap_addresses(prepare: impl Fn(&Node)) {
    let mut nodes = [Node::new(), Node::new(), Node::new()];
    let brokers: Vec<Name> = nodes.iter().map(|node| Name::of(node.port)).collect();
    let controllers: Vec<Name> = nodes.iter().map(|node| Name::of(node.second_port)).collect();
    let words = |id: usize, node: &Node| {
        let mut words = node.with_controller_listener(id);
        words.push(voters_setting(controllers.iter().map(|name| name.address.clone())));
        words.push(format!("advertised.listeners=PLAINTEXT://{}", brokers[id - 1].address));
        words
    };
    start_all(&mut nodes, words);
    prepare(&nodes[0]);
    nodes[0].until_success("topic create orders --partitions 3 --replicas 3");
    nodes.iter_mut().for_each(Node::kill);

    let ports: Vec<(u16, u16)> = nodes.iter().map(|node| (node.port, node.second_port)).collect();
    for (index, node) in nodes.iter_mut().enumerate() {
        controllers[index].resolve_to(node.second_port);
        (node.port, node.second_port) = ports[(index + 1) % ports.len()];
        node.spawn(&words(index + 1, node));
    }
    until("each name has led to the wrong node", || {
        controllers.iter().all(|name| name.responses() >= 2)
    });
    for (index, node) in nodes.iter().enumerate() {
        brokers[index].resolve_to(node.port);
        controllers[index].resolve_to(node.second_port);
    }
    nodes.iter().for_each(Node::until_serving);
    nodes.iter().for_each(|node| node.until_success("cluster health --brokers 3 --voters 3"));
}

#[test]
fn a_broker_forwards_nothing_to_the_controller_of_another_cluster() {
    let (mut controller, mut broker, mut foreign) = (Node::new(), Node::new(), Node::new());
    let name = Name::of(controller.second_port);
    let voters = voters_setting([name.address.clone()].into_iter());
    let with_voters =
        |node: &Node, voters: String| [node.with_controller_listener(1), vec![voters]].concat();
    controller.start(&with_voters(&controller, voters.clone()));
    foreign.start(&with_voters(&foreign, voters_setting([foreign.second_address()].into_iter())));
    let role = ["node.id=2", "process.roles=broker", "controller.listener.names=CONTROLLER"];
    broker.start(&[role.map(String::from).to_vec(), vec![voters]].concat());

    // The broker's open connections stay. It opens the one for forwarding with the first request.
    name.resolve_to(foreign.second_port);
    std::thread::scope(|scope| {
        let created = scope.spawn(|| broker.create_topic("orders"));
        until("the name has led to the other cluster", || name.responses() > 0);
        name.resolve_to(controller.second_port);
        created.join().unwrap();
    });
    let topics = |node: &Node| String::from_utf8(node.run("topic list").stdout).unwrap();
    assert!(!topics(&foreign).contains("orders"));
    assert!(topics(&controller).contains("orders"));
}
