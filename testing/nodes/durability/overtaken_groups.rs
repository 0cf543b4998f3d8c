//! Groups whose records are deleted before they have consumed them.

use milena_harness::command::{CommandLine, assert_contains};
use milena_harness::group_client::{commit_without_membership, find};
use milena_harness::process::broker::{batch, list, now_ms, until};
use milena_harness::process::cluster::Cluster;
use milena_harness::rest_client::call;
use milena_harness::settings::HTTP;

#[test]
fn unread_records_are_reported_after_the_group_has_moved_on_and_the_node_has_restarted() {
    let settings = [
        HTTP,
        "offsets.topic.replication.factor=1",
        "log.retention.check.interval.ms=50",
        "offsets.topic.num.partitions=1",
    ];
    let mut cluster = Cluster::alone(&settings);
    find(&mut cluster.connect(), "g", 0);
    // The coordinator has no replica of the topic.
    cluster.grow(1, &["process.roles=broker", settings[1], settings[2]]);
    cluster.create("t", 1, 1, &[]);
    cluster.reassign("t", &[2]);
    until("the reassignment", || cluster.replicas("t") == [[2]]);
    cluster.write("t", batch(&[now_ms() - 60_000; 5]));
    commit_without_membership(&mut cluster.node(1).connect(), "g", ("t", 0, 2));
    cluster.run("topic alter t --set retention.ms=10s --yes");
    until("retention", || list(&mut cluster.node(2).connect(), "t", -2, 7).offset.0 == 5);
    commit_without_membership(&mut cluster.node(1).connect(), "g", ("t", 0, 5));
    cluster.node(1).restart();
    cluster.until_prints("group describe g", "t-0: 3 records deleted unread, before offset 5");
    cluster.until_prints("cluster health", "has deleted records that a group had not consumed");
    let series = r#"milena_consumergroup_overtaken_records{consumergroup="g",topic="t"} 3"#;
    assert_contains(&call(cluster.node(1), "GET", "/metrics", "").body, &[series]);
}
