//! The settings and finished records of share groups, and the targets of scheduled topics.

use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions};
use milena_harness::TIMEOUT;
use milena_harness::client::{block_on, connect};
use milena_harness::command::{CommandLine, assert_contains};
use milena_harness::process::broker::{list, now_ms, until};
use milena_harness::process::cluster::Cluster;
use milena_harness::rest_client::call;
use milena_harness::settings::{AUTHORIZER, HTTP};
use serde_json::{Value, json};

use super::fixture::{leader, start};
use super::link::{Link, NAME};
use super::tiered::start_tiered;
use crate::queue_work::{
    SCHEDULED, accept, add_partition_without_workers, assert_has_settings, begin_work,
    continue_work, finish_added_partition, finish_work, pass_through, send,
};

const EARLIEST: i64 = -2;
const OPEN_ACLS: [&str; 2] = [AUTHORIZER, "allow.everyone.if.no.acl.found=true"];

fn working(settings: &[&str]) -> Cluster {
    let source = start(1, settings);
    source.run(&format!("topic create t {SCHEDULED}"));
    begin_work(&source);
    source
}

fn with_target(settings: &[&str]) -> Cluster {
    let source = start(1, settings);
    source.run("topic create due --partitions 1");
    source.run(&format!("topic create t {SCHEDULED} --config milena.schedule.target=due"));
    source
}

fn follow(destination: &Cluster, verb: &str, source: &Cluster, options: &str) {
    destination.run(&format!("mirror {verb} {NAME} --from {} {options}", source.address()));
    destination.run(&format!("mirror status {NAME} --wait"));
    until_current(destination);
}

fn until_current(destination: &Cluster) {
    let (link, now) = (Link::at(destination.address()), now_ms());
    link.until_coordinator("current offsets", |it| it.offsets_current_at > Some(now));
}

fn fail_over(destination: &Cluster) {
    destination.run(&format!("mirror failover {NAME} --yes"));
}

fn promote(destination: &Cluster) {
    destination.run(&format!("mirror promote {NAME}"));
}

fn assert_reports(destination: &Cluster, texts: &[&str]) {
    destination.assert_prints(&format!("mirror status {NAME}"), texts);
}

#[test]
fn after_a_failover_no_record_is_repeated_early_or_out_of_order() {
    let (mut old, new) = (working(&[]), start(3, &[]));
    follow(&new, "create", &old, "");
    continue_work(&old, "t");
    until_current(&new);
    old.node(1).kill();
    fail_over(&new);
    assert_has_settings(&new);
    finish_work(&new, "t");
}

#[test]
fn an_undo_after_a_failover_returns_the_jobs_that_the_source_has_dropped() {
    let (mut old, (new, _bucket)) = (working(&[]), start_tiered(3));
    follow(&new, "create", &old, "--prefix east.");
    old.run("topic trim t --all --yes");
    continue_work(&old, "t");
    until_current(&new);
    // The link moves the group once more, past a job that was not dropped.
    continue_work(&old, "t");
    until_current(&new);
    until("the trim", || list(&mut leader(&new, "east.t"), "east.t", EARLIEST, 11).offset.0 == 4);
    let restore = |copy: &str| {
        let restored = new.json(&format!("topic restore east.t --as {copy}"));
        assert_eq!(restored["groups"][0]["offsets"], json!({ "0": 0 }), "{copy} the failover");
    };
    restore("before");
    old.node(1).kill();
    fail_over(&new);
    restore("after");
    finish_work(&new, "before");
    finish_work(&new, "after");
}

#[test]
fn a_promoted_group_starts_at_the_beginning_of_an_added_partition() {
    let (old, new) = (start(1, &[]), start(1, &[]));
    old.run("topic create t --partitions 1");
    add_partition_without_workers(&old);
    follow(&new, "create", &old, "");
    promote(&new);
    finish_added_partition(&new);
}

#[test]
fn finished_records_and_settings_move_with_a_prefix_and_back() {
    let (old, new) = (working(&[]), start(1, &[]));
    follow(&new, "create", &old, "--prefix east.");
    promote(&new);
    continue_work(&new, "east.t");
    new.run("group config workers --unset share.delivery.count.limit");
    follow(&old, "reverse", &new, "");
    promote(&old);
    assert_eq!(old.run("export --only groups"), new.run("export --only groups"));
    finish_work(&old, "t");
}

#[test]
fn a_record_at_a_finished_offset_of_a_cut_tail_is_delivered() {
    let (old, new) = (working(&[]), start(1, &[]));
    follow(&new, "create", &old, "");
    fail_over(&new);
    continue_work(&old, "t");
    send(&new, "t", "other");
    follow(&old, "reverse", &new, "");
    promote(&old);
    accept(&old, "t", &["other"]);
    finish_work(&old, "t");
}

#[test]
fn the_work_of_http_workers_is_copied() {
    let (old, new) = (working(&[HTTP]), start(1, &[]));
    send(&old, "t", "three");
    let post = |verb: &str, body: Value| {
        let node = old.up().next().unwrap();
        let clusters: Value = call(node, "GET", "/v3/clusters", "").body.parse().unwrap();
        let id = clusters["data"][0]["cluster_id"].as_str().unwrap();
        let path = format!("/v3/clusters/{id}/share-groups/workers/records:{verb}");
        call(node, "POST", &path, &body.to_string()).body.parse::<Value>().unwrap()["data"][0]
            .clone()
    };
    until("an accepted record", || {
        let record = post("receive", json!({ "topic_name": "t" }));
        post("acknowledge", json!({ "receipts": [record["receipt"]] }))["error_code"] == 200
    });
    follow(&new, "create", &old, "");
    fail_over(&new);
    finish_work(&new, "t");
}

#[test]
fn a_reset_to_the_same_start_offset_is_followed() {
    let (old, new) = (working(&[]), start(1, &[]));
    follow(&new, "create", &old, "");
    old.run("group seek workers --share --topic t --to 0");
    accept(&old, "t", &["one"]);
    promote(&new);
    accept(&new, "t", &["two"]);
}

#[test]
fn ranges_that_a_listing_omits_are_copied() {
    let (old, new) = (working(&[]), start(1, &[]));
    let pairs = Vec::from_iter((0..400).map(|key| format!("a:later\n{key}:done")));
    send(&old, "t --key-delimiter :", &pairs.join("\n"));
    accept(&old, "t", &["done"; 400]);
    follow(&new, "create", &old, "");
    promote(&new);
    finish_work(&new, "t");
}

#[test]
fn describe_on_the_group_keeps_its_order_and_the_missing_permission_is_named() {
    let (old, new) = (working(&OPEN_ACLS), start(1, &[]));
    old.run("acl add ANONYMOUS describe --group workers");
    follow(&new, "create", &old, "");
    assert_reports(&new, &["workers", "DESCRIBE_CONFIGS on the group"]);
    fail_over(&new);
    finish_work(&new, "t");
}

#[test]
fn a_group_that_reads_a_local_topic_keeps_its_settings() {
    let (old, new) = (working(&[]), start(1, &[]));
    new.run("topic create own --partitions 1");
    new.run("group seek workers --share --topic own --to 0");
    follow(&new, "create", &old, "");
    assert_reports(&new, &["milena.share.ordering is not copied", "not mirrors of this link"]);
    assert!(!new.run("export --only groups").contains("workers"));
}

#[test]
fn the_settings_of_a_group_without_topics_are_reported() {
    let (old, new) = (working(&[]), start(1, &[]));
    old.run("group config later --set milena.share.ordering=key");
    follow(&new, "create", &old, "");
    new.until_prints(&format!("mirror status {NAME}"), "lists no topic for it");
}

#[test]
fn a_dead_letter_topic_that_the_prefix_makes_unusable_is_reported() {
    let (old, new) = (working(&[]), start(1, &[]));
    old.run("topic create dlq.t --config errors.deadletterqueue.group.enable=true");
    old.run("group config workers --set errors.deadletterqueue.topic.name=dlq.t");
    follow(&new, "create", &old, "--prefix east.");
    new.until_prints(&format!("mirror status {NAME}"), "east.dlq.t does not start with dlq.");
}

#[test]
fn a_target_gets_each_record_once_whichever_groups_the_link_selects_or_may_describe() {
    let (old, new) = (with_target(&OPEN_ACLS), start(1, &[]));
    send(&old, "t --delay 12h", "scheduled");
    pass_through(&old, "t", "due", "one");
    old.run("acl add alice describe --group __milena_schedule");
    follow(&new, "create", &old, "--prefix east. --groups other");
    promote(&new);
    assert_eq!(pass_through(&new, "east.t", "east.due", "two"), "one,two,");
    old.run("acl remove alice describe --group __milena_schedule");
    follow(&old, "reverse", &new, "");
    promote(&old);
    assert_eq!(pass_through(&old, "t", "due", "three"), "one,two,three,");
}

#[test]
fn the_progress_of_a_target_is_not_reported_as_missing_without_describe_on_its_group() {
    let (old, new) = (with_target(&OPEN_ACLS), start(1, &[]));
    pass_through(&old, "t", "due", "one");
    old.run("acl add alice describe --group __milena_schedule");
    let created = new.run(&format!("mirror create {NAME} --from {}", old.address()));
    assert!(!created.contains("__milena_schedule"), "{created}");
    new.until_prints("group list", "__milena_schedule");
    until_current(&new);
    let status = new.run(&format!("mirror status {NAME}"));
    assert!(!status.contains("__milena_schedule"), "{status}");
}

#[test]
fn a_topic_of_the_destination_does_not_become_a_target() {
    let (old, new) = (with_target(&[]), start(1, &[]));
    new.run("topic create due --partitions 1");
    follow(&new, "create", &old, "--topics t");
    assert_reports(&new, &["without milena.schedule.target=due"]);
    assert!(!new.run("export --only topics").contains("target"));
}

#[test]
fn a_record_that_awaits_its_dead_letter_gets_it_after_a_failover() {
    let (old, new) = (working(&[]), start(1, &[]));
    old.run("group config workers --set errors.deadletterqueue.topic.name=dlq.t");
    send(&old, "t", "rejected");
    block_on(async {
        let client = connect(old.address()).await;
        let mut consumer = ShareConsumer::join(&client, ["t"], ShareOptions::new("workers"));
        let records = consumer.poll(TIMEOUT).await.unwrap();
        records.iter().for_each(|it| consumer.acknowledge(it, Acknowledgement::Reject));
        consumer.close().await.unwrap();
    });
    follow(&new, "create", &old, "");
    fail_over(&new);
    new.run("topic create dlq.t --config errors.deadletterqueue.group.enable=true");
    let letters = || new.run("topic consume dlq.t --offset beginning --exit --format %h");
    until("the dead letter", || !letters().is_empty());
    assert_contains(&letters(), &["offset=4"]);
    continue_work(&new, "t");
}
