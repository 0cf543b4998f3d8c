//! Groups of a cluster that started as a single node and continues without that node.

use std::collections::BTreeSet;

use milena_harness::group_client;
use milena_harness::group_client::committed_offset;
use milena_harness::process::broker::{create, until};
use milena_harness::process::cluster::{Cluster, Node, topic};

const GROUP: &str = "group";
const TOPIC: &str = "read";

#[test]
fn groups_outlive_the_first_node() {
    let settings = ["offsets.topic.num.partitions=5", "transaction.state.log.num.partitions=5"];
    let mut cluster = Cluster::alone(&settings);
    let mut connection = cluster.connect();
    assert!(create(&mut connection, TOPIC, 1, &[]).is_none());
    group_client::commit_without_membership(&mut connection, GROUP, (TOPIC, 0, 7));
    group_client::find(&mut connection, "transaction", 1);

    cluster.grow(2, &[]);
    cluster.until_voters(&[1, 2, 3]);
    for name in ["__consumer_offsets", "__transaction_state"] {
        // One new node's reassignment can replace the other's, which then repeats its own.
        until(&format!("each node is preferred for its share of {name}"), || {
            let partitions = cluster.partitions(name);
            BTreeSet::from_iter(partitions.iter().map(|it| it.replica_nodes[0].0)).len() == 3
        });
        cluster.until_in_sync(name, 3);
        assert_eq!(cluster.partitions(name).len(), 5);
    }
    cluster.node(1).kill();
    let committed = |node: &Node| committed_offset(&mut node.connect(), GROUP, TOPIC);
    until("the group's offset", || cluster.up().any(|node| committed(node) == Some(7)));
}

#[test]
fn a_topic_that_is_created_during_a_restart_gets_all_its_replicas() {
    let mut cluster = Cluster::live(3, &["offsets.topic.num.partitions=6"]);
    cluster.node(3).stop();
    cluster.until_live(&[1, 2]);
    let mut connection = cluster.connect();
    group_client::find(&mut connection, GROUP, 0);
    let mut partitions = || topic(&mut connection, "__consumer_offsets").partitions;
    assert!(partitions().iter().all(|it| it.replica_nodes.len() == 3));
    // Brokers stop listing a peer before the controller fences it.
    until("the running brokers lead all partitions", || {
        let leaders: BTreeSet<i32> = partitions().iter().map(|it| it.leader_id.0).collect();
        leaders == BTreeSet::from([1, 2])
    });
    cluster.node(3).start();
    until("three in-sync replicas", || partitions().iter().all(|it| it.isr_nodes.len() == 3));
}
