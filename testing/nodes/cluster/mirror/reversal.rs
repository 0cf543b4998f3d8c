//! A former source with several replicas follows its promoted mirror.

use milena_harness::process::broker::until;
use milena_harness::process::cluster::{Cluster, FindBy};

use super::fixture::{
    COMPACTED, SETTINGS, has, log, quarantined, start, stored, texts, write, write_until,
};
use super::link::{Link, from};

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
        until("the last record", || has(&stored(node), "c=new"));
        assert_eq!(texts(&stored(node)), expected, "node {}, with node {away} away", node.id);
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
