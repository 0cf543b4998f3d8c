//! Files that fault while they are mapped, and data directories that cannot be used. Real file
//! systems on loop devices are tested by the disk faults of `nemesis`.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use milena_harness::command::{CommandLine, assert_contains, milena_unprivileged};
use milena_harness::milena;
use milena_harness::process::broker::{
    TOPIC, alter, batch, create, fetch, fetch_request, large, produce, records_of, until,
};
use milena_harness::process::cluster::{Cluster, describe};
use milena_harness::process::small_disk::SmallDisk;
use milena_harness::process::{Connection, Process};
use milena_harness::rest_client::http_get;
use milena_harness::settings::{HTTP, STABLE_LEADERS};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::record::run::Batches;
use rustix::fs::FallocateFlags;
use serde_json::Value;

/// Builds a command for the binary without root's exemption from file permissions. Its log goes to
/// a file.
pub fn unprivileged(log: &Path) -> Command {
    let mut command = milena_unprivileged();
    command.stderr(File::create(log).unwrap());
    command
}

pub fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn segment(directory: &Path, topic: &str) -> PathBuf {
    directory.join(format!("{topic}-0/{:020}.log", 0))
}

fn truncate(path: &Path) {
    File::options().write(true).open(path).unwrap().set_len(0).unwrap();
}

fn produce_one(connection: &mut Connection, topic: &str) -> ErrorCode {
    produce(connection, topic, batch(&[1]), -1).error_code
}

/// Verifies and counts the batches in the first megabyte of a topic.
fn fetch_count(connection: &mut Connection, topic: &str) -> Result<usize, ErrorCode> {
    let partition = &fetch(connection, &fetch_request(topic, 0, 0));
    if !partition.error_code.is_none() {
        return Err(partition.error_code);
    }
    Ok(Batches::new(&records_of(partition)).inspect(|it| it.verify_crc().unwrap()).count())
}

/// Waits until `milena cluster health` and HTTP both report one item of this kind with all `words`.
pub fn until_health_names(process: &Process, kind: &str, words: &[&str]) {
    let is_named = |health: Value| {
        let findings = health["findings"].as_array().cloned().unwrap_or_default();
        let finding = findings.iter().find(|finding| finding["kind"] == kind);
        let which = finding.filter(|it| it["count"] == 1).and_then(|it| it["which"][0].as_str());
        health["healthy"] == false && which.is_some_and(|it| words.iter().all(|w| it.contains(w)))
    };
    until("`cluster health` names it", || is_named(process.report("cluster health")));
    let path = format!("/v3/clusters/{}/health", describe(&mut process.connect()).cluster_id);
    until("HTTP names it", || is_named(http_get(process, &path).json()));
}

fn assert_one_error_line(log: &Path, words: &[&str]) {
    let text = fs::read_to_string(log).unwrap();
    // A saturated machine may add lines about stalls.
    let lines: Vec<_> =
        text.lines().filter(|line| line.contains("ERROR") && !line.contains("debug`")).collect();
    assert!(lines.len() == 1 && words.iter().all(|word| lines[0].contains(word)), "{text}");
}

#[test]
fn a_truncated_segment_takes_only_its_log_offline() {
    let root = tempfile::tempdir().unwrap();
    let (data, log) = (root.path().join("data"), root.path().join("log"));
    let process = Process::launch(unprivileged(&log), &data, &[HTTP]);
    let connection = &mut process.connect();
    for name in ["orders", "other"] {
        assert_eq!(create(connection, name, 1, &[]), ErrorCode::NONE);
        assert_eq!(produce_one(connection, name), ErrorCode::NONE);
    }
    let path = segment(&data, "orders");
    truncate(&path);
    for _ in 0..3 {
        assert_eq!(produce_one(connection, "orders"), ErrorCode::KAFKA_STORAGE_ERROR);
        assert_eq!(fetch_count(connection, "orders"), Err(ErrorCode::KAFKA_STORAGE_ERROR));
    }
    assert_eq!(produce_one(connection, "other"), ErrorCode::NONE);
    assert_eq!(fetch_count(connection, "other"), Ok(2));
    assert_eq!(create(connection, "new", 1, &[]), ErrorCode::NONE);

    let path = path.to_str().unwrap();
    until_health_names(&process, "offline logs", &["node 1", path, "truncated"]);
    assert_one_error_line(&log, &[path, "access a segment", "truncated", "restart"]);
    let metric = format!("milena_log_directory_offline_logs{{path=\"{}\"}} 1", data.display());
    assert!(http_get(&process, "/metrics").body.contains(&metric));
}

#[test]
fn a_truncated_leader_hands_over_and_catches_up_without_a_restart() {
    let mut cluster = Cluster::live(3, &[STABLE_LEADERS]);
    cluster.create("orders", 1, 3, &[]);
    let state = |cluster: &Cluster| {
        let partition = cluster.partition("orders");
        (partition.leader_id.0, partition.isr_nodes.len())
    };
    until("all replicas are in sync", || state(&cluster).1 == 3);
    let old = state(&cluster).0;
    let connection = &mut cluster.node(old).connect();
    until("the leader accepts a record", || produce_one(connection, "orders").is_none());

    truncate(&segment(cluster.node(old).directory(), "orders"));
    assert_eq!(produce_one(connection, "orders"), ErrorCode::KAFKA_STORAGE_ERROR);
    until("another replica leads", || matches!(state(&cluster), (new, _) if new != old && new > 0));
    let new = state(&cluster).0;
    let connection = &mut cluster.node(new).connect();
    until("the new leader accepts a record", || produce_one(connection, "orders").is_none());
    assert_eq!(fetch_count(connection, "orders"), Ok(2));

    until("the replica is in sync again", || state(&cluster).1 == 3);
    let path = segment(cluster.node(old).directory(), "orders");
    until("it has both records", || {
        let bytes = fs::read(&path).unwrap();
        Batches::new(&bytes).filter(|it| it.verify_crc().is_ok()).count() == 2
    });
}

#[test]
fn a_response_whose_segment_is_truncated_is_never_completed() {
    let data = tempfile::tempdir().unwrap();
    let process = Process::start(data.path(), &[]);
    let connection = &mut process.connect();
    assert_eq!(create(connection, "orders", 1, &[]), ErrorCode::NONE);
    // More than the buffers of the two sockets hold.
    for _ in 0..48 {
        assert_eq!(produce(connection, "orders", large(1_000_000), -1).error_code, ErrorCode::NONE);
    }
    let mut request = fetch_request("orders", 0, 0);
    request.max_bytes = 50 << 20;
    request.topics[0].partitions[0].partition_max_bytes = 50 << 20;
    let mut slow = process.connect();
    slow.send(&request, 12);
    until("the response begins", || !slow.is_silent());

    truncate(&segment(data.path(), "orders"));
    assert_eq!(fetch_count(connection, "orders"), Err(ErrorCode::KAFKA_STORAGE_ERROR));
    let whole = slow.frame().map(|it| (it.len(), it.iter().filter(|byte| **byte == 0).count()));
    assert_eq!(whole, None, "the bytes of a whole response, and the zeros among them");
    assert_eq!(create(connection, "other", 1, &[]), ErrorCode::NONE);
}

/// A hole in the allocated part of a segment needs a new block when it is written, as every page
/// does on a copy-on-write file system.
#[test]
fn a_full_disk_within_allocated_space_recovers_when_space_is_freed() {
    let Some(disk) = SmallDisk::make(32) else { return };
    let process = Process::launch(disk.command(milena()), &disk.path().join("data"), &[]);
    let connection = &mut process.connect();
    assert_eq!(create(connection, "orders", 1, &[]), ErrorCode::NONE);
    assert_eq!(produce_one(connection, "orders"), ErrorCode::NONE);
    let path = segment(&disk.seen_from_outside().join("data"), "orders");
    let file = File::options().write(true).open(path).unwrap();
    let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    // The broker populates these pages in the background, which may fill the hole again.
    until("the hole stays", || {
        rustix::fs::fallocate(&file, punch, 4096, 32 << 10).unwrap();
        disk.fill();
        rustix::fs::seek(&file, rustix::fs::SeekFrom::Data(4096))
            .ok()
            .is_none_or(|at| at > 32 << 10)
    });

    let codes = (0..100).map(|_| produce(connection, "orders", large(1_000), -1).error_code);
    let accepted = codes.take_while(|code| code.is_none()).count();
    assert!((1..=3).contains(&accepted), "{accepted} batches do not fit into one page");
    assert_eq!(fetch_count(connection, "orders"), Ok(1 + accepted));
    disk.free();
    assert_eq!(produce_one(connection, "orders"), ErrorCode::NONE);
    assert_eq!(fetch_count(connection, "orders"), Ok(2 + accepted));
}

#[test]
fn a_single_node_waits_for_space_for_its_metadata_log() {
    let Some(disk) = SmallDisk::make(32) else { return };
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut command = disk.command(milena());
    command.stderr(log.reopen().unwrap());
    let process = Process::launch(command, &disk.path().join("data"), &[]);
    let connection = &mut process.connect();
    // A full disk triggers retention, and the record's timestamp is old.
    assert_eq!(create(connection, "orders", 1, &[("retention.ms", "-1")]), ErrorCode::NONE);
    assert_eq!(produce_one(connection, "orders"), ErrorCode::NONE);
    // As if the other program had taken the space of the reserve too.
    for name in ["data/reserve", "data/reserve-metadata"] {
        let reserve = disk.seen_from_outside().join(name);
        until("the reserve is gone", || {
            reserve.metadata().is_ok_and(|it| it.len() > 0) && fs::remove_file(&reserve).is_ok()
        });
    }
    disk.fill();

    let mut admin = process.connect();
    // Together more than the metadata log has allocated.
    let changes = std::thread::spawn(move || {
        for broker in 1..=8 {
            let replicas: Vec<_> = (0..3_000).map(|index| format!("{index}:{broker}")).collect();
            let setting = ("leader.replication.throttled.replicas", &*replicas.join(","));
            assert_eq!(alter(&mut admin, TOPIC, "orders", &[setting]), ErrorCode::NONE);
        }
    });
    let is_reported = || fs::read_to_string(log.path()).unwrap().contains("metadata log is full");
    until("the full disk is reported", is_reported);
    assert_eq!(fetch_count(connection, "orders"), Ok(1));
    disk.free();
    changes.join().unwrap();
    assert_eq!(produce_one(connection, "orders"), ErrorCode::NONE);
}

#[test]
fn a_node_whose_metadata_log_fails_exits_with_the_path_the_cause_and_the_next_step() {
    let root = tempfile::tempdir().unwrap();
    let (data, log) = (root.path().join("data"), root.path().join("log"));
    let mut process = Process::launch(unprivileged(&log), &data, &[]);
    truncate(&segment(&data, "__cluster_metadata"));
    // It fails, because the node exits.
    let _client = process.spawn("topic create orders");
    process.until_exit();
    let (text, path) = (fs::read_to_string(log).unwrap(), data.join("__cluster_metadata-0"));
    let words = ["exits", path.to_str().unwrap(), "truncated", "restart the node"];
    assert!(text.lines().any(|line| words.iter().all(|word| line.contains(word))), "{text}");
}

fn assert_start_fails(command: Command, log: &Path, data: &Path, words: &[&str]) {
    Process::attempt(command, data, &[]).until_exit();
    let text = fs::read_to_string(log).unwrap();
    assert_contains(&text, words);
    assert!(!text.contains("cannot join"), "{text}");
}

#[test]
fn a_missing_permission_is_reported_with_its_path() {
    let root = tempfile::tempdir().unwrap();
    let (data, log) = (root.path().join("data"), root.path().join("log"));
    Process::start(&data, &[]).kill();
    File::create(data.join("bootstrap-servers")).unwrap();
    File::create(data.join("log-start-offset-checkpoint")).unwrap();
    let metadata_segment = "__cluster_metadata-0/00000000000000000000.log";
    for (name, mode) in [
        ("bootstrap-servers", 0),
        ("", 0),
        ("", 0o500),
        ("meta.properties", 0),
        (".lock", 0o400),
        ("log-start-offset-checkpoint", 0),
        ("__cluster_metadata-0", 0),
        (metadata_segment, 0),
        (metadata_segment, 0o400),
    ] {
        let path = if name.is_empty() { data.clone() } else { data.join(name) };
        set_mode(&path, mode);
        let words = [path.to_str().unwrap(), "Permission denied"];
        assert_start_fails(unprivileged(&log), &log, &data, &words);
        set_mode(&path, 0o700);
        let _ = fs::remove_file(data.join("bootstrap-servers"));
    }
}

#[test]
fn a_path_that_is_no_writable_directory_is_reported_as_that() {
    let root = tempfile::tempdir().unwrap();
    let [log, file, link] = ["log", "file", "link"].map(|name| root.path().join(name));
    File::create(&file).unwrap();
    std::os::unix::fs::symlink(root.path().join("unmounted"), &link).unwrap();
    for (data, cause) in [
        (file.clone(), "Not a directory"),
        (file.join("data"), "Not a directory"),
        (link.clone(), "unmounted, which is missing"),
        (link.join("data"), "unmounted, which is missing"),
    ] {
        assert_start_fails(unprivileged(&log), &log, &data, &[data.to_str().unwrap(), cause]);
    }
    let Some(disk) = SmallDisk::mounted("mount -t tmpfs -o ro tmpfs \"$1\"") else { return };
    let mut command = disk.command(milena());
    command.stderr(File::create(&log).unwrap());
    let words = [disk.path().to_str().unwrap(), "Read-only file system", "read-write"];
    assert_start_fails(command, &log, disk.path(), &words);
}

/// A node with two data directories, and a topic with one record in each of them.
struct TwoDisks {
    root: tempfile::TempDir,
    /// The topic in the directory of the metadata log, and the one in the other directory.
    topics: [&'static str; 2],
}

impl TwoDisks {
    fn new() -> Self {
        let mut node = Self { root: tempfile::tempdir().unwrap(), topics: ["a", "b"] };
        let process = node.start();
        let connection = &mut process.connect();
        for name in node.topics {
            assert_eq!(create(connection, name, 1, &[]), ErrorCode::NONE);
            assert_eq!(produce_one(connection, name), ErrorCode::NONE);
        }
        let metadata = segment(&node.path("first"), "__cluster_metadata");
        let meta = fs::read_to_string(node.path("second/meta.properties")).unwrap();
        let id = meta.lines().find_map(|line| line.strip_prefix("directory.id=")).unwrap();
        let id = milena_protocol::ids::Uuid::parse(id).unwrap();
        until("the registration and a partition name the second directory", || {
            let bytes = fs::read(&metadata).unwrap();
            bytes.windows(16).filter(|window| *window == id.0).count() >= 2
        });
        if segment(&node.path("second"), "a").exists() {
            node.topics.reverse();
        }
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn start(&self) -> Process {
        let (first, second) = (self.path("first"), self.path("second"));
        let directories = format!("log.dirs={},{}", first.display(), second.display());
        Process::launch(unprivileged(&self.path("log")), &first, &[&directories, HTTP])
    }

    /// Starts without permission for `path`, then again with it.
    fn check_start_without(&self, path: &Path, kind: &str) {
        let [healthy, affected] = self.topics;
        set_mode(path, 0);
        let process = self.start();
        let connection = &mut process.connect();
        assert_eq!(produce_one(connection, healthy), ErrorCode::NONE);
        assert_ne!(produce_one(connection, affected), ErrorCode::NONE);
        assert!(!segment(&self.path("first"), affected).exists(), "an empty log took its place");
        let words = [path.to_str().unwrap(), "Permission denied"];
        until_health_names(&process, kind, &["node 1", words[0], words[1]]);
        assert_one_error_line(&self.path("log"), &words);
        if kind == "offline data directories" {
            let second = self.path("second");
            let metric = format!("milena_log_directory_offline{{path=\"{}\"}} 1", second.display());
            assert!(http_get(&process, "/metrics").body.contains(&metric));
        }
        process.kill();

        set_mode(path, 0o700);
        let process = self.start();
        let connection = &mut process.connect();
        until("the record is back", || fetch_count(connection, affected) == Ok(1));
        until("it accepts records", || produce_one(connection, affected).is_none());
    }
}

#[test]
fn a_node_starts_without_one_of_its_directories() {
    let node = TwoDisks::new();
    node.check_start_without(&node.path("second"), "offline data directories");
}

#[test]
fn the_only_replica_waits_for_its_missing_disk_until_an_unclean_election() {
    let node = TwoDisks::new();
    let [healthy, affected] = node.topics;
    let start_without_disk = || {
        fs::rename(node.path("second"), node.path("unmounted")).unwrap();
        let process = node.start();
        until_health_names(&process, "offline logs", &[affected, "mount its disk"]);
        let connection = &mut process.connect();
        assert_eq!(produce_one(connection, healthy), ErrorCode::NONE);
        assert_ne!(produce_one(connection, affected), ErrorCode::NONE);
        process
    };
    start_without_disk().kill();

    fs::remove_dir_all(node.path("second")).unwrap();
    fs::rename(node.path("unmounted"), node.path("second")).unwrap();
    let process = node.start();
    let connection = &mut process.connect();
    until("the record is back", || fetch_count(connection, affected) == Ok(1));
    process.until_success("cluster health");
    process.kill();

    let process = start_without_disk();
    process.run("cluster leaders elect --unclean --i-accept-that-records-may-be-lost");
    let connection = &mut process.connect();
    until("it accepts records", || produce_one(connection, affected).is_none());
    process.until_unhealthy("may be lost");
}

#[test]
fn a_node_starts_although_a_segment_cannot_be_read() {
    let node = TwoDisks::new();
    let path = segment(&node.path("second"), node.topics[1]);
    node.check_start_without(&path, "offline logs");
}

#[test]
fn a_log_directory_without_permission_takes_only_its_log_offline() {
    let node = TwoDisks::new();
    let path = node.path("second").join(format!("{}-0", node.topics[1]));
    node.check_start_without(&path, "offline logs");
}
