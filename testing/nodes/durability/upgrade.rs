//! Coordinators migrate the groups and transactions of 0.1.0 when they load.
//!
//! `make_fixtures.py` and `record_open_transactions.py` in `testing/upgrade` made the archives.
//! Release 0.1.0 keeps group `billing` in partition 39 of `__consumer_offsets`, and Kafka in
//! partition 9.

use milena_harness::process::broker::{in_parallel, until};
use milena_protocol::error_code::ErrorCode;

use crate::durability::upgrade_support::Fixture;

/// Returns the 40 groups of the fixtures with their offsets. About half have a negative hash.
fn groups() -> impl Iterator<Item = (String, i64)> {
    (0..40).map(|number| (format!("app-{}-{number}", number * 7919), 100 + number))
}

fn assert_groups_have_their_offsets(cluster: &Fixture) {
    let wrong: Vec<_> = groups().filter(|(group, at)| cluster.committed(group) != *at).collect();
    assert_eq!(wrong, []);
}

#[test]
fn commits_after_the_upgrade_replace_those_of_132bc03() {
    let mut cluster = Fixture::cluster("cluster-132bc03");
    // The kill interrupts the migration, at another step in each partition.
    cluster.restart();
    assert_groups_have_their_offsets(&cluster);
    assert_eq!(cluster.committed("billing"), 300);
    (901..=1000).for_each(|offset| cluster.commit("billing", offset));
    assert_eq!(cluster.committed("billing"), 1000);
    cluster.restart();
    assert_groups_have_their_offsets(&cluster);
    assert_eq!(cluster.committed("billing"), 1000);
    until("the old partition is cleaned up", || cluster.is_stored("billing", 39) == Some(false));
    assert_eq!(cluster.is_stored("billing", 9), Some(true));
}

#[test]
fn groups_of_132bc03_move_at_the_first_start_also_at_level_0() {
    let mut node = Fixture::single_node();
    assert_eq!(node.committed("billing"), 2);
    assert_eq!(node.is_stored("billing", 9), Some(true));
    node.commit("billing", 7);
    until("the old partition is cleaned up", || node.is_stored("billing", 39) == Some(false));
    node.restart();
    assert_eq!(node.committed("billing"), 7);
    let features = node.run("cluster features");
    let level = features.lines().find_map(|it| it.strip_prefix("milena.version"));
    assert_eq!(level.unwrap().split_whitespace().next(), Some("–"), "{features}");
}

#[test]
fn transactions_that_are_open_across_the_migration_decide_their_offsets() {
    let cluster = Fixture::cluster("open-transactions-132bc03");
    until("the groups have moved", || cluster.is_stored("billing", 9) == Some(true));
    for (number, (group, before)) in groups().enumerate().skip(16) {
        let producer = cluster.recorded_producers(&format!("{group}-copier")).remove(0);
        // Its transaction has the group's old partition, and no offset yet.
        if number % 3 == 0 {
            cluster.commit_in_transaction(&producer, &group, before + 2);
        }
        let is_commit = number % 4 != 0;
        assert_eq!(cluster.end_transaction(&producer, is_commit), ErrorCode::NONE);
        assert_eq!(cluster.committed(&group), before + 1 + i64::from(is_commit), "{group}");
    }
}

/// The copy then begins with a transaction of its own, which has to end.
#[test]
fn a_transaction_that_is_open_in_the_new_partition_decides_its_offset() {
    in_parallel([true, false], |is_commit| {
        let node = Fixture::node_with_open_transaction();
        let producer = node.recorded_producers("payments").remove(0);
        until("the old partition is cleaned up", || node.is_stored("billing", 39) == Some(false));
        assert_eq!(node.end_transaction(&producer, is_commit), ErrorCode::NONE);
        assert_eq!(node.committed("billing"), 1 + i64::from(is_commit));
        let stable =
            || node.run("topic consume __consumer_offsets -e -p 9 --committed -f %S,%k\\n");
        until("the completion record is stable", || {
            stable().lines().any(|it| it.starts_with("2,") && it.contains("milena.keys.migrated"))
        });
        let all = node.run("topic consume __consumer_offsets -e -p 9 --uncommitted -f %S,%k\\n");
        let is_guard = |it: &str| it.starts_with("-1,") && it.contains("milena.keys.migrated");
        assert!(all.lines().any(is_guard), "the copy did not stop compaction");
    });
}

#[test]
fn a_fenced_producer_stays_fenced_after_the_migration() {
    let node = Fixture::node_with_open_transaction();
    let [fenced, current] = &node.recorded_producers("teller")[..] else { panic!("no producers") };
    until("the groups have moved", || node.is_stored("billing", 9) == Some(true));
    assert_eq!(node.end_transaction(fenced, true), ErrorCode::PRODUCER_FENCED);
    let next = node.init_producer("teller");
    assert_eq!((next.id, next.epoch.0), (current.id, current.epoch.0 + 1));
}

#[test]
fn a_deleted_group_does_not_return_when_its_tombstone_is_compacted() {
    let mut node = Fixture::single_node();
    until("the group has moved", || node.is_stored("billing", 9) == Some(true));
    node.delete_group("billing");
    let eager = "-s segment.ms=100 -s delete.retention.ms=0 -s min.cleanable.dirty.ratio=0";
    node.run(&format!("topic alter __consumer_offsets {eager}"));
    until("the tombstone is compacted", || {
        // Another group of the partition, whose commits roll the segment.
        node.commit("g19", 1);
        node.is_stored("billing", 9).is_none()
    });
    node.restart();
    assert_eq!(node.committed("billing"), -1);
}

#[test]
fn a_cluster_that_48073fed_took_over_gets_back_what_it_missed() {
    let mut cluster = Fixture::cluster("cluster-132bc03-then-48073fed");
    let check = |cluster: &Fixture| {
        assert_groups_have_their_offsets(cluster);
        assert_eq!(cluster.committed("billing"), 1000, "commits in the new partition win");
        assert_eq!(cluster.committed("my-group"), -1, "48073fed deleted the group");
        assert_eq!(cluster.committed("orders"), 2, "its transaction committed after the upgrade");
        let read = || cluster.run("topic consume abandoned -e --committed");
        until("the transactions that lost their coordinator are aborted", || read() == "behind\n");
        until("the old partition is cleaned up", || cluster.is_stored("billing", 39) != Some(true));
    };
    check(&cluster);
    cluster.restart();
    check(&cluster);
}

#[test]
fn a_cluster_of_48073fed_opens_whole() {
    let cluster = Fixture::cluster("cluster-48073fed");
    assert_groups_have_their_offsets(&cluster);
    assert_eq!(cluster.committed("billing"), 300);
    assert_eq!(cluster.run("topic consume input --share jobs -c 1"), "4\n");
    cluster.init_producer("payments");
    assert_eq!(cluster.committed("orders"), 1, "the open transaction is aborted");
}
