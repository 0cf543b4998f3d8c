//! Nodes and clients on a shared listener that is at a connection limit.

use std::process::Command;

use milena_harness::command::CommandLine as _;
use milena_harness::milena;
use milena_harness::process::broker::{Broker, fetch_request, until};
use milena_harness::process::cluster::describe;
use milena_harness::process::{Connection, Process};
use milena_harness::rest_client::http_get;
use milena_harness::settings::{AUTHORIZER, HTTP};

/// Whether a new connection gets a response to ApiVersions with the client id of a follower.
fn serves_follower(broker: &Broker, software: &[u8; 6]) -> bool {
    connect_as_follower(&broker.process, software).is_some()
}

/// Returns such a connection if it gets the response.
fn connect_as_follower(process: &Process, software: &[u8; 6]) -> Option<Connection> {
    let mut connection = process.connect();
    let header = b"\0\0\0\x25\0\x12\0\x03\0\0\0\x01\0\x10broker-2-fetcher\0";
    connection.send_raw(&[&header[..], b"\x07", software, b"\x021\0"].concat());
    connection.frame().is_some().then_some(connection)
}

#[test]
fn a_node_passes_the_clients_that_wait_for_a_slot() {
    let mut broker = Broker::start(&["max.connections=1"]);
    assert!(broker.create("t", &[]).is_none());
    until("the topic has a leader", || broker.fetch("t", 0).error_code.is_none());
    let long_poll = fetch_request("t", 0, 600_000);
    broker.connection.send(&long_poll, 12);
    let mut waiting: Vec<Connection> = (0..6).map(|_| broker.process.connect()).collect();
    waiting.iter_mut().take(3).for_each(|client| client.send(&long_poll, 12));
    assert!(serves_follower(&broker, b"milena"));
    assert!(broker.connection.is_silent());
}

#[test]
fn a_node_passes_the_limit_of_its_address() {
    let broker = Broker::start(&["max.connections.per.ip=1"]);
    assert!(!broker.process.connect().is_served());
    assert!(serves_follower(&broker, b"milena"));
}

#[test]
fn the_client_id_of_a_node_passes_no_limit_without_its_permission() {
    let broker = Broker::start(&["max.connections.per.ip=1", AUTHORIZER]);
    assert!(!serves_follower(&broker, b"milena"));
}

#[test]
fn a_client_that_sets_the_client_id_of_a_node_passes_no_limit() {
    let broker = Broker::start(&["max.connections.per.ip=1"]);
    assert!(!serves_follower(&broker, b"sarama"));
}

#[test]
fn an_address_passes_its_limit_only_by_the_reserve() {
    let broker = Broker::start(&["max.connections.per.ip=1"]);
    let admitted: Vec<Connection> =
        (0..200).map_while(|_| connect_as_follower(&broker.process, b"milena")).collect();
    assert!((1..=128).contains(&admitted.len()), "{}", admitted.len());
}

#[test]
fn a_listener_for_clients_treats_no_connection_as_that_of_a_node() {
    let directory = tempfile::tempdir().unwrap();
    let settings = [
        "listeners=PLAINTEXT://127.0.0.1:0,NODES://127.0.0.1:0",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,NODES:PLAINTEXT",
        "inter.broker.listener.name=NODES",
        "listener.name.plaintext.max.connections=1",
    ];
    let process = Process::start(directory.path(), &settings);
    let _idle = connect_as_follower(&process, b"milena").unwrap();
    assert!(process.connect().is_served());
}

#[test]
fn a_rejected_command_mentions_the_limit() {
    let broker = Broker::start(&["max.connections.per.ip=1"]);
    broker.assert_fails("topic list", &["max.connections.per.ip"]);
}

#[test]
fn health_names_the_limit_that_is_reached() {
    let mut broker = Broker::start(&["max.connections.per.ip=1", HTTP]);
    let path = format!("/v3/clusters/{}/health", describe(&mut broker.connection).cluster_id);
    until("the warning", || {
        assert!(!broker.process.connect().is_served());
        http_get(&broker.process, &path).body.contains("max.connections.per.ip is reached")
    });
}

#[test]
fn health_fails_while_clients_wait_for_a_slot() {
    let mut broker = Broker::start(&["max.connections=1", HTTP]);
    let path = format!("/v3/clusters/{}/health", describe(&mut broker.connection).cluster_id);
    assert!(broker.create("t", &[]).is_none());
    until("the topic has a leader", || broker.fetch("t", 0).error_code.is_none());
    let long_poll = fetch_request("t", 0, 600_000);
    broker.connection.send(&long_poll, 12);
    let mut waiting: Vec<Connection> = (0..3).map(|_| broker.process.connect()).collect();
    waiting.iter_mut().for_each(|client| client.send(&long_poll, 12));
    let has_problem = || http_get(&broker.process, &path).body.contains("no room for new clients");
    until("the problem", has_problem);
    drop(waiting);
    until("the end of the problem", || !has_problem());
}

#[test]
fn health_names_a_full_http_listener() {
    let directory = tempfile::tempdir().unwrap();
    let mut limited = Command::new("sh");
    // This leaves 16 connections for HTTP.
    limited.args(["-c", "ulimit -n 256 && exec \"$0\" \"$@\"", milena()]);
    let process = Process::launch(limited, directory.path(), &[HTTP]);
    let _idle = [(); 20].map(|()| Connection::open(process.http.as_ref().unwrap()).unwrap());
    let path = format!("/v3/clusters/{}/health", describe(&mut process.connect()).cluster_id);
    until("the warning", || http_get(&process, &path).body.contains("an HTTP listener's share"));
}
