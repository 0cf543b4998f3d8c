//! A node without an HTTP server samples, reports and exports its state.

#![expect(clippy::disallowed_methods, reason = "a client of the node, not one of its own")]

use std::time::{Duration, SystemTime};

use milena_auth::authority::Authority;
use milena_broker::embedded::EmbeddedNode;
use milena_client::admin::Admin;
use milena_client::client::{Client, ClientOptions};
use milena_client::connection::{Connection, ConnectionOptions};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::api::Request;
use milena_protocol::api::describe_node_status::DescribeNodeStatusRequest;
use milena_protocol::ids::NodeId;
use milena_reports::health::{BrokerReport, check_cluster};
use milena_reports::history::{Metric, NodeHistoryQuery, TopicHistoryQuery};
use milena_reports::status;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

const NODE: NodeId = NodeId(1);
/// Longer than several sampling intervals.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_PAUSE: Duration = Duration::from_millis(100);

async fn connect(node: &EmbeddedNode) -> Client {
    Client::connect(ClientOptions::new(node.bootstrap_servers())).await.unwrap()
}

/// Starts a node whose TLS certificate expires in six hours.
fn start_with_expiring_certificate(directory: &TempDir) -> EmbeddedNode {
    const DAY: Duration = Duration::from_secs(24 * 3600);
    let issued = SystemTime::now() - 10 * DAY;
    let authority = Authority::create(issued).unwrap();
    let pem = authority.certify_node(&["127.0.0.1".to_owned()], issued, 10 * DAY + DAY / 4);
    let path = directory.path().join("expiring.pem");
    std::fs::write(&path, pem.unwrap()).unwrap();
    let settings = [
        // Clients get the first listener that is not the one between brokers.
        "listeners=PLAINTEXT://127.0.0.1:0,BROKERS://127.0.0.1:0,SSL://127.0.0.1:0",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,BROKERS:PLAINTEXT,SSL:SSL",
        "inter.broker.listener.name=BROKERS",
        &format!("ssl.keystore.location={}", path.display()),
        &format!("ssl.truststore.location={}", path.display()),
    ];
    EmbeddedNode::start(directory.path().join("data"), &settings).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_node_warns_of_an_expiring_certificate() {
    let directory = tempfile::tempdir().unwrap();
    let node = start_with_expiring_certificate(&directory);
    let admin = Admin::new(connect(&node).await);
    let warning = timeout(TIMEOUT, async {
        loop {
            let warnings = check_cluster(&admin).await.unwrap().diagnosis.warnings;
            match warnings.into_iter().find(|it| it.kind.starts_with("certificates")) {
                Some(warning) => return warning,
                None => sleep(POLL_PAUSE).await,
            }
        }
    });
    let warning = warning.await.expect("a warning");
    assert!(warning.which[0].contains("expiring.pem of node 1"), "{warning:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_node_samples_its_throughput_and_its_topics() {
    let directory = tempfile::tempdir().unwrap();
    let node = EmbeddedNode::start(directory.path(), &[]).unwrap();
    let client = connect(&node).await;
    let admin = Admin::new(client.clone());
    let producer = Producer::new(client, ProducerOptions::default());
    producer.send(NewRecord::new("orders").value("one")).await.unwrap().wait().await.unwrap();
    let is_positive = |values: &[Option<f64>]| values.iter().flatten().any(|value| *value > 0.0);
    let sampled = timeout(TIMEOUT, async {
        loop {
            let topic = status::query(&admin, NODE, &TopicHistoryQuery("orders")).await;
            if is_positive(topic.unwrap().unwrap().values(Metric::Size)) {
                return status::query(&admin, NODE, &NodeHistoryQuery).await.unwrap().unwrap();
            }
            sleep(POLL_PAUSE).await;
        }
    });
    let samples = sampled.await.expect("a sample of the topic's size");
    for metric in [Metric::BytesIn, Metric::Requests, Metric::ProduceLatencyP99] {
        assert!(is_positive(samples.values(metric)), "{metric:?}: {samples:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_node_exports_its_metrics_over_otlp() {
    let collector = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("milena.otlp.endpoint=http://{}", collector.local_addr().unwrap());
    let directory = tempfile::tempdir().unwrap();
    let settings = [endpoint.as_str(), "milena.traces.sample.ratio=0"];
    let _node = EmbeddedNode::start(directory.path(), &settings).unwrap();
    let export = timeout(TIMEOUT, async {
        let (mut stream, _) = collector.accept().await.unwrap();
        let mut request = Vec::new();
        while !String::from_utf8_lossy(&request).contains("process_cpu_seconds_total") {
            assert_ne!(stream.read_buf(&mut request).await.unwrap(), 0, "the export is incomplete");
        }
        String::from_utf8_lossy(&request).into_owned()
    });
    let request = export.await.expect("an export");
    assert!(request.starts_with("POST /v1/metrics "), "{request}");
    assert!(request.contains("kafka_server_replicamanager_leadercount"), "{request}");
}

/// Forwards one connection, but does not advertise DescribeNodeStatus, like an earlier release.
async fn proxy_without_status_api(listener: TcpListener, node: String) -> std::io::Result<()> {
    let (mut from_client, mut to_client) = listener.accept().await?.0.into_split();
    let (mut from_node, mut to_node) = TcpStream::connect(node).await?.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_node).await });
    let [high, low] = DescribeNodeStatusRequest::NUMBER.to_be_bytes();
    loop {
        let mut response = vec![0; from_node.read_u32().await? as usize];
        from_node.read_exact(&mut response).await?;
        // The entry of ApiVersions: the key, the lowest version and the highest one.
        if let Some(entry) = response.windows(6).position(|it| it == [high, low, 0, 0, 0, 0]) {
            response[entry] += 1;
        }
        to_client.write_u32(response.len() as u32).await?;
        to_client.write_all(&response).await?;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_without_the_status_api_reports_its_directories() {
    let directory = tempfile::tempdir().unwrap();
    let node = start_with_expiring_certificate(&directory);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(proxy_without_status_api(listener, node.bootstrap_servers().to_owned()));
    let connection = Connection::open(&address, ConnectionOptions::default()).await.unwrap();
    assert!(connection.version_of::<DescribeNodeStatusRequest>().is_err());
    let report = BrokerReport::request(&connection, NODE).await.unwrap();
    assert!(report.directories[0].free_bytes.is_some(), "{report:?}");
    assert_eq!(status::query_over(&connection, NODE, &NodeHistoryQuery).await.unwrap(), None);
}
