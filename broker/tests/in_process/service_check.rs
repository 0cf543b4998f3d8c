//! A node that does not serve its clients fails the health check.

#![expect(clippy::disallowed_methods, reason = "a client of the node, not one of its own")]

use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_broker::api::Broker;
use milena_broker::monitoring::query_status;
use milena_broker::server::{Node, NodeEnvironment};
use milena_client::admin::{Admin, NewTopic};
use milena_client::client::{Client, ClientOptions};
use milena_reports::health::{ObservationsQuery, check_cluster};
use milena_runtime::config::Config;
use milena_runtime::telemetry::problems::LASTING_AFTER;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::time::{advance, sleep};

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_PAUSE: Duration = Duration::from_millis(10);

#[tokio::test(flavor = "multi_thread")]
async fn health_fails_for_as_long_as_a_node_stays_unready() {
    with_node(async |broker: &Arc<Broker>, admin: &Admin| {
        let kind = "nodes that are not ready";
        until_found(broker, admin, kind, || broker.readiness.set_cut_off(true)).await;
        broker.readiness.set_cut_off(false);
        assert!(!has_finding(admin, kind).await);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn health_fails_if_the_elected_replica_does_not_lead() {
    with_node(async |broker: &Arc<Broker>, admin: &Admin| {
        admin.create_topics(&[NewTopic::new("orders")], false).await.unwrap();
        let retire = || broker.replicas.all().iter().for_each(|partition| partition.retire());
        until_found(broker, admin, "partitions that reject or stall writes", retire).await;
    })
    .await;
}

async fn with_node(check: impl AsyncFnOnce(&Arc<Broker>, &Admin)) {
    let directory = tempfile::tempdir().unwrap();
    let log_dirs = format!("log.dirs={}", directory.path().display());
    let settings = ["listeners=PLAINTEXT://127.0.0.1:0", "http.listeners=", &log_dirs];
    let config = Config::from_settings(&settings).unwrap();
    // The directory may go before the node.
    let environment = NodeEnvironment { end: Arc::new(|| {}), ..NodeEnvironment::real() };
    let node = Node::start_on(environment, config, Instant::now()).await.unwrap();
    let broker = node.broker().clone();
    let (ready, address) = oneshot::channel::<String>();
    let serving =
        node.serve_until(pending, |banner| ready.send(banner.listeners[0].1.to_string()).unwrap());
    let checking = async {
        let options = ClientOptions::new(address.await.unwrap().as_str());
        check(&broker, &Admin::new(Client::connect(options).await.unwrap())).await;
    };
    tokio::select! {
        served = serving => panic!("the node has stopped: {served:?}"),
        () = checking => {}
    }
}

/// Repeats a fault, which the node's start may undo, until health has this kind of finding.
async fn until_found(broker: &Arc<Broker>, admin: &Admin, kind: &str, inject: impl Fn()) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        inject();
        observe_later(broker.clone());
        if has_finding(admin, kind).await {
            return;
        }
        assert!(Instant::now() < deadline, "{kind}");
        sleep(POLL_PAUSE).await;
    }
}

/// Lets the node check itself now, and again by a clock at which a failure has lasted.
fn observe_later(broker: Arc<Broker>) {
    let thread = std::thread::spawn(move || {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.unwrap().block_on(async {
            for _ in 0..2 {
                query_status(&broker, broker.node_id, &ObservationsQuery).await.unwrap();
                advance(LASTING_AFTER).await;
            }
        });
    });
    thread.join().unwrap();
}

async fn has_finding(admin: &Admin, kind: &str) -> bool {
    let health = check_cluster(admin).await.unwrap();
    health.diagnosis.findings.iter().any(|finding| finding.kind == kind)
}
