//! Forming a cluster: a node without configuration, others that know one address, and nodes that
//! are all configured with each other's addresses.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_harness::background::Background;
use milena_harness::command::{
    CommandLine, assert_contains, failed, joining, milena_at, milena_line, outcome, stdout,
    stdout_of, succeeded,
};
use milena_harness::process::broker::{
    batch, create, fetch, fetch_request, records_of, software, until, until_some,
};
use milena_harness::process::cluster::{
    Cluster, Node, describe, free_ports, quorum, sorted_ids, voters,
};
use milena_harness::process::{Connection, Process, serve};
use milena_harness::settings::AUTHORIZER;
use milena_protocol::api::add_raft_voter::{AddRaftVoterListener, AddRaftVoterRequest};
use milena_protocol::api::describe_cluster::DescribeClusterRequest;
use milena_protocol::api::remove_raft_voter::RemoveRaftVoterRequest;
use milena_protocol::api::unregister_broker::UnregisterBrokerRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Uuid};
use milena_seeds::quick_or_long;
use serde_json::Value;

/// Returns the log directory id of a voter or an observer of the metadata quorum.
fn directory_of(connection: &mut Connection, node: i32) -> Uuid {
    let described = quorum(connection);
    let mut replicas = described.current_voters.iter().chain(&described.observers);
    replicas.find(|it| it.replica_id.0 == node).expect("a replica").replica_directory_id
}

fn remove_voter(connection: &mut Connection, node: i32, directory: Uuid) -> ErrorCode {
    let request = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: NodeId(node),
        voter_directory_id: directory,
    };
    connection.ask(&request, 0).error_code
}

fn add_voter(connection: &mut Connection, node: i32, directory: Uuid, address: &str) -> ErrorCode {
    let (host, port) = address.split_once(':').expect("HOST:PORT");
    let request = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: 10_000,
        voter_id: NodeId(node),
        voter_directory_id: directory,
        listeners: vec![AddRaftVoterListener {
            name: "PLAINTEXT".into(),
            host: host.into(),
            port: port.parse().expect("a port"),
        }],
        ack_when_committed: true,
    };
    connection.ask(&request, 1).error_code
}

/// Adding a second and a third machine needs no configuration, and makes the first one dispensable.
#[test]
fn nodes_that_join_vote_and_go_on_without_the_first() {
    let mut cluster = Cluster::alone(&[]);
    assert_eq!(create(&mut cluster.connect(), "early", 1, &[]), ErrorCode::NONE);
    assert_eq!(cluster.write("early", batch(&[1])), 0);
    cluster.grow(1, &[]);
    cluster.grow(1, &[]);
    cluster.until_voters(&[1, 2, 3]);
    cluster.create("kept", 1, 3, &[]);
    assert_eq!(cluster.write("kept", batch(&[1])), 0);
    cluster.until_in_sync("kept", 3);

    cluster.node(1).kill();
    assert_ne!(cluster.controller(), 1);
    assert_eq!(cluster.write("kept", batch(&[1])), 1);

    cluster.node(1).start();
    cluster.until_live(&[1, 2, 3]);
    cluster.until_voters(&[1, 2, 3]);
    let mut connection = cluster.node(1).connect();
    let request = fetch_request("early", 0, 0);
    until("the first topic is back", || !records_of(&fetch(&mut connection, &request)).is_empty());
}

/// Nodes that start at the same time get distinct ids and do not all become voters, which would
/// need a larger majority. A node that gave up its vote can get it back later.
#[test]
fn nodes_that_join_at_once_are_different_nodes_and_three_vote() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(4, &[]);
    assert_eq!(sorted_ids(cluster.nodes.iter().map(|node| NodeId(node.id))), [1, 2, 3, 4, 5]);
    let first = cluster.settled_voters(3);
    assert!(first.len() == 3 && first[0] == 1, "{first:?}");

    let mut connection = cluster.connect();
    let directory = directory_of(&mut connection, first[1]);
    assert_eq!(remove_voter(&mut connection, first[1], directory), ErrorCode::NONE);
    let then = cluster.settled_voters(3);
    assert!(then.len() == 3 && !then.contains(&first[1]), "{first:?}, then {then:?}");
}

/// No manual step is needed for each additional voter (KIP-1186).
#[test]
fn auto_join_adds_more_than_three_voters() {
    let mut cluster = Cluster::grown(3, &[]);
    cluster.grow(1, &["controller.quorum.auto.join.enable=true"]);
    cluster.until_voters(&[1, 2, 3, 4]);
}

#[test]
fn a_removed_voter_stays_out_until_it_is_added() {
    let mut cluster = Cluster::grown(3, &[]);
    let mut connection = cluster.node(2).connect();
    let directory = directory_of(&mut connection, 3);
    assert_eq!(remove_voter(&mut connection, 3, Uuid::from_u128(700)), ErrorCode::VOTER_NOT_FOUND);
    assert_eq!(remove_voter(&mut connection, 3, directory), ErrorCode::NONE);
    cluster.until_voters(&[1, 2]);
    cluster.node(3).kill();
    cluster.node(3).start();
    cluster.until_live(&[1, 2, 3]);
    cluster.until_voters(&[1, 2]);
    let address = cluster.node(3).address();
    assert_eq!(add_voter(&mut connection, 3, directory, &address), ErrorCode::NONE);
    cluster.until_voters(&[1, 2, 3]);
    assert_eq!(add_voter(&mut connection, 3, directory, &address), ErrorCode::DUPLICATE_VOTER);
}

/// Even if the command runs on the voter's own machine, the listed address must be reachable by
/// others.
#[test]
fn a_voter_is_listed_where_others_reach_it() {
    let mut cluster = Cluster::alone(&[]);
    let port = free_ports(1)[0];
    let everywhere = format!("listeners=PLAINTEXT://0.0.0.0:{port}");
    cluster.grow(1, &[&everywhere, "controller.quorum.auto.join.enable=false"]);
    let mut add = milena_at(&format!("127.0.0.2:{port}"), "cluster voters add 2 --json");
    let quorum: Value = serde_json::from_str(&stdout_of(&mut add)).expect("JSON");
    assert_eq!(quorum["voters"][1]["addresses"], serde_json::json!([format!("127.0.0.1:{port}")]));
}

/// A voter that does not respond to vote requests could cost the quorum its majority.
#[test]
fn a_node_that_ignores_vote_requests_is_not_added() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(1, &["process.roles=broker"]);
    let broker = cluster.node(2).process();
    broker.assert_fails("cluster voters add 2", &["has no controller listener at"]);
    let mut connection = cluster.connect();
    let directory = directory_of(&mut connection, 2);
    let unused = format!("127.0.0.1:{}", free_ports(1)[0]);
    let rejected = add_voter(&mut connection, 2, directory, &unused);
    assert_eq!(rejected, ErrorCode::REQUEST_TIMED_OUT);
    cluster.until_voters(&[1]);
}

/// Tools that connect to a controller can describe the cluster (KIP-919).
#[test]
fn controllers_are_described_with_their_level() {
    let mut cluster = Cluster::alone(&[]);
    let mut connection = cluster.connect();
    let level = |connection: &mut Connection| {
        let versions = connection.ask(&software("test", "1"), 4);
        let mut features = versions.finalized_features.iter();
        features.find(|it| &*it.name == "kraft.version").map(|it| it.max_version_level)
    };
    assert_eq!(level(&mut connection), None);
    cluster.grow(1, &[]);
    cluster.until_voters(&[1, 2]);
    assert_eq!(level(&mut connection), Some(1));
    let request = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
    let described = connection.ask(&request, 1);
    let ids: Vec<i32> = described.brokers.iter().map(|node| node.broker_id.0).collect();
    assert_eq!((ids, described.endpoint_type), (vec![1, 2], 2));
    assert_eq!(described.controller_id, quorum(&mut connection).leader_id);
    assert_eq!(described.cluster_id, describe(&mut connection).cluster_id);
}

#[test]
fn a_directory_of_another_cluster_is_rejected() {
    let (first, mut other) = (Cluster::alone(&[]), Cluster::alone(&[]));
    other.node(1).kill();
    let mut command = serve(other.nodes[0].directory(), &[]);
    let said = failed(command.args(["--join", &first.nodes[0].address()]).output().unwrap());
    assert!(said.contains("belongs to cluster") && said.contains("empty directory"), "{said}");
}

/// A node must report what it is waiting for.
#[test]
fn an_unresponsive_server_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = serve(directory.path(), &["initial.broker.registration.timeout.ms=300"]);
    let said = failed(command.args(["--join", "127.0.0.1:1"]).output().unwrap());
    assert!(said.contains("no response from 127.0.0.1:1"), "{said}");
    assert!(std::fs::read_dir(directory.path()).unwrap().next().is_none(), "no file was created");
}

/// A removed broker must not come back when its supervisor restarts it, but one removed by mistake
/// can be readmitted.
#[test]
fn a_removed_broker_stays_out_until_it_is_let_in() {
    let cluster =
        Cluster::alone(&["broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=200"]);
    let (directory, said) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
    let command = || {
        // As a systemd unit does at every start.
        let mut command = joining(cluster.address());
        let said = std::fs::OpenOptions::new().append(true).open(said.path());
        command.stderr(said.unwrap());
        command
    };
    let settings = ["process.roles=broker", "broker.heartbeat.interval.ms=200"];
    let start = || Process::launch(command(), directory.path(), &settings);
    let log = || std::fs::read_to_string(said.path()).unwrap();
    let reported = || log().matches("was removed from its cluster").count();
    let unregister = || {
        let request = UnregisterBrokerRequest { broker_id: NodeId(2) };
        assert_eq!(cluster.connect().ask(&request, 0).error_code, ErrorCode::NONE);
    };
    let note = directory.path().join("removed");

    let mut broker = start();
    cluster.until_live(&[1, 2]);
    broker.pause();
    cluster.until_live(&[1]);
    unregister();
    broker.resume();
    assert!(broker.until_exit().success(), "a supervisor would restart it: {}", log());
    assert_eq!((reported(), note.exists()), (1, true));
    let mut again = Process::attempt(command(), directory.path(), &settings);
    until("the message is logged again", || reported() == 2);
    assert!(again.ended().is_none(), "a supervisor that restarts it at once would fill the log");
    again.kill();
    std::fs::remove_file(&note).unwrap();
    let broker = start();
    cluster.until_live(&[1, 2]);

    // While its process is down, it does not learn of its removal.
    broker.kill();
    cluster.until_live(&[1]);
    unregister();
    Process::attempt(command(), directory.path(), &settings).until_exit();
    assert_eq!((reported(), note.exists()), (3, true));
    std::fs::remove_file(&note).unwrap();
    let _again = start();
    cluster.until_live(&[1, 2]);
}

/// Unregistering a broker must not cost the quorum its majority.
#[test]
fn a_voter_that_was_unregistered_as_a_broker_comes_back() {
    let cluster = Cluster::alone(&[]);
    let directory = tempfile::tempdir().unwrap();
    let settings = ["broker.heartbeat.interval.ms=200"];
    let start = || Process::join(cluster.address(), directory.path(), &settings);
    let mut voter = start();
    cluster.until_live(&[1, 2]);
    cluster.until_voters(&[1, 2]);
    let request = UnregisterBrokerRequest { broker_id: NodeId(2) };
    assert_eq!(cluster.connect().ask(&request, 0).error_code, ErrorCode::NONE);
    assert!(!voter.until_exit().success(), "the exit code makes a supervisor restart it");
    let _again = start();
    cluster.until_live(&[1, 2]);
}

/// A second node with the same id must not take the vote of a running voter, and the two must not
/// take turns.
#[test]
fn a_voter_that_lives_is_not_replaced_by_its_namesake() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow_controllers(1);
    cluster.until_voters(&[1, 2]);
    let directory_id = directory_of(&mut cluster.connect(), 2);
    let directory = tempfile::tempdir().unwrap();
    let mut command = serve(directory.path(), &["process.roles=controller", "node.id=2"]);
    let mut namesake = Background::spawn(command.env("MILENA_JOIN", cluster.address()));
    namesake.exit_code();
    assert_contains(&namesake.stderr(), &["node.id=2", "is a live voter"]);
    cluster.until_voters(&[1, 2]);
    assert_eq!(directory_of(&mut cluster.connect(), 2), directory_id);
}

/// The old directory id, which is still registered, must not keep it from voting.
#[test]
fn a_voter_that_lost_its_disk_votes_with_another() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow_controllers(2);
    cluster.until_voters(&[1, 2, 3]);
    let before = directory_of(&mut cluster.connect(), 2);
    cluster.node(2).kill();
    let directory = tempfile::tempdir().unwrap();
    let settings =
        ["process.roles=controller", "node.id=2", "controller.quorum.fetch.timeout.ms=500"];
    let _again = Process::join(cluster.address(), directory.path(), &settings);
    let mut connection = cluster.connect();
    until("it votes with another directory", || {
        let voters = quorum(&mut connection).current_voters;
        let has_moved = |id: NodeId, place: Uuid| id == NodeId(2) && place != before;
        voters.iter().any(|voter| has_moved(voter.replica_id, voter.replica_directory_id))
    });
    cluster.until_voters(&[1, 2, 3]);
    assert!(quorum(&mut connection).observers.is_empty(), "the lost disk is listed");
}

/// The metadata still assigns its replicas to a directory that no longer exists.
#[test]
fn a_broker_that_lost_its_disk_is_in_sync_again() {
    let mut cluster = Cluster::grown(3, &[]);
    cluster.create("kept", 3, 3, &[]);
    cluster.write("kept", batch(&[1]));
    cluster.node(2).kill();
    cluster.until_live(&[1, 3]);
    let directory = tempfile::tempdir().unwrap();
    let _again =
        Process::join(cluster.address(), directory.path(), &["node.id=2", "process.roles=broker"]);
    until("every partition has all three in sync", || {
        Vec::from_iter(cluster.partitions("kept").iter().map(|it| it.isr_nodes.len())) == [3; 3]
    });
}

/// If all nodes get the same address to join, the first one must not wait for itself.
#[test]
fn a_node_that_joins_itself_is_the_first() {
    let mut cluster = Cluster::alone(&[]);
    let address = cluster.nodes[0].address();
    cluster.node(1).kill();
    let directory = tempfile::tempdir().unwrap();
    let listeners = format!("listeners=PLAINTEXT://{address}");
    let process = Process::join(&address, directory.path(), &[&listeners]);
    assert_eq!(voters(&mut process.connect()), [1]);
}

/// Returns the cluster id of each running node.
fn cluster_ids(cluster: &Cluster) -> BTreeSet<String> {
    cluster.up().map(|node| describe(&mut node.connect()).cluster_id.to_string()).collect()
}

/// Kafka 4's default configuration file names the node itself as the bootstrap server, so the node
/// must not wait for another.
#[test]
fn a_node_that_lists_only_itself_is_a_cluster() {
    let mut cluster = Cluster::listed(1, &[]);
    cluster.start_all();
    assert_eq!(voters(&mut cluster.connect()), [1]);
    assert_eq!(create(&mut cluster.connect(), "kept", 1, &[]), ErrorCode::NONE);
    let before = cluster_ids(&cluster);
    cluster.node(1).restart();
    assert_eq!(cluster_ids(&cluster), before);
    assert_eq!(cluster.partitions("kept").len(), 1);
}

#[test]
fn nodes_that_list_each_other_form_one_cluster() {
    let mut cluster = Cluster::listed(3, &[]);
    cluster.start_all();
    cluster.until_voters(&[1, 2, 3]);
    assert_eq!(cluster_ids(&cluster).len(), 1);

    let mut cluster = Cluster::listed(3, &[]);
    cluster.start_in_turn(&[3, 1, 2], Duration::from_millis(300));
    cluster.until_voters(&[1, 2, 3]);
    let first = cluster_ids(&cluster);
    assert_eq!(first.len(), 1);
    cluster.kill_all();
    cluster.start_all();
    cluster.until_voters(&[1, 2, 3]);
    assert_eq!(cluster_ids(&cluster), first);
}

/// Covers nodes that authenticate to each other. A forwarded request is authorized with the
/// client's permissions, not the node's.
#[test]
fn new_nodes_that_log_in_form_a_cluster() {
    let mut cluster = Cluster::listed(
        3,
        &[
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            "sasl.mechanism.controller.protocol=PLAIN",
            "listener.name.controller.plain.sasl.jaas.config=\
             org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"node\" password=\"pw\" user_node=\"pw\";",
            AUTHORIZER,
            "super.users=User:node",
        ],
    );
    for _ in 0..2 {
        cluster.start_all();
        cluster.until_live(&[1, 2, 3]);
        assert_eq!(cluster_ids(&cluster).len(), 1);
        for node in cluster.brokers() {
            let code = create(&mut node.connect(), "theirs", 1, &[]);
            assert_eq!(code, ErrorCode::TOPIC_AUTHORIZATION_FAILED, "node {}", node.id);
        }
        cluster.kill_all();
    }
}

#[test]
fn a_kill_while_a_cluster_forms_leaves_one_cluster() {
    // The delays range from peer discovery to the start of voting.
    for scale in quick_or_long(vec![1, 4, 16], vec![1, 2, 4, 7, 11, 16]) {
        let mut cluster = Cluster::listed(3, &[]);
        let moments = [7, 19, 31].map(|step| Duration::from_millis(step * scale));
        cluster.interrupt_all(&moments);
        cluster.start_all();
        assert_eq!(cluster_ids(&cluster).len(), 1, "killed after {moments:?}");
        cluster.until_voters(&[1, 2, 3]);
    }
}

/// Covers a node that is killed after it found its cluster and before it marked its directory.
#[test]
fn a_kill_before_the_first_start_ends_keeps_the_vote() {
    let mut cluster = Cluster::partly_listed(3, 2, &[]);
    cluster.start_in_turn(&[1, 2], Duration::ZERO);
    cluster.until_voters(&[1, 2]);
    let record = "servers=127.0.0.1:1\nwants.vote=true\nlisted=true\n";
    std::fs::write(cluster.node(3).directory().join("bootstrap-servers"), record).unwrap();
    cluster.start_in_turn(&[3], Duration::ZERO);
    cluster.until_voters(&[1, 2, 3]);
}

/// Nodes with the same id, as in copies of one configuration file, must not replace each other.
#[test]
fn new_nodes_that_share_an_id_get_an_error() {
    let cluster = Cluster::listed(2, &["node.id=1"]);
    let nodes = Vec::from_iter(cluster.nodes.iter().map(Node::spawn));
    let is_reported = |node: &Background| node.stderr().contains("also has node.id=1");
    let index = until_some("one node gives up", || nodes.iter().position(is_reported));
    nodes.into_iter().nth(index).unwrap().error();
}

/// A cluster that lost most of its voters can be recovered from one complete node.
#[test]
fn a_survivor_recovers_without_a_majority() {
    let mut cluster = Cluster::grown(3, &[]);
    cluster.create("kept", 1, 3, &[("min.insync.replicas", "1")]);
    assert_eq!(cluster.write("kept", batch(&[1])), 0);
    cluster.until_in_sync("kept", 3);
    // Each of its partitions has its only replica on a different node.
    cluster.create("single", 3, 1, &[]);
    let line = format!("quorum recover --log-dir {}", cluster.node(3).directory().display());
    let recover = |option: &str| milena_line(&format!("{line} {option}")).output().unwrap();
    let accepted = "--i-accept-that-metadata-may-be-lost";
    assert_contains(&failed(recover(accepted)), &["stop the node first"]);
    cluster.kill_all();
    let (done, said) = outcome(recover(""));
    assert!(!done && said.contains("is lost") && said.contains("in a terminal"), "{said}");
    let advice = ["node 3 is the only voter now", "other surviving nodes WITH their data"];
    assert_contains(&succeeded(recover(accepted)), &advice);
    cluster.node(3).start();
    cluster.until_voters(&[3]);
    assert_eq!(cluster.write("kept", batch(&[1])), 1, "the earlier record is there");
    let health = outcome(cluster.output("cluster health")).1;
    assert_contains(&health, &["never a node that was given up as lost"]);
    let hint = "milena cluster leaders elect --unclean";
    cluster.assert_fails("cluster remove 1 --fewer-replicas", &[hint]);
    let (elect, accepted) =
        ("cluster leaders elect single --unclean", "--i-accept-that-records-may-be-lost");
    let (done, said) = outcome(cluster.output(elect));
    assert!(!done, "{said}");
    assert_contains(&said, &["all records: no live broker has a replica", accepted]);
    cluster.assert_prints(&format!("{elect} {accepted}"), &["2 partitions"]);
    until("node 3 has all of it", || {
        let partitions = cluster.partitions("single");
        partitions.iter().all(|one| one.leader_id.0 == 3 && one.replica_nodes == [one.leader_id])
    });
    cluster.write("single", batch(&[1]));
    cluster.run("cluster remove 1 --fewer-replicas");
    cluster.run("cluster remove 2 --fewer-replicas");
    cluster.until_outcome("cluster health", |it| {
        it.status.success() && stdout(it).contains("healthy")
    });
}

#[test]
fn an_unclean_election_and_the_health_check_explain_the_new_leaders_wait() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(2, &["process.roles=broker"]);
    cluster.create("two", 1, 2, &[]);
    cluster.run("topic move two --partition 0 --to 2,3");
    cluster.node(3).stop();
    until("node 3 is out of sync", || cluster.partition("two").isr_nodes.len() == 1);
    cluster.node(2).kill();
    cluster.node(3).start();
    cluster.until_live(&[1, 3]);
    let elect = "cluster leaders elect two --unclean --i-accept-that-records-may-be-lost";
    cluster.assert_prints(elect, &["may wait up to 30 seconds"]);
    until("the advice", || {
        outcome(cluster.output("cluster health")).1.contains("ends by itself within 30 seconds")
    });
}

#[test]
fn a_broker_is_drained_and_removed() {
    let mut cluster = Cluster::grown(3, &[]);
    cluster.create("two", 6, 2, &[]);
    cluster.assert_prints("cluster remove 3", &["node 3 is removed"]);
    cluster.node(3).kill();
    assert!(cluster.partitions("two").into_iter().all(|it| sorted_ids(it.replica_nodes) == [1, 2]));
    cluster.until_voters(&[1, 2]);
    cluster.until_live(&[1, 2]);
    cluster.until_healthy();

    cluster.node(2).kill();
    until("the state is reported", || {
        let (done, said) = outcome(cluster.output("cluster health --timeout 2"));
        !done && said.contains("NOT healthy")
    });
}
