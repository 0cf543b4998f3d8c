//! A new leader that cannot tell yet which of its records were acknowledged.

use milena_harness::command::{CommandLine, assert_contains};
use milena_harness::process::broker::{batch, list, now_ms, produce, until};
use milena_harness::process::cluster::{Cluster, FindBy};
use milena_harness::rest_client::{call, cluster_path};
use milena_harness::settings::{HTTP, STABLE_LEADERS};
use milena_protocol::error_code::ErrorCode;

#[test]
fn readers_do_not_take_a_new_leaders_high_watermark_for_the_end() {
    let bucket = tempfile::tempdir().unwrap();
    let tier = format!("milena.tier.url=file://{}", bucket.path().display());
    let mut cluster = Cluster::split(1, 2, FindBy::Voters, &[HTTP, STABLE_LEADERS, &tier]);
    let configs = [("min.insync.replicas", "2"), ("remote.storage.enable", "true")];
    cluster.until_created("t", 1, 2, &configs);
    cluster.until_in_sync("t", 2);
    cluster.write("t", batch(&[now_ms()]));
    cluster.run("tier flush t");
    // Below min.insync.replicas, the high watermark stays before the second record.
    cluster.node(3).stop();
    let mut connection = cluster.node(2).connect();
    until("the record is appended", || {
        produce(&mut connection, "t", batch(&[now_ms()]), 1).error_code.is_none()
    });
    cluster.node(2).stop();
    cluster.node(2).start();
    let node = cluster.node(2);
    until("the node leads again", || {
        list(&mut node.connect(), "t", -1, 11).error_code == ErrorCode::OFFSET_NOT_AVAILABLE
    });

    let path = format!("{}/topics/t/partitions/0/records", cluster_path(node));
    assert_eq!(call(node, "GET", &path, "").status, 503);
    assert_eq!(call(node, "GET", "/console/topics/t/records/export", "").status, 503);
    assert_contains(&node.process().error("topic consume t -e --timeout 2"), &["not confirmed"]);
    assert_contains(&node.process().error("tier flush t --timeout 2"), &["t-0"]);

    cluster.node(3).start();
    let node = cluster.node(2);
    until("the page has both records", || call(node, "GET", &path, "").json()["next_offset"] == 2);
    assert_eq!(node.process().run("topic consume t -e -f %o"), "01");
    node.process().run("tier flush t");
}
