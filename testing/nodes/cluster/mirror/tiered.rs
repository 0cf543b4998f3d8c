//! Mirrors and former sources whose records are in a bucket.

use std::process::Command;
use std::sync::Barrier;

use milena_harness::command::{CommandLine, milena_line, stdout_of};
use milena_harness::files::files_ending;
use milena_harness::process::broker::{batch, list, produce, until};
use milena_harness::process::cluster::Cluster;
use milena_protocol::error_code::ErrorCode;
use tempfile::{NamedTempFile, TempDir};

use super::fixture::{has, leader, log, quarantined, start, stored, texts, until_equal, write};
use super::link::{Link, from};
use crate::mock_s3::MockS3;

const EARLIEST_LOCAL: i64 = -4;

fn url(bucket: &TempDir) -> String {
    format!("file://{}", bucket.path().display())
}

/// Starts a cluster whose topics leave the disk as soon as they are uploaded.
pub fn start_tiered(nodes: usize) -> (Cluster, TempDir) {
    let bucket = tempfile::tempdir().unwrap();
    (start_with_store(nodes, &[&format!("milena.tier.url={}", url(&bucket))]), bucket)
}

pub fn start_with_store(nodes: usize, store: &[&str]) -> Cluster {
    let settings = [
        "milena.tier.new.topics=true",
        "milena.tier.upload.interval.ms=200",
        "remote.log.manager.task.interval.ms=100",
        "log.local.retention.bytes=0",
    ];
    start(nodes, &[store, &settings].concat())
}

pub fn until_offloaded(cluster: &Cluster, end: i64) {
    until("empty disks", || {
        list(&mut leader(cluster, "t"), "t", EARLIEST_LOCAL, 11).offset.0 == end
            && cluster.up().all(|node| stored(node).is_empty())
    });
}

fn reverse_with_an_uploaded_tail(replicas: usize, policy: &str) {
    let ((mut old, bucket), new) = (start_tiered(replicas), start(1, &[]));
    old.create("t", 1, replicas as i16, &[("cleanup.policy", policy)]);
    until_offloaded(&old, write(&old, "t", "a=1") + 1);
    let link = Link::create(&new, from(&old));
    link.until_copied("t", 1);
    link.fail_over("t");
    write(&old, "t", "a=lost");
    until_offloaded(&old, write(&old, "t", "z=lost") + 1);
    write(&new, "t", "b=1");

    let reversed = Link::reverse(&old, &new);
    reversed.until_copied("t", 2);
    assert_eq!(texts(&log(&old, "t")), ["a=1", "b=1"]);
    let kept = Vec::from_iter(old.up().flat_map(quarantined));
    assert!(has(&kept, "a=lost") && has(&kept, "z=lost"), "{:?}", texts(&kept));
    let end = write(&new, "t", "c=1") + 1;
    reversed.until_copied("t", end);
    until_offloaded(&old, end);
    let id = old.leader("t").id;
    old.node(id).restart();
    until_equal(&new, &old, "t");
    stdout_of(&mut milena_line(&format!("tier verify {}", url(&bucket))));
}

#[test]
fn a_reversal_cuts_and_keeps_a_tail_that_three_replicas_have_only_in_the_bucket() {
    reverse_with_an_uploaded_tail(3, "delete");
}

#[test]
fn followers_continue_after_a_reversal_has_cut_an_object_in_two() {
    let ((old, _bucket), new) = (start_tiered(3), start(1, &[]));
    old.create("t", 1, 3, &[("remote.storage.enable", "false"), ("min.insync.replicas", "2")]);
    write(&old, "t", "a=1");
    let link = Link::create(&new, from(&old));
    link.until_copied("t", 1);
    link.fail_over("t");
    let end = write(&old, "t", "a=lost") + 1;
    old.run("topic alter t --set remote.storage.enable=true");
    until_offloaded(&old, end);
    write(&new, "t", "b=1");

    Link::reverse(&old, &new).until_copied("t", 2);
    assert_eq!(texts(&log(&old, "t")), ["a=1", "b=1"]);
}

#[test]
fn a_reversal_beside_a_slow_store_reports_no_second_writer() {
    let (store, new, output) = (MockS3::start(), start(1, &[]), NamedTempFile::new().unwrap());
    let mut old = start_with_store(1, &store.settings.each_ref().map(String::as_str));
    let mut command = Command::new(milena_harness::milena());
    command.stderr(output.reopen().unwrap());
    old.node(1).stop();
    old.node(1).launch(command);
    old.create("t", 1, 1, &[]);
    write(&old, "t", "a=1");
    let link = Link::create(&new, from(&old));
    link.until_copied("t", 1);
    link.fail_over("t");
    until_offloaded(&old, write(&old, "t", "a=lost") + 1);
    write(&new, "t", "b=1");

    let first = old.nodes[0].directory().join("t-0/00000000000000000000.log");
    let stalled = Barrier::new(2);
    let reversed = std::thread::scope(|threads| {
        threads.spawn(|| {
            let _stall = store.bucket();
            stalled.wait();
            until("the log starts again", || first.exists());
        });
        stalled.wait();
        Link::reverse(&old, &new)
    });
    reversed.until_copied("t", 2);
    let errors = std::fs::read_to_string(output.path()).unwrap();
    assert!(!errors.contains("second writer"), "{errors}");
}

#[test]
fn a_reversal_copies_a_compacted_topic_in_the_bucket_again() {
    reverse_with_an_uploaded_tail(1, "compact");
}

#[test]
fn a_mirror_uploads_its_records_and_is_restored_with_a_paused_link() {
    let (source, (mut destination, bucket)) = (start(1, &[]), start_tiered(1));
    source.create("t", 1, 1, &[]);
    write(&source, "t", "a=1");
    let link = Link::create(&destination, from(&source));
    link.until_copied("t", 1);
    until_offloaded(&destination, 1);
    destination.run("tier flush");
    destination.kill_all();
    write(&source, "t", "b=1");

    let directory = destination.nodes[0].directory();
    for entry in files_ending(directory, "") {
        std::fs::remove_dir_all(&entry).or_else(|_| std::fs::remove_file(&entry)).unwrap();
    }
    let restore = format!("restore {} --fence-old-cluster --log-dir", url(&bucket));
    stdout_of(milena_line(&restore).arg(directory));
    destination.start_all();
    let link = Link::at(destination.address());
    until("a paused link", || link.reports().iter().any(|it| it.link.is_paused));
    assert_eq!(texts(&log(&destination, "t")), ["a=1"]);
    let written = produce(&mut destination.connect(), "t", batch(&[1]), -1);
    assert_eq!(written.error_code, ErrorCode::POLICY_VIOLATION);
    destination.run("cluster features upgrade milena.version=4");
    link.resume();
    until_equal(&source, &destination, "t");
}

#[test]
fn a_tiered_mirror_continues_after_a_purge() {
    let (source, (mut destination, bucket)) = (start(1, &[]), start_tiered(1));
    source.create("t", 1, 1, &[]);
    write(&source, "t", "a=1");
    let link = Link::create(&destination, from(&source));
    link.until_copied("t", 1);
    until_offloaded(&destination, 1);
    link.pause("t");
    write(&source, "t", "missed=1");
    source.run("topic trim t --all --yes");
    write(&source, "t", "b=1");
    link.resume();
    link.until_copied("t", 3);
    until_offloaded(&destination, 3);
    destination.node(1).restart();
    assert_eq!(texts(&log(&destination, "t")), ["b=1"]);
    stdout_of(&mut milena_line(&format!("tier verify {}", url(&bucket))));
}
