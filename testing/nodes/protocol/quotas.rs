//! Client quotas, against a real broker process over raw sockets. Expected throttle times are
//! computed from the bytes, so that they do not depend on the speed of the machine.

use std::time::{Duration, Instant};

use bytes::Bytes;
use milena_client::connection::{self as client, ConnectionOptions};
use milena_harness::process::broker::{
    Broker, batch, create_request, fetch_request, large, new_topic, produce_request, records_of,
    until, work_until,
};
use milena_harness::process::{Connection, encode_request};
use milena_harness::rest_client::Rest;
use milena_protocol::api::alter_client_quotas::{
    AlterClientQuotasEntity, AlterClientQuotasEntry, AlterClientQuotasOp, AlterClientQuotasRequest,
};
use milena_protocol::api::api_versions::ApiVersionsRequest;
use milena_protocol::api::fetch::{FetchRequest, FetchResponse};
use milena_protocol::error_code::ErrorCode;
use serde_json::json;

/// A quota that applies to the connections of these tests: their client id is `test`.
const CLIENT: (&str, &str) = ("client-id", "test");
/// The burst allowance, in seconds of a quota.
const BURST_SECONDS: f64 = 10.0;

fn limited(key: &str, value: f64) -> Broker {
    let mut broker = Broker::with_topic(&[]);
    set(&mut broker.connection, CLIENT, key, value);
    broker
}

fn set(connection: &mut Connection, (entity_type, name): (&str, &str), key: &str, value: f64) {
    let entity =
        AlterClientQuotasEntity { entity_type: entity_type.into(), entity_name: Some(name.into()) };
    let change = AlterClientQuotasOp { key: key.into(), value, remove: false };
    let request = AlterClientQuotasRequest {
        entries: vec![AlterClientQuotasEntry { entity: vec![entity], ops: vec![change] }],
        validate_only: false,
    };
    let response = connection.ask(&request, 1);
    assert!(response.entries[0].error_code.is_none(), "{response:?}");
}

/// Sends a batch, and returns the response's throttle time in milliseconds.
fn produce(connection: &mut Connection, batch: Bytes) -> i32 {
    let response = connection.ask(&produce_request("t", batch, -1), 12);
    assert!(response.responses[0].partition_responses[0].error_code.is_none());
    response.throttle_time_ms
}

fn fetch(connection: &mut Connection) -> FetchResponse {
    connection.ask(&fetch_request("t", 0, 0), 12)
}

fn is_empty(response: &FetchResponse) -> bool {
    response.error_code.is_none() && response.responses.is_empty()
}

/// The response is sent immediately, and the throttle delays the next request.
#[test]
fn a_produce_beyond_the_quota_completes_and_the_next_request_waits() {
    let mut broker = limited("producer_byte_rate", 10_000.0);
    let mut other = broker.process.connect();
    let began_at = Instant::now();
    // 12 s of the quota, and a little for the rest of the request.
    let wait_ms = produce(&mut broker.connection, large(120_000));
    assert!((2_000..2_050).contains(&wait_ms), "{wait_ms}");
    broker.connection.send(&ApiVersionsRequest::default(), 0);
    assert!(broker.connection.is_silent());
    // Another connection is read: only what exceeds the quota mutes one.
    assert!(other.is_served());
    assert!(broker.connection.receive::<ApiVersionsRequest>(0).error_code.is_none());
    let waited = began_at.elapsed();
    assert!(waited >= Duration::from_millis(wait_ms as u64), "{waited:?}");
}

/// A client that ignores throttle times gets no more than its quota, and a busy client gets no
/// less.
#[test]
fn a_busy_producer_gets_its_quota() {
    const QUOTA: f64 = 100_000.0;
    let mut broker = limited("producer_byte_rate", QUOTA);
    let (began_at, mut bytes, mut last_wait) = (Instant::now(), 0.0, 0.0);
    let mut waited = 0.0;
    for value_bytes in [1_000_000, 50_000, 50_000, 50_000, 50_000] {
        let batch = large(value_bytes);
        bytes += batch.len() as f64;
        last_wait = f64::from(produce(&mut broker.connection, batch)) / 1e3;
        waited += last_wait;
    }
    let elapsed = began_at.elapsed().as_secs_f64();
    // Time in which the client did not wait pays for bytes too.
    let owed = bytes / QUOTA - BURST_SECONDS;
    assert!(waited <= owed + 0.05, "waited {waited} s of {owed} s");
    assert!(elapsed + last_wait >= owed - 0.05, "{bytes} bytes in {elapsed} s");
}

/// A producer with acks=0 must not escape its quota.
#[test]
fn produces_without_responses_count() {
    let mut broker = limited("producer_byte_rate", 10_000.0);
    broker.connection.send(&produce_request("t", large(130_000), 0), 12);
    broker.connection.send(&ApiVersionsRequest::default(), 0);
    assert!(broker.connection.is_silent());
    let mut other = broker.process.connect();
    let has_records =
        |response: FetchResponse| !records_of(&response.responses[0].partitions[0]).is_empty();
    until("the records", || has_records(fetch(&mut other)));
}

/// A throttled consumer still gets a batch that is larger than its quota, and loses no records
/// while it waits.
#[test]
fn a_consumer_beyond_its_quota_gets_empty_responses() {
    let mut broker = limited("consumer_byte_rate", 10_000.0);
    broker.produce("t", large(130_000));
    let first = fetch(&mut broker.connection);
    assert_eq!(first.throttle_time_ms, 0);
    assert!(!is_empty(&first));
    let second = fetch(&mut broker.connection);
    assert!(is_empty(&second), "{second:?}");
    assert!((1..=3_100).contains(&second.throttle_time_ms), "{}", second.throttle_time_ms);
    // This request is read when the wait is over.
    assert!(!is_empty(&fetch(&mut broker.connection)));
}

/// A consumer must not get many seconds' worth of records at once and then none for as long.
#[test]
fn a_busy_consumer_is_served_evenly() {
    let mut broker = limited("consumer_byte_rate", 10_000.0);
    for _ in 0..20 {
        broker.produce("t", large(9_000));
    }
    let mut read_bytes = |offset| {
        let response = broker.connection.ask(&fetch_request("t", offset, 0), 12);
        records_of(&response.responses[0].partitions[0]).len()
    };
    // Ten seconds of the quota, then the time since, but at least one second.
    let began_at = Instant::now();
    let (first, second) = (read_bytes(0), read_bytes(11));
    let most = 10_000.0 * (1.0 + began_at.elapsed().as_secs_f64());
    assert!((90_000..=100_000).contains(&first), "{first}");
    assert!(second >= 9_000 && second as f64 <= most, "{second} of {most}");
}

#[test]
fn fetch_sessions_outlive_the_waits() {
    let mut broker = limited("consumer_byte_rate", 10_000.0);
    broker.produce("t", large(130_000));
    let session = |session_id, session_epoch| FetchRequest {
        session_id,
        session_epoch,
        ..fetch_request("t", 0, 0)
    };
    let first = broker.connection.ask(&session(0, 0), 12);
    assert!(first.session_id != 0 && !is_empty(&first));
    let waits = broker.connection.ask(&session(first.session_id, 1), 12);
    assert!(is_empty(&waits) && waits.throttle_time_ms > 0);
    assert_eq!(waits.session_id, first.session_id);
    let goes_on = broker.connection.ask(&session(first.session_id, 2), 12);
    assert!(!is_empty(&goes_on), "{goes_on:?}");
    // A throttled fetch does not create a session.
    let rejected = broker.connection.ask(&session(0, 0), 12);
    assert!(is_empty(&rejected) && rejected.throttle_time_ms > 0);
    assert_eq!(rejected.session_id, 0);
}

fn create_topics(
    connection: &mut Connection,
    names: &[&str],
    version: i16,
) -> (Vec<ErrorCode>, i32) {
    let request = create_request(names.iter().map(|name| new_topic(name, 1, 1, &[])));
    let response = connection.ask(&request, version);
    (response.topics.iter().map(|topic| topic.error_code).collect(), response.throttle_time_ms)
}

/// Milena's own client must not time out on a broker that is only throttling it.
#[tokio::test]
async fn the_time_limit_of_the_client_begins_after_the_wait() {
    let broker = limited("producer_byte_rate", 10_000.0);
    let options = ConnectionOptions {
        client_id: CLIENT.1.to_owned(),
        request_timeout: Duration::from_secs(3),
        ..Default::default()
    };
    let connection = client::Connection::open(&broker.process.address, options).await.unwrap();
    let batch = produce_request("t", large(150_000), -1);
    let response = connection.submit(&batch, 12).unwrap().wait().await.unwrap();
    assert!(response.throttle_time_ms >= 5_000, "{response:?}");
    assert!(connection.ask(&ApiVersionsRequest::default()).await.is_ok());
}

/// A looping client must not fill the cluster with partitions, and clients that do not know error
/// 89 must not fail.
#[test]
fn topics_beyond_the_quota_are_rejected() {
    let mut broker = limited("controller_mutation_rate", 0.1);
    let mut old = broker.process.connect();
    // 1.1 partitions are free, and one topic may exceed that.
    let names = ["a", "b", "c"];
    let (codes, wait_ms) = create_topics(&mut broker.connection, &names, 7);
    let (created, rejected) = codes.split_at(2);
    assert!(created.iter().all(|code| code.is_none()), "{codes:?}");
    assert_eq!(rejected, [ErrorCode::THROTTLING_QUOTA_EXCEEDED]);
    assert!((1..=9_000).contains(&wait_ms), "{wait_ms}");
    let (codes, wait_ms) = create_topics(&mut old, &["d"], 5);
    assert_eq!(codes, [ErrorCode::NONE]);
    assert!((1..=19_000).contains(&wait_ms), "{wait_ms}");
}

/// HTTP producers are subject to the quota, and are delayed instead of getting errors.
#[test]
fn records_over_http_wait_for_the_quota() {
    let rest = Rest::start();
    rest.create("t", 1);
    let path = rest.at("/topics/t/records");
    let record = json!({ "value": { "type": "STRING", "data": "x".repeat(12_000) } }).to_string();
    let twice = |key: &str, call: &dyn Fn() -> u16| {
        set(&mut rest.process.connect(), ("client-id", "http"), key, 1_000.0);
        let began_at = Instant::now();
        assert_eq!((call(), call()), (200, 200));
        let took = began_at.elapsed();
        assert!(took >= Duration::from_secs(2), "{key}: {took:?}");
    };
    twice("producer_byte_rate", &|| rest.call("POST", &path, &record).status);
    let page = rest.at("/topics/t/partitions/0/records?limit=1");
    twice("consumer_byte_rate", &|| rest.get(&page).0);
}

/// A client must not be able to keep the CPU busy with requests that move few bytes.
#[test]
fn handling_time_counts() {
    // Ten microseconds of handling time are free.
    let mut broker = limited("request_percentage", 0.000_1);
    let mut wait_ms = 0;
    until("a wait", || {
        wait_ms = broker.connection.ask(&ApiVersionsRequest::default(), 3).throttle_time_ms;
        wait_ms > 0
    });
    assert!(wait_ms <= 1_000, "{wait_ms}");
}

/// A client that connects in a loop must not keep the broker busy.
#[test]
fn an_address_connects_at_its_rate() {
    let mut broker = Broker::start(&[]);
    set(&mut broker.connection, ("ip", "127.0.0.1"), "connection_creation_rate", 1.0);
    work_until("a rejection", || !broker.process.connect().is_served());
    // Open connections are unaffected.
    assert!(broker.connection.is_served());
}

#[test]
fn quotas_are_kept_and_hold_for_their_client_alone() {
    let mut broker = Broker::with_topic(&[]);
    set(&mut broker.connection, ("client-id", "other"), "producer_byte_rate", 1.0);
    assert_eq!(produce(&mut broker.connection, batch(&[1])), 0);
    set(&mut broker.connection, ("user", "ANONYMOUS"), "producer_byte_rate", 1.0);
    let mut broker = broker.restart(&[]);
    let wait_ms = produce(&mut broker.connection, large(100));
    assert!(wait_ms > 100_000, "{wait_ms}");
}

#[test]
fn requests_of_a_throttled_client_are_handled_after_it_has_closed() {
    let mut broker = limited("producer_byte_rate", 200.0);
    // The first one exceeds the burst allowance, and one read receives both.
    let frames = [large(2_000), large(1)]
        .map(|batch| encode_request(&produce_request("t", batch, 0), 12, 1));
    broker.process.connect().send_raw(&frames.concat());
    until("both are stored", || broker.list("t", -1).offset.0 == 2);
}
