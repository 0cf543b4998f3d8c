//! The resources that connections may use, against a real broker process over raw sockets.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use milena_harness::process::broker::{Broker, batch, compressed, create, fetch_request, produce};
use milena_harness::process::{Connection, Process};
use milena_harness::rest_client::Rest;
use milena_harness::settings::HTTP;
use milena_harness::{TIMEOUT, milena};
use milena_protocol::api::metadata::MetadataRequest;

/// The idle timeout that the tests set, in milliseconds.
const IDLE_MS: u64 = 3000;

/// Connections that announce large frames without sending them must not exhaust memory.
#[test]
fn announced_bytes_cost_nothing() {
    // The backlog holds all connections at once.
    let broker = Broker::start(&["socket.listen.backlog.size=1000"]);
    let before = broker.process.memory_kib("VmRSS");
    let connections: Vec<Connection> = (0..500)
        .map(|_| {
            let mut connection = broker.process.connect();
            connection.send_raw(&90_000_000i32.to_be_bytes());
            connection.send_raw(&[0; 100]);
            connection
        })
        .collect();
    assert!(broker.process.connect().is_served());
    let grown = broker.process.memory_kib("VmRSS").saturating_sub(before);
    assert!(grown < 40 * 1024, "{grown} KiB for {} connections", connections.len());
}

/// A compressed batch of a few kilobytes must not need a hundred megabytes of memory, whether it
/// holds one record or many, and whether it is recompressed or not.
#[test]
fn a_batch_that_expands_is_looked_at_piece_by_piece() {
    let mut broker = Broker::start(&[]);
    broker.create("kept", &[]);
    broker.create("changed", &[("compression.type", "gzip")]);
    broker.produce("kept", batch(&[1]));
    let before = broker.process.memory_kib("VmHWM");
    for (records, value_bytes) in [(1, 100 << 20), (1000, 100 << 10)] {
        let batch = compressed(records, &vec![0; value_bytes], &[]);
        assert!(batch.len() < 100_000, "{}", batch.len());
        for topic in ["kept", "changed"] {
            let response = broker.produce(topic, batch.clone());
            assert!(response.error_code.is_none(), "{response:?}");
        }
        // A lookup by time decompresses the batch again.
        assert_eq!(broker.list("kept", 1).offset.0, 0);
    }
    let grown = broker.process.memory_kib("VmHWM") - before;
    assert!(grown < 40 * 1024, "{grown} KiB");
}

/// HTTP readers must not each need memory for a whole decompressed batch.
#[test]
fn pages_of_a_batch_that_expands_do_not_pile_up() {
    let rest = Rest::start();
    let mut connection = rest.process.connect();
    for (topic, records, value_bytes) in
        [("many", 1000, 58_000), ("large", 1, 4 << 20), ("endless", 1, 58_000_000)]
    {
        create(&mut connection, topic, 1, &[]);
        let batch = compressed(records, &vec![0; value_bytes], &[]);
        let response = produce(&mut connection, topic, batch, -1);
        assert!(response.error_code.is_none(), "{response:?}");
    }
    let path = |topic: &str| rest.at(&format!("/topics/{topic}/partitions/0/records"));
    assert_eq!(rest.get(&path("large")).0, 200);
    let (status, said) = rest.get(&path("endless"));
    assert_eq!(status, 500);
    assert!(said["message"].as_str().unwrap().contains("continue at 1"), "{said}");
    let before = rest.process.memory_kib("VmHWM");
    std::thread::scope(|scope| {
        for reader in 0..40 {
            let (rest, path) = (&rest, path(if reader % 8 == 0 { "large" } else { "many" }));
            scope.spawn(move || {
                let status = rest.call("GET", &path, "").status;
                // A large record waits for memory, up to a time limit.
                assert!(status == 200 || (status == 503 && path.contains("large")), "{status}");
            });
        }
    });
    let grown = rest.process.memory_kib("VmHWM") - before;
    assert!(grown < 200 * 1024, "{grown} KiB");
}

/// A client that sends requests and never reads must not fill memory with responses.
#[test]
fn unread_responses_do_not_pile_up() {
    let mut broker = Broker::start(&[]);
    create(&mut broker.connection, "wide", 100, &[]);
    broker.create("t", &[]);
    broker.produce("t", batch(&[1; 20_000]));
    let before = broker.process.memory_kib("VmRSS");
    let stalled: Vec<Connection> = (0..4)
        .map(|_| {
            let mut connection = broker.process.connect();
            // A few megabytes of requests for a gigabyte of responses.
            while connection.send_unless_full(&MetadataRequest::default(), 12)
                && connection.send_unless_full(&fetch_request("t", 0, 0), 12)
            {}
            connection
        })
        .collect();
    assert!(broker.process.connect().is_served());
    let grown = broker.process.memory_kib("VmRSS").saturating_sub(before);
    assert!(grown < 40 * 1024, "{grown} KiB for {} connections", stalled.len());
}

/// A container's memory includes its socket buffers.
#[cfg(target_os = "linux")]
#[test]
fn the_kernel_holds_little_for_an_http_client_that_does_not_read() {
    let rest = Rest::start();
    let mut connection = rest.process.connect();
    create(&mut connection, "t", 1, &[]);
    produce(&mut connection, "t", compressed(1, &vec![b'a'; 2 << 20], &[]), -1);
    let mut client = TcpStream::connect(&rest.address).unwrap();
    let (path, host) = (rest.at("/topics/t/partitions/0/records"), &rest.address);
    write!(client, "GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n").unwrap();
    let mut start = [0; 20_000];
    client.read_exact(&mut start).unwrap();
    assert!(start.starts_with(b"HTTP/1.1 200"));
    let port = format!(":{:04X}", client.local_addr().unwrap().port());
    let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let mut rows = sockets.lines().map(|line| Vec::from_iter(line.split_whitespace()));
    let node = rows.find(|row| row[2].ends_with(&port) && row[3] == "01").unwrap();
    let queued = usize::from_str_radix(node[4].split_once(':').unwrap().0, 16).unwrap();
    assert!(queued < 400_000, "{queued} bytes");
}

/// Covers idle connections, those stuck within a frame, and those whose client reads nothing.
#[test]
fn connections_without_progress_are_closed() {
    let idle = Duration::from_millis(IDLE_MS);
    let mut broker = Broker::start(&[&format!("connections.max.idle.ms={}", idle.as_millis())]);
    let mut silent = broker.process.connect();
    let mut half = broker.process.connect();
    half.send_raw(&[0, 0, 1, 0, 0, 18]);
    let mut served = broker.process.connect();
    assert!(served.is_served());
    for connection in [&mut silent, &mut half, &mut served, &mut broker.connection] {
        assert_eq!(connection.frame(), None);
    }
    assert!(broker.process.connect().is_served());
}

#[test]
fn connections_in_use_stay() {
    let idle = Duration::from_millis(IDLE_MS);
    let broker = Broker::start(&[&format!("connections.max.idle.ms={}", idle.as_millis())]);
    broker.process.connect().work_for(2 * idle);
}

#[test]
fn silent_connections_are_closed_for_new_clients() {
    let mut broker = Broker::start(&["max.connections=3"]);
    let mut old = broker.process.connect();
    assert!(old.is_served());
    let mut newer = broker.process.connect();
    // The others count as idle after two seconds. Until then, either may be closed first.
    newer.work_for(Duration::from_secs(4));
    let mut clients = Vec::new();
    for closed in [&mut broker.connection, &mut old] {
        let mut client = broker.process.connect();
        assert!(client.is_served());
        assert_eq!(closed.frame(), None);
        clients.push(client);
    }
    assert!(newer.is_served());
}

/// With a low limit on open files, clients must neither be rejected nor use up the descriptors that
/// logs need.
#[test]
fn few_descriptors_serve_many_clients_and_logs() {
    let directory = tempfile::tempdir().unwrap();
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -n 256 && exec \"$0\" \"$@\"", milena()]);
    let process = Process::launch(limited, directory.path(), &[]);
    let mut clients = Vec::new();
    for number in 0..300 {
        let mut client = process.connect();
        if number % 100 == 0 {
            let topic = number.to_string();
            assert!(create(&mut client, &topic, 100, &[]).is_none());
            assert!(produce(&mut client, &topic, batch(&[1]), -1).error_code.is_none());
        }
        assert!(client.is_served(), "{number}");
        clients.push(client);
    }
}

#[test]
fn idle_http_connections_are_closed_for_new_clients() {
    let directory = tempfile::tempdir().unwrap();
    let mut limited = Command::new("sh");
    // This leaves 16 connections for HTTP.
    limited.args(["-c", "ulimit -n 256 && exec \"$0\" \"$@\"", milena()]);
    let process = Process::launch(limited, directory.path(), &[HTTP]);
    let address = process.http.clone().expect("the screen names the HTTP address");
    let mut clients = Vec::new();
    for number in 0..40 {
        let mut client = TcpStream::connect(&address).expect("the broker listens");
        client.set_read_timeout(Some(TIMEOUT)).unwrap();
        client.write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        let mut status = [0; 15];
        client.read_exact(&mut status).unwrap_or_else(|error| panic!("client {number}: {error}"));
        assert_eq!(&status, b"HTTP/1.1 200 OK", "client {number}");
        clients.push(client);
    }
}
