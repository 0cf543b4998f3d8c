//! Mistakes that could leave two clusters, or a voter without its vote.

use std::fs;

use milena_harness::command::{CommandLine, assert_contains, failed, milena_line, stdout_of};

use super::node::{Node, start_all};

/// The manual's three nodes, with their usual settings.
fn three_nodes() -> ([Node; 3], impl Fn(usize) -> Vec<String>) {
    let mut nodes = [Node::new(), Node::new(), Node::new()];
    let first = nodes[0].address();
    let words = move |id: usize| {
        let join = (id > 1).then(|| format!("--join={first}"));
        [format!("node.id={id}")].into_iter().chain(join).collect::<Vec<_>>()
    };
    start_all(&mut nodes, |id, _| words(id));
    nodes[0].until_success("cluster health --brokers 3 --voters 3");
    nodes[0].until_success("topic create orders --partitions 1");
    for node in &nodes {
        node.until_output("topic list", |topics| topics.contains("orders"));
    }
    (nodes, words)
}

#[test]
fn the_first_node_on_an_empty_volume_joins_its_cluster_again() {
    let (mut nodes, words) = three_nodes();
    nodes[0].lose_disk();
    nodes[0].start(&words(1));
    nodes[0].until_output("topic list", |topics| topics.contains("orders"));
    nodes[0].until_votes();
}

#[test]
fn a_second_cluster_with_records_stops_when_the_first_returns() {
    let (mut nodes, words) = three_nodes();
    nodes.iter_mut().for_each(Node::kill);
    nodes[0].lose_disk();
    nodes[0].start(&words(1));
    nodes[0].run("topic create strays --partitions 1");
    nodes[1].launch(&words(2));
    nodes[2].launch(&words(3));
    assert_contains(&nodes[0].until_refused(), &["claims this node", "--join"]);
    assert!(nodes[0].data().join("strays-0").exists());
    nodes[1].until_output("topic list", |topics| topics.contains("orders"));
}

#[test]
fn health_fails_for_addresses_of_different_clusters() {
    let mut nodes = [Node::new(), Node::new()];
    start_all(&mut nodes, |_, _| Vec::new());
    let [first, second] = [&nodes[0], &nodes[1]].map(Node::address);
    let health = |more: &str| milena_line(&format!("cluster health -b {first},{more}"));
    let refusal = failed(health(&second).output().unwrap());
    assert_contains(&refusal, &["different clusters", &first, &second]);
    let silent = [Node::new().address(), Node::new().address()];
    assert_contains(&stdout_of(&mut health(&silent[0])), &["healthy"]);
    assert_contains(&failed(health(&silent.join(",")).output().unwrap()), &["empty directory"]);
}

#[test]
fn a_voter_that_started_on_a_wrong_path_votes_again_on_its_own() {
    let (mut nodes, words) = three_nodes();
    let node = &mut nodes[2];
    node.until_votes();
    node.kill();
    let own = node.data().with_file_name("own");
    fs::rename(node.data(), &own).unwrap();
    node.start(&words(3));
    node.until_votes();
    node.lose_disk();
    fs::rename(own, node.data()).unwrap();
    node.start(&words(3));
    node.until_votes();
}

#[test]
fn voters_that_return_after_a_recovery_leave_with_their_data() {
    let (mut nodes, words) = three_nodes();
    nodes.iter_mut().for_each(Node::kill);
    let mut recover = milena_line("quorum recover --i-accept-that-metadata-may-be-lost --log-dir");
    stdout_of(recover.arg(nodes[0].data()));
    start_all(&mut nodes[1..], |_, _| Vec::new());
    nodes[1].until_success("topic create twin --partitions 1 --replicas 2");
    nodes[2].until_output("topic list", |topics| topics.contains("twin"));

    nodes[0].start(&words(1));
    for node in &mut nodes[1..] {
        assert_contains(&node.until_exit().1, &["was recovered without this node"]);
        assert!(node.data().join("removed").exists() && node.data().join("twin-0").exists());
    }
    nodes[0].until_output("topic list", |it| it.contains("orders") && !it.contains("twin"));
}
