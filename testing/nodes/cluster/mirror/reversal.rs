//! A former source follows its promoted mirror.

use milena_cluster::mirror::commands::MirrorCommand;
use milena_cluster::mirror::ledger::ReadOnlyFence;
use milena_cluster::mirror::settings::LinkSettings;
use milena_harness::command::CommandLine;
use milena_harness::process::broker::{delete_records, until};
use milena_harness::process::cluster::{Cluster, FindBy};

use super::fixture::{
    COMPACTED, SETTINGS, has, log, mirrored, quarantined, start, stored, texts, until_equal, write,
    write_until,
};
use super::link::{Link, NAME, from};

/// A replica that only truncated would lack the value that its tail has superseded.
#[test]
fn a_compacted_value_returns_to_every_replica_even_to_one_that_was_away() {
    let (mut old, new) = (start(3, &[]), start(1, &[]));
    old.create("t", 1, 3, &COMPACTED);
    write(&old, "t", "a=kept");
    let link = Link::create(&new, from(&old));
    link.until_copied("t", write(&old, "t", "b=kept") + 1);
    link.fail_over("t");
    write(&new, "t", "c=new");
    write(&old, "t", "a=lost");
    write_until(&old, "compaction", || old.up().all(|node| !has(&stored(node), "a=kept")));
    let away = old.leader("t").id % 3 + 1;
    old.node(away).stop();

    let reversed = Link::reverse(&old, &new);
    reversed.until_copied("t", 3);
    let expected = ["a=kept", "b=kept", "c=new"];
    assert_eq!(texts(&log(&old, "t")), expected);
    old.node(away).start();
    old.until_in_sync("t", 3);
    for node in old.up() {
        // A single reading can miss the segments that compaction is replacing.
        let what = format!("all records on node {}, with node {away} away", node.id);
        until(&what, || texts(&stored(node)) == expected);
        assert!(has(&quarantined(node), "a=lost"), "node {}, with node {away} away", node.id);
    }
}

/// The cut empties the logs of the others, so the frozen replica alone has a complete one.
#[test]
fn a_compacted_topic_is_copied_again_while_an_in_sync_replica_is_frozen() {
    let (old, new) = (Cluster::split(1, 3, FindBy::Voters, &SETTINGS), start(1, &[]));
    old.until_live(&[2, 3, 4]);
    old.create("t", 1, 3, &COMPACTED);
    write(&old, "t", "a=kept");
    let link = Link::create(&new, from(&old));
    link.until_copied("t", 1);
    link.fail_over("t");
    write(&new, "t", "c=new");
    write(&old, "t", "a=lost");
    write_until(&old, "compaction", || old.brokers().all(|it| !has(&stored(it), "a=kept")));
    let leader = old.leader("t").id;
    let follower = old.brokers().filter(|node| node.id != leader).last().unwrap();

    Link::reverse_after(&old, &new, || follower.process().pause()).until_copied("t", 2);
    assert_eq!(texts(&log(&old, "t")), ["a=kept", "c=new"]);
}

/// The source's new log start is inside the tail, at its end, or beyond it.
#[test]
fn a_purge_after_the_check_neither_stops_a_reversal_nor_loses_its_tail() {
    for log_start in [2, 3, 4] {
        let (old, new, link) = mirrored(&[]);
        link.fail_over("t");
        write(&old, "t", "b=lost");
        write(&old, "t", "c=lost");
        while write(&new, "t", "d=new") < log_start {}
        let topic_ids = vec![link.topic("t").unwrap().entry.source.topic_id];
        let fence = MirrorCommand::Fence { topic_ids, fence: ReadOnlyFence::default() };
        Link::at(&old.nodes[0].process().address).execute(fence);
        old.until_prints("mirror list", "t: taken over");
        Link::reverse_after(&old, &new, || {
            assert!(delete_records(&mut new.connect(), "t", log_start).error_code.is_none());
        });
        until_equal(&new, &old, "t");
        assert!(has(&quarantined(&old.nodes[0]), "b=lost"), "with the log start at {log_start}");
    }
}

#[test]
fn the_status_does_not_recommend_a_replica_that_has_only_a_part_of_the_tail() {
    let (mut old, new) = (start(3, &[]), start(1, &[]));
    old.create("t", 1, 3, &[]);
    let link = Link::create(&new, from(&old));
    link.until_copied("t", write(&old, "t", "a=shared") + 1);
    link.fail_over("t");
    // The second record tells the followers that the first is committed.
    write(&old, "t", "b=lost");
    write(&old, "t", "c=lost");
    old.node(1).stop();
    write(&old, "t", "d=lost");
    Link::reverse(&old, &new);
    let expected = format!("on broker {}, run", old.leader("t").id);
    old.node(1).start();
    old.until_in_sync("t", 3);
    until("the quarantine", || !quarantined(&old.nodes[0]).is_empty());
    old.assert_prints("mirror status dr", &[&expected]);
}

#[test]
fn a_reversal_fails_rather_than_leave_out_a_topic_without_a_leader() {
    let (old, mut new) = (start(1, &[]), Cluster::split(1, 2, FindBy::Voters, &SETTINGS));
    new.until_live(&[2, 3]);
    let settings = LinkSettings { replication_factor: Some(1), ..from(&old) };
    for topic in ["t", "u"] {
        old.create(topic, 1, 1, &[]);
        write(&old, topic, "a=1");
    }
    let link = Link::create(&new, settings);
    for (topic, broker) in [("t", 2), ("u", 3)] {
        link.until_copied(topic, 1);
        new.reassign(topic, &[broker]);
        until("the move", || new.replicas(topic) == [[broker]]);
    }
    link.fail_over("u");
    new.node(3).stop();
    new.until_live(&[2]);
    let line = format!("mirror reverse {NAME} --from {} --yes", new.node(2).address());
    old.assert_fails(&line, &["u-0 has no leader", "--topics"]);
    old.assert_prints(&format!("{line} --topics t"), &["is reversed: 1 topic"]);
    new.node(3).start();
    old.until_prints(&line, "is reversed: 2 topics");
}

#[test]
fn a_partition_that_both_clusters_have_added_is_quarantined_whole() {
    let (old, new, link) = mirrored(&[]);
    link.fail_over("t");
    for (cluster, value) in [(&old, "lost\n"), (&new, "kept\n")] {
        cluster.run("topic alter t --partitions 2");
        cluster.run_with_input("topic produce t --partition 1", value);
    }
    let line = format!("mirror reverse {NAME} --from {}", new.address());
    old.assert_prints(&format!("{line} --dry-run"), &["truncate t-1: offsets 0 to 0"]);
    old.run(&format!("{line} --yes"));
    old.run(&format!("mirror status {NAME} --wait"));
    assert_eq!(old.run("topic consume t --partition 1 --offset beginning --count 1"), "kept\n");
}
