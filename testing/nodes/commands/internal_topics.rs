//! Admin APIs cannot damage internal topics.

use milena_client::admin::{HangingTransaction, PartitionProducer};
use milena_harness::client::with_admin;
use milena_harness::command::{CommandLine, assert_exit};
use milena_harness::group_client::{init_producer, write_in_open_transaction};
use milena_harness::process::broker::{now_ms, until, write_abort_marker};
use milena_harness::process::shell::Shell;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::commands::zookeeper_node::ZooKeeperNode;

const UNPROTECT: &str = "-s milena.deletion.protection=false";

#[test]
fn no_transaction_can_be_aborted_in_the_log_of_the_znodes() {
    let mut node = ZooKeeperNode::start();
    node.run("milena zk set /a kept");
    let producer = PartitionProducer {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        last_sequence: Sequence(-1),
        last_timestamp: Timestamp::NONE,
        coordinator_epoch: 0,
        open_from: None,
    };
    let place = ("__milena_zookeeper".to_owned(), PartitionIndex(0));
    let hanging = HangingTransaction { place, producer };
    let aborted =
        with_admin(&node.process().address, async |admin| admin.abort_hanging(&hanging).await);
    assert_eq!(aborted.unwrap_err().code(), Some(ErrorCode::INVALID_TOPIC_EXCEPTION));
    node.restart();
    assert_eq!(node.run("milena zk get /a").trim(), "kept");
}

#[test]
fn groups_cannot_be_lost_by_adding_partitions_to_their_topic() {
    let shell = Shell::with_topic("t");
    shell.run("group seek readers --topic t --to end");
    shell.run("group seek workers --share --topic t --to end");
    for topic in ["__consumer_offsets", "__share_group_state"] {
        assert_exit(&shell.output(&format!("topic alter {topic} -p 61")), 1, &["internal topic"]);
    }
    shell.run("group describe readers");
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
    shell.run("topic create t");
    write_in_open_transaction(&mut shell.node.connect(), "open", "t", now_ms());
    shell
}

/// Sends each request that changes a topic.
fn attempt_every_change(shell: &Shell, name: &'static str) {
    for (line, message) in [
        ("topic create TOPIC", "already exists"),
        ("topic alter TOPIC -p 2", "internal topic"),
        ("topic delete TOPIC", "protected from deletion"),
        ("topic alter TOPIC -s cleanup.policy=compact,delete", "its cleanup.policy must be"),
        ("topic trim TOPIC --all", "INVALID_TOPIC_EXCEPTION"),
        ("topic produce TOPIC -K :", "INVALID_TOPIC_EXCEPTION"),
        ("txn abort --topic TOPIC --partition 0 --start-offset 0", "no transaction is open"),
    ] {
        let output = shell.output_with_input(&line.replace("TOPIC", name), "key:value\n");
        assert_exit(&output, 1, &[message]);
    }
    write_abort_marker(&mut shell.node.connect(), name, 7, 0);
    shell.run(&format!("topic move {name} --to 1"));
    shell.run(&format!("cluster leaders elect {name}"));
    // As another controller may have accepted them.
    let settings = "-s cleanup.policy=delete -s retention.ms=1ms -s retention.bytes=1B";
    shell.run(&format!("topic alter {name} {UNPROTECT} {settings} --yes -s max.message.bytes=10B"));
}

/// Retention has passed over all logs once it has emptied a later topic twice.
fn await_retention(shell: &Shell) {
    shell.run("topic create expiring --set retention.ms=1ms");
    for _ in 0..2 {
        shell.run_with_input("topic produce expiring", "a\n");
        until("retention", || {
            shell.run("topic describe expiring").contains("0 between first and end")
        });
    }
}

#[test]
fn groups_survive_every_change_of_their_coordinators_topics() {
    let shell = with_open_transaction();
    shell.run("topic create jobs");
    shell.run_with_input("topic produce jobs", "a\nb\nc\n");
    let seeks = ["readers", "workers --share"].map(|it| format!("group seek {it} --topic jobs"));
    let before = seeks.each_ref().map(|seek| shell.run(&format!("{seek} --to 2 --json")));
    attempt_every_change(&shell, "__consumer_offsets");
    attempt_every_change(&shell, "__share_group_state");
    await_retention(&shell);
    let shell = shell.restart(|_| {});
    for (seek, before) in seeks.iter().zip(before) {
        until(seek, || {
            shell.output(&format!("{seek} --by 0 --dry-run --json")).stdout == before.as_bytes()
        });
    }
}

#[test]
fn znodes_survive_every_change_of_their_topic() {
    let mut node = ZooKeeperNode::start();
    node.run("milena zk set /a kept");
    for (command, code) in [
        ("topic create", 1),
        ("topic alter -p 2", 1),
        ("topic trim --all", 1),
        ("topic produce -K :", 1),
        ("topic move --to 1 --", 0),
        ("cluster leaders elect", 0),
        ("topic alter -s cleanup.policy=compact --yes", 1),
        ("topic delete", 1),
        ("topic alter -s max.message.bytes=10B", 0),
    ] {
        let output = node.output(&format!("echo a:b | milena {command} __milena_zookeeper"));
        assert_exit(&output, code, &[]);
    }
    for command in ["topic consume -e", "topic produce"] {
        let output = node.output(&format!("echo a | milena {command} __milena_zookeeper"));
        assert_exit(&output, 1, &["whatever its ACLs"]);
    }
    node.restart();
    assert_eq!(node.run("milena zk get /a").trim(), "kept");
    node.run("milena zk set /b written");
    assert_exit(&node.output("milena topic delete __milena_zookeeper"), 1, &["all znodes"]);
}

#[test]
fn an_open_transaction_survives_every_change_of_its_coordinators_topic() {
    let shell = with_open_transaction();
    attempt_every_change(&shell, TRANSACTIONS);
    await_retention(&shell);
    let shell = shell.restart(|_| {});
    assert!(shell.run("txn abort open").contains("its transaction is aborted"));
    write_in_open_transaction(&mut shell.node.connect(), "next", "t", now_ms());
    assert!(shell.run("txn describe next").contains("Ongoing"));
}

#[test]
fn deleting_the_topic_of_transactions_leaves_a_way_out() {
    let shell = with_open_transaction();
    shell.run(&format!("topic alter {TRANSACTIONS} {UNPROTECT}"));
    shell.run(&format!("topic delete {TRANSACTIONS}"));
    let aborted = shell.run("txn abort --topic t --partition 0 --start-offset 0");
    assert!(aborted.contains("aborted the transaction"), "{aborted}");
    until("the topic is gone", || !shell.run("topic list --internal").contains(TRANSACTIONS));
    init_producer(&mut shell.node.connect(), "next");
}
