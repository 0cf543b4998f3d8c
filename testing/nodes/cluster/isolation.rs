//! A broker that clients reach, but that has lost the active controller. To a broker, frozen peers
//! look like a network partition.

use milena_harness::process::broker::{batch, fetch_request, produce_request, until};
use milena_harness::process::cluster::{Cluster, FindBy, Node, metadata_request};
use milena_harness::rest_client::{call, cluster_path};
use milena_harness::settings::HTTP;
use milena_protocol::api::Request;

const REPLICATED: &str = "replicated";
const SINGLE: &str = "single";

fn responds<R: Request>(node: &Node, request: &R) -> bool {
    let mut connection = node.connect();
    connection.send(request, 12);
    connection.receive_unless_closed::<R>(12).is_some()
}

/// Returns whether a node responds to Metadata, Produce and Fetch for a topic.
fn responses(node: &Node, topic: &str) -> [bool; 3] {
    [
        responds(node, &metadata_request([topic], false)),
        responds(node, &produce_request(topic, batch(&[1]), 1)),
        responds(node, &fetch_request(topic, 0, 0)),
    ]
}

#[test]
fn a_leader_without_peers_sends_away_the_clients_of_replicated_topics() {
    let cluster = Cluster::split(1, 2, FindBy::Voters, &[HTTP]);
    cluster.until_live(&[2, 3]);
    cluster.until_created(SINGLE, 2, 1, &[]);
    cluster.until_created(REPLICATED, 1, 2, &[]);
    cluster.until_in_sync(REPLICATED, 2);
    cluster.until_propagated();
    let leader = cluster.leader(REPLICATED);
    let path = format!("{}/topics/{REPLICATED}/records", cluster_path(leader));
    let peers = || cluster.up().filter(|node| node.id != leader.id);

    peers().for_each(|node| node.process().pause());
    until("clients are sent away", || responses(leader, REPLICATED) == [false; 3]);
    until("an only replica is served", || responses(leader, SINGLE) == [true; 3]);
    let record = r#"{"partition_id":0,"value":{"type":"STRING","data":"x"}}"#;
    let result = call(leader, "POST", &path, record).lines().remove(0).to_string();
    assert!(result.contains("another node"), "{result}");

    peers().for_each(|node| node.process().resume());
    until("clients are served again", || responses(leader, REPLICATED) == [true; 3]);
}
