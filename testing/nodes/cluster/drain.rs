//! Cluster operations: partition reassignment with and without a throttle, including when a node or
//! the command dies; moving leadership; and useful errors when nodes are down.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use milena_client::admin::{ConfigChange, ConfigEntry, ConfigSource, Resource};
use milena_client::producer::NewRecord;
use milena_harness::background::Background;
use milena_harness::client::{block_on, connect, with_admin, write_each};
use milena_harness::command::{CommandLine, assert_contains, failed, milena_at, outcome};
use milena_harness::process::broker::{create, in_parallel, until};
use milena_harness::process::cluster::{Cluster, sorted_ids};
use milena_protocol::api::elect_leaders::ElectLeadersRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};

const OF_LEADERS: &str = "leader.replication.throttled.replicas";
const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const TOPIC: &str = "two";
const PARTITIONS: i32 = 6;

/// Returns the throttle settings of a resource.
fn limits(cluster: &Cluster, resource: &Resource) -> BTreeMap<String, String> {
    cluster.until_propagated();
    let entries =
        with_admin(cluster.address(), async |admin| admin.describe_configs(resource, false).await);
    let is_set = |entry: &ConfigEntry| {
        let is_own = matches!(entry.source, ConfigSource::Topic | ConfigSource::Broker);
        is_own && entry.name.contains("throttled")
    };
    let set = entries.expect("an answer").into_iter().filter(is_set);
    set.map(|entry| (entry.name, entry.value.unwrap_or_default())).collect()
}

fn set(cluster: &Cluster, resource: &Resource, settings: &[(&str, &str)]) {
    let change =
        |(name, value): &(&str, &str)| ConfigChange::Set((*name).to_owned(), (*value).to_owned());
    let changes: Vec<_> = settings.iter().map(change).collect();
    with_admin(cluster.address(), async |admin| {
        admin.alter_configs(resource, &changes, false).await
    })
    .expect("set");
}

fn is_moving(cluster: &Cluster) -> bool {
    !with_admin(cluster.address(), async |admin| admin.reassignments().await).unwrap().is_empty()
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
    let cluster = Cluster::grown(3, &[setting]);
    cluster.create(TOPIC, PARTITIONS, 2, &[]);
    let record = NewRecord::new(TOPIC).value(vec![7; record_bytes]);
    let records = (0..3 * PARTITIONS)
        .map(|number| record.clone().partition(PartitionIndex(number % PARTITIONS)));
    block_on(async { write_each(&connect(cluster.address()).await, records).await });
    cluster
}

/// Starts draining node 3 too slowly to finish. Returns once the reassignment has started.
fn begin(cluster: &Cluster) -> Background {
    let draining = cluster.spawn("cluster drain 3 --throttle 1");
    until("something moves", || is_moving(cluster));
    draining
}

/// Kills the command. The reassignments that it started continue.
fn cut_short(draining: Background, cluster: &Cluster) {
    drop(draining);
    assert!(is_moving(cluster), "one byte per second cannot complete the move");
}

#[test]
fn a_limit_holds_during_a_drain_and_gives_way_to_those_of_before() {
    let cluster = filled();
    set(&cluster, &on_topic(), &[(OF_LEADERS, "0:9")]);
    set(&cluster, &on_broker(1), &[(LEADER_RATE, "5000000")]);
    let resources = || [on_topic(), on_broker(1), on_broker(2), on_broker(3)];
    let before = resources().map(|resource| limits(&cluster, &resource));

    let mut draining = begin(&cluster);
    for id in 1..=3 {
        let limits = limits(&cluster, &on_broker(id));
        for rate in [LEADER_RATE, FOLLOWER_RATE] {
            assert_eq!(limits.get(rate).map(String::as_str), Some("1"), "broker {id}: {limits:?}");
        }
    }
    let lists = limits(&cluster, &on_topic());
    assert!(lists[OF_LEADERS].starts_with("0:9,"), "{lists:?}");
    assert_eq!(lists.len(), 2, "{lists:?}");
    assert!(is_moving(&cluster), "one byte per second cannot complete the move");

    // The operator may raise the throttle while the command runs.
    for id in 1..=3 {
        set(&cluster, &on_broker(id), &[(LEADER_RATE, "100000000"), (FOLLOWER_RATE, "100000000")]);
    }
    assert_eq!(draining.exit_code(), Some(0));
    let expected =
        ["broker 3 has no replicas left", "restored the previous throttles on brokers 1"];
    assert_contains(&draining.stdout(), &expected);
    assert_eq!(resources().map(|resource| limits(&cluster, &resource)), before);
}

/// A failing command must not remove the throttle of reassignments that continue.
#[test]
fn a_drain_that_fails_leaves_its_limit_and_says_so() {
    let cluster = filled();
    let draining = begin(&cluster);
    // A partition with replicas on all three brokers cannot be moved.
    cluster.create("three", 1, 3, &[]);
    assert_contains(&draining.error(), &["the throttle of 1 byte per second stays"]);
    for id in 1..=3 {
        assert_eq!(limits(&cluster, &on_broker(id)).len(), 2, "broker {id}");
    }
    assert!(is_moving(&cluster), "one byte per second cannot complete the move");

    // A command that starts no reassignment sets no throttle.
    let before = limits(&cluster, &on_broker(1));
    let said = cluster.error("cluster drain 3 --throttle 7");
    assert!(!said.contains("the throttle of 7"), "{said}");
    assert_eq!(limits(&cluster, &on_broker(1)), before);
}

/// The reassignments of an interrupted command must not block a second run or be copied twice.
#[test]
fn a_drain_that_was_cut_short_is_run_again() {
    let cluster = filled();
    let held = cluster.replicas(TOPIC).iter().filter(|ids| ids.contains(&3)).count();
    cut_short(begin(&cluster), &cluster);
    // This would take minutes if the new throttle did not apply to reassignments in progress.
    let expected = format!("broker 3 has no replicas left; {held} partition");
    cluster.assert_prints("cluster drain 3 --throttle 100000000", &[&expected]);
    assert_eq!(cluster.replicas(TOPIC), vec![vec![1, 2]; PARTITIONS as usize]);
}

#[test]
fn a_drain_names_the_broker_that_it_waits_for_and_finds_another_one() {
    let mut cluster = filled();
    cluster.grow(1, &[]);
    let draining = begin(&cluster);
    cluster.node(4).kill();
    let warning = "waiting for broker 4, which is fenced";
    until("the warning is printed", || draining.stdout().contains(warning));
    cut_short(draining, &cluster);
    cluster.run("cluster drain 3 --throttle 100000000");
    assert_eq!(cluster.replicas(TOPIC), vec![vec![1, 2]; PARTITIONS as usize]);
}

#[test]
fn the_balancers_drain_names_brokers_that_are_down_and_counts_moves_in_progress() {
    // The throttle lets the first fetch pass, so a move must need several.
    let mut cluster = filled_with("milena.balance.disk.limit.percent=100", 900_000);
    cluster.grow(1, &[]);
    cluster.node(4).kill();
    cluster.until_live(&[1, 2, 3]);
    let draining = begin(&cluster);
    until("the broker is named", || draining.stdout().contains("brokers that are down: 4"));
    drop(draining);
    let held = cluster.replicas(TOPIC).iter().filter(|ids| ids.contains(&3)).count();
    let output = cluster.run("cluster drain 3 --throttle 100000000");
    assert!(held > 0 && output.contains(&format!("; {held} partition")), "{output}");
}

/// A dead broker must not block the drain, nor lose its replicas when it may only be restarting.
#[test]
fn a_broker_is_drained_while_another_one_is_dead() {
    let mut cluster = filled();
    cluster.grow(1, &[]);
    cluster.until_live(&[1, 2, 3, 4]);
    // On every broker, so the test does not depend on the placement.
    cluster.create("all", 1, 4, &[]);
    cluster.node(2).kill();
    cluster.until_live(&[1, 3, 4]);
    for line in ["cluster drain 3", "cluster drain 3 --fewer-replicas"] {
        cluster.assert_fails(line, &["broker 2 is fenced. Start it, or remove it first"]);
    }
    assert!(!is_moving(&cluster));

    // Topics with two replicas fit on the two other brokers.
    let deleted = with_admin(cluster.address(), async |admin| admin.delete_topics(&["all"]).await);
    assert_eq!(deleted.expect("an answer"), [("all".to_owned(), Ok(()))]);
    let moved = |ids: Vec<i32>| if ids.contains(&3) { vec![1, 4] } else { ids };
    let expected: Vec<_> = cluster.replicas(TOPIC).into_iter().map(moved).collect();
    cluster.run("cluster drain 3");
    assert_eq!(cluster.replicas(TOPIC), expected);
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
    cluster.assert_fails("topic alter early --replicas 4", &["4 replicas with 3 live brokers"]);
    let line = "topic alter early --replicas 3 --partitions 3";
    cluster.assert_prints(line, &["early: each partition now has 3 replicas"]);
    until("three partitions", || cluster.partitions("early").len() == 3);
    cluster.until_in_sync("early", 3);
    until("each broker leads its share", || {
        let partitions = cluster.partitions("early");
        let leaders: BTreeSet<i32> = partitions.iter().map(|one| one.leader_id.0).collect();
        leaders == BTreeSet::from([1, 2, 3])
    });
    cluster.run("topic create late --partitions 3");
    until("three partitions", || cluster.partitions("late").len() == 3);
    cluster.until_in_sync("late", 3);
    assert_eq!(cluster.json("topic alter early --replicas 1")["replicas"], 1);
    for partition in cluster.partitions("early") {
        assert_eq!(partition.replica_nodes, [partition.leader_id]);
    }
    cluster.assert_fails("topic alter nowhere --replicas 1", &["milena topic list"]);
}

/// An operator can restore a restarted node's leaderships without waiting for the next automatic
/// check.
#[test]
fn leaders_go_back_on_an_operators_request() {
    let settings =
        ["auto.leader.rebalance.enable=false", "controller.quorum.auto.join.enable=false"];
    let mut cluster = Cluster::alone(&settings);
    cluster.grow(1, &settings);
    cluster.create(TOPIC, 2, 2, &[]);
    let leaders =
        |cluster: &Cluster| sorted_ids(cluster.partitions(TOPIC).iter().map(|it| it.leader_id));
    until("each leads one", || leaders(&cluster) == [1, 2]);
    cluster.node(2).kill();
    until("one leads both", || leaders(&cluster) == [1, 1]);
    cluster.node(2).start();
    cluster.until_in_sync(TOPIC, 2);
    assert_eq!(leaders(&cluster), [1, 1]);
    // Sent to a broker that has to forward it.
    let response = cluster.node(2).connect().ask(&ElectLeadersRequest::default(), 2);
    assert_eq!(response.error_code, ErrorCode::NONE);
    until("each leads one again", || leaders(&cluster) == [1, 2]);
}

/// The command must find out that the node cannot be removed before it copies any replica.
#[test]
fn a_voter_that_cannot_go_is_not_drained() {
    let cluster = Cluster::live(3, &[]);
    cluster.create(TOPIC, 3, 2, &[]);
    let before = cluster.replicas(TOPIC);
    cluster.assert_fails("cluster remove 3", &["milena cluster features upgrade kraft.version=1"]);
    assert_eq!(cluster.replicas(TOPIC), before);
}

/// Scripts must be able to repeat the command.
#[test]
fn a_change_of_the_voters_that_is_made_already_is_no_error() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(1, &["controller.quorum.auto.join.enable=false"]);
    cluster.assert_prints("cluster voters remove 2", &["node 2 is already an observer"]);
    cluster.assert_prints("cluster voters add 1", &["node 1 is already a voter"]);
    cluster.assert_fails("cluster voters add 3", &["is not an observer"]);
}

/// Leadership can be moved without Apache Kafka's tools, and restored after a restart without
/// waiting for the next automatic check.
#[test]
fn leaders_are_moved_and_given_back() {
    let mut cluster = filled();
    let replicas = cluster.partition(TOPIC).replica_nodes;
    let [before, after] = [replicas[0].0, replicas[1].0];
    let move_to = |id: i32| format!("cluster leaders move {TOPIC} -p 0 --to {id}");
    cluster.assert_prints(&move_to(after), &[&format!("now has broker {after} as its leader")]);
    until("it leads", || cluster.partition(TOPIC).leader_id.0 == after);
    assert_eq!(cluster.partition(TOPIC).replica_nodes, [after, before].map(NodeId));
    let third = 6 - before - after;
    cluster.assert_fails(&move_to(third), &["its replicas are on"]);

    cluster.node(after).kill();
    until("the other broker leads", || cluster.partition(TOPIC).leader_id.0 == before);
    cluster.assert_fails("cluster leaders elect", &["no election in"]);
    cluster.node(after).start();
    cluster.until_in_sync(TOPIC, 2);
    cluster.assert_prints("cluster leaders", &["not led by the preferred broker"]);
    until("the preferred leaders are elected", || cluster.succeeds("cluster leaders elect"));
    until("it leads again", || cluster.partition(TOPIC).leader_id.0 == after);
}

/// Commands must not wait a minute and then report that no broker is reachable although one
/// responds.
#[test]
fn without_a_majority_each_command_says_so_within_seconds_also_after_a_restart() {
    const NO_CONTROLLER: &str = "no controller is active";
    let mut cluster = filled();
    cluster.output("group seek readers --topic two --to beginning");
    for id in [2, 3] {
        cluster.node(id).kill();
    }
    until("the leader has noticed the loss of its majority", || {
        !cluster.succeeds("cluster voters")
    });
    let began_at = Instant::now();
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
        ("user add ann --generate", false, "may have been set for some of the mechanisms"),
        ("topic list", true, TOPIC),
        ("topic describe two", true, "PARTITION"),
        ("topic consume two -e", false, "milena cluster health"),
        ("group list", false, "does not respond"),
        ("group seek readers --topic two --to end", false, "milena cluster health"),
        ("txn list", false, "does not respond"),
    ];
    // In parallel, because each waits for the same timeout.
    let produced = std::thread::scope(|scope| {
        let producing =
            scope.spawn(|| cluster.output_with_input("topic produce two", "one\ntwo\n"));
        in_parallel(commands, |(line, works, expected)| {
            let (done, said) = outcome(cluster.output(line));
            assert!(done == works && said.contains(expected), "{line}: {said}");
        });
        failed(producing.join().unwrap())
    });
    assert_contains(
        &produced,
        &["waiting for acknowledgements", NO_CONTROLLER, "2 not acknowledged"],
    );
    let took = began_at.elapsed();
    assert!(took < Duration::from_secs(29), "a question is held back for 30 s: {took:?}");
    // Run this separately, because the reader above needs the records.
    cluster.assert_fails("topic trim two --all", &[NO_CONTROLLER]);
    check_restart_without_a_majority(cluster);
}

/// After a power cut, commands must not wait half a minute and then report only that a node does
/// not respond.
fn check_restart_without_a_majority(mut cluster: Cluster) {
    let address = cluster.address().to_owned();
    cluster.kill_all();
    let _node = cluster.node(1).spawn();
    until("it listens", || std::net::TcpStream::connect(&address).is_ok());
    let began_at = Instant::now();
    let lines = ["cluster health", "topic list", "topic create new", "topic consume two -e"];
    in_parallel(lines, |line| {
        let (done, said) = outcome(milena_at(&address, line).output().unwrap());
        assert!(!done && said.contains("2 voters do not respond"), "{line}: {said}");
        assert!(said.contains("milena quorum recover"), "{line}: {said}");
    });
    let took = began_at.elapsed();
    assert!(took < Duration::from_secs(29), "a request is held back for 30 s: {took:?}");
}
