//! A transaction whose records have reached the mirror, and whose commit marker has not.

use milena_client::producer::NewRecord;
use milena_harness::client::{connect, transactional_producer};
use milena_harness::command::{CommandLine, milena_line, stdout_of};
use milena_harness::files::files_ending;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::{Cluster, Node};
use milena_harness::settings::STABLE_LEADERS;
use tokio::runtime::Builder;

use super::fixture::{committed, quarantined, start, write};
use super::link::{Link, from};
use super::tiered::{start_tiered, start_with_store, until_offloaded};
use crate::mock_s3::MockS3;

/// Returns the cluster that has failed over before the marker at offset 2.
fn lose_marker(old: &Cluster) -> Cluster {
    let (new, runtime) =
        (start(1, &[]), Builder::new_current_thread().enable_all().build().unwrap());
    old.create("t", 1, old.nodes.len() as i16, &[]);
    let producer = runtime.block_on(async {
        let producer = transactional_producer(&connect(old.address()).await, "p").await;
        producer.begin_transaction().unwrap();
        producer.send(NewRecord::new("t").value("torn")).await.unwrap().wait().await.unwrap();
        producer
    });
    let link = Link::create(&new, from(old));
    link.until_copied("t", write(old, "t", "a=shared") + 1);
    link.fail_over("t");
    runtime.block_on(producer.commit_transaction()).unwrap();
    until("the marker", || committed(old, "t").contains("torn"));
    new
}

fn assert_exported(node: &Node) {
    let directory = node.directory().join("t-0");
    let lines = stdout_of(milena_line("mirror export --from-offset 2").arg(directory));
    let is_committed = lines.contains("torn") && !lines.contains("pending");
    assert!(is_committed && !lines.contains("shared"), "node {} exports {lines:?}", node.id);
}

#[test]
fn every_replica_exports_it_even_one_that_has_missed_the_cut() {
    let mut old = start(3, &[STABLE_LEADERS]);
    let new = lose_marker(&old);
    // The response that brings this record tells the followers that the marker is committed.
    write(&old, "t", "b=lost");
    let away = old.leader("t").id % 3 + 1;
    old.node(away).stop();
    Link::reverse(&old, &new);
    old.node(away).start();
    old.until_in_sync("t", 3);
    for node in old.up() {
        until("the quarantine", || !quarantined(node).is_empty());
        assert_exported(node);
    }
}

#[test]
fn a_replica_that_misses_the_cut_and_the_next_failover_reports_no_loss() {
    let mut old = start(3, &[STABLE_LEADERS]);
    let new = lose_marker(&old);
    write(&old, "t", "b=lost");
    let away = old.leader("t").id % 3 + 1;
    old.node(away).stop();
    Link::reverse(&old, &new).fail_over("t");
    old.node(away).start();
    old.until_in_sync("t", 3);
    assert_exported(old.node(away));
    assert!(!old.node(away).directory().join("t-0/lost-records").exists());
}

#[test]
fn it_is_exported_after_it_has_left_the_disk() {
    let (old, _bucket) = start_tiered(1);
    let new = lose_marker(&old);
    until_offloaded(&old, 3);
    Link::reverse(&old, &new);
    assert_exported(&old.nodes[0]);
}

/// Reverses the link after the commit marker was uploaded. The other cluster has aborted.
fn assert_aborted_after_reversal(replicas: usize, is_on_disk: bool) {
    let (old, _bucket) = start_tiered(replicas);
    let retain = |bytes| old.run(&format!("cluster config set log.local.retention.bytes={bytes}"));
    retain(if is_on_disk { -2 } else { 0 });
    let new = lose_marker(&old);
    old.run("tier flush");
    if !is_on_disk {
        until_offloaded(&old, 3);
    }
    retain(-2);
    old.run("topic alter t --set remote.log.copy.disable=true");
    let end = write(&new, "t", "b=1") + 1;
    Link::reverse(&old, &new).until_copied("t", end);
    assert_eq!(committed(&old, "t"), committed(&new, "t"), "with the new marker on the disk");
    old.run("topic alter t --set remote.log.copy.disable=false");
    retain(0);
    until_offloaded(&old, end);
    assert_eq!(committed(&old, "t"), committed(&new, "t"), "with the new marker in the bucket");
    assert!(!committed(&old, "t").contains("torn"));
}

#[test]
fn a_reversal_aborts_it_if_only_the_bucket_has_it() {
    assert_aborted_after_reversal(1, false);
}

#[test]
fn a_reversal_aborts_it_in_the_bucket_while_the_disks_have_it_too() {
    assert_aborted_after_reversal(3, true);
}

/// Stops the node with the new marker on its disk alone, and damages its producer state. Returns
/// the log end offset.
fn lose_producer_state_after_reversal(old: &mut Cluster) -> (Cluster, i64) {
    let new = lose_marker(old);
    until_offloaded(old, 3);
    old.run("cluster config set log.local.retention.bytes=-2");
    old.run("topic alter t --set remote.log.copy.disable=true");
    let end = write(&new, "t", "b=1") + 1;
    Link::reverse(old, &new).until_copied("t", end);
    old.node(1).stop();
    let directory = old.node(1).directory().join("t-0");
    for extension in [".snapshot", ".producers", ".txnindex"] {
        for file in files_ending(&directory, extension) {
            std::fs::write(file, "damaged").unwrap();
        }
    }
    (new, end)
}

#[test]
fn a_reversal_aborts_it_although_the_disk_has_lost_its_producer_state() {
    let (mut old, _bucket) = start_tiered(1);
    let (_new, end) = lose_producer_state_after_reversal(&mut old);
    old.node(1).start();
    assert_eq!(committed(&old, "t"), "a=shared b=1 ", "with the new marker on the disk");
    old.run("topic alter t --set remote.log.copy.disable=false");
    old.run("cluster config set log.local.retention.bytes=0");
    until_offloaded(&old, end);
    assert_eq!(committed(&old, "t"), "a=shared b=1 ", "with the new marker in the bucket");
}

#[test]
fn an_upload_waits_for_archived_objects_that_have_the_only_producer_state() {
    let store = MockS3::start();
    let mut old = start_with_store(1, &store.settings.each_ref().map(String::as_str));
    let (_new, end) = lose_producer_state_after_reversal(&mut old);
    store.bucket().is_archived = true;
    old.node(1).start();
    old.run("topic alter t --set remote.log.copy.disable=false");
    old.run("cluster config set log.local.retention.bytes=0");
    let flush = milena_line("tier flush --timeout 3 -b").arg(old.address()).output().unwrap();
    store.bucket().is_archived = false;
    until_offloaded(&old, end);
    assert_eq!(committed(&old, "t"), "a=shared b=1 ");
    assert!(!flush.status.success(), "the flush did not wait for the objects");
}
