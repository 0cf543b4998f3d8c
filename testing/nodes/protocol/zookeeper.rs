//! ZooKeeper's client protocol on one node.

use std::fs;
use std::io::Write;
use std::os::unix::fs::FileExt;

use milena_harness::command::{CommandLine, outcome};
use milena_harness::process::Process;
use milena_harness::process::broker::{Broker, TOPIC, batch, until};
use milena_harness::zookeeper_client::{LISTENER, ZooKeeperConnection, four_letter_word};
use milena_protocol::api::describe_node_status::DescribeNodeStatusRequest;
use milena_protocol::error_code::ErrorCode as KafkaError;
use milena_protocol::ids::{ProducerEpoch, ProducerId, Timestamp};
use milena_protocol::record::batch::{Batch, patch};
use milena_protocol::record::control::{ControlType, end_transaction_marker};
use milena_zookeeper::wire::{
    CreateMode, ErrorCode, EventType, MAX_FRAME_BYTES, Opcode, Request, Response,
};

const LOG: &str = "__milena_zookeeper";

#[test]
fn the_tree_and_its_sessions_survive_snapshots_and_a_kill() {
    let settings = [LISTENER, "milena.zookeeper.snapshot.threshold.bytes=1024"];
    let mut broker = Broker::start(&settings);
    let mut client = ZooKeeperConnection::open(&broker.process);
    let lock = client.create("/lock", b"", CreateMode::Ephemeral).unwrap();
    client.create("/config", b"", CreateMode::Persistent).unwrap();
    let mut config = None;
    until("the start of the log is deleted", || {
        config = client.set("/config", &[7; 500], -1).ok();
        broker.list(LOG, -2).offset.0 > 0
    });
    let broker = broker.restart(&settings);
    let mut client = client.resume(&broker.process);
    assert!(!client.session.is_expired());
    assert_eq!(client.exists("/lock", false), Ok(lock));
    assert_eq!(client.exists("/config", false).ok(), config);
}

/// Appends to the log of a killed node what `kafka-transactions abort` did on an earlier release.
fn append_abort_marker(directory: &std::path::Path) {
    let path = directory.join(format!("{LOG}-0/{:020}.log", 0));
    let segment = fs::read(&path).unwrap();
    let (mut last, mut rest) = Batch::parse(&segment).unwrap();
    while let Ok(next) = Batch::parse(rest) {
        (last, rest) = next;
    }
    let (id, epoch) = (ProducerId(7), ProducerEpoch(0));
    let marker = end_transaction_marker(ControlType::Abort, id, epoch, 0, Timestamp(1));
    let mut marker = marker.unwrap().to_vec();
    patch::place(&mut marker, last.next_offset(), last.leader_epoch());
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(&marker, (segment.len() - rest.len()) as u64).unwrap();
}

#[test]
fn a_log_with_a_transaction_marker_loads_whole() {
    let directory = tempfile::tempdir().unwrap();
    let start = || Process::start(directory.path(), &[LISTENER]);
    let node = start();
    let mut client = ZooKeeperConnection::open(&node);
    let before = client.create("/before", b"", CreateMode::Persistent).unwrap();
    // Without sessions, the log is idle when the node is killed.
    client.call(&Request::CloseSession).unwrap();
    node.kill();
    append_abort_marker(directory.path());
    let node = start();
    let after = ZooKeeperConnection::open(&node).create("/after", b"", CreateMode::Persistent);
    node.kill();
    let node = start();
    let mut client = ZooKeeperConnection::open(&node);
    assert_eq!(client.exists("/before", false), Ok(before));
    assert_eq!(client.exists("/after", false), Ok(after.unwrap()));
}

#[test]
fn a_watcher_learns_that_a_silent_lock_holder_has_expired() {
    let timeouts = [
        "milena.zookeeper.min.session.timeout.ms=100",
        "milena.zookeeper.max.session.timeout.ms=5000",
    ];
    let broker = Broker::start(&[LISTENER, timeouts[0], timeouts[1]]);
    let mut holder = ZooKeeperConnection::open(&broker.process);
    let mut watcher = ZooKeeperConnection::open(&broker.process);
    holder.create("/lock", b"", CreateMode::Ephemeral).unwrap();
    watcher.exists("/lock", true).unwrap();
    until("the watch fires", || watcher.call(&Request::Ping).is_ok() && !watcher.events.is_empty());
    assert_eq!(watcher.events, [(EventType::Deleted, "/lock".to_owned())]);
    assert!(holder.resume(&broker.process).session.is_expired());
}

#[test]
fn pipelined_large_requests_and_responses_all_complete_in_order() {
    let broker = Broker::start(&[LISTENER]);
    let mut client = ZooKeeperConnection::open(&broker.process);
    let data = vec![1; 1_000_000];
    client.create("/large", &data, CreateMode::Persistent).unwrap();
    client.create("/small", b"", CreateMode::Persistent).unwrap();
    for version in 0..30 {
        client.send(&Request::GetData { path: "/large", watch: false });
        client.send(&Request::SetData { path: "/small", data: None, version });
    }
    for version in 1..=30 {
        let read = client.receive(Opcode::GetData);
        assert!(matches!(read, Ok(Response::Data(Some(read), _)) if read == data));
        let written = client.receive(Opcode::SetData);
        assert!(matches!(written, Ok(Response::Stat(stat)) if stat.version == version));
    }
}

#[test]
fn an_oversized_frame_closes_the_connection_and_keeps_the_session() {
    let broker = Broker::start(&[LISTENER]);
    let mut client = ZooKeeperConnection::open(&broker.process);
    client.stream.write_all(&(MAX_FRAME_BYTES as u32 + 1).to_be_bytes()).unwrap();
    assert_eq!(client.receive(Opcode::Ping), Err(ErrorCode::ConnectionLoss));
    assert!(!client.resume(&broker.process).session.is_expired());
}

#[test]
fn kafka_clients_can_neither_read_nor_change_the_log() {
    let mut broker = Broker::start(&[LISTENER]);
    let mut client = ZooKeeperConnection::open(&broker.process);
    let denied = KafkaError::TOPIC_AUTHORIZATION_FAILED;
    assert_eq!(broker.fetch(LOG, 0).error_code, denied);
    assert_eq!(broker.produce(LOG, batch(&[1])).error_code, denied);
    assert_ne!(broker.delete_records(LOG, 1).error_code, KafkaError::NONE);
    assert_eq!(broker.alter(TOPIC, LOG, &[("max.message.bytes", "100")]), KafkaError::NONE);
    client.create("/a", &[0; 1000], CreateMode::Persistent).unwrap();
}

#[test]
fn deleting_the_log_expires_its_sessions_and_fencing_tokens_still_grow() {
    let mut broker = Broker::start(&[LISTENER]);
    let mut holder = ZooKeeperConnection::open(&broker.process);
    holder.create("/config", b"", CreateMode::Persistent).unwrap();
    let token = holder.create("/lock", b"", CreateMode::Ephemeral).unwrap().czxid;
    let unprotected = [("milena.deletion.protection", "false")];
    assert_eq!(broker.alter(TOPIC, LOG, &unprotected), KafkaError::NONE);
    assert_eq!(broker.delete_topic(LOG), KafkaError::NONE);
    until("the connection closes", || holder.call(&Request::Ping).is_err());
    let mut next = ZooKeeperConnection::open(&broker.process);
    assert!(next.create("/lock", b"", CreateMode::Ephemeral).unwrap().czxid > token);
    assert!(holder.resume(&broker.process).session.is_expired());
}

#[test]
fn four_letter_words_and_the_status_report_the_tree() {
    let mut broker = Broker::start(&[LISTENER]);
    let mut client = ZooKeeperConnection::open(&broker.process);
    let token = client.create("/lock", b"", CreateMode::Ephemeral).unwrap().czxid;
    let word = |word| four_letter_word(&broker.process, word);
    assert_eq!((word("ruok"), word("isro")), ("imok".to_owned(), "rw".to_owned()));
    assert!(
        word("srvr").ends_with(&format!("Zxid: {token:#x}\nMode: standalone\nNode count: 5\n"))
    );
    assert!(word("mntr").contains("zk_ephemerals_count\t1\n"));
    assert!(word("dump").contains("is not executed"));
    let kind = milena_reports::status::StatusKind::ZooKeeper as i8;
    let report =
        broker.connection.ask(&DescribeNodeStatusRequest { kind, ..Default::default() }, 0);
    let status: serde_json::Value = serde_json::from_slice(&report.report).unwrap();
    assert_eq!(status["sessions"][0]["ephemeral_nodes"][0]["czxid"], token);
}

#[test]
fn an_existing_cluster_serves_once_its_feature_level_is_raised() {
    let broker = Broker::start(&["milena.initial.version=0"]).restart(&[LISTENER]);
    let health = || outcome(broker.output("cluster health")).1;
    let raise = "cluster features upgrade milena.version=6";
    until("the health check names the command", || health().contains(raise));
    assert_eq!(four_letter_word(&broker.process, "isro"), "null");
    broker.run(raise);
    ZooKeeperConnection::open(&broker.process).exists("/", false).unwrap();
    assert!(!health().contains("ZooKeeper"));
}
