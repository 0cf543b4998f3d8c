//! Client metrics (KIP-714), tested against a real broker process over a raw socket: how the broker
//! requests, stores, exposes and forwards them.

use milena_harness::command::{CommandLine, assert_contains};
use milena_harness::process::Connection;
use milena_harness::process::broker::{
    Broker, CLIENT_METRICS, alter_request, software, until, until_some,
};
use milena_harness::process::cluster::{Cluster, Node};
use milena_harness::rest_client::Rest;
use milena_protocol::api::get_telemetry_subscriptions::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use milena_protocol::api::push_telemetry::PushTelemetryRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use milena_protocol::record::compression::{Compression, compress};
use serde_json::Value;

use crate::mock_server::{accepting_collector, endpoint_setting};

/// The push interval of these subscriptions, which is the minimum.
const INTERVAL: (&str, &str) = ("interval.ms", "100");
const LATENCY: &str = "org.apache.kafka.producer.request.latency.avg";

/// Changes a subscription, and returns the error code. An empty value resets a key.
fn subscribe(connection: &mut Connection, name: &str, configs: &[(&str, &str)]) -> ErrorCode {
    let mut request = alter_request(CLIENT_METRICS, name, configs);
    for config in &mut request.resources[0].configs {
        config.config_operation = i8::from(config.value.as_deref() == Some(""));
    }
    connection.ask(&request, 1).responses[0].error_code
}

/// Fetches a client's telemetry subscription.
fn subscription(connection: &mut Connection, client: Uuid) -> GetTelemetrySubscriptionsResponse {
    connection.ask(&GetTelemetrySubscriptionsRequest { client_instance_id: client }, 0)
}

fn push(
    connection: &mut Connection,
    (client, subscription_id): (Uuid, i32),
    codec: Compression,
    metrics: Vec<u8>,
) -> ErrorCode {
    let request = PushTelemetryRequest {
        client_instance_id: client,
        subscription_id,
        terminating: false,
        compression_type: codec.id(),
        metrics: metrics.into(),
    };
    connection.ask(&request, 0).error_code
}

/// Encodes a Protobuf field that holds a message or a string of up to 127 bytes.
fn field(number: u8, contents: &[u8]) -> Vec<u8> {
    let length = u8::try_from(contents.len()).ok().filter(|length| *length < 128).unwrap();
    [&[number << 3 | 2, length], contents].concat()
}

/// Encodes a gauge with one value, as clients send it.
fn gauge(name: &str, value: f64) -> Vec<u8> {
    let point = [&[4 << 3 | 1][..], &value.to_le_bytes()].concat();
    let metric = [field(1, name.as_bytes()), field(5, &field(1, &point))].concat();
    field(1, &field(2, &field(2, &metric)))
}

#[test]
fn metrics_of_clients_arrive_and_are_displayed() {
    let topic = "client-telemetry-metrics";
    let rest = Rest::start_with(&[&format!("milena.client.metrics.topic={topic}")]);
    let mut connection = rest.process.connect();
    let served = connection.ask(&software("probe", "1.2"), 4).api_keys;
    assert!([71, 72].iter().all(|key| served.iter().any(|api| api.api_key == *key)));

    let first = subscription(&mut connection, Uuid::ZERO);
    let (client, old_id) = (first.client_instance_id, first.subscription_id);
    assert!(client != Uuid::ZERO && first.requested_metrics.is_empty() && first.delta_temporality);
    assert_eq!(first.accepted_compression_types, [1, 4, 3, 2]);
    assert_eq!(subscription(&mut connection, client).error_code.0, 89, "it has just asked");
    let wanted =
        [("metrics", "*"), INTERVAL, ("match", "client_id=te.t,client_software_name=probe")];
    assert_eq!(subscribe(&mut connection, "all", &wanted), ErrorCode::NONE);
    let pushed = push(&mut connection, (client, old_id), Compression::None, gauge(LATENCY, 1.0));
    assert_eq!(pushed, ErrorCode::UNKNOWN_SUBSCRIPTION_ID);
    let second = subscription(&mut connection, client);
    assert_eq!((second.push_interval_ms, second.requested_metrics), (100, vec!["".into()]));

    let codecs = [Compression::Zstd, Compression::Lz4, Compression::Gzip, Compression::Snappy];
    for (codec, latency) in codecs.into_iter().zip(1_u8..) {
        let metrics = compress(codec, None, &gauge(LATENCY, latency.into())).unwrap();
        until("the interval is over", || {
            let id = (client, second.subscription_id);
            let pushed = push(&mut connection, id, codec, metrics.clone());
            assert!(pushed.is_none() || pushed == ErrorCode::THROTTLING_QUOTA_EXCEEDED, "{pushed}");
            pushed.is_none()
        });
    }

    let listed = rest.process.json("client list");
    let ours = |list: &Value| {
        let mut list = list.as_array().unwrap().iter();
        list.find(|one| one["client_instance_id"] == client.to_string()).unwrap().clone()
    };
    let output = ours(&listed);
    assert_eq!((&output["client_id"], &output["software_name"]), (&"test".into(), &"probe".into()));
    assert_eq!(output["principal"], "User:ANONYMOUS");
    assert_eq!(output["figures"]["produce_latency_ms"], 4.0);
    assert_eq!(ours(&rest.get(&rest.at("/clients")).1["data"])["client_id"], "test");
    rest.process.assert_prints("client describe test", &[LATENCY, "probe 1.2"]);
    let (status, one) = rest.get(&rest.at(&format!("/clients/{client}")));
    assert_eq!((status, &one["data"][0]["metrics"][0]["name"]), (200, &LATENCY.into()));
    let page = rest.call("GET", "/metrics", "").body;
    let series = "kafka_client_producer_request_latency_avg{client_id=\"test\",group=\"\",\
                  principal=\"User:ANONYMOUS\"} 4";
    assert!(page.contains(series), "{page}");
    until("the topic has all of them", || {
        let records = rest.process.run(&format!("topic consume {topic} --exit"));
        records.matches(LATENCY).count() == 4 && records.contains("client_software_version")
    });
}

#[test]
fn metrics_are_requested_after_one_command_but_not_from_releases_that_it_harms() {
    let broker = Broker::start(&[]);
    let ask = |name, version| {
        let mut connection = broker.process.connect();
        let served = connection.ask(&software(name, version), 3).api_keys;
        let is_offered = served.iter().any(|api| api.api_key == 71);
        (is_offered, subscription(&mut connection, Uuid::ZERO).requested_metrics.len())
    };
    assert_eq!(ask("apache-kafka-java", "4.0.0"), (true, 0));
    broker.process.assert_prints("client list", &["`milena client metrics enable`"]);
    broker.process.run("client metrics enable");
    until("metrics are requested", || ask("apache-kafka-java", "4.0.0") == (true, 12));
    assert_eq!(ask("librdkafka", "2.10.1"), (true, 12));
    assert_eq!(ask("confluent-kafka-python", "2.5.0-rdkafka-2.5.0"), (false, 0));
    assert_eq!(ask("librdkafka", "2.8.0"), (false, 0));
    assert_eq!(ask("apache-kafka-java", "3.7.1"), (false, 0));
}

/// A client that switches brokers need not request its subscription again, and is listed only once.
#[test]
fn any_broker_takes_the_metrics_of_a_client() {
    let cluster = Cluster::start(2, &[]);
    let mut connections: Vec<Connection> = cluster.brokers().map(Node::connect).collect();
    for connection in &mut connections {
        assert!(connection.ask(&software("probe", "1.2"), 4).error_code.is_none());
    }
    let requested = subscription(&mut connections[0], Uuid::ZERO);
    let id = (requested.client_instance_id, requested.subscription_id);
    for connection in connections.iter_mut().rev() {
        let metrics = gauge(LATENCY, 1.0);
        assert_eq!(push(connection, id, Compression::None, metrics), ErrorCode::NONE);
    }
    let listed = cluster.json("client list");
    let id = requested.client_instance_id.to_string();
    let ours = listed.as_array().unwrap().iter().filter(|one| one["client_instance_id"] == *id);
    let ours: Vec<_> = ours.collect();
    assert_eq!((ours.len(), &ours[0]["connections"]), (1, &2.into()), "{listed}");
}

/// The collector also learns which client the metrics are from.
#[test]
fn a_collector_gets_what_clients_send() {
    let collector = accepting_collector();
    let broker = Broker::start(&[&endpoint_setting(&collector)]);
    let mut connection = broker.process.connect();
    let requested = subscription(&mut connection, Uuid::ZERO);
    let id = (requested.client_instance_id, requested.subscription_id);
    assert_eq!(push(&mut connection, id, Compression::None, gauge(LATENCY, 1.0)), ErrorCode::NONE);
    // The broker sends its own metrics, too, as JSON.
    let client = requested.client_instance_id.to_string();
    let request = until_some("the client's metrics", || {
        let mut requests = collector.requests().into_iter();
        requests.find(|it| String::from_utf8_lossy(&it.body).contains(&client))
    });
    assert!(request.head.starts_with("POST /v1/metrics "), "{}", request.head);
    assert_contains(&request.head, &["x-protobuf"]);
}

#[test]
fn subscriptions_are_checked_and_deleted() {
    let broker = Broker::start(&[]);
    let mut connection = broker.process.connect();
    for (configs, error) in [
        (("match", "client_id=("), ErrorCode::INVALID_CONFIG),
        (("match", "client=a"), ErrorCode::INVALID_CONFIG),
        (("interval.ms", "99"), ErrorCode::INVALID_REQUEST),
        (("interval.ms", "soon"), ErrorCode::INVALID_CONFIG),
        (("intervall", "100"), ErrorCode::INVALID_REQUEST),
    ] {
        assert_eq!(subscribe(&mut connection, "a", &[configs]), error, "{configs:?}");
    }
    let name = |prefix: &str| vec![prefix.into()];
    assert_eq!(subscribe(&mut connection, "", &[INTERVAL]), ErrorCode::INVALID_REQUEST);
    assert_eq!(subscribe(&mut connection, "a", &[("metrics", "x."), INTERVAL]), ErrorCode::NONE);
    let other = [("metrics", "y."), ("match", "client_id=other")];
    assert_eq!(subscribe(&mut connection, "b", &other), ErrorCode::NONE);
    let requested = subscription(&mut connection, Uuid::ZERO);
    assert_eq!((requested.requested_metrics, requested.push_interval_ms), (name("x."), 100));
    let none = [("metrics", ""), ("interval.ms", "")];
    assert_eq!(subscribe(&mut connection, "a", &none), ErrorCode::NONE);
    let requested = subscription(&mut connection, requested.client_instance_id);
    assert_eq!((requested.requested_metrics, requested.push_interval_ms), (Vec::new(), 300_000));
}

/// A few compressed bytes must not exhaust the broker's memory, and the client must not stop
/// sending metrics until it is restarted.
#[test]
fn metrics_that_grow_are_rejected() {
    let broker = Broker::start(&[]);
    let mut connection = broker.process.connect();
    let used = || broker.process.memory_kib("VmHWM");
    let mut ask = |codec, metrics| {
        let requested = subscription(&mut connection, Uuid::ZERO);
        let id = (requested.client_instance_id, requested.subscription_id);
        push(&mut connection, id, codec, metrics)
    };
    let before = used();
    let zeros = vec![0; 300 << 20];
    for codec in [Compression::Zstd, Compression::Gzip] {
        let metrics = compress(codec, Some(1), &zeros).unwrap();
        // Of the codecs that a client may use, gzip needs the most space for such data.
        let metrics = metrics[..metrics.len().min(1 << 20)].to_vec();
        assert_eq!(ask(codec, metrics), ErrorCode::TELEMETRY_TOO_LARGE, "{codec:?}");
    }
    assert!(used() - before < 20 << 10, "it used {} kB more", used() - before);
    assert_eq!(ask(Compression::None, vec![0; (1 << 20) + 1]), ErrorCode::TELEMETRY_TOO_LARGE);
    assert_eq!(ask(Compression::Gzip, vec![1; 100]), ErrorCode::INVALID_RECORD);
    assert_eq!(ask(Compression::None, vec![1; 100]), ErrorCode::INVALID_RECORD);
    assert_eq!(ask(Compression::None, gauge(LATENCY, 1.0)), ErrorCode::NONE);
}
