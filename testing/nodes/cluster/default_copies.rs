//! Without any setting, a cluster keeps acknowledged records on more than one node.

use milena_harness::command::CommandLine;
use milena_harness::process::broker::{batch, until};
use milena_harness::process::cluster::Cluster;

#[test]
fn only_one_of_three_replicas_may_stop() {
    let mut cluster = Cluster::live(5, &[]);
    cluster.until_created("orders", 1, -1, &[]);
    cluster.until_in_sync("orders", 3);
    let replicas = cluster.replicas("orders").remove(0);
    cluster.node(replicas[0]).stop();
    cluster.until_in_sync("orders", 2);
    let command = format!("cluster can-stop {}", replicas[1]);
    let node = cluster.node(replicas[2]).process();
    until("the topic is what keeps the second replica from stopping", || {
        let output = node.output(&command);
        let said = [output.stdout, output.stderr].concat();
        !output.status.success() && String::from_utf8_lossy(&said).contains("orders-0")
    });
}

#[test]
fn a_topic_without_a_replication_factor_grows_with_the_cluster() {
    let mut cluster = Cluster::alone(&[]);
    cluster.node(1).process().run("queue create jobs");
    cluster.create("single", 1, 1, &[]);
    cluster.write("jobs", batch(&[1]));
    cluster.grow(2, &[]);
    cluster.until_in_sync("jobs", 3);
    assert_eq!(cluster.replicas("single"), [[1]]);
    cluster.node(1).kill();
    assert_eq!(cluster.write("jobs", batch(&[2])), 1);
}

#[test]
fn a_node_without_settings_follows_the_files_of_the_others() {
    let mut cluster = Cluster::alone(&[]);
    cluster.create("orders", 1, 1, &[]);
    cluster.grow(1, &["log.retention.hours=720", "min.insync.replicas=3"]);
    let node = cluster.node(1).process();
    let setting = |key: &'static str| {
        milena_harness::client::with_admin(&node.address, async |admin| {
            admin.topics_setting(&["orders"], key).await.unwrap().into_iter().next().unwrap().1
        })
    };
    until("the retention applies", || setting("retention.ms") == "2592000000");
    until("the minimum applies", || setting("min.insync.replicas") == "3");
}
