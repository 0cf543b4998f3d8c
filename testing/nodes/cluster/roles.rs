//! Nodes that are only controllers, nodes that are only brokers, and a cluster of five nodes.

use milena_cluster::coordinator::placement::may_have_legacy_keys;
use milena_harness::background::Background;
use milena_harness::command::{CommandLine, failed};
use milena_harness::process::broker::{
    BROKER, alter, batch, create_replicated, delete_topic, fetch, fetch_request, records_of, until,
    until_some,
};
use milena_harness::process::cluster::{Cluster, FindBy, free_ports, made, quorum, topic};
use milena_harness::process::{Connection, serve};
use milena_harness::rest_client::{call, cluster_path};
use milena_harness::settings::HTTP;
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Timestamp};
use serde_json::json;

/// Returns the size of a topic's records.
fn records(cluster: &Cluster, name: &str) -> usize {
    until_some("records", || {
        let response = fetch(&mut cluster.leader(name).connect(), &fetch_request(name, 0, 0));
        Some(records_of(&response).len()).filter(|bytes| *bytes > 0)
    })
}

/// Checks that separate controllers, the usual setup of large clusters, form a cluster that
/// survives the loss of one of them.
fn controllers_apart(key: FindBy) {
    let mut cluster = Cluster::split(3, 2, key, &[HTTP]);
    cluster.until_live(&[4, 5]);
    cluster.until_created("kept", 1, 2, &[]);
    assert_eq!(cluster.write("kept", batch(&[1])), 0);
    let before = records(&cluster, "kept");

    let described = quorum(&mut cluster.connect());
    let voters: Vec<i32> = described.current_voters.iter().map(|it| it.replica_id.0).collect();
    let observers: Vec<i32> = described.observers.iter().map(|it| it.replica_id.0).collect();
    assert_eq!((voters, observers), (vec![1, 2, 3], vec![4, 5]));
    cluster.assert_prints("cluster info", &["leader", "voter", "observer"]);

    let active = described.leader_id.0;
    cluster.node(active).kill();
    cluster.until_created("later", 1, 2, &[]);
    assert_eq!(cluster.write("kept", batch(&[1])), 1);
    assert_eq!(cluster.write("later", batch(&[1])), 0);
    assert!(records(&cluster, "kept") > before);

    let broker = cluster.brokers().next().expect("a broker").id;
    cluster.node(broker).kill();
    cluster.until_created("alone", 1, 1, &[]);
    assert_eq!(cluster.write("kept", batch(&[1])), 2);
    cluster.node(broker).start();
    cluster.node(active).start();
    cluster.until_live(&[4, 5]);
    cluster.until_in_sync("kept", 2);
    assert_eq!(cluster.write("kept", batch(&[1])), 3);
}

#[test]
fn controllers_apart_serve_brokers_that_know_the_voters() {
    controllers_apart(FindBy::Voters);
}

#[test]
fn dedicated_controllers_serve_brokers_that_know_their_addresses() {
    controllers_apart(FindBy::BootstrapServers);
}

/// Each coordinator would otherwise wait for a second partition, and write a completion record.
#[test]
fn a_new_offsets_topic_needs_no_migration() {
    let cluster = Cluster::split(1, 1, FindBy::Voters, &["offsets.topic.num.partitions=1"]);
    cluster.until_live(&[2]);
    let mut connection = cluster.connect();
    let request = FindCoordinatorRequest { key: "g".into(), ..Default::default() };
    until("there is a coordinator", || connection.ask(&request, 3).error_code.is_none());
    assert!(!may_have_legacy_keys(topic(&mut connection, "__consumer_offsets").topic_id));
}

/// A health check must not take a controller out of service because it serves no clients.
#[test]
fn a_lone_controller_is_ready_and_describes_the_cluster() {
    let cluster = Cluster::split(1, 1, FindBy::Voters, &[HTTP]);
    cluster.until_live(&[2]);
    cluster.until_created("t", 1, 1, &[]);
    for node in &cluster.nodes {
        until("it is ready", || call(node, "GET", "/readyz", "").status == 200);
        let at = cluster_path(node);
        let get = |path: &str| call(node, "GET", &format!("{at}{path}"), "").json();
        let brokers = get("/brokers");
        assert_eq!(brokers["data"].as_array().map(Vec::len), Some(1), "node {}", node.id);
        assert_eq!(brokers["data"][0]["broker_id"], 2);
        until("it knows the topic", || get("/topics/t")["topic_name"] == "t");
        until("no finding is left", || {
            let health = get("/health");
            health["healthy"] == true && health["findings"] == json!([])
        });
        assert_eq!(get("/quorum")["leader_id"], 1, "node {}", node.id);
        assert_eq!(call(node, "GET", "/metrics", "").status, 200, "node {}", node.id);
    }
}

#[test]
fn a_new_producer_gets_a_retriable_error_while_the_controller_is_down() {
    let mut cluster = Cluster::split(1, 1, FindBy::Voters, &[]);
    cluster.until_live(&[2]);
    let mut connection = cluster.node(2).connect();
    cluster.node(1).kill();
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    assert_eq!(connection.ask(&request, 4).error_code, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
}

#[test]
fn an_automatically_created_topic_has_the_defaults_of_the_broker() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(1, &["process.roles=broker", "num.partitions=6", "default.replication.factor=2"]);
    let mut connection = cluster.node(2).connect();
    until("the topic exists", || !made(&mut connection, "t").partitions.is_empty());
    cluster.until_known("t");
    let factors: Vec<usize> = cluster.replicas("t").iter().map(Vec::len).collect();
    assert_eq!(factors, [2; 6]);
}

#[test]
fn a_broker_disables_deletion_although_the_controller_allows_it() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(1, &["process.roles=broker", "delete.topic.enable=false"]);
    cluster.until_created("t", 1, 1, &[]);
    let code = delete_topic(&mut cluster.node(2).connect(), "t");
    assert_eq!(code, ErrorCode::TOPIC_DELETION_DISABLED);
}

#[test]
fn the_dead_letters_of_a_new_queue_fit_the_size_limit_of_the_brokers() {
    let mut cluster = Cluster::split(1, 1, FindBy::Voters, &[]);
    cluster.node(2).set("message.max.bytes=10000000".to_owned());
    cluster.node(2).restart();
    cluster.until_created("t", 1, 1, &[]);
    cluster.until_success("group list");
    cluster.run("queue create jobs");
    cluster.until_prints("topic describe dlq.jobs", "10065536");
}

#[test]
fn a_broker_warns_of_settings_that_the_controller_does_not_follow() {
    let cluster = Cluster::alone(&["min.insync.replicas=1"]);
    let directory = tempfile::tempdir().unwrap();
    let settings =
        ["process.roles=broker", "min.insync.replicas=2", "unclean.leader.election.enable=true"];
    let mut command = serve(directory.path(), &settings);
    let broker = Background::spawn(command.env("MILENA_JOIN", cluster.address()));
    for warning in ["overridden by a lower cluster-wide value", "decides by its own value"] {
        until(warning, || broker.stderr().contains(warning));
    }
}

/// The controller audits a new topic, and must reach the broker to write that event.
#[test]
fn a_dedicated_controller_finds_the_listener_at_which_it_reaches_a_broker() {
    let [quorum_port, inside, closed] = free_ports(3)[..] else { unreachable!() };
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let voters = format!("controller.quorum.voters=1@127.0.0.1:{quorum_port}");
    let shared = [voters.as_str(), "controller.listener.names=CONTROLLER"];
    let start = |index: usize, own: &[&str]| {
        Background::spawn(&mut serve(directories[index].path(), &[&shared[..], own].concat()))
    };
    let listener = format!("listeners=CONTROLLER://127.0.0.1:{quorum_port}");
    let _controller =
        start(0, &["process.roles=controller", "node.id=1", &listener, "milena.audit.topic=audit"]);
    let settings = [
        "process.roles=broker",
        "node.id=2",
        &format!("listeners=OUT://127.0.0.1:0,IN://127.0.0.1:{inside}"),
        &format!("advertised.listeners=OUT://127.0.0.1:{closed},IN://127.0.0.1:{inside}"),
        "listener.security.protocol.map=OUT:PLAINTEXT,IN:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=IN",
    ];
    let _broker = start(1, &settings);
    let address = format!("127.0.0.1:{inside}");
    let mut connection = until_some("the broker", || Connection::open(&address));
    until("a topic", || !made(&mut connection, "t").partitions.is_empty());
    until("the event", || {
        !records_of(&fetch(&mut connection, &fetch_request("audit", 0, 0))).is_empty()
    });
}

#[test]
fn a_broker_joins_and_never_votes() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(1, &["process.roles=broker"]);
    cluster.until_created("kept", 1, 2, &[]);
    assert_eq!(cluster.write("kept", batch(&[1])), 0);
    let described = quorum(&mut cluster.connect());
    assert_eq!((described.current_voters.len(), described.observers.len()), (1, 1));
    cluster.node(2).kill();
    cluster.node(2).forget_join_address();
    cluster.node(2).start();
    cluster.until_live(&[1, 2]);
    cluster.until_in_sync("kept", 2);
    assert_eq!(quorum(&mut cluster.node(2).connect()).current_voters.len(), 1);
}

#[test]
fn a_cordoned_broker_gets_nothing_new() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(1, &["process.roles=broker", "cordoned.log.dirs=*"]);
    let mut connection = cluster.node(1).connect();
    let mut create = |name: &str, partitions, replicas| {
        create_replicated(&mut connection, name, partitions, replicas, &[])
    };
    let rejected = ErrorCode::INVALID_REPLICATION_FACTOR;
    assert_eq!(create("early", 1, 2), rejected, "the broker's own configuration cordons it");
    assert_eq!(create("one", 6, 1), ErrorCode::NONE);

    let mut other = cluster.node(2).connect();
    let mut cordon = |directories| {
        assert!(alter(&mut other, BROKER, "2", &[("cordoned.log.dirs", directories)]).is_none())
    };
    cordon("");
    assert_eq!(create("both", 1, 2), ErrorCode::NONE);
    cordon("*");
    assert_eq!(create("late", 1, 2), rejected, "the cordon is in force once it is acknowledged");

    let mut connection = cluster.node(1).connect();
    let partitions = topic(&mut connection, "one").partitions;
    assert_eq!(partitions.len(), 6);
    assert!(partitions.iter().all(|partition| partition.replica_nodes == [NodeId(1)]));
    assert_eq!(topic(&mut connection, "both").partitions[0].replica_nodes.len(), 2);
}

#[test]
fn a_cordoned_broker_costs_no_topic_a_replica() {
    let mut cluster = Cluster::grown(2, &[]);
    cluster.grow(1, &["cordoned.log.dirs=*"]);
    cluster.until_live(&[1, 2, 3]);
    cluster.assert_fails("topic create default", &["replication factor of 3", "cordoned"]);
    cluster.create("two", 1, 2, &[]);
    cluster.run("group seek readers --topic two --to end");
    cluster.until_in_sync("__consumer_offsets", 3);
}

/// A single-broker cluster can get separate voters, which continue without the broker.
#[test]
fn controllers_join_a_broker_and_vote() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow_controllers(2);
    cluster.until_voters(&[1, 2, 3]);
    cluster.until_live(&[1]);
    cluster.node(1).kill();
    let mut connection = cluster.nodes[1].connect();
    until("another one leads", || [2, 3].contains(&quorum(&mut connection).leader_id.0));
    cluster.node(1).start();
    cluster.until_live(&[1]);
    cluster.until_created("kept", 1, 1, &[]);
    assert_eq!(cluster.write("kept", batch(&[1])), 0);
}

/// With generated ids, two controllers that join at the same time could become one voter with two
/// logs, and forget their votes.
#[test]
fn a_controller_alone_is_not_given_an_id() {
    let cluster = Cluster::alone(&[]);
    let directory = tempfile::tempdir().expect("a directory");
    let mut command = serve(directory.path(), &["process.roles=controller"]);
    let said = failed(command.args(["--join", &cluster.nodes[0].address()]).output().unwrap());
    assert!(said.contains("--set node.id=2"), "{said}");
}

#[test]
fn five_nodes_write_on_without_two() {
    let mut cluster = Cluster::live(5, &["min.insync.replicas=3"]);
    cluster.until_created("kept", 1, 5, &[]);
    assert_eq!(cluster.write("kept", batch(&[1])), 0);
    cluster.until_in_sync("kept", 5);
    let leader = cluster.leader("kept").id;
    let active = cluster.controller();
    let another = [1, 2].into_iter().find(|id| *id != active).expect("another one");
    cluster.node(active).kill();
    cluster.node(if leader == active { another } else { leader }).kill();
    assert_eq!(cluster.write("kept", batch(&[1])), 1);
    assert_eq!(cluster.write("kept", batch(&[1])), 2);
    cluster.start_all();
    cluster.until_live(&[1, 2, 3, 4, 5]);
    cluster.until_in_sync("kept", 5);
    assert_eq!(cluster.write("kept", batch(&[1])), 3);
}

#[test]
fn every_replica_lists_its_offsets_for_the_debugging_replica_id() {
    let cluster = Cluster::live(2, &[]);
    cluster.create("t", 1, 2, &[]);
    cluster.write("t", batch(&[1]));
    let partitions = vec![ListOffsetsPartition { timestamp: Timestamp(-1), ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions }];
    let request = ListOffsetsRequest { replica_id: NodeId(-2), topics, ..Default::default() };
    for node in cluster.up() {
        let mut connection = node.connect();
        until("the log end", || connection.ask(&request, 7).topics[0].partitions[0].offset.0 > 0);
    }
}
