//! What a link copies while all is well.

use milena_cluster::mirror::commands::MirrorCommand;
use milena_cluster::mirror::settings::LinkSettings;
use milena_harness::client::{block_on, connect, transactional_producer, with_admin};
use milena_harness::command::CommandLine;
use milena_harness::group_client::{
    commit_without_membership, init_producer, write_in_open_transaction,
};
use milena_harness::process::broker::{TOPIC, compressed, describe_configs, large, now_ms, until};
use milena_harness::process::cluster::Cluster;

use super::fixture::{committed, log, mirrored, start, stored, until_equal, write};
use super::link::{Link, NAME, from};

fn commit_and_abort(cluster: &Cluster) {
    block_on(async {
        let producer = transactional_producer(&connect(cluster.address()).await, "tx").await;
        for key in ["aborted", "committed"] {
            producer.begin_transaction().unwrap();
            let record = milena_client::producer::NewRecord::new("t").key(key).value("1");
            producer.send(record).await.unwrap().wait().await.unwrap();
            match key {
                "aborted" => producer.abort_transaction().await.unwrap(),
                _ => producer.commit_transaction().await.unwrap(),
            }
        }
    });
}

#[test]
fn every_replica_has_the_bytes_of_the_source_across_elections_on_both_sides() {
    let (mut source, mut destination) = (start(1, &[]), start(3, &[]));
    source.create("t", 1, 1, &[("message.timestamp.type", "LogAppendTime")]);
    source.write("t", compressed(2, b"z", &[("header", None)]));
    let settings = LinkSettings { replication_factor: Some(3), ..from(&source) };
    let link = Link::create(&destination, settings);
    link.until_copied("t", 2);
    source.node(1).restart();
    let leader = destination.leader("t").id;
    destination.node(leader).kill();
    commit_and_abort(&source);
    link.until_copied("t", 6);
    destination.node(leader).start();
    let expected = log(&source, "t");
    until("equal replicas", || destination.up().all(|node| stored(node) == expected));
    assert_eq!(committed(&destination, "t"), "=z =z committed=1 ");
}

/// The offsets of the consumer group `readers` and of the share group `workers`.
fn offsets(cluster: &Cluster) -> [Option<i64>; 2] {
    with_admin(cluster.address(), async |admin| {
        let readers = admin.group_offsets("readers").await.unwrap_or_default();
        let workers = admin.share_group_offsets("workers").await.unwrap_or_default();
        [readers.values().next().map(|it| it.0), workers.values().next().map(|it| it.start.0)]
    })
}

#[test]
fn an_open_transaction_in_another_topic_holds_the_offsets_of_groups_back() {
    let (source, destination) = (start(1, &[]), start(1, &[]));
    let seek = |offset| {
        commit_without_membership(&mut source.connect(), "readers", ("t", 0, offset));
        source.run(&format!("group seek workers --share --topic t --to {offset}"));
    };
    ["t", "output"].into_iter().for_each(|topic| source.create(topic, 1, 1, &[]));
    write(&source, "t", "a=1");
    write(&source, "t", "b=1");
    seek(1);
    let link = Link::create(&destination, from(&source));
    until("the first offsets", || offsets(&destination) == [Some(1); 2]);
    write_in_open_transaction(&mut source.connect(), "tx", "output", now_ms());
    seek(2);
    link.until_next_round();
    link.until_coordinator("the wait is reported", |it| it.offsets_wait.is_some());
    assert_eq!(offsets(&destination), [Some(1); 2]);
    init_producer(&mut source.connect(), "tx");
    until("the later offsets", || offsets(&destination) == [Some(2); 2]);
}

#[test]
fn new_topics_partitions_and_settings_follow() {
    let (source, destination, link) = mirrored(&[("segment.ms", "777777")]);
    let setting = |key| {
        let config = describe_configs(&mut destination.connect(), TOPIC, "t", &[key]).remove(0);
        config.value.unwrap().to_string()
    };
    assert_eq!(setting("segment.ms"), "777777");
    source.run("topic alter t --partitions 2");
    source.run("topic alter t --set retention.ms=888888 --unset segment.ms");
    source.run_with_input("topic produce t --partition 1 --key b", "2\n");
    source.create("later", 1, 1, &[]);
    write(&source, "later", "c=3");
    link.until_copied("later", 1);
    until("the new partition", || destination.partitions("t").len() == 2);
    assert_eq!(destination.run("topic consume t --partition 1 --count 1"), "2\n");
    until("the settings", || setting("retention.ms") == "888888");
    assert_ne!(setting("segment.ms"), "777777");
}

#[test]
fn the_byte_rate_holds_a_link_back_until_it_is_removed() {
    const BATCHES: i64 = 40;
    let (source, destination) = (start(1, &[]), start(1, &[]));
    source.create("t", 1, 1, &[("retention.ms", "-1")]);
    for _ in 0..BATCHES {
        source.write("t", large(20_000));
    }
    let settings = LinkSettings { bytes_per_second: Some(1024), ..from(&source) };
    let link = Link::create(&destination, settings);
    link.until_progress("t", "a batch", |it| it.log_end_offset > 0);
    link.until_next_round();
    let copied = link.until_progress("t", "a leader", |_| true).log_end_offset;
    assert!(copied < BATCHES / 2, "{copied} batches of 20 kB at 1 kB/s");
    let settings = from(&source);
    link.execute(MirrorCommand::Alter { link: NAME.into(), settings, access_rank: None });
    link.until_copied("t", BATCHES);
    until_equal(&source, &destination, "t");
}
