//! One of three nodes runs out of disk space.

use milena_harness::command::{CommandLine, assert_contains, stdout};
use milena_harness::process::broker::{in_parallel, large, produce_request, until};
use milena_harness::process::cluster::Cluster;
use milena_harness::process::small_disk::SmallDisk;
use milena_harness::rest_client::http_get;
use milena_harness::settings::HTTP;
use milena_protocol::ids::NodeId;

const TOPIC: &str = "orders";
const OFFSETS: &str = "__consumer_offsets";
const DISK_MEGABYTES: u32 = 64;
const SETTINGS: &[&str] = &[
    HTTP,
    "min.insync.replicas=2",
    // Waiting for this would fail the test.
    "replica.lag.time.max.ms=3600000",
    "leader.imbalance.check.interval.seconds=1",
    "offsets.topic.num.partitions=3",
];

/// Starts three nodes, each on a disk of its own.
fn start() -> Option<(Cluster, Vec<SmallDisk>)> {
    let disks = (0..3).map(|_| SmallDisk::make(DISK_MEGABYTES)).collect::<Option<Vec<_>>>()?;
    let mut cluster = Cluster::listed(3, SETTINGS);
    in_parallel(cluster.nodes.iter_mut().zip(&disks), |(node, disk)| node.start_on(disk));
    cluster.until_live(&[1, 2, 3]);
    cluster.until_voters(&[1, 2, 3]);
    Some((cluster, disks))
}

fn leads(cluster: &Cluster, topic: &str, node: i32) -> bool {
    cluster.partitions(topic).iter().any(|partition| partition.leader_id == NodeId(node))
}

/// Whether every partition acknowledges a write with `acks=all`.
fn takes_writes(cluster: &Cluster) -> bool {
    cluster.partitions(TOPIC).iter().all(|partition| {
        let Some(leader) = cluster.up().find(|it| it.id == partition.leader_id.0) else {
            return false;
        };
        let mut request = produce_request(TOPIC, large(10_000), -1);
        request.topic_data[0].partition_data[0].index = partition.partition_index;
        let response = leader.connect().ask(&request, 9);
        response.responses[0].partition_responses[0].error_code.is_none()
    })
}

/// The active controller has the full disk, because it must still elect leaders.
#[test]
fn all_partitions_take_writes_while_one_disk_is_full() {
    let Some((cluster, disks)) = start() else { return };
    cluster.until_created(TOPIC, 3, 3, &[]);
    until("a write to each partition", || takes_writes(&cluster));
    let seek = format!("group seek readers --topic {TOPIC} --to end");
    until("offsets are committed", || cluster.succeeds(&seek));
    cluster.until_in_sync(OFFSETS, 3);
    let full = cluster.controller();
    let disk = &disks[full as usize - 1];

    disk.fill();
    until("other nodes lead", || !leads(&cluster, TOPIC, full) && !leads(&cluster, OFFSETS, full));
    until("writes without the full node", || takes_writes(&cluster));
    cluster.until_in_sync(TOPIC, 2);
    until("offsets are committed", || cluster.succeeds(&seek));
    cluster.until_reported("full disks");
    // It is in sync for the offsets, which it can still store.
    cluster.until_in_sync(OFFSETS, 3);
    cluster.output("cluster leaders elect");
    assert!(!leads(&cluster, OFFSETS, full), "an election has returned the leadership");

    disk.free();
    cluster.until_in_sync(TOPIC, 3);
    until("it leads again", || leads(&cluster, TOPIC, full));
    cluster.until_healthy();
}

#[test]
fn a_replica_with_space_leads_after_a_failover() {
    let Some((mut cluster, disks)) = start() else { return };
    cluster.until_created(TOPIC, 1, 3, &[]);
    until("a write", || takes_writes(&cluster));
    cluster.until_in_sync(TOPIC, 3);
    let replicas = cluster.partition(TOPIC).replica_nodes;
    let (preferred, full, spare) = (replicas[0].0, replicas[1].0, replicas[2].0);

    // Without a further write, the full replica stays in the ISR.
    disks[full as usize - 1].fill();
    cluster.until_reported("full disks");
    cluster.node(preferred).kill();

    until("the replica with space leads", || leads(&cluster, TOPIC, spare));
    until("a write with acks=1", || {
        let request = produce_request(TOPIC, large(10_000), 1);
        let response = cluster.leader(TOPIC).connect().ask(&request, 9);
        response.responses[0].partition_responses[0].error_code.is_none()
    });
}

#[test]
fn a_disk_that_is_almost_full_is_reported_and_gets_no_new_partitions() {
    let Some((mut cluster, disks)) = start() else { return };
    disks[1].fill();
    let filler = disks[1].seen_from_outside().join("filler");
    let filler = std::fs::File::options().write(true).open(filler).unwrap();
    filler.set_len(filler.metadata().unwrap().len() - (6 << 20)).unwrap();
    cluster.until_outcome("cluster health", |it| {
        it.status.success() && stdout(it).contains("1 disk is almost full")
    });
    let metrics = http_get(cluster.node(2).process(), "/metrics").body;
    let path = disks[1].path().join("data");
    let series = |name, value| format!("milena_log_directory_{name}{{path={path:?}}} {value}");
    assert_contains(&metrics, &[&series("low", 1), &series("full", 0)]);
    let mut names = (0..).map(|number| format!("topic-{number}"));
    until("a topic without replicas there", || {
        let name = names.next().unwrap();
        cluster.until_created(&name, 3, 2, &[]);
        cluster.partitions(&name).iter().all(|it| !it.replica_nodes.contains(&NodeId(2)))
    });
}
