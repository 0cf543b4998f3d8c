//! Nodes whose `metadata.log.dir` is not one of their `log.dirs`.

use std::fs;
use std::path::Path;

use milena_harness::command::{CommandLine, assert_contains};
use milena_harness::files::METADATA_LOG;
use milena_harness::process::broker::{Broker, batch};
use milena_harness::process::{Process, failed_start};
use milena_protocol::api::describe_log_dirs::DescribeLogDirsRequest;
use milena_protocol::ids::Offset;

fn setting(metadata: &Path) -> String {
    format!("metadata.log.dir={}", metadata.display())
}

fn start_with_record(settings: &[&str]) -> Broker {
    let mut broker = Broker::start(settings);
    assert!(broker.create("orders", &[]).is_none());
    assert!(broker.produce("orders", batch(&[1])).error_code.is_none());
    broker
}

#[test]
fn the_directory_holds_the_metadata_and_no_partition() {
    let metadata = tempfile::tempdir().unwrap();
    let settings = [&*setting(metadata.path())];
    let mut broker = start_with_record(&settings).restart(&settings);
    assert_eq!(broker.fetch("orders", 0).high_watermark, Offset(1));
    let has = |directory: &Path| [METADATA_LOG, "orders-0"].map(|log| directory.join(log).exists());
    assert_eq!(has(metadata.path()), [true, false]);
    assert_eq!(has(broker.directory.path()), [false, true]);
    let described = broker.connection.ask(&DescribeLogDirsRequest::default(), 4);
    assert_eq!(described.results.len(), 1);
}

#[test]
fn metadata_that_was_created_in_a_data_directory_stays_there() {
    let metadata = tempfile::tempdir().unwrap();
    let settings = [&*setting(metadata.path())];
    let mut broker = start_with_record(&[]).restart(&settings).restart(&settings);
    assert_eq!(broker.fetch("orders", 0).high_watermark, Offset(1));
    assert!(!metadata.path().join(METADATA_LOG).exists());
}

#[test]
fn a_new_metadata_log_is_not_created_while_a_data_directory_is_missing() {
    let (metadata, root) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (first, second) = (root.path().join("first"), root.path().join("second"));
    std::os::unix::fs::symlink(root.path().join("unmounted/data"), &first).unwrap();
    let log_dirs = format!("log.dirs={},{}", first.display(), second.display());
    let error = failed_start(&second, &[&setting(metadata.path()), &log_dirs]);
    assert!(error.contains("which is missing"), "{error}");
    assert!(!metadata.path().join(METADATA_LOG).exists());
}

#[test]
fn a_first_start_that_ends_between_its_directories_can_be_repeated() {
    let (metadata, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let settings = [&*setting(metadata.path())];
    let lock = fs::File::create(metadata.path().join(".lock")).unwrap();
    lock.lock().unwrap();
    failed_start(data.path(), &settings);
    lock.unlock().unwrap();
    assert!(Process::start(data.path(), &settings).succeeds("cluster health"));
}

#[test]
fn a_node_does_not_choose_between_two_metadata_logs() {
    let metadata = tempfile::tempdir().unwrap();
    let settings = [&*setting(metadata.path())];
    let Broker { directory, process, .. } = start_with_record(&settings);
    process.kill();
    fs::create_dir_all(directory.path().join(METADATA_LOG)).unwrap();
    assert_contains(&failed_start(directory.path(), &settings), &["hold a metadata log"]);
}

#[test]
fn a_node_that_is_started_without_the_setting_begins_no_new_metadata_log() {
    let metadata = tempfile::tempdir().unwrap();
    let Broker { directory, process, .. } = start_with_record(&[&setting(metadata.path())]);
    process.kill();
    assert_contains(&failed_start(directory.path(), &[]), &["set metadata.log.dir"]);
    assert!(directory.path().join("orders-0").exists());
}

#[test]
fn the_only_voter_starts_once_its_damaged_quorum_state_is_removed() {
    let Broker { directory, process, .. } = start_with_record(&[]);
    process.kill();
    let state = directory.path().join(METADATA_LOG).join("quorum-state");
    fs::write(&state, "damage").unwrap();
    assert_contains(&failed_start(directory.path(), &[]), &["quorum-state"]);
    fs::remove_file(state).unwrap();
    let process = Process::start(directory.path(), &[]);
    let mut broker = Broker { directory, connection: process.connect(), process };
    assert_eq!(broker.fetch("orders", 0).high_watermark, Offset(1));
}
