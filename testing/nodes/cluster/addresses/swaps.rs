//! Nodes restart on each other's addresses, and their names follow later.

use milena_harness::command::CommandLine;
use milena_harness::process::Connection;
use milena_harness::process::broker::{create, until};
use milena_harness::process::cluster::voters_setting;

use super::name::Name;
use super::node::{Node, start_all};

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
        let voters = voters_setting(controllers.iter().map(|name| name.address.clone()));
        let advertised = format!("advertised.listeners=PLAINTEXT://{}", brokers[id - 1].address);
        node.with_controller_listener(id, &[&voters, &advertised])
    };
    start_all(&mut nodes, words);
    prepare(&nodes[0]);
    nodes[0].until_success("topic create orders --partitions 3 --replicas 3");
    nodes.iter_mut().for_each(Node::kill);

    let ports: Vec<(u16, u16)> = nodes.iter().map(|node| (node.port, node.second_port)).collect();
    for (index, node) in nodes.iter_mut().enumerate() {
        controllers[index].resolve_to(node.second_port);
        (node.port, node.second_port) = ports[(index + 1) % ports.len()];
        node.launch(&words(index + 1, node));
    }
    until("each name has led to the wrong node", || {
        controllers.iter().all(|name| name.responses() >= 2)
    });
    for (index, node) in nodes.iter().enumerate() {
        brokers[index].resolve_to(node.port);
        controllers[index].resolve_to(node.second_port);
    }
    nodes.iter_mut().for_each(Node::until_serving);
    nodes.iter().for_each(|node| node.until_success("cluster health --brokers 3 --voters 3"));
}

#[test]
fn a_broker_forwards_nothing_to_the_controller_of_another_cluster() {
    let (mut controller, mut broker, mut foreign) = (Node::new(), Node::new(), Node::new());
    let name = Name::of(controller.second_port);
    let voters = voters_setting([name.address.clone()]);
    controller.start(&controller.with_controller_listener(1, &[&voters]));
    let foreign_voters = voters_setting([foreign.second_address()]);
    foreign.start(&foreign.with_controller_listener(1, &[&foreign_voters]));
    let role = ["node.id=2", "process.roles=broker", "controller.listener.names=CONTROLLER"];
    broker.start(&[role.map(String::from).to_vec(), vec![voters]].concat());

    // The broker's open connections stay. It opens the one for forwarding with the first request.
    name.resolve_to(foreign.second_port);
    std::thread::scope(|scope| {
        let mut connection = Connection::open(&broker.address()).unwrap();
        let created = scope.spawn(move || create(&mut connection, "orders", 1, &[]));
        until("the name has led to the other cluster", || name.responses() > 0);
        name.resolve_to(controller.second_port);
        created.join().unwrap();
    });
    assert!(!foreign.run("topic list").contains("orders"));
    assert!(controller.run("topic list").contains("orders"));
}
