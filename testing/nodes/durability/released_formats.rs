//! Data directories left behind by killed brokers of earlier releases.
//!
//! The scripts in `fixtures` made the archives, each with the release that first had its format.

use std::process::Output;

use milena_client::share::{ShareConsumer, ShareOptions};
use milena_harness::TIMEOUT;
use milena_harness::client::{block_on, connect};
use milena_harness::command::{
    CommandLine, assert_contains, assert_exit, milena_at, milena_line, stdout_of, succeeded,
};
use milena_harness::files::unpack;
use milena_harness::process::Process;
use milena_harness::process::broker::{now_ms, until};
use milena_harness::registry_client::REGISTRY;
use milena_harness::settings::SASL_LISTENERS;
use milena_harness::zookeeper_client::{self, LISTENER};
use serde_json::{Value, json};

use crate::durability::bucket_restore::Site;
use crate::queue_work::{accept, finish_work, pass_through};

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
const GROUPS: [&str; 6] =
    ["audit", "billing", "reporting", "shipping", "warehouse", "notifications"];
/// The archives keep ageing, and nothing in them may expire.
const SETTINGS: [&str; 2] =
    ["offsets.retention.minutes=2000000000", "transaction.state.log.replication.factor=1"];
const SERVICES: [&str; 4] = [SETTINGS[0], LISTENER, REGISTRY, "http.allow.unauthenticated=true"];
const LOGINS: [&str; 3] = [
    SASL_LISTENERS,
    "sasl.enabled.mechanisms=SCRAM-SHA-512",
    "delegation.token.secret.key=secret-of-tokens",
];

/// An upgrade from 0.1.0 keeps all records, settings, offsets and transactions.
#[test]
fn format_1_opens_whole() {
    let directory = unpack("format-1");
    // The second start opens the directory as the first one left it.
    for _ in 0..2 {
        let broker = Process::start(directory.path(), &SETTINGS);
        check_topics(&broker);
        check_groups(&broker);
        check_transactions(&broker);
        broker.kill();
    }
}

#[test]
fn format_3_opens_whole() {
    check_fast_writes("format-3");
}

#[test]
fn fast_writes_of_format_4_open_whole() {
    check_fast_writes("format-4-fast-writes");
}

#[test]
fn fast_writes_of_format_7_open_whole() {
    check_fast_writes("format-7-fast-writes");
}

#[test]
fn format_4_opens_whole() {
    check_directory(&Site::in_directory(unpack("format-4")));
}

#[test]
fn format_5_opens_whole() {
    let site = Site::in_directory(unpack("format-5"));
    check_directory(&site);
    let broker = site.start("data", &SERVICES);
    check_queues(&broker);
    // A member has closed while it held this record, in a group with a backoff.
    block_on(async {
        let client = connect(&broker.address).await;
        let mut consumer = ShareConsumer::join(&client, ["jobs"], ShareOptions::new("closed"));
        assert_eq!(consumer.poll(TIMEOUT).await.unwrap()[0].delivery_count, 2);
    });
}

#[test]
fn a_bucket_of_format_5_is_restored_whole() {
    let site = Site::in_directory(unpack("format-5"));
    site.restore_undated("restored");
    let broker = site.start("restored", &SERVICES);
    check_backed_up_state(&broker);
    check_queues(&broker);
}

#[test]
fn format_6_opens_whole() {
    let site = Site::in_directory(unpack("format-6"));
    check_directory(&site);
    let broker = site.start("data", &SERVICES);
    check_queues(&broker);
    check_dead_letters(&broker);
}

#[test]
fn a_bucket_of_format_6_is_restored_whole() {
    let site = Site::in_directory(unpack("format-6"));
    site.restore_undated("restored");
    let broker = site.start("restored", &SERVICES);
    check_backed_up_state(&broker);
    check_queues(&broker);
    check_dead_letters(&broker);
}

#[test]
fn format_7_opens_whole() {
    let site = Site::in_directory(unpack("format-7"));
    check_directory(&site);
    let broker = site.start("data", &[&SERVICES[..], &LOGINS].concat());
    assert_contains(&succeeded(run_as(&broker, "bob:secret-of-bob", "token list")), &["User:bob"]);
    assert_eq!(broker.json("group describe of-trimmed")["overtaken"][0]["records"], 5);
    assert_eq!(committed_offset(&broker, "local"), 3);
    broker.assert_prints("cluster config list --broker 1", &["ssl.client.auth"]);
    // No old password lasts longer than 90 days.
    let changed_at: i64 = broker.run("topic consume pay.orders -e -f %T").parse().unwrap();
    if now_ms() < changed_at + 89 * 24 * 3_600_000 {
        succeeded(run_as(&broker, "alice:old", "topic list"));
    }
    // The purge was pending.
    broker.until_outcome("topic restore purged --dry-run", |it| !it.status.success());
    check_teams_and_undo(&broker);
    assert_eq!(committed_offset(&broker, "of-deleted"), 2);
    check_queues(&broker);
    check_dead_letters(&broker);
}

#[test]
fn a_bucket_of_format_7_is_restored_whole() {
    let site = Site::in_directory(unpack("format-7"));
    site.restore("restored");
    let broker = site.start("restored", &[&SERVICES[..], &LOGINS].concat());
    check_backed_up_state(&broker);
    check_teams_and_undo(&broker);
    check_queues(&broker);
    check_dead_letters(&broker);
}

/// Checks what both the data directory and the bucket have from format 7 on.
fn check_teams_and_undo(broker: &Process) {
    let namespace = ["Group:pay-devs", "cost = 4711", "50 partitions, 1.0 GiB", "at most 3"];
    broker.assert_prints("namespace describe pay", &namespace);
    broker.assert_prints("quota list", &["Group:pay-devs"]);
    broker.assert_prints("topic describe mail", &["milena.queue.groups = mail"]);

    let alice = |line: &str| run_as(broker, "alice:new", line);
    assert_eq!(succeeded(alice("topic consume jobs -e -f %o=%s,")), numbers(10));
    assert_exit(&alice("topic consume trimmed -e"), 1, &["TOPIC_AUTHORIZATION_FAILED"]);
    assert_exit(&alice("topic restore pay.earlier"), 1, &[]);
    assert_eq!(succeeded(alice("topic consume pay.orders -e")), "paid\n");

    broker.run("topic restore deleted");
    let copy = broker.json("topic restore trimmed --as whole");
    assert_eq!(copy["groups"][0]["offsets"]["0"], 2, "{copy}");
    assert_eq!([records(broker, "deleted"), records(broker, "whole")], [numbers(10), numbers(10)]);
    let queue = broker.json("topic restore dropped --dry-run --as jobs-again");
    assert_eq!(queue["groups"][0]["offsets"]["0"], 2, "{queue}");
    broker.run("topic restore pay.earlier --dry-run");
    // It fails for private metadata that cannot be read.
    broker.until_success("cluster health");
}

/// Runs a command as `USER:PASSWORD`.
fn run_as(broker: &Process, login: &str, line: &str) -> Output {
    let (user, password) = login.split_once(':').unwrap();
    let mut command = milena_at(&broker.listeners["SASL_PLAINTEXT"], line);
    command.env("MILENA_CLIENT_SECURITY_PROTOCOL", "SASL_PLAINTEXT");
    command.env("MILENA_CLIENT_SASL_MECHANISM", "SCRAM-SHA-512");
    command.env("MILENA_CLIENT_SASL_USERNAME", user).env("MILENA_CLIENT_SASL_PASSWORD", password);
    command.output().unwrap()
}

/// Only the letter that had not been sent back is sent back, and both have their headers.
fn check_dead_letters(broker: &Process) {
    broker.run("topic dead-letters dlq.mail --send-back");
    let jobs = broker.run("topic consume mail -e --committed --offset 3 -f %s:%h\\n");
    let header = "by=shop,milena.sent-back=dlq.mail-0";
    assert_eq!(jobs, format!("sent back:{header}@0\ndead:{header}@1\n"));
    assert_eq!(committed_offset(broker, "mail"), 3);
    assert_contains(&broker.run("group config mail"), &["600000"]);
    assert_exit(&broker.output("topic delete mail"), 1, &["protected from deletion"]);
}

/// No record is lost, repeated, early or out of order, for a group or a target topic.
fn check_queues(broker: &Process) {
    assert_eq!(pass_through(broker, "t", "due", "three"), "one,blocked,two,three,");
    accept(broker, "t", &["three"]);
    broker.run("topic alter t --unset milena.schedule.target");
    finish_work(broker, "t");
}

fn check_directory(site: &Site) {
    for _ in 0..2 {
        let broker = site.start("data", &SERVICES);
        check_backed_up_state(&broker);
        assert_eq!(records(&broker, "mirrored"), numbers(10));
        assert_eq!(records(&broker, "promoted"), numbers(11));
        assert_eq!(records(&broker, "prices"), "0=1,2=3,");
        assert_eq!(committed_offset(&broker, "billing"), 4);
        broker.kill();
    }
}

#[test]
fn a_bucket_of_format_4_is_restored_whole() {
    let site = Site::in_directory(unpack("format-4"));
    site.restore_undated("restored");
    check_backed_up_state(&site.start("restored", &SERVICES));
}

/// Checks what both the data directory and the bucket have from format 4 on.
fn check_backed_up_state(broker: &Process) {
    assert_eq!(records(broker, "jobs"), numbers(10));
    assert_eq!(committed_offset(broker, "workers"), 4);
    assert_eq!(broker.json("mirror list")["links"][0]["name"], "east");
    let written = broker.output_with_input("topic produce mirrored", "10\n");
    assert_exit(&written, 1, &["read-only mirror of link east"]);
    for (version, schema) in [(1, "\"int\""), (2, "\"long\"")] {
        let line = format!("schema get counts-value --version {version}");
        assert_eq!(broker.run(&line).trim(), schema);
    }
    let line = format!("zk get /config --server {}", zookeeper_client::address(broker));
    assert_eq!(stdout_of(&mut milena_line(&line)).trim(), "kept");
}

fn records(broker: &Process, topic: &str) -> String {
    broker.run(&format!("topic consume {topic} -e -f %o=%s,"))
}

/// The [`records`] of a topic whose values are their offsets.
fn numbers(count: usize) -> String {
    (0..count).map(|number| format!("{number}={number},")).collect()
}

fn committed_offset(broker: &Process, group: &str) -> Value {
    broker.json(&format!("group describe {group}"))["partitions"][0]["committed"].clone()
}

/// The newest records of `busy` are only in the write buffer. Those of `durable` are in the sync
/// journal too, which alone has them after a power cut.
fn check_fast_writes(archive: &str) {
    let lines = |count: usize, bytes: usize| -> String {
        let pad = |text: String| format!("{text}{}\n", "v".repeat(bytes - text.len()));
        (0..count).map(|number| pad(number.to_string())).collect()
    };
    for is_power_cut in [false, true] {
        let directory = unpack(archive);
        if is_power_cut {
            let path = directory.path().join("durable-0/00000000000000000000.log");
            let mut bytes = std::fs::read(&path).unwrap();
            let newest = bytes.windows(4).position(|it| it == b"590v").unwrap();
            bytes[newest..].fill(0);
            std::fs::write(path, bytes).unwrap();
        }
        for _ in 0..2 {
            let broker = Process::start(directory.path(), &[]);
            assert!(broker.run("topic consume busy -e") == lines(150, 50_000));
            assert_eq!(broker.run("topic consume durable -e"), lines(600, 20));
            broker.run("cluster health");
            broker.kill();
        }
    }
}

fn check_topics(broker: &Process) {
    let topics = broker.json("topic list");
    let names: Vec<&Value> = topics.as_array().unwrap().iter().map(|it| &it["name"]).collect();
    assert_eq!(json!(names), json!(["orders", "payments", "prices", "trimmed"]));
    let records = CODECS.iter().flat_map(|codec| (0..20).map(move |number| (codec, number)));
    let expected: String = records
        .enumerate()
        .map(|(offset, (codec, number))| format!("{offset},{number},{codec} {number},by=shop\n"))
        .collect();
    for partition in 0..2 {
        let line = format!("topic consume orders -e -p {partition} -f %o,%k,%s,%h\\n");
        assert_eq!(broker.run(&line), expected);
    }
    assert_eq!(broker.run("topic consume trimmed -e -f %o,%s\\n"), "7,7\n8,8\n9,9\n");
    let prices = broker.run("topic consume prices -e -f %o,%k,%s\\n");
    assert_eq!(prices, "2,tea,3\n3,cake,4\n4,milk,5\n");
    assert!(broker.run("topic describe prices").contains("cleanup.policy = compact"));
}

fn check_groups(broker: &Process) {
    for (offset, group) in (1..).zip(GROUPS) {
        let described = broker.json(&format!("group describe {group}"));
        assert_eq!(described["partitions"][0]["committed"], offset, "{described}");
    }
}

/// The transaction that was open has timed out, and is aborted by its coordinator.
fn check_transactions(broker: &Process) {
    let read = || broker.run("topic consume payments -e --committed");
    until("the open transaction has ended", || read() != "committed\n");
    assert_eq!(read(), "committed\nbehind\n");
}
