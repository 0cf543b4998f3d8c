//! For how long the page cache behind a response counts as pinned.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};

use milena_harness::process::broker::{Broker, fetch_request, large, until};
use milena_harness::process::{Connection, encode_request, read_frame};
use milena_harness::rest_client::metric;
use milena_harness::settings::HTTP;
use milena_protocol::error_code::ErrorCode;

const FOLIO_BYTES: f64 = 2_097_152.0;

/// Starts a node with one batch, and returns a consumer that has fetched but not read it.
fn paused_consumer(setting: &str) -> (Broker, Connection) {
    let mut broker = Broker::start(&[HTTP, setting]);
    assert_eq!(broker.create("t", &[]), ErrorCode::NONE);
    broker.produce("t", large(900_000));
    let mut consumer = broker.process.connect();
    consumer.send(&fetch_request("t", 0, 0), 12);
    until("the response is counted", || pinned_bytes(&broker) >= FOLIO_BYTES);
    (broker, consumer)
}

fn pinned_bytes(broker: &Broker) -> f64 {
    metric(&broker.process, "milena_pinned_bytes_held")
}

#[test]
fn a_request_releases_the_pages_of_a_response_that_was_read() {
    let (broker, mut consumer) = paused_consumer("connections.max.idle.ms=600000");
    assert!(consumer.frame().is_some());
    assert!(pinned_bytes(&broker) >= FOLIO_BYTES);
    assert!(consumer.is_served());
    assert!(pinned_bytes(&broker) < FOLIO_BYTES);
}

/// The client's socket refers to the pages, whatever the node does with its own.
#[test]
fn pages_count_until_the_client_closes_a_connection_that_the_node_has_ended() {
    let (broker, mut consumer) = paused_consumer("connections.max.idle.ms=3000");
    assert!(consumer.frame().is_some());
    assert_eq!(consumer.frame(), None);
    assert!(pinned_bytes(&broker) >= FOLIO_BYTES);
    drop(consumer);
    until("the pages are released", || pinned_bytes(&broker) < FOLIO_BYTES);
}

#[test]
fn a_client_that_has_closed_its_side_receives_the_whole_response() {
    let (broker, consumer) = paused_consumer("connections.max.idle.ms=600000");
    drop(consumer);
    until("the pages are released", || pinned_bytes(&broker) < FOLIO_BYTES);
    let mut client = TcpStream::connect(&broker.process.address).unwrap();
    client.write_all(&encode_request(&fetch_request("t", 0, 0), 12, 1)).unwrap();
    client.peek(&mut [0]).unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    assert!(read_frame(&mut client).unwrap().len() > 900_000);
    assert_eq!(client.read(&mut [0]).unwrap(), 0);
    until("the pages are released", || pinned_bytes(&broker) < FOLIO_BYTES);
}
