//! A node does not depend on the readers of its standard error and standard output.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;

use milena_harness::process::broker::{
    BROKER_LOGGER, TOPIC, alter, alter_request, create, until, until_some, work_until,
};
use milena_harness::process::{NodeProcess, Process, serve};
use milena_harness::rest_client::metric;
use milena_harness::{TIMEOUT, milena};
use milena_protocol::error_code::ErrorCode;

/// Their long values fill the queue with few changes.
const SETTINGS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
const READY: &str = "milena_broker::node::startup_banner";

/// Returns both ends of an output that is full of empty lines.
fn full_output() -> (UnixStream, OwnedFd) {
    let (reader, mut writer) = UnixStream::pair().unwrap();
    writer.set_nonblocking(true).unwrap();
    while writer.write(b"\n").is_ok() {}
    writer.set_nonblocking(false).unwrap();
    reader.set_read_timeout(Some(TIMEOUT)).unwrap();
    (reader, writer.into())
}

fn exit_code(mut node: NodeProcess) -> Option<i32> {
    until_some("the node exits", || node.exit_status().unwrap()).code()
}

#[test]
fn changes_proceed_while_the_log_is_blocked_and_dropped_events_are_reported() {
    let (directory, (reader, output)) = (tempfile::tempdir().unwrap(), full_output());
    let mut command = Command::new(milena());
    command.stderr(output);
    let node = Process::launch(command, directory.path(), &["http.listeners=http://127.0.0.1:0"]);
    let mut client = node.connect();
    let audit = [("milena_broker::security", "INFO")];
    assert_eq!(alter(&mut client, BROKER_LOGGER, "1", &audit), ErrorCode::NONE);
    let topics: Vec<_> = (0..20).map(|index| format!("t{index}")).collect();
    for topic in &topics {
        assert_eq!(create(&mut client, topic, 1, &[]), ErrorCode::NONE);
    }
    let (mut changes, mut lost) = (0, 0);
    work_until("audit events are dropped", || {
        for _ in 0..25 {
            changes += topics.len() * SETTINGS.len();
            let value = format!("0:{changes:01100}");
            let change =
                |topic: &str| alter_request(TOPIC, topic, &SETTINGS.map(|it| (it, &*value)));
            let mut request = change("");
            request.resources = topics.iter().flat_map(|it| change(it).resources).collect();
            assert_eq!(client.ask(&request, 1).responses[0].error_code, ErrorCode::NONE);
        }
        lost = metric(&node, "milena_audit_events_lost_total") as usize;
        lost > 0
    });
    assert_eq!(metric(&node, "milena_log_lines_dropped_total") as usize, lost);
    let report = format!("audit: dropped count={lost}");
    let lines = BufReader::new(reader).lines().map(|line| line.expect("the loss is reported"));
    let lines = lines.take_while(|line| !line.ends_with(&report));
    assert_eq!(lines.filter(|line| line.contains("throttled")).count() + lost, changes);
}

#[test]
fn a_node_stops_while_its_log_is_blocked() {
    let (directory, (_reader, output)) = (tempfile::tempdir().unwrap(), full_output());
    let mut node = NodeProcess::spawn(serve(directory.path(), &[]).stderr(output)).unwrap();
    let (ready, started) = std::sync::mpsc::channel();
    std::thread::spawn(move || ready.send(node.wait_until_ready().map(|_| node)));
    let node = started.recv_timeout(TIMEOUT).ok().flatten().expect("the node starts");
    node.signal("TERM").unwrap();
    assert_eq!(exit_code(node), Some(0));
}

#[test]
fn a_failed_start_exits_while_its_log_is_blocked() {
    let (directory, (_reader, output)) = (tempfile::tempdir().unwrap(), full_output());
    let node = NodeProcess::spawn(serve(directory.path(), &["node.id=x"]).stderr(output));
    assert_eq!(exit_code(node.unwrap()), Some(1));
}

#[test]
fn a_node_stops_while_its_banner_is_blocked() {
    let (directory, (_reader, output)) = (tempfile::tempdir().unwrap(), full_output());
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut command = serve(directory.path(), &[]);
    let node = NodeProcess::spawn_with_output(command.stderr(log.reopen().unwrap()), output);
    let node = node.unwrap();
    until("the node is ready", || std::fs::read_to_string(&log).unwrap().contains(READY));
    node.signal("TERM").unwrap();
    assert_eq!(exit_code(node), Some(0));
}

#[test]
fn the_banner_follows_the_lines_of_the_start() {
    let (directory, (reader, output)) = (tempfile::tempdir().unwrap(), full_output());
    let mut command = serve(directory.path(), &[]);
    command.stderr(output.try_clone().unwrap());
    let _node = NodeProcess::spawn_with_output(&mut command, output).unwrap();
    let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
    let first = lines.find(|line| line.contains(READY) || line.contains("  started  ")).unwrap();
    assert!(first.contains(READY), "{first}");
}
