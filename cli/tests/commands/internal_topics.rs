//! Admin APIs cannot damage internal topics.

use milena_client::admin::{Admin, HangingTransaction, PartitionProducer};
use milena_client::client::{Client, ClientOptions};
use milena_harness::group_client::{init_producer, write_in_open_transaction};
use milena_harness::process::broker::{now_ms, until};
use milena_protocol::api::write_txn_markers::{
    WriteTxnMarkersMarker, WriteTxnMarkersRequest, WriteTxnMarkersTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::shell::{Shell, assert_failed, succeeded};
use crate::zookeeper_node::ZooKeeperNode;

#[test]
fn no_transaction_can_be_aborted_in_the_log_of_the_znodes() {
    let mut node = ZooKeeperNode::start();
    node.out("milena zk set /a kept");
    let producer = PartitionProducer {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        last_sequence: Sequence(-1),
        last_timestamp: Timestamp::NONE,
        coordinator_epoch: 0,
        open_from: None,
    };
    let place = ("__milena_zookeeper".to_owned(), PartitionIndex(0));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let aborted = runtime.block_on(async {
        let client = Client::connect(ClientOptions::new(&node.process().address)).await.unwrap();
        Admin::new(client).abort_hanging(&HangingTransaction { place, producer }).await
    });
    assert_eq!(aborted.unwrap_err().code(), Some(ErrorCode::INVALID_TOPIC_EXCEPTION));
    node.restart();
    assert_eq!(node.out("milena zk get /a").trim(), "kept");
}

#[test]
fn groups_cannot_be_lost_by_adding_partitions_to_their_topic() {
    let shell = Shell::start();
    shell.out("topic create t");
    shell.out("group seek readers --topic t --to end");
    shell.out("group seek workers --share --topic t --to end");
    for topic in ["__consumer_offsets", "__share_group_state"] {
        assert_failed(&shell.run(&format!("topic alter {topic} -p 61")), 1, &["internal topic"]);
    }
    shell.out("group describe readers");
}

const TRANSACTIONS: &str = "__transaction_state";

/// Starts a node on which the transactional id `open` has an open transaction in topic `t`.
fn with_open_transaction() -> Shell {
    let shell = Shell::start_with(&[
        "transaction.state.log.num.partitions=1",
        "offsets.topic.num.partitions=1",
        "share.coordinator.state.topic.num.partitions=1",
        "log.initial.task.delay.ms=0",
        "log.retention.check.interval.ms=50",
    ]);
    shell.out("topic create t");
    write_in_open_transaction(&mut shell.node.connect(), "open", "t", now_ms());
    shell
}

/// Sends each request that changes a topic, except its deletion.
fn attempt_every_change(shell: &Shell, name: &'static str) {
    for (line, message) in [
        ("topic create TOPIC", "already exists"),
        ("topic alter TOPIC -p 2", "internal topic"),
        ("topic trim TOPIC --all", "INVALID_TOPIC_EXCEPTION"),
        ("topic produce TOPIC -K :", "INVALID_TOPIC_EXCEPTION"),
        ("txn abort --topic TOPIC --partition 0 --start-offset 0", "no transaction is open"),
    ] {
        let output = shell.run_with_input(&line.replace("TOPIC", name), "key:value\n");
        assert_failed(&output, 1, &[message]);
    }
    let topic =
        WriteTxnMarkersTopic { name: name.into(), partition_indexes: vec![PartitionIndex(0)] };
    let marker = WriteTxnMarkersMarker {
        producer_id: ProducerId(7),
        topics: vec![topic],
        ..Default::default()
    };
    shell.node.connect().ask(&WriteTxnMarkersRequest { markers: vec![marker] }, 1);
    shell.out(&format!("topic move {name} --to 1"));
    shell.out(&format!("cluster leaders elect {name}"));
    let settings = "-s cleanup.policy=delete -s retention.ms=1ms -s retention.bytes=1B";
    shell.out(&format!("topic alter {name} {settings} -s max.message.bytes=10B"));
}

/// Retention has passed over all logs once it has emptied a later topic twice.
fn await_retention(shell: &Shell) {
    shell.out("topic create expiring -c retention.ms=1ms");
    for _ in 0..2 {
        succeeded(shell.run_with_input("topic produce expiring", "a\n"));
        until("retention", || {
            shell.out("topic describe expiring").contains("0 between first and end")
        });
    }
}

#[test]
fn groups_survive_every_change_of_their_coordinators_topics() {
    let shell = with_open_transaction();
    shell.out("topic create jobs");
    succeeded(shell.run_with_input("topic produce jobs", "a\nb\nc\n"));
    let seeks = ["readers", "workers --share"].map(|it| format!("group seek {it} --topic jobs"));
    let before = seeks.each_ref().map(|seek| shell.out(&format!("{seek} --to 2 --json")));
    attempt_every_change(&shell, "__consumer_offsets");
    attempt_every_change(&shell, "__share_group_state");
    await_retention(&shell);
    let shell = shell.restart(|_| {});
    for (seek, before) in seeks.iter().zip(before) {
        until(seek, || {
            shell.run(&format!("{seek} --by 0 --dry-run --json")).stdout == before.as_bytes()
        });
    }
}

#[test]
fn znodes_survive_every_change_of_their_topic_and_its_deletion_warns() {
    let mut node = ZooKeeperNode::start();
    node.out("milena zk set /a kept");
    for (command, code) in [
        ("topic create", 1),
        ("topic alter -p 2", 1),
        ("topic trim --all", 1),
        ("topic produce -K :", 1),
        ("topic move --to 1 --", 0),
        ("cluster leaders elect", 0),
        ("topic alter -s cleanup.policy=compact -s max.message.bytes=10B", 0),
    ] {
        let output = node.run(&format!("echo a:b | milena {command} __milena_zookeeper"));
        assert_failed(&output, code, &[]);
    }
    node.restart();
    assert_eq!(node.out("milena zk get /a").trim(), "kept");
    node.out("milena zk set /b written");
    assert_failed(&node.run("milena topic delete __milena_zookeeper"), 0, &["all znodes"]);
}

#[test]
fn an_open_transaction_survives_every_change_of_its_coordinators_topic() {
    let shell = with_open_transaction();
    attempt_every_change(&shell, TRANSACTIONS);
    await_retention(&shell);
    let shell = shell.restart(|_| {});
    assert!(shell.out("txn abort open").contains("its transaction is aborted"));
    write_in_open_transaction(&mut shell.node.connect(), "next", "t", now_ms());
    assert!(shell.out("txn describe next").contains("Ongoing"));
}

#[test]
fn deleting_the_topic_of_transactions_warns_and_leaves_a_way_out() {
    let shell = with_open_transaction();
    let deleted = shell.run(&format!("topic delete {TRANSACTIONS}"));
    assert_failed(&deleted, 0, &["milena txn list --hanging"]);
    let aborted = shell.out("txn abort --topic t --partition 0 --start-offset 0");
    assert!(aborted.contains("aborted the transaction"), "{aborted}");
    until("the topic is gone", || !shell.out("topic list --internal").contains(TRANSACTIONS));
    init_producer(&mut shell.node.connect(), "next");
}
