//! The ZooKeeper tree and its fencing tokens, after a restore from a bucket or from copied files.

use std::fs;
use std::path::PathBuf;

use milena_harness::command::CommandLine;
use milena_harness::process::broker::{now_ms, until};
use milena_harness::process::{Process, cluster};
use milena_harness::zookeeper_client::{LISTENER, ZooKeeperConnection};
use milena_zookeeper::wire::{Acl, CreateMode, ErrorCode, Request, Response};
use serde_json::Value;

use crate::durability::bucket_restore::{Site, copy, problems};

const LOG: &str = "__milena_zookeeper";
/// Only a flush saves a change.
const RARE_SAVES: &str = "milena.tier.upload.interval.ms=600000";

/// Takes a lock and releases it.
fn next_token(node: &Process) -> i64 {
    let mut client = ZooKeeperConnection::open(node);
    client.create("/lock-", b"", CreateMode::EphemeralSequential).unwrap().czxid
}

fn create(node: &Process, path: &str) {
    ZooKeeperConnection::open(node).create(path, b"", CreateMode::Persistent).unwrap();
}

fn exists(node: &Process, path: &str) -> bool {
    ZooKeeperConnection::open(node).exists(path, false).is_ok()
}

/// The only tree in the bucket.
fn tree_object(site: &Site) -> PathBuf {
    let entries = fs::read_dir(site.path("bucket/cluster/zookeeper")).unwrap().map(Result::unwrap);
    let mut objects = entries.filter(|it| !it.file_name().to_string_lossy().starts_with('.'));
    let object = objects.next().unwrap().path();
    assert!(objects.next().is_none(), "the tree of an earlier owner is left");
    object
}

/// The time from `tier status`, `tier verify` and `restore`; 0 for none.
fn restorable_as_of(site: &Site, node: &Process) -> [i64; 3] {
    let url = &site.url;
    ["tier status".to_owned(), format!("tier verify {url}"), format!("restore {url} --dry-run")]
        .map(|line| node.report(&line)["restorable_as_of_ms"].as_i64().unwrap_or(0))
}

#[test]
fn a_flushed_tree_returns_with_its_acls_and_without_its_sessions() {
    let site = Site::new();
    let old = site.start("old", &[LISTENER, RARE_SAVES]);
    let mut client = ZooKeeperConnection::open(&old);
    old.run("tier flush");
    let data = vec![7; 900_000];
    for path in ["/a", "/a/b", "/a/b/c"] {
        client.create(path, &data, CreateMode::Persistent).unwrap();
    }
    let acl = vec![Acl { permissions: Acl::READ, ..Acl::OPEN }];
    client.call(&Request::SetAcl { path: "/a/b/c", acl, version: -1 }).unwrap();
    let stat = client.exists("/a/b/c", false).unwrap();
    client.create("/a/lock", b"", CreateMode::Ephemeral).unwrap();
    old.run("tier flush");
    old.kill();
    let report = site.restore("new");
    assert_eq!((&report["znodes"], report["missing"].to_string()), (&7.into(), "[]".to_owned()));

    let new = site.start("new", &[LISTENER]);
    assert!(client.resume(&new).session.is_expired());
    let mut client = ZooKeeperConnection::open(&new);
    let read = client.call(&Request::GetData { path: "/a/b/c", watch: false });
    assert!(read == Ok(Response::Data(Some(&data[..]), stat)));
    assert_eq!(client.set("/a/b/c", b"", -1), Err(ErrorCode::NoAuth));
    assert_eq!(client.exists("/a/lock", false), Err(ErrorCode::NoNode));
    let _second = site.join("new-2", &new);
    until("both nodes have a replica", || {
        cluster::topic(&mut new.connect(), LOG).partitions[0].isr_nodes.len() == 2
    });
}

#[test]
fn a_stopping_node_saves_the_tree_and_one_without_a_listener_passes_it_on() {
    let site = Site::new();
    let old = site.start("old", &[LISTENER, RARE_SAVES]);
    create(&old, "/first");
    old.run("tier flush");
    create(&old, "/last");
    old.stop();
    site.restore("never-started");
    site.restore("second");
    let second = site.start("second", &[]);
    second.run("tier flush");
    second.kill();
    site.restore("third");
    assert!(exists(&site.start("third", &[LISTENER]), "/last"));
    assert!(tree_object(&site).is_file());
}

#[test]
fn tokens_grow_although_the_bucket_is_older_than_the_last_leader() {
    let site = Site::new();
    let old = site.start("old", &[LISTENER]);
    create(&old, "/saved");
    old.run("tier flush");
    old.stop();
    copy(&site, "bucket", "earlier");
    let mut token = next_token(&site.start("old", &[LISTENER]));
    for name in ["new", "newer"] {
        fs::remove_dir_all(site.path("bucket")).unwrap();
        copy(&site, "earlier", "bucket");
        site.restore(name);
        let next = next_token(&site.start(name, &[LISTENER]));
        assert!(next > token, "{next} after {token}");
        token = next;
    }
}

#[test]
fn tokens_grow_after_the_data_directory_is_restored_from_a_copy() {
    let site = Site::new();
    fs::create_dir(site.path("node")).unwrap();
    let start = || Process::start(&site.path("node"), &[LISTENER]);
    let node = start();
    create(&node, "/saved");
    node.stop();
    copy(&site, "node", "copy");
    let token = next_token(&start());
    fs::remove_dir_all(site.path("node")).unwrap();
    copy(&site, "copy", "node");
    let node = start();
    let next = next_token(&node);
    assert!(next > token, "{next} after {token}");
    assert!(exists(&node, "/saved"));
}

#[test]
fn a_lost_tree_fails_verify_is_listed_by_restore_and_is_saved_again() {
    let site = Site::new();
    let node = site.start("node", &[LISTENER]);
    create(&node, "/saved");
    node.run("tier flush");
    for is_deleted in [false, true] {
        node.pause();
        let object = tree_object(&site);
        if is_deleted { fs::remove_file(object) } else { fs::write(object, "damaged") }.unwrap();
        let (verified, saved) = (site.verify(), site.saved());
        assert!(!verified.status.success());
        for report in [String::from_utf8(verified.stderr).unwrap(), saved["missing"].to_string()] {
            assert!(report.contains("the ZooKeeper tree"), "{report}");
        }
        assert_eq!(saved["restorable_as_of_ms"], Value::Null);
        node.resume();
        until("it is saved again", || site.verify().status.success());
    }
}

#[test]
fn the_restorable_time_follows_an_idle_tree_and_stops_before_an_unsaved_change() {
    let site = Site::new();
    let node = site.start("node", &[LISTENER]);
    create(&node, "/saved");
    let idle_at = now_ms();
    until("a later time", || restorable_as_of(&site, &node).iter().all(|at| *at > idle_at));
    // The node can write everything but the tree.
    node.pause();
    let object = tree_object(&site);
    fs::rename(&object, site.path("aside")).unwrap();
    fs::create_dir_all(object.join("obstacle")).unwrap();
    node.resume();
    create(&node, "/unsaved");
    let written_at = now_ms();
    until("a report", || problems(&node).contains("cannot save the ZooKeeper tree"));
    assert!(!node.succeeds("tier flush --timeout 1"));
    assert!(restorable_as_of(&site, &node).iter().all(|at| *at <= written_at));
    fs::remove_dir_all(object).unwrap();
    until("a later time", || restorable_as_of(&site, &node).iter().all(|at| *at > written_at));
}

#[test]
fn the_next_leader_saves_the_tree_although_it_has_no_listener() {
    let site = Site::new();
    let first = site.start("first", &[LISTENER]);
    let second = site.join("second", &first);
    create(&first, "/saved");
    let partition = || cluster::topic(&mut first.connect(), LOG).partitions.remove(0);
    for _ in 0..2 {
        until("both replicas are in sync", || partition().isr_nodes.len() == 2);
        let before = partition();
        let other = before.replica_nodes.iter().find(|id| **id != before.leader_id).unwrap();
        first.run(&format!("cluster leaders move {LOG} --partition 0 --to {other}"));
        until("the other broker leads", || partition().leader_id == *other);
        create(&first, &format!("/led-by-{other}"));
        second.run("tier flush");
    }
    assert_eq!(site.saved()["znodes"], 7);
}
