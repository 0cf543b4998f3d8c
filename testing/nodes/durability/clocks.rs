//! Retention by wrong clocks, and by old timestamps.

use std::fs::File;
use std::time::{Duration, SystemTime};

use milena_harness::command::CommandLine;
use milena_harness::process::broker::{batch, list, now_ms, until};
use milena_harness::process::cluster::{Cluster, FindBy};
use milena_harness::settings::AUTHORIZER;

const DAY_MS: i64 = 86_400_000;
const RARE_CHECKS: &str = "log.retention.check.interval.ms=3600000";
const FREQUENT_CHECKS: &str = "log.retention.check.interval.ms=50";
/// The default, which goes by timestamps alone once it is set.
const A_WEEK: (&str, &str) = ("retention.ms", "604800000");

fn log_start(cluster: &Cluster, topic: &str) -> i64 {
    list(&mut cluster.leader(topic).connect(), topic, -2, 7).offset.0
}

fn until_expired(cluster: &Cluster, topic: &str) {
    until("retention", || log_start(cluster, topic) > 0);
}

/// Waits for two deletions on the only node, between which lies a whole check.
fn until_checked(cluster: &Cluster) {
    for topic in ["first", "second"] {
        cluster.create(topic, 1, 1, &[A_WEEK]);
        cluster.write(topic, batch(&[now_ms() - 16 * DAY_MS]));
        until_expired(cluster, topic);
    }
}

/// Old files look to a node like a clock that is ahead.
#[test]
fn a_long_downtime_deletes_no_older_record_until_the_time_is_confirmed() {
    let mut cluster = Cluster::alone(&[RARE_CHECKS]);
    cluster.create("kept", 1, 1, &[A_WEEK]);
    cluster.write("kept", batch(&[now_ms() - 8 * DAY_MS]));
    let node = cluster.node(1);
    node.stop();
    let file = node.directory().join("trusted-time");
    let _ = std::fs::remove_file(&file);
    let written_at = SystemTime::now() - Duration::from_millis(8 * DAY_MS.unsigned_abs());
    for directory in [node.directory().to_owned(), node.directory().join("kept-0")] {
        for path in directory.read_dir().unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_file() {
                File::open(path).unwrap().set_modified(written_at).unwrap();
            }
        }
    }
    node.set(FREQUENT_CHECKS.into());
    node.start();
    node.restart();
    until_checked(&cluster);
    assert_eq!(log_start(&cluster, "kept"), 0);
    // What is written now expires as always.
    cluster.create("new", 1, 1, &[("retention.ms", "100")]);
    cluster.write("new", batch(&[now_ms()]));
    until_expired(&cluster, "new");
    std::fs::remove_file(&file).unwrap();
    until_expired(&cluster, "kept");
}

#[test]
fn old_timestamps_do_not_shorten_the_default_retention() {
    let cluster = Cluster::alone(&[FREQUENT_CHECKS]);
    cluster.create("backfill", 1, 1, &[]);
    cluster.write("backfill", batch(&[now_ms() / 1000]));
    until_checked(&cluster);
    assert_eq!(log_start(&cluster, "backfill"), 0);
}

#[test]
fn nodes_with_only_cluster_action_compare_their_clocks() {
    let settings = [AUTHORIZER, "allow.everyone.if.no.acl.found=true", FREQUENT_CHECKS];
    let mut cluster = Cluster::split(1, 1, FindBy::Voters, &settings);
    cluster.until_live(&[2]);
    cluster.until_created("t", 1, 1, &[A_WEEK]);
    // The first ACL on the cluster denies all other operations.
    cluster.run("acl add ANONYMOUS CLUSTER_ACTION --cluster");
    cluster.node(2).restart();
    cluster.write("t", batch(&[now_ms() - 8 * DAY_MS]));
    until_expired(&cluster, "t");
}
