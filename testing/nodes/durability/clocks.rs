//! Retention on a node that has yet to confirm its clock.

use std::fs::File;
use std::time::{Duration, SystemTime};

use milena_harness::command::CommandLine;
use milena_harness::process::broker::{batch, list, now_ms, until};
use milena_harness::process::cluster::{Cluster, FindBy};
use milena_harness::settings::AUTHORIZER;

const DAY_MS: i64 = 86_400_000;
const RARE_CHECKS: &str = "log.retention.check.interval.ms=3600000";
const FREQUENT_CHECKS: &str = "log.retention.check.interval.ms=50";

fn until_expired(cluster: &Cluster, topic: &str) {
    until("retention", || list(&mut cluster.connect(), topic, -2, 7).offset.0 > 0);
}

/// Old files look to a node like a clock that is ahead.
#[test]
fn a_start_long_after_the_last_write_deletes_only_what_had_expired_by_then() {
    let mut cluster = Cluster::alone(&[RARE_CHECKS]);
    cluster.create("kept", 1, 1, &[]);
    cluster.write("kept", batch(&[now_ms() - 8 * DAY_MS]));
    let node = cluster.node(1);
    node.stop();
    let written_at = SystemTime::now() - Duration::from_millis(8 * DAY_MS.unsigned_abs());
    for path in node.directory().read_dir().unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_file() {
            File::open(path).unwrap().set_modified(written_at).unwrap();
        }
    }
    node.set(FREQUENT_CHECKS.into());
    node.start();
    // A whole check lies between the two deletions.
    for topic in ["first", "second"] {
        cluster.create(topic, 1, 1, &[]);
        cluster.write(topic, batch(&[now_ms() - 16 * DAY_MS]));
        until_expired(&cluster, topic);
    }
    assert_eq!(list(&mut cluster.connect(), "kept", -2, 7).offset.0, 0);
    // A node that only ever runs briefly must not keep its data forever.
    cluster.node(1).restart();
    until_expired(&cluster, "kept");
}

#[test]
fn nodes_with_only_cluster_action_compare_their_clocks() {
    let settings = [AUTHORIZER, "allow.everyone.if.no.acl.found=true", FREQUENT_CHECKS];
    let mut cluster = Cluster::split(1, 1, FindBy::Voters, &settings);
    cluster.until_live(&[2]);
    cluster.until_created("t", 1, 1, &[]);
    // The first ACL on the cluster denies all other operations.
    cluster.run("acl add ANONYMOUS CLUSTER_ACTION --cluster");
    cluster.node(2).restart();
    cluster.write("t", batch(&[now_ms() - 8 * DAY_MS]));
    until_expired(&cluster, "t");
}
