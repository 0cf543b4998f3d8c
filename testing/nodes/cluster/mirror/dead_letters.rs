//! A dead letter that was sent back is not pending again after a switch.

use milena_client::dead_letters::NOTES_TOPIC;
use milena_client::producer::NewRecord;
use milena_harness::client::{connect, transactional_producer};
use milena_harness::command::{CommandLine, stdout};
use milena_harness::process::broker::until;
use milena_harness::process::cluster::Cluster;
use milena_harness::rest_client::{call, cluster_path};
use milena_harness::settings::{AUTHORIZER, HTTP, STABLE_LEADERS};

use super::fixture::start;
use super::link::NAME;
use crate::queue_work::send;

const OPEN: &str = "allow.everyone.if.no.acl.found=true";
const LIST: &str = "topic dead-letters dlq.t";
const JOBS: &str = "topic consume t --offset beginning --exit --format %s,";

/// Starts a cluster with the dead letters `one` and `two`, of which the first was sent back.
fn source(settings: &[&str]) -> Cluster {
    let source = start(1, settings);
    source.run("topic create t --partitions 1");
    source
        .run("topic create dlq.t --partitions 1 --config errors.deadletterqueue.group.enable=true");
    send(&source, "dlq.t -H __dlq.errors.topic=t", "one\ntwo");
    send_back(&source, "one");
    source
}

#[track_caller]
fn send_back(cluster: &Cluster, value: &str) {
    assert_eq!(
        cluster.run(&format!("{LIST} --send-back --search {value}")),
        "1 record sent back\n"
    );
}

fn follow(destination: &Cluster, verb: &str, source: &Cluster) {
    destination.run(&format!("mirror {verb} {NAME} --from {}", source.address()));
    destination.run(&format!("mirror status {NAME} --wait"));
}

/// Sends the pending letters back, and returns all jobs.
fn finish(cluster: &Cluster) -> String {
    cluster.run(&format!("{LIST} --send-back"));
    cluster.run(JOBS)
}

#[test]
fn a_promotion_waits_for_the_last_send_back() {
    let (old, new) = (source(&[]), start(1, &[]));
    follow(&new, "create", &old);
    send_back(&old, "two");
    new.run(&format!("mirror promote {NAME}"));
    assert_eq!(finish(&new), "one,two,");
}

#[test]
fn a_letter_whose_record_is_cut_after_a_failover_is_pending_again() {
    let (old, new) = (source(&[]), start(1, &[]));
    follow(&new, "create", &old);
    new.until_outcome(LIST, |it| {
        let listed = String::from_utf8_lossy(&it.stdout);
        listed.contains("two") && !listed.contains("one")
    });
    new.run(&format!("mirror failover {NAME} --yes"));
    send_back(&old, "two");
    follow(&old, "reverse", &new);
    old.run(&format!("mirror promote {NAME}"));
    assert_eq!(finish(&old), "one,two,");
}

async fn assert_marked_although_records_are_ahead(new: Cluster, fail_over: impl Fn(&Cluster)) {
    let old = source(&[]);
    old.run("topic create other");
    follow(&new, "create", &old);
    // An open transaction holds back the notes, but not the records of other topics.
    let open = transactional_producer(&connect(old.address()).await, "open").await;
    open.begin_transaction().unwrap();
    open.send(NewRecord::new("other").value("x")).await.unwrap().wait().await.unwrap();
    send_back(&old, "two");
    until("the commit", || old.run(&format!("{JOBS} --committed")).contains("two"));
    // It follows the commit marker.
    send(&old, "t", "last");
    new.until_prints(JOBS, "last");
    fail_over(&new);
    assert_eq!(finish(&new), "one,two,last,");
}

#[tokio::test]
async fn a_failover_marks_the_letters_whose_records_are_ahead_of_the_notes() {
    let fail_over = |new: &Cluster| _ = new.run(&format!("mirror failover {NAME} --yes"));
    assert_marked_although_records_are_ahead(start(1, &[]), fail_over).await;
}

#[tokio::test]
async fn a_failover_over_http_marks_them_on_another_broker() {
    let fail_over = |new: &Cluster| {
        new.until_known(NOTES_TOPIC);
        let leader = new.leader(NOTES_TOPIC).id;
        let node = new.up().find(|node| node.id != leader).unwrap();
        let path = format!("{}/links/{NAME}/mirrors:failover", cluster_path(node));
        until("a failover without warnings", || {
            let report = call(node, "POST", &path, "{}").json();
            report["warnings"].as_array().is_some_and(Vec::is_empty)
        });
    };
    let new = start(2, &[HTTP, STABLE_LEADERS]);
    assert_marked_although_records_are_ahead(new, fail_over).await;
}

#[test]
fn a_link_that_may_not_read_the_notes_reports_it_and_can_be_promoted() {
    // The differing default is a further warning about the same topic.
    let old = source(&[AUTHORIZER, OPEN, "log.roll.ms=99000"]);
    let new = start(1, &[]);
    old.run("acl add alice read --topic __milena_dead_letters");
    follow(&new, "create", &old);
    let warning = "READ on the topic __milena_dead_letters; it is copied without segment.ms";
    new.until_prints(&format!("mirror status {NAME}"), warning);
    new.run(&format!("mirror promote {NAME}"));
}

#[test]
fn a_failover_that_may_not_search_for_sent_letters_warns() {
    let (old, new) = (source(&[]), start(1, &[AUTHORIZER, OPEN]));
    follow(&new, "create", &old);
    new.run("acl add alice read --topic __milena_dead_letters");
    new.run("acl add ANONYMOUS describe --topic dlq.t");
    new.until_prints("acl list", "dlq.t");
    let warning = ["Dead letters in dlq.t", "needs READ on that topic"];
    // A broker that stalls makes the command fail, or warn of that instead.
    new.until_outcome(&format!("mirror failover {NAME} --yes"), |output| {
        output.status.success() && warning.iter().all(|part| stdout(output).contains(part))
    });
}
