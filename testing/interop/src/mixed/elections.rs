//! Tests elections in a quorum of both kinds.
//!
//! Each kind leads, follows, and takes over from the other, and no committed record is lost. Node 1
//! is of one kind, nodes 2 and 3 of the other. Only a node with all committed records can be
//! elected. To decide which node takes over, the test kills the others before it commits a record.

use milena_programs::check::{TaskError, TaskResult};

use super::cluster::{IDS, MixedCluster};
use super::logs;
use super::node::BrokerKind;
use crate::classes::{FEATURES, QUORUM, TOPICS};
use crate::tools::collapse_whitespace;

/// The only node of its kind.
const ALONE: i32 = 1;
/// The nodes of the other kind.
const OTHERS: [i32; 2] = [2, 3];

/// Runs the test and leaves all nodes running.
pub fn run(cluster: &mut MixedCluster<'_>) -> TaskResult {
    start_majority(cluster)?;
    join_third_controller(cluster)?;
    let leader = fail_over_to_other_kind(cluster)?;
    restart_old_leader(cluster, leader)?;
    fail_back(cluster)
}

/// Starts the two nodes of the same kind and makes them write a snapshot that replaces the start of
/// their log.
fn start_majority(cluster: &mut MixedCluster<'_>) -> TaskResult {
    if cluster.kind(ALONE)? == BrokerKind::Kafka {
        // Milena needs no formatting, so it creates a cluster only with all voters.
        cluster.start(&IDS)?;
        cluster.kill(&[ALONE])?;
        let data = &cluster.node(ALONE)?.data;
        std::fs::remove_dir_all(data).map_err(TaskError::context("cannot empty a directory"))?;
    } else {
        cluster.start(&OTHERS)?;
    }
    let kind = cluster.kind(OTHERS[0])?;
    let name = format!("two of three controllers, both of {kind}, elect one of them");
    let is_theirs = |it: &MixedCluster<'_>| Ok(OTHERS.contains(&it.quorum_leader()?).to_string());
    cluster.expect_cluster_state(&name, true, is_theirs)?;
    let leader = cluster.quorum_leader()?;
    create(cluster, "first")?;
    // These changes are enough for a snapshot.
    for number in 0..10 {
        cluster.run_milena(&format!("topic create noted-{number} -r 2"))?;
        cluster.run_milena(&format!("topic delete noted-{number}"))?;
    }
    let data = cluster.node(leader)?.data.clone();
    let found = |_: &MixedCluster<'_>| Ok((!logs::snapshots(&data)?.is_empty()).to_string());
    cluster.expect_cluster_state(&format!("{kind} writes a snapshot"), true, found)
}

/// Starts the node of the other kind, which joins with an empty log.
fn join_third_controller(cluster: &mut MixedCluster<'_>) -> TaskResult {
    cluster.start(&[ALONE])?;
    let (alone, others) = (cluster.kind(ALONE)?, cluster.kind(OTHERS[0])?);
    expect_caught_up(cluster, &format!("a {alone} controller catches up with {others}'s"))?;
    let data = cluster.node(ALONE)?.data.clone();
    let first = logs::first_offset(&data)?;
    let name = format!("starting from a snapshot of {others}");
    cluster.checks.expect_equal(&name, true, first > 0)?;
    expect_topics_known(cluster, "it knows the earlier topics", "first")?;
    check_quorum_description(cluster)
}

/// Kills the leader while only the node of the other kind has all records. Returns the old leader.
fn fail_over_to_other_kind(cluster: &mut MixedCluster<'_>) -> TaskResult<i32> {
    let (alone, others) = (cluster.kind(ALONE)?, cluster.kind(OTHERS[0])?);
    let leader = cluster.quorum_leader()?;
    cluster.checks.expect_equal(&format!("{others} leads"), true, OTHERS.contains(&leader))?;
    let follower = OTHERS.into_iter().find(|id| *id != leader);
    let follower = follower.ok_or_else(|| TaskError::new("no node follows"))?;
    cluster.kill(&[follower])?;
    create(cluster, "missed")?;
    cluster.kill(&[leader])?;
    cluster.start(&[follower])?;
    let name = format!("{alone} takes over from {others}, which was killed");
    cluster
        .expect_cluster_state(&name, ALONE, |cluster| Ok(cluster.quorum_leader()?.to_string()))?;
    expect_topics_known(cluster, "it has the earlier topics", "first missed")?;
    create(cluster, "second")?;
    expect_topics_known(cluster, "its records reach all nodes", "first missed second")?;
    Ok(leader)
}

/// Restarts the old leader and checks that it follows.
fn restart_old_leader(cluster: &mut MixedCluster<'_>, leader: i32) -> TaskResult {
    cluster.start(&[leader])?;
    let kind = cluster.kind(leader)?;
    expect_caught_up(cluster, &format!("{kind}'s killed leader follows"))?;
    expect_topics_known(cluster, "it has the topics that it missed", "first missed second")?;
    cluster.checks.expect_equal("the leader is still the same", ALONE, cluster.quorum_leader()?)?;
    check_quorum_description(cluster)
}

/// Kills the node of the other kind while it leads.
fn fail_back(cluster: &mut MixedCluster<'_>) -> TaskResult {
    let (alone, others) = (cluster.kind(ALONE)?, cluster.kind(OTHERS[0])?);
    cluster.kill(&[ALONE])?;
    let leads =
        |cluster: &MixedCluster<'_>| Ok(OTHERS.contains(&cluster.quorum_leader()?).to_string());
    let name = format!("{others} takes over from {alone}, which was killed");
    cluster.expect_cluster_state(&name, true, leads)?;
    create(cluster, "third")?;
    cluster.start(&[ALONE])?;
    expect_caught_up(cluster, &format!("{alone}'s killed leader follows"))?;
    expect_topics_known(cluster, "all nodes know all topics", "first missed second third")
}

fn create(cluster: &mut MixedCluster<'_>, topic: &str) -> TaskResult {
    let arguments = ["--create", "--topic", topic, "--partitions", "1", "--replication-factor"];
    let said = cluster.run_kafka_tool(TOPICS, &[&arguments[..], &["1"]].concat())?;
    let kind = cluster.kind(cluster.quorum_leader()?)?;
    let name = format!("a topic is created while {kind} leads");
    cluster.checks.expect_contains(&name, &[&format!("Created topic {topic}.")], &said)
}

/// Checks that every running voter has the whole log.
fn expect_caught_up(cluster: &mut MixedCluster<'_>, name: &str) -> TaskResult {
    let running = cluster.running();
    let expected: Vec<String> = running.iter().map(|id| format!("{id}: 0")).collect();
    cluster.expect_cluster_state(name, expected.join(", "), MixedCluster::voter_lags)
}

/// Checks that every running broker knows these topics.
fn expect_topics_known(cluster: &mut MixedCluster<'_>, name: &str, topics: &str) -> TaskResult {
    cluster.expect_on_all_nodes(name, topics, MixedCluster::topics)
}

/// Checks that Kafka's tool shows the same quorum through every broker and controller.
fn check_quorum_description(cluster: &mut MixedCluster<'_>) -> TaskResult {
    let leader = cluster.quorum_leader()?;
    let upgrade = ["upgrade", "--feature", "share.version=3"];
    let said = cluster.run_kafka_tool_expecting_failure(FEATURES, &upgrade)?;
    let name = format!("{} refuses a level that the nodes lack", cluster.kind(leader)?);
    cluster.checks.expect_contains(&name, &["Could not upgrade share.version to 3."], &said)?;
    for id in IDS {
        let node = cluster.node(id)?;
        let (kind, broker, controller) = (node.kind, node.address(), node.controller_address());
        for (option, address) in
            [("--bootstrap-server", broker), ("--bootstrap-controller", controller)]
        {
            let whom = [option, address.as_str()];
            let said = cluster.run_kafka_tool_at(&whom, QUORUM, &["describe", "--status"], "")?;
            let said = collapse_whitespace(&said);
            let name = format!("kafka-metadata-quorum {option} of {kind} (node {id})");
            let expected =
                [&format!("LeaderId: {leader} "), "MaxFollowerLag: ", "CurrentObservers: []"];
            cluster.checks.expect_contains(&name, &expected, &said)?;
        }
        let whom = ["--bootstrap-server", &cluster.node(id)?.address()];
        let said = cluster.run_kafka_tool_at(&whom, QUORUM, &["describe", "--replication"], "")?;
        let roles = ["Leader", "Follower"];
        let rows = said.lines().filter(|line| roles.iter().any(|role| line.contains(role)));
        cluster.checks.expect_equal("all replicas are shown", IDS.len(), rows.count())?;
    }
    Ok(())
}
