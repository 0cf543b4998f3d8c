//! Cluster operations: partition reassignment with and without a throttle, including when a node or
//! the command dies; moving leadership; and useful errors when nodes are down.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::{Child, Command, Stdio};

use milena_client::admin::{Admin, ConfigChange, ConfigEntry, ConfigSource, Resource};
use milena_client::client::{Client, ClientOptions};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_harness::command::outcome;
use milena_harness::milena;
use milena_harness::process::broker::{create, create_replicated, until};
use milena_harness::process::cluster::{Cluster, topic};
use milena_protocol::api::elect_leaders::ElectLeadersRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};

const OF_LEADERS: &str = "leader.replication.throttled.replicas";
const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const TOPIC: &str = "two";
const PARTITIONS: i32 = 6;

fn ask<T>(address: &str, ask: impl AsyncFnOnce(Admin) -> T) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let client = Client::connect(ClientOptions::new(address)).await.expect("a broker");
        ask(Admin::new(client)).await
    })
}

/// Returns the throttle settings of a resource.
fn limits(address: &str, resource: &Resource) -> BTreeMap<String, String> {
    let entries = ask(address, async |admin| admin.describe_configs(resource, false).await);
    let is_set = |entry: &ConfigEntry| {
        let is_own = matches!(entry.source, ConfigSource::Topic | ConfigSource::Broker);
        is_own && entry.name.contains("throttled")
    };
    let set = entries.expect("an answer").into_iter().filter(is_set);
    set.map(|entry| (entry.name, entry.value.unwrap_or_default())).collect()
}

fn set(address: &str, resource: &Resource, settings: &[(&str, &str)]) {
    let change =
        |(name, value): &(&str, &str)| ConfigChange::Set((*name).to_owned(), (*value).to_owned());
    let changes: Vec<_> = settings.iter().map(change).collect();
    ask(address, async |admin| admin.alter_configs(resource, &changes, false).await).expect("set");
}

fn is_moving(address: &str) -> bool {
    !ask(address, async |admin| admin.reassignments().await).expect("an answer").is_empty()
}

fn on_topic() -> Resource {
    Resource::Topic(TOPIC.to_owned())
}

fn on_broker(id: i32) -> Resource {
    Resource::Broker(NodeId(id))
}

/// Starts a cluster at the level at which the command itself carries out a drain.
fn filled() -> Cluster {
    filled_with("milena.initial.version=0", 1000)
}

/// Starts three nodes with a topic that has two replicas and several batches per partition.
fn filled_with(setting: &str, record_bytes: usize) -> Cluster {
    let mut cluster = Cluster::alone(&[setting]);
    cluster.grow(1, &[setting]);
    cluster.grow(1, &[setting]);
    cluster.until_voters(&[1, 2, 3]);
    let mut connection = cluster.node(1).connect();
    assert_eq!(create_replicated(&mut connection, TOPIC, PARTITIONS, 2, &[]), ErrorCode::NONE);
    for node in &cluster.nodes {
        until("the topic is known", || topic(&mut node.connect(), TOPIC).error_code.is_none());
    }
    ask(&cluster.node(1).address(), async |admin| {
        let producer = Producer::new(admin.client().clone(), ProducerOptions::default());
        for number in 0..3 * PARTITIONS {
            let partition = Some(PartitionIndex(number % PARTITIONS));
            let record =
                NewRecord { partition, ..NewRecord::new(TOPIC).value(vec![7; record_bytes]) };
            producer.send(record).await.unwrap().wait().await.unwrap();
        }
    });
    cluster
}

/// Returns the replicas of each partition of a topic, according to the first running node.
fn replicas(cluster: &Cluster, name: &str) -> Vec<Vec<i32>> {
    let ids = |nodes: &Vec<NodeId>| {
        let mut ids: Vec<i32> = nodes.iter().map(|id| id.0).collect();
        ids.sort_unstable();
        ids
    };
    let partitions = topic(&mut cluster.connect(), name).partitions;
    partitions.iter().map(|partition| ids(&partition.replica_nodes)).collect()
}

/// Builds a `milena` command with these arguments, connected to this address.
fn run_milena(line: &str, address: &str) -> Command {
    let mut command = Command::new(milena());
    command.args(line.split_whitespace()).args(["-b", address]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Starts draining node 3 too slowly to finish. Returns once the reassignment has started.
fn begin(address: &str) -> Child {
    let child = run_milena("cluster drain 3 --throttle 1", address).spawn().expect("it runs");
    until("something moves", || is_moving(address));
    child
}

/// Kills the command. The reassignments that it started continue.
fn cut_short(mut child: Child, address: &str) {
    child.kill().expect("the process is ours");
    child.wait().expect("it ends");
    assert!(is_moving(address), "one byte per second cannot complete the move");
}

/// Runs a command to completion.
fn run(line: &str, address: &str) -> (bool, String) {
    end(run_milena(line, address).spawn().expect("it runs"))
}

fn end(child: Child) -> (bool, String) {
    outcome(child.wait_with_output().expect("it ends"))
}

/// The throttle applies during the drain, and the operator's own throttles are restored afterwards.
#[test]
fn a_limit_holds_during_a_drain_and_gives_way_to_those_of_before() {
    let mut cluster = filled();
    let address = cluster.node(1).address();
    set(&address, &on_topic(), &[(OF_LEADERS, "0:9")]);
    set(&address, &on_broker(1), &[(LEADER_RATE, "5000000")]);
    let resources = || [on_topic(), on_broker(1), on_broker(2), on_broker(3)];
    let before = resources().map(|resource| limits(&address, &resource));

    let draining = begin(&address);
    for id in 1..=3 {
        let limits = limits(&address, &on_broker(id));
        for rate in [LEADER_RATE, FOLLOWER_RATE] {
            assert_eq!(limits.get(rate).map(String::as_str), Some("1"), "broker {id}: {limits:?}");
        }
    }
    let lists = limits(&address, &on_topic());
    assert!(lists[OF_LEADERS].starts_with("0:9,"), "{lists:?}");
    assert_eq!(lists.len(), 2, "{lists:?}");
    assert!(is_moving(&address), "one byte per second cannot complete the move");

    // The operator may raise the throttle while the command runs.
    for id in 1..=3 {
        set(&address, &on_broker(id), &[(LEADER_RATE, "100000000"), (FOLLOWER_RATE, "100000000")]);
    }
    let (done, said) = end(draining);
    assert!(done && said.contains("broker 3 has no replicas left"), "{said}");
    assert!(said.contains("restored the previous throttles on brokers 1"), "{said}");
    assert_eq!(resources().map(|resource| limits(&address, &resource)), before);
}

/// A failing command must not remove the throttle of reassignments that continue.
#[test]
fn a_drain_that_fails_leaves_its_limit_and_says_so() {
    let mut cluster = filled();
    let address = cluster.node(1).address();
    let draining = begin(&address);
    // A partition with replicas on all three brokers cannot be moved.
    let mut connection = cluster.node(1).connect();
    assert_eq!(create_replicated(&mut connection, "three", 1, 3, &[]), ErrorCode::NONE);
    let (done, said) = end(draining);
    assert!(!done && said.contains("the throttle of 1 byte per second stays"), "{said}");
    for id in 1..=3 {
        assert_eq!(limits(&address, &on_broker(id)).len(), 2, "broker {id}");
    }
    assert!(is_moving(&address), "one byte per second cannot complete the move");

    // A command that starts no reassignment sets no throttle.
    let before = limits(&address, &on_broker(1));
    let (done, said) = run("cluster drain 3 --throttle 7", &address);
    assert!(!done && !said.contains("the throttle of 7"), "{said}");
    assert_eq!(limits(&address, &on_broker(1)), before);
}

/// The reassignments of an interrupted command must not block a second run or be copied twice.
#[test]
fn a_drain_that_was_cut_short_is_run_again() {
    let mut cluster = filled();
    let address = cluster.node(1).address();
    let held = replicas(&cluster, TOPIC).iter().filter(|ids| ids.contains(&3)).count();
    cut_short(begin(&address), &address);
    // This would take minutes if the new throttle did not apply to reassignments in progress.
    let (done, said) = run("cluster drain 3 --throttle 100000000", &address);
    assert!(
        done && said.contains(&format!("broker 3 has no replicas left; {held} partition")),
        "{said}"
    );
    assert_eq!(replicas(&cluster, TOPIC), vec![vec![1, 2]; PARTITIONS as usize]);
}

/// A drain must not wait silently and for ever for a dead broker, and neither must the next one.
#[test]
fn a_drain_names_the_broker_that_it_waits_for_and_finds_another_one() {
    let mut cluster = filled();
    cluster.grow(1, &[]);
    let address = cluster.node(1).address();
    let screen = tempfile::NamedTempFile::new().unwrap();
    let mut command = run_milena("cluster drain 3 --throttle 1", &address);
    let draining = command.stdout(screen.reopen().unwrap()).spawn().expect("it runs");
    until("something moves", || is_moving(&address));
    cluster.node(4).kill();
    until("the warning is printed", || {
        let said = std::fs::read_to_string(screen.path()).unwrap();
        said.contains("waiting for broker 4, which is fenced")
    });
    cut_short(draining, &address);
    let (done, said) = run("cluster drain 3 --throttle 100000000", &address);
    assert!(done, "{said}");
    assert_eq!(replicas(&cluster, TOPIC), vec![vec![1, 2]; PARTITIONS as usize]);
}

#[test]
fn the_balancers_drain_names_brokers_that_are_down_and_counts_moves_in_progress() {
    // The throttle lets the first fetch pass, so a move must need several.
    let mut cluster = filled_with("milena.balance.disk.limit.percent=100", 900_000);
    cluster.grow(1, &[]);
    cluster.node(4).kill();
    cluster.until_live(&[1, 2, 3]);
    let address = cluster.node(1).address();
    let screen = tempfile::NamedTempFile::new().unwrap();
    let mut command = run_milena("cluster drain 3 --throttle 1", &address);
    let mut draining = command.stdout(screen.reopen().unwrap()).spawn().expect("it runs");
    until("something moves", || is_moving(&address));
    until("the broker is named", || {
        std::fs::read_to_string(screen.path()).unwrap().contains("brokers that are down: 4")
    });
    draining.kill().and_then(|()| draining.wait()).unwrap();
    let held = replicas(&cluster, TOPIC).iter().filter(|ids| ids.contains(&3)).count();
    let (done, output) = run("cluster drain 3 --throttle 100000000", &address);
    assert!(held > 0 && done && output.contains(&format!("; {held} partition")), "{output}");
}

/// A dead broker must not block the drain, nor lose its replicas when it may only be restarting.
#[test]
fn a_broker_is_drained_while_another_one_is_dead() {
    let mut cluster = filled();
    cluster.grow(1, &[]);
    let address = cluster.node(1).address();
    cluster.until_live(&[1, 2, 3, 4]);
    let mut connection = cluster.node(1).connect();
    // On every broker, so the test does not depend on the placement.
    assert_eq!(create_replicated(&mut connection, "all", 1, 4, &[]), ErrorCode::NONE);
    cluster.node(2).kill();
    cluster.until_live(&[1, 3, 4]);
    for line in ["cluster drain 3", "cluster drain 3 --fewer-replicas"] {
        let (done, said) = run(line, &address);
        let expected = "broker 2 is fenced. Start it, or remove it first";
        assert!(!done && said.contains(expected), "{said}");
    }
    assert!(!is_moving(&address));

    // Topics with two replicas fit on the two other brokers.
    let deleted = ask(&address, async |admin| admin.delete_topics(&["all"]).await);
    assert_eq!(deleted.expect("an answer"), [("all".to_owned(), Ok(()))]);
    let moved = |ids: Vec<i32>| if ids.contains(&3) { vec![1, 4] } else { ids };
    let expected: Vec<_> = replicas(&cluster, TOPIC).into_iter().map(moved).collect();
    let (done, said) = run("cluster drain 3", &address);
    assert!(done, "{said}");
    assert_eq!(replicas(&cluster, TOPIC), expected);
}

/// Topics created on a single node, and new topics, can get more replicas and leaders once the
/// cluster grows.
#[test]
fn a_topic_gets_the_requested_replication_factor() {
    // Set on all nodes, because any of them may be the controller later.
    let soon = ["leader.imbalance.check.interval.seconds=1"];
    let mut cluster = Cluster::alone(&soon);
    assert_eq!(create(&mut cluster.connect(), "early", 2, &[]), ErrorCode::NONE);
    cluster.grow(2, &soon);
    let address = cluster.node(1).address();
    let (done, said) = run("topic alter early --replicas 4", &address);
    assert!(!done && said.contains("4 replicas with 3 live brokers"), "{said}");
    let (done, said) = run("topic alter early --replicas 3 --partitions 3", &address);
    assert!(done && said.contains("early: each partition now has 3 replicas"), "{said}");
    until("all replicas are in sync", || {
        let partitions = topic(&mut cluster.connect(), "early").partitions;
        partitions.len() == 3 && partitions.iter().all(|one| one.isr_nodes.len() == 3)
    });
    until("each broker leads its share", || {
        let partitions = topic(&mut cluster.connect(), "early").partitions;
        let leaders: BTreeSet<i32> = partitions.iter().map(|one| one.leader_id.0).collect();
        leaders == BTreeSet::from([1, 2, 3])
    });
    let (done, said) = run("topic create late --partitions 3", &address);
    assert!(done, "{said}");
    until("three copies by default", || {
        let partitions = topic(&mut cluster.connect(), "late").partitions;
        partitions.len() == 3 && partitions.iter().all(|one| one.isr_nodes.len() == 3)
    });
    let (done, said) = run("topic alter early --replicas 1 --json", &address);
    let output: serde_json::Value = serde_json::from_str(&said).expect("JSON");
    assert!(done && output["replicas"] == 1, "{said}");
    for partition in topic(&mut cluster.connect(), "early").partitions {
        assert_eq!(partition.replica_nodes, [partition.leader_id]);
    }
    let (done, said) = run("topic alter nowhere --replicas 1", &address);
    assert!(!done && said.contains("milena topic list"), "{said}");
}

/// An operator can restore a restarted node's leaderships without waiting for the next automatic
/// check.
#[test]
fn leaders_go_back_on_an_operators_request() {
    let settings =
        ["auto.leader.rebalance.enable=false", "controller.quorum.auto.join.enable=false"];
    let mut cluster = Cluster::alone(&settings);
    cluster.grow(1, &settings);
    assert_eq!(create_replicated(&mut cluster.connect(), TOPIC, 2, 2, &[]), ErrorCode::NONE);
    let leaders = |cluster: &Cluster| {
        let partitions = topic(&mut cluster.connect(), TOPIC).partitions;
        let mut leaders: Vec<i32> = partitions.iter().map(|it| it.leader_id.0).collect();
        leaders.sort_unstable();
        leaders
    };
    until("each leads one", || leaders(&cluster) == [1, 2]);
    cluster.node(2).kill();
    until("one leads both", || leaders(&cluster) == [1, 1]);
    cluster.node(2).start();
    until("all replicas are in sync", || {
        let partitions = topic(&mut cluster.connect(), TOPIC).partitions;
        partitions.iter().all(|it| it.isr_nodes.len() == 2)
    });
    assert_eq!(leaders(&cluster), [1, 1]);
    // Sent to a broker that has to forward it.
    let response = cluster.node(2).connect().ask(&ElectLeadersRequest::default(), 2);
    assert_eq!(response.error_code, ErrorCode::NONE);
    until("each leads one again", || leaders(&cluster) == [1, 2]);
}

/// The command must find out that the node cannot be removed before it copies any replica.
#[test]
fn a_voter_that_cannot_go_is_not_drained() {
    let cluster = Cluster::start(3, &[]);
    cluster.until_live(&[1, 2, 3]);
    let address = cluster.nodes[0].process().address.clone();
    assert_eq!(create_replicated(&mut cluster.connect(), TOPIC, 3, 2, &[]), ErrorCode::NONE);
    until("it is known", || topic(&mut cluster.connect(), TOPIC).error_code.is_none());
    let before = replicas(&cluster, TOPIC);
    let (done, said) = run("cluster remove 3", &address);
    assert!(!done && said.contains("milena cluster features upgrade kraft.version=1"), "{said}");
    assert_eq!(replicas(&cluster, TOPIC), before);
}

/// Scripts must be able to repeat the command.
#[test]
fn a_change_of_the_voters_that_is_made_already_is_no_error() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(1, &["controller.quorum.auto.join.enable=false"]);
    let address = cluster.node(1).address();
    let (done, said) = run("cluster voters remove 2", &address);
    assert!(done && said.contains("node 2 is already an observer"), "{said}");
    let (done, said) = run("cluster voters add 1", &address);
    assert!(done && said.contains("node 1 is already a voter"), "{said}");
    let (done, said) = run("cluster voters add 3", &address);
    assert!(!done && said.contains("is not an observer"), "{said}");
}

/// Leadership can be moved without Apache Kafka's tools, and restored after a restart without
/// waiting for the next automatic check.
#[test]
fn leaders_are_moved_and_given_back() {
    let mut cluster = filled();
    let first = |cluster: &Cluster| topic(&mut cluster.connect(), TOPIC).partitions[0].clone();
    let replicas = first(&cluster).replica_nodes;
    let [before, after] = [replicas[0].0, replicas[1].0];
    let address = cluster.node(before).address();
    let (done, said) = run(&format!("cluster leaders move {TOPIC} -p 0 --to {after}"), &address);
    assert!(done && said.contains(&format!("now has broker {after} as its leader")), "{said}");
    until("it leads", || first(&cluster).leader_id.0 == after);
    assert_eq!(
        first(&cluster).replica_nodes,
        [after, before].map(NodeId),
        "the broker has become the leader"
    );
    let third = 6 - before - after;
    let (done, said) = run(&format!("cluster leaders move {TOPIC} -p 0 --to {third}"), &address);
    assert!(!done && said.contains("its replicas are on"), "{said}");

    cluster.node(after).kill();
    until("the other broker leads", || first(&cluster).leader_id.0 == before);
    let (done, said) = run("cluster leaders elect", &address);
    assert!(!done && said.contains("no election in"), "{said}");
    cluster.node(after).start();
    until("all are in sync", || {
        let partitions = topic(&mut cluster.connect(), TOPIC).partitions;
        partitions.iter().all(|one| one.isr_nodes.len() == 2)
    });
    let (done, said) = run("cluster leaders", &address);
    assert!(done && said.contains("not led by the preferred broker"), "{said}");
    until("the preferred leaders are elected", || run("cluster leaders elect", &address).0);
    until("it leads again", || first(&cluster).leader_id.0 == after);
}

/// Commands must not wait a minute and then report that no broker is reachable although one
/// responds.
#[test]
fn without_a_majority_each_command_says_so_within_seconds() {
    const NO_CONTROLLER: &str = "no controller is active";
    let mut cluster = filled();
    let address = cluster.node(1).address();
    run("group seek readers --topic two --to beginning", &address);
    for id in [2, 3] {
        cluster.node(id).kill();
    }
    until("the leader has noticed the loss of its majority", || !run("cluster voters", &address).0);
    let began_at = std::time::Instant::now();
    let commands = [
        ("cluster info", true, "no response"),
        ("cluster info", true, NO_CONTROLLER),
        ("cluster leaders", true, "BROKER"),
        ("cluster features", false, "does not respond"),
        ("cluster config list", false, "does not respond"),
        ("cluster health", false, "NOT healthy"),
        ("cluster health", false, "3 brokers, 3 voters"),
        ("cluster voters", false, "must be running"),
        ("cluster voters remove 2", false, "milena quorum recover"),
        ("cluster drain 2", false, NO_CONTROLLER),
        ("cluster remove 2", false, NO_CONTROLLER),
        ("cluster leaders elect", false, NO_CONTROLLER),
        ("cluster config set log.cleaner.threads=2", false, NO_CONTROLLER),
        ("topic create new", false, NO_CONTROLLER),
        ("topic delete two", false, NO_CONTROLLER),
        ("topic alter two --set retention.ms=7200000", false, NO_CONTROLLER),
        ("topic list", true, TOPIC),
        ("topic describe two", true, "PARTITION"),
        ("topic consume two -e", false, "milena cluster health"),
        ("group list", false, "does not respond"),
        ("group seek readers --topic two --to end", false, "milena cluster health"),
        ("txn list", false, "does not respond"),
    ];
    let mut producing = run_milena("topic produce two", &address);
    let mut producing = producing.stdin(Stdio::piped()).spawn().expect("it runs");
    producing.stdin.take().expect("it is piped").write_all(b"one\ntwo\n").expect("it reads");
    // In parallel, because each waits for the same timeout.
    let children = commands.map(|(line, ..)| run_milena(line, &address).spawn().expect("it runs"));
    for ((line, works, expected), child) in commands.into_iter().zip(children) {
        let (done, said) = end(child);
        assert!(done == works && said.contains(expected), "{line}: {said}");
    }
    let (done, said) = end(producing);
    assert!(!done && said.contains("waiting for acknowledgements"), "{said}");
    assert!(said.contains(NO_CONTROLLER) && said.contains("2 not acknowledged"), "{said}");
    let took = began_at.elapsed();
    assert!(
        took < std::time::Duration::from_secs(25),
        "a question is held back for 30 s: {took:?}"
    );
    // Run this separately, because the reader above needs the records.
    let (done, said) = run("topic trim two --all", &address);
    assert!(!done && said.contains(NO_CONTROLLER), "{said}");
}

/// After a power cut, commands must not wait half a minute and then report only that a node does
/// not respond.
#[test]
fn a_node_that_restarts_without_a_majority_says_so_within_seconds() {
    let mut cluster = filled();
    let address = cluster.node(1).address();
    for id in [1, 2, 3] {
        cluster.node(id).kill();
    }
    let log = tempfile::tempfile().expect("a file");
    let mut node = cluster.node(1).attempt(log);
    until("it listens", || std::net::TcpStream::connect(&address).is_ok());
    let began_at = std::time::Instant::now();
    let lines = ["cluster health", "topic list", "topic create new", "topic consume two -e"];
    let children = lines.map(|line| run_milena(line, &address).spawn().expect("it runs"));
    let responses = children.map(end);
    let took = began_at.elapsed();
    node.kill().expect("the process is ours");
    node.wait().expect("it ends");
    for (line, (done, said)) in lines.into_iter().zip(responses) {
        assert!(!done && said.contains("2 voters do not respond"), "{line}: {said}");
        assert!(said.contains("milena quorum recover"), "{line}: {said}");
    }
    assert!(took < std::time::Duration::from_secs(20), "a request is held back for 30 s: {took:?}");
}
