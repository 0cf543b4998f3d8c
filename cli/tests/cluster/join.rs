//! Forming a cluster: a node without configuration, others that know one address, and nodes that
//! are all configured with each other's addresses.

use std::time::Duration;

use milena_harness::command::{failed, outcome};
use milena_harness::milena;
use milena_harness::process;
use milena_harness::process::broker::{
    batch, create, create_replicated, fetch_request, produce, records_of, until,
};
use milena_harness::process::cluster::{Cluster, describe, free_ports, quorum, topic, voters};
use milena_harness::process::{Connection, Process, serve};
use milena_protocol::api::add_raft_voter::{AddRaftVoterListener, AddRaftVoterRequest};
use milena_protocol::api::api_versions::ApiVersionsRequest;
use milena_protocol::api::describe_cluster::DescribeClusterRequest;
use milena_protocol::api::remove_raft_voter::RemoveRaftVoterRequest;
use milena_protocol::api::unregister_broker::UnregisterBrokerRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Uuid};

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

fn acknowledged(cluster: &mut Cluster, name: &str) -> i64 {
    let mut offset = -1;
    until("an acknowledgement", || {
        let leader = topic(&mut cluster.connect(), name).partitions[0].leader_id.0;
        let Some(node) = cluster.up().find(|node| node.id == leader) else { return false };
        let response = produce(&mut node.connect(), name, batch(&[1]), -1);
        offset = response.base_offset.0;
        response.error_code.is_none()
    });
    offset
}

fn in_sync(cluster: &Cluster, name: &str) -> usize {
    topic(&mut cluster.connect(), name).partitions[0].isr_nodes.len()
}

/// Adding a second and a third machine needs no configuration, and makes the first one dispensable.
#[test]
fn nodes_that_join_vote_and_go_on_without_the_first() {
    let mut cluster = Cluster::alone(&[]);
    assert_eq!(create(&mut cluster.connect(), "early", 1, &[]), ErrorCode::NONE);
    assert_eq!(acknowledged(&mut cluster, "early"), 0);
    cluster.grow(1, &[]);
    cluster.grow(1, &[]);
    cluster.until_voters(&[1, 2, 3]);
    let mut connection = cluster.node(3).connect();
    assert_eq!(create_replicated(&mut connection, "kept", 1, 3, &[]), ErrorCode::NONE);
    for node in &cluster.nodes {
        until("the topic is known", || topic(&mut node.connect(), "kept").error_code.is_none());
    }
    assert_eq!(acknowledged(&mut cluster, "kept"), 0);
    until("all are in sync", || in_sync(&cluster, "kept") == 3);

    cluster.node(1).kill();
    assert_ne!(cluster.controller(), 1);
    assert_eq!(acknowledged(&mut cluster, "kept"), 1);

    cluster.node(1).start();
    cluster.until_live(&[1, 2, 3]);
    cluster.until_voters(&[1, 2, 3]);
    let mut connection = cluster.node(1).connect();
    let mut records = bytes::Bytes::new();
    until("the first topic is back", || {
        let response = connection.ask(&fetch_request("early", 0, 0), 12);
        records = records_of(&response.responses[0].partitions[0]);
        !records.is_empty()
    });
}

/// Nodes that start at the same time get distinct ids and do not all become voters, which would
/// need a larger majority. A node that gave up its vote can get it back later.
#[test]
fn nodes_that_join_at_once_are_different_nodes_and_three_vote() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(4, &[]);
    let mut ids: Vec<i32> = cluster.nodes.iter().map(|node| node.id).collect();
    ids.sort_unstable();
    assert_eq!(ids, [1, 2, 3, 4, 5]);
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
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(2, &[]);
    cluster.until_voters(&[1, 2, 3]);
    cluster.grow(1, &["controller.quorum.auto.join.enable=true"]);
    cluster.until_voters(&[1, 2, 3, 4]);
}

#[test]
fn a_removed_voter_stays_out_until_it_is_added() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(1, &[]);
    cluster.grow(1, &[]);
    cluster.until_voters(&[1, 2, 3]);
    let mut connection = cluster.node(2).connect();
    let directory = directory_of(&mut connection, 3);
    assert_eq!(remove_voter(&mut connection, 3, Uuid::from_u128(700)), ErrorCode::VOTER_NOT_FOUND);
    assert_eq!(remove_voter(&mut connection, 3, directory), ErrorCode::NONE);
    cluster.until_voters(&[1, 2]);
    cluster.node(3).kill();
    // The node remembers the address of its cluster.
    cluster.node(3).forget_join_address();
    cluster.node(3).start();
    cluster.until_live(&[1, 2, 3]);
    cluster.until_voters(&[1, 2]);
    let address = cluster.node(3).address();
    assert_eq!(add_voter(&mut connection, 3, directory, &address), ErrorCode::NONE);
    cluster.until_voters(&[1, 2, 3]);
    assert_eq!(add_voter(&mut connection, 3, directory, &address), ErrorCode::DUPLICATE_VOTER);
}

/// Runs `milena cluster voters add 2`, connected to this address.
fn add_by(address: &str) -> std::process::Output {
    let arguments = ["cluster", "voters", "add", "2", "--json", "-b", address];
    std::process::Command::new(milena()).args(arguments).output().expect("it runs")
}

/// Even if the command runs on the voter's own machine, the listed address must be reachable by
/// others.
#[test]
fn a_voter_is_listed_where_others_reach_it() {
    let mut cluster = Cluster::alone(&[]);
    let port = free_ports(1)[0];
    let everywhere = format!("listeners=PLAINTEXT://0.0.0.0:{port}");
    cluster.grow(1, &[&everywhere, "controller.quorum.auto.join.enable=false"]);
    let output = add_by(&format!("127.0.0.2:{port}"));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let quorum: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(quorum["voters"][1]["addresses"], serde_json::json!([format!("127.0.0.1:{port}")]));
}

/// A voter that does not respond to vote requests could cost the quorum its majority.
#[test]
fn a_node_that_ignores_vote_requests_is_not_added() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(1, &["process.roles=broker"]);
    let output = add_by(&cluster.nodes[1].address());
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && said.contains("has no controller listener at"), "{said}");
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
        let request = ApiVersionsRequest {
            client_software_name: "test".into(),
            client_software_version: "1".into(),
            ..Default::default()
        };
        let versions = connection.ask(&request, 4);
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

/// One cluster's directory must not be filled with another cluster's data.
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
    let cluster = Cluster::alone(&["broker.session.timeout.ms=1000"]);
    let (directory, said) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
    let command = || {
        let mut command = std::process::Command::new(milena());
        // As a systemd unit does at every start.
        command.env("MILENA_JOIN", cluster.nodes[0].address());
        let said = std::fs::OpenOptions::new().append(true).open(said.path());
        command.stderr(said.unwrap());
        command
    };
    let settings = ["process.roles=broker", "broker.heartbeat.interval.ms=200"];
    let start = || Process::launch(command(), directory.path(), &settings);
    let reported = || {
        let said = std::fs::read_to_string(said.path()).unwrap();
        said.lines().filter(|line| line.contains("was removed from its cluster")).count()
    };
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
    until("it ends", || broker.ended().is_some());
    assert!(
        broker.ended().unwrap().success(),
        "the exit code keeps a supervisor from restarting it"
    );
    assert_eq!((reported(), note.exists()), (1, true));
    let mut again = Process::attempt(command(), directory.path(), &settings);
    until("the message is logged again", || reported() == 2);
    assert!(
        again.ended().is_none(),
        "it waits before it ends, so that a supervisor does not fill the log"
    );
    again.kill();
    std::fs::remove_file(&note).unwrap();
    let broker = start();
    cluster.until_live(&[1, 2]);

    // While its process is down, it does not learn of its removal.
    broker.kill();
    cluster.until_live(&[1]);
    unregister();
    let mut again = Process::attempt(command(), directory.path(), &settings);
    until("it ends", || again.ended().is_some());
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
    let start = || {
        let mut command = std::process::Command::new(milena());
        command.env("MILENA_JOIN", cluster.nodes[0].address()).stderr(std::process::Stdio::null());
        Process::launch(command, directory.path(), &["broker.heartbeat.interval.ms=200"])
    };
    let mut voter = start();
    cluster.until_live(&[1, 2]);
    cluster.until_voters(&[1, 2]);
    let request = UnregisterBrokerRequest { broker_id: NodeId(2) };
    assert_eq!(cluster.connect().ask(&request, 0).error_code, ErrorCode::NONE);
    until("it ends", || voter.ended().is_some());
    assert!(!voter.ended().unwrap().success(), "the exit code makes a supervisor restart it");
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
    let (directory, said) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
    let mut command = std::process::Command::new(milena());
    command.env("MILENA_JOIN", cluster.nodes[0].address()).stderr(said.reopen().unwrap());
    let settings = ["process.roles=controller", "node.id=2"];
    let mut namesake = Process::launch(command, directory.path(), &settings);
    until("it ends", || namesake.ended().is_some());
    let output = std::fs::read_to_string(said.path()).unwrap();
    assert!(output.contains("node.id=2") && output.contains("is a live voter"), "{output}");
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
    let mut command = std::process::Command::new(milena());
    command.env("MILENA_JOIN", cluster.nodes[0].address());
    let settings =
        ["process.roles=controller", "node.id=2", "controller.quorum.fetch.timeout.ms=500"];
    let _again = Process::launch(command, directory.path(), &settings);
    let mut connection = cluster.connect();
    until("it votes with another directory", || {
        let voters = quorum(&mut connection).current_voters;
        let has_moved = |id: NodeId, place: Uuid| id == NodeId(2) && place != before;
        voters.iter().any(|voter| has_moved(voter.replica_id, voter.replica_directory_id))
    });
    cluster.until_voters(&[1, 2, 3]);
}

/// The metadata still assigns its replicas to a directory that no longer exists.
#[test]
fn a_broker_that_lost_its_disk_is_in_sync_again() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(2, &[]);
    cluster.until_voters(&[1, 2, 3]);
    let made = create_replicated(&mut cluster.connect(), "kept", 3, 3, &[]);
    assert_eq!(made, ErrorCode::NONE);
    acknowledged(&mut cluster, "kept");
    cluster.node(2).kill();
    cluster.until_live(&[1, 3]);
    let directory = tempfile::tempdir().unwrap();
    let mut command = std::process::Command::new(milena());
    command.env("MILENA_JOIN", cluster.nodes[0].address());
    let _again = Process::launch(command, directory.path(), &["node.id=2", "process.roles=broker"]);
    until("every partition has all three in sync", || {
        let partitions = topic(&mut cluster.connect(), "kept").partitions;
        partitions.len() == 3 && partitions.iter().all(|partition| partition.isr_nodes.len() == 3)
    });
}

/// If all nodes get the same address to join, the first one must not wait for itself.
#[test]
fn a_node_that_joins_itself_is_the_first() {
    let mut cluster = Cluster::alone(&[]);
    let address = cluster.nodes[0].address();
    cluster.node(1).kill();
    let directory = tempfile::tempdir().unwrap();
    let mut command = std::process::Command::new(milena());
    command.env("MILENA_JOIN", &address);
    let listeners = format!("listeners=PLAINTEXT://{address}");
    let process = Process::launch(command, directory.path(), &[&listeners]);
    assert_eq!(voters(&mut process.connect()), [1]);
}

/// Returns the cluster id of each running node.
fn cluster_ids(cluster: &Cluster) -> Vec<String> {
    let id = |node: &process::cluster::Node| describe(&mut node.connect()).cluster_id.to_string();
    let mut ids: Vec<String> = cluster.up().map(id).collect();
    ids.sort_unstable();
    ids.dedup();
    ids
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
    cluster.node(1).kill();
    cluster.node(1).start();
    assert_eq!(cluster_ids(&cluster), before);
    assert!(
        topic(&mut cluster.connect(), "kept").error_code.is_none(),
        "the topic is there after the restart"
    );
}

#[test]
fn nodes_that_list_each_other_form_one_cluster() {
    let mut cluster = Cluster::listed(3, &[]);
    cluster.start_all();
    cluster.until_voters(&[1, 2, 3]);
    assert_eq!(cluster_ids(&cluster).len(), 1);

    let mut cluster = Cluster::listed(3, &[]);
    cluster.start_in_turn(&[3, 1], Duration::from_millis(300));
    let first = cluster_ids(&cluster);
    cluster.node(2).start();
    cluster.until_voters(&[1, 2, 3]);
    assert_eq!(cluster_ids(&cluster), first);
    for id in [1, 2, 3] {
        cluster.node(id).kill();
    }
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
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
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
        for id in [1, 2, 3] {
            cluster.node(id).kill();
        }
    }
}

#[test]
fn a_kill_while_a_cluster_forms_leaves_one_cluster() {
    // The delays range from peer discovery to the start of voting.
    for scale in [1, 2, 4, 7, 11, 16] {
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
    let mut cluster = Cluster::listed(3, &[]);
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
    let said = tempfile::NamedTempFile::new().unwrap();
    let attempt = |node: &process::cluster::Node| node.attempt(said.reopen().unwrap());
    let mut nodes: Vec<std::process::Child> = cluster.nodes.iter().map(attempt).collect();
    until("one node gives up", || nodes.iter_mut().any(|node| node.try_wait().unwrap().is_some()));
    for node in &mut nodes {
        node.kill().unwrap();
        node.wait().unwrap();
    }
    let said = std::fs::read_to_string(said.path()).unwrap();
    assert!(said.contains("also has node.id=1"), "{said}");
}

fn run_milena(arguments: &[&str]) -> (bool, String) {
    outcome(std::process::Command::new(milena()).args(arguments).output().expect("it runs"))
}

/// A cluster that lost most of its voters can be recovered from one complete node.
#[test]
fn a_survivor_recovers_without_a_majority() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(1, &[]);
    cluster.grow(1, &[]);
    cluster.until_voters(&[1, 2, 3]);
    let mut connection = cluster.node(1).connect();
    assert_eq!(create_replicated(&mut connection, "kept", 1, 3, &[]), ErrorCode::NONE);
    assert_eq!(acknowledged(&mut cluster, "kept"), 0);
    until("all are in sync", || in_sync(&cluster, "kept") == 3);
    // Each of its partitions has its only replica on a different node.
    assert_eq!(create_replicated(&mut connection, "single", 3, 1, &[]), ErrorCode::NONE);
    until("it is known", || topic(&mut cluster.node(3).connect(), "single").partitions.len() == 3);
    let place = cluster.node(3).directory().display().to_string();
    let recover = ["quorum", "recover", "--log-dir", &place];
    let accepted = [&recover[..], &["--i-accept-that-metadata-may-be-lost"]].concat();
    let (done, said) = run_milena(&accepted);
    assert!(!done && said.contains("stop the node first"), "{said}");

    for id in [1, 2, 3] {
        cluster.node(id).kill();
    }
    let (done, said) = run_milena(&recover);
    assert!(!done && said.contains("is lost") && said.contains("in a terminal"), "{said}");
    let (done, said) = run_milena(&accepted);
    assert!(done && said.contains("node 3 is the only voter now"), "{said}");
    cluster.node(3).forget_join_address();
    cluster.node(3).start();
    cluster.until_voters(&[3]);
    assert_eq!(acknowledged(&mut cluster, "kept"), 1, "the earlier record is there");
    let address = cluster.node(3).address();
    let (done, said) = run_milena(&["cluster", "remove", "1", "--fewer-replicas", "-b", &address]);
    assert!(!done && said.contains("milena cluster leaders elect --unclean"), "{said}");
    let elect = ["cluster", "leaders", "elect", "single", "--unclean", "-b", &address];
    let (done, said) = run_milena(&elect);
    assert!(!done && said.contains("all records: no live broker has a replica"), "{said}");
    assert!(said.contains("--i-accept-that-records-may-be-lost"), "{said}");
    let (done, said) = run_milena(&[&elect[..], &["--i-accept-that-records-may-be-lost"]].concat());
    assert!(done && said.contains("2 partitions"), "{said}");
    until("node 3 has all of it", || {
        let partitions = topic(&mut cluster.connect(), "single").partitions;
        partitions.iter().all(|one| one.leader_id.0 == 3 && one.replica_nodes == [one.leader_id])
    });
    acknowledged(&mut cluster, "single");
    for node in ["1", "2"] {
        let remove = ["cluster", "remove", node, "--fewer-replicas", "-b", &address];
        let (done, said) = run_milena(&remove);
        assert!(done, "{said}");
    }
    let (done, said) = run_milena(&["cluster", "health", "-b", &address]);
    assert!(done && said.contains("healthy"), "{said}");
}

/// No records are lost, and the removal is visible.
#[test]
fn a_broker_is_drained_and_removed() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(1, &[]);
    cluster.grow(1, &[]);
    cluster.until_voters(&[1, 2, 3]);
    let mut connection = cluster.node(1).connect();
    assert_eq!(create_replicated(&mut connection, "two", 6, 2, &[]), ErrorCode::NONE);
    for node in &cluster.nodes {
        until("the topic is known", || topic(&mut node.connect(), "two").error_code.is_none());
    }
    let address = cluster.node(1).address();
    let (done, said) = run_milena(&["cluster", "remove", "3", "-b", &address]);
    assert!(done && said.contains("node 3 is removed"), "{said}");
    cluster.node(3).kill();
    let described = topic(&mut connection, "two");
    let replicas = described.partitions.iter().map(|partition| {
        let mut ids: Vec<i32> = partition.replica_nodes.iter().map(|id| id.0).collect();
        ids.sort_unstable();
        ids
    });
    assert!(replicas.collect::<Vec<_>>().iter().all(|ids| *ids == [1, 2]));
    cluster.until_voters(&[1, 2]);
    cluster.until_live(&[1, 2]);
    let (done, said) = run_milena(&["cluster", "health", "-b", &address]);
    assert!(done, "{said}");

    cluster.node(2).kill();
    until("the state is reported", || {
        let (done, said) = run_milena(&["cluster", "health", "--timeout", "2", "-b", &address]);
        !done && said.contains("NOT healthy")
    });
}
