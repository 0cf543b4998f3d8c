//! Topics whose names differ only in case, in a data directory that ignores it.

use std::fs;
use std::path::Path;

use milena_harness::command::CommandLine as _;
use milena_harness::files::files_ending;
use milena_harness::milena;
use milena_harness::process::Process;
use milena_harness::process::broker::{
    Broker, create, create_replicated, create_request, delete_topic, new_topic,
};
use milena_harness::process::small_disk::SmallDisk;
use milena_protocol::error_code::ErrorCode;

const SERVER: &str = include_str!("../../harness/caseless_directory.py");
const REASON: &str = "ignores case";

/// Mounts a disk that ignores case, and moves the files of `content` to it.
fn caseless_disk(content: Option<&Path>) -> Option<SmallDisk> {
    let server = tempfile::NamedTempFile::new().unwrap();
    fs::write(&server, SERVER).unwrap();
    let fill = content.map(|it| format!("mv '{}'/* \"$1\" &&", it.display())).unwrap_or_default();
    SmallDisk::mounted(&format!("{fill} python3 '{}' \"$1\"", server.path().display()))
}

fn start(disk: &SmallDisk) -> Process {
    Process::launch(disk.command(milena()), disk.path(), &[])
}

/// Creates a topic whose only record is its name.
fn create_with_record(node: &Process, topic: &str) {
    assert!(create(&mut node.connect(), topic, 1, &[]).is_none());
    node.run_with_input(&format!("topic produce {topic}"), topic);
}

fn assert_has_record(node: &Process, topic: &str) {
    assert_eq!(node.run(&format!("topic consume {topic} -o beginning -e")).trim(), topic);
}

/// Returns the data directory of a stopped node with both topics, but without the log of `lost`.
fn both_topics_without(lost: &str) -> tempfile::TempDir {
    let Broker { directory, process, .. } = Broker::start(&[]);
    create_with_record(&process, "orders");
    create_with_record(&process, "Orders");
    assert!(process.stop().success());
    fs::remove_dir_all(directory.path().join(format!("{lost}-0"))).unwrap();
    directory
}

#[test]
fn the_second_name_is_rejected_until_the_first_is_deleted() {
    let Some(disk) = caseless_disk(None) else { return };
    let node = start(&disk);
    create_with_record(&node, "orders");
    for name in ["Orders", "__Cluster_metadata", "__Consumer_offsets"] {
        node.assert_fails(&format!("topic create {name}"), &[REASON]);
    }
    let request = create_request(["a", "A"].map(|name| new_topic(name, 1, 1, &[])));
    let response = node.connect().ask(&request, 7);
    assert_eq!(response.topics[1].error_code, ErrorCode::INVALID_TOPIC_EXCEPTION);
    assert!(delete_topic(&mut node.connect(), "orders").is_none());
    create_with_record(&node, "Orders");
    assert_has_record(&node, "Orders");
}

/// The file `.LOCK` passes the probe, so this test runs without FUSE.
#[test]
fn one_broker_that_ignores_case_restricts_the_names_of_its_cluster() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join(".LOCK"), "").unwrap();
    let mut first = Broker::start(&[]);
    let _second = Process::join(&first.process.address, directory.path(), &[]);
    assert!(create_replicated(&mut first.connection, "orders", 1, 2, &[]).is_none());
    first.assert_fails("topic create Orders", &[REASON]);
}

#[test]
fn of_two_existing_topics_the_one_with_the_log_keeps_it() {
    let content = both_topics_without("Orders");
    let Some(disk) = caseless_disk(Some(content.path())) else { return };
    let node = start(&disk);
    node.until_unhealthy(REASON);
    assert_has_record(&node, "orders");
    assert!(delete_topic(&mut node.connect(), "Orders").is_none());
    node.until_success("cluster health");
    assert!(node.stop().success());
    assert_has_record(&start(&disk), "orders");
}

#[test]
fn the_offline_replica_starts_once_the_other_topic_is_deleted() {
    let content = both_topics_without("Orders");
    let Some(disk) = caseless_disk(Some(content.path())) else { return };
    let node = start(&disk);
    node.until_unhealthy(REASON);
    assert!(delete_topic(&mut node.connect(), "orders").is_none());
    node.until_success("topic consume Orders -e");
}

/// A copy into such a directory keeps the first name, and the second log's files.
#[test]
fn a_live_log_under_the_other_name_is_not_set_aside() {
    let content = both_topics_without("orders");
    fs::rename(content.path().join("Orders-0"), content.path().join("orders-0")).unwrap();
    let Some(disk) = caseless_disk(Some(content.path())) else { return };
    let node = start(&disk);
    node.until_unhealthy("orders-0");
    assert!(files_ending(disk.path(), "-stray").is_empty());
}
