//! Tests a partition with a replica on every node. Each kind leads, follows, and is killed.

use milena_programs::check::{TaskResult, poll_until};

use super::cluster::{IDS, MixedCluster, TIMEOUT};
use crate::classes::{CONSUMER, ELECTION, PRODUCER, REASSIGNMENT, TOPICS};
use crate::records::{CODECS, digest};

pub const TOPIC: &str = "shared";
/// The number of records that one client sends at once.
const COUNT: usize = 200;

/// Runs the test and leaves all nodes running.
pub fn run(cluster: &mut MixedCluster<'_>) -> TaskResult {
    let arguments = ["--create", "--topic", TOPIC, "--replica-assignment", "1:2:3"];
    let said = cluster.run_kafka_tool(TOPICS, &arguments)?;
    let name = "a topic with a replica on each node is created";
    cluster.checks.expect_contains(name, &["Created topic shared."], &said)?;
    let mut written = 0;
    for leader in [1, 2] {
        move_leadership(cluster, TOPIC, leader)?;
        written += fill(cluster, leader)?;
        expect_all_in_sync(cluster, TOPIC, "all replicas are in sync")?;
        read(cluster, written)?;
    }
    for (leader, follower) in [(1, 2), (2, 1)] {
        written += fail_over(cluster, leader, follower)?;
    }
    read(cluster, written)
}

/// Kills a follower, and later the leader. Returns how many records were written.
fn fail_over(cluster: &mut MixedCluster<'_>, leader: i32, follower: i32) -> TaskResult<usize> {
    let (leading, following) = (cluster.kind(leader)?, cluster.kind(follower)?);
    move_leadership(cluster, TOPIC, leader)?;
    cluster.kill(&[follower])?;
    let mut written = send(cluster, "ours", "none")?;
    cluster.checks.pass(&format!("{leading} keeps leading without its {following} follower"));
    cluster.start(&[follower])?;
    expect_all_in_sync(cluster, TOPIC, &format!("{following}'s follower is back in sync"))?;
    written += send(cluster, "Kafka's", "lz4")?;
    cluster.kill(&[leader])?;
    let name = format!("{following} takes over from {leading}");
    cluster.expect_cluster_state(&name, follower, |cluster| {
        cluster.partition_field(follower, TOPIC, "leader")
    })?;
    written += send(cluster, "Kafka's", "zstd")? + send(cluster, "ours", "snappy")?;
    cluster.start(&[leader])?;
    expect_all_in_sync(cluster, TOPIC, &format!("{leading}'s leader is back in sync"))?;
    Ok(written)
}

/// Makes a node the leader of a topic's first partition: it becomes the preferred replica and is
/// elected.
pub fn move_leadership(cluster: &mut MixedCluster<'_>, topic: &str, id: i32) -> TaskResult {
    let mut order = vec![id.to_string()];
    order.extend(IDS.iter().filter(|other| **other != id).map(i32::to_string));
    let json = format!(
        r#"{{"version":1,"partitions":[{{"topic":"{topic}","partition":0,"replicas":[{}]}}]}}"#,
        order.join(",")
    );
    let file = cluster.file("reassign.json", &json)?;
    let execute = ["--execute", "--reassignment-json-file", &file];
    cluster.run_kafka_tool(REASSIGNMENT, &execute)?;
    let addresses = cluster.addresses();
    poll_until("0", TIMEOUT, || {
        Ok(cluster.query_json(&addresses, "cluster info", "/reassignments")?.to_string())
    });
    let elect = ["--election-type", "preferred", "--topic", topic, "--partition", "0"];
    cluster.run_kafka_tool(ELECTION, &elect)?;
    let name = format!("{topic} is moved to {} (node {id})", cluster.kind(id)?);
    cluster
        .expect_on_all_nodes(&name, id, |cluster, at| cluster.partition_field(at, topic, "leader"))
}

/// Checks that every node soon reports all replicas as in sync.
pub fn expect_all_in_sync(cluster: &mut MixedCluster<'_>, topic: &str, name: &str) -> TaskResult {
    cluster.expect_on_all_nodes(name, IDS.len(), |cluster, at| {
        Ok(cluster.partition_field(at, topic, "isr")?.split(',').count().to_string())
    })
}

/// Sends records with every codec and both clients.
fn fill(cluster: &mut MixedCluster<'_>, leader: i32) -> TaskResult<usize> {
    let mut written = 0;
    for client in ["Kafka's", "ours"] {
        for codec in CODECS {
            written += send(cluster, client, codec)?;
        }
    }
    let kind = cluster.kind(leader)?;
    cluster.checks.pass(&format!("{kind} accepts records of every codec from both clients"));
    Ok(written)
}

/// Sends records with acks=all; returns how many.
fn send(cluster: &MixedCluster<'_>, client: &str, codec: &str) -> TaskResult<usize> {
    let lines: String =
        (0..COUNT).map(|number| format!("{client}-{codec}:value {number}\n")).collect();
    if client == "ours" {
        let line = format!("topic produce {TOPIC} -K : -z {codec} --acks all");
        cluster.run_milena_at(&cluster.addresses(), &line, &lines)?;
    } else {
        let key = ["--reader-property", "parse.key=true", "--reader-property", "key.separator=:"];
        let how =
            ["--topic", TOPIC, "--compression-codec", codec, "--producer-property", "acks=all"];
        cluster.run_kafka_tool_with_input(PRODUCER, &[&how[..], &key].concat(), &lines)?;
    }
    Ok(COUNT)
}

/// Checks that both clients read the same records, and all of them.
fn read(cluster: &mut MixedCluster<'_>, written: usize) -> TaskResult {
    let ours = cluster.run_milena(&format!("topic consume {TOPIC} -e -f %o|%k|%s\\n"))?;
    let name = "Milena's client reads all records";
    cluster.checks.expect_equal(name, written, ours.lines().count())?;
    let which = ["--topic", TOPIC, "--partition", "0", "--offset", "earliest"];
    let count = written.to_string();
    let show = ["print.offset=true", "print.key=true", "key.separator=|"];
    let show: Vec<&str> = show.iter().flat_map(|it| ["--formatter-property", it]).collect();
    let until = ["--max-messages", &count, "--timeout-ms", "20000"];
    let theirs = cluster.run_kafka_tool(CONSUMER, &[&which[..], &show, &until].concat())?;
    let theirs: String = theirs
        .lines()
        .filter_map(|line| line.strip_prefix("Offset:"))
        .map(|line| format!("{line}\n"))
        .collect();
    cluster.checks.expect_equal("Kafka's client reads the same", digest(&ours), digest(&theirs))
}
