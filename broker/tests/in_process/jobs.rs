//! The failure of any background job reaches the health check.

#![expect(clippy::disallowed_methods, reason = "a client of the node, not one of its own")]

use std::future::pending;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use milena_auth::authority::Authority;
use milena_broker::server::{Node, NodeEnvironment};
use milena_client::admin::Admin;
use milena_client::client::{Client, ClientOptions};
use milena_reports::health::{Diagnosis, Finding, ProblemKind, check_cluster};
use milena_runtime::config::Config;
use milena_runtime::jobs::JobBoard;
use tokio::sync::oneshot;
use tokio::time::sleep;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_PAUSE: Duration = Duration::from_millis(10);

#[tokio::test(flavor = "multi_thread")]
async fn each_job_is_in_health_while_it_fails() {
    let directory = tempfile::tempdir().unwrap();
    let config = config_with_optional_jobs(directory.path());
    // The directory may go before the node.
    let environment = NodeEnvironment { end: Arc::new(|| {}), ..NodeEnvironment::real() };
    let node = Node::start_on(environment, config, Instant::now()).await.unwrap();
    let jobs = node.broker().diagnostics.jobs.clone();
    let (ready, address) = oneshot::channel::<String>();
    let serving =
        node.serve_until(pending, |banner| ready.send(banner.listeners[0].1.to_string()).unwrap());
    let checking = async {
        let options = ClientOptions::new(address.await.unwrap().as_str());
        fail_each(&jobs, &Admin::new(Client::connect(options).await.unwrap())).await;
    };
    tokio::select! {
        served = serving => panic!("the node has stopped: {served:?}"),
        () = checking => {}
    }
}

async fn fail_each(jobs: &JobBoard, admin: &Admin) {
    let specs = jobs.specs();
    for name in ["audit topic", "retention", "compaction", "ISR changes"] {
        let spec = specs.iter().find(|spec| spec.name == name);
        assert_eq!(spec.map(|spec| spec.kind), Some(ProblemKind::FailingJob), "{name}");
    }
    assert!(specs.iter().any(|spec| spec.name == "offset cleanup"));
    for spec in specs {
        let expected = format!("{} on node 1: an injected failure", spec.name);
        let is_in = |findings: &[Finding]| findings.iter().any(|it| it.which.contains(&expected));
        let is_listed = |diagnosis: &Diagnosis| match spec.kind {
            ProblemKind::FailingJob => !diagnosis.healthy && is_in(&diagnosis.findings),
            _ => is_in(&diagnosis.warnings),
        };
        for fails in [true, false] {
            jobs.inject_failure(spec.name, fails);
            let deadline = Instant::now() + TIMEOUT;
            while is_listed(&check_cluster(admin).await.unwrap().diagnosis) != fails {
                assert!(Instant::now() < deadline, "{spec:?}, failing: {fails}");
                sleep(POLL_PAUSE).await;
            }
        }
    }
}

fn config_with_optional_jobs(root: &Path) -> Config {
    let [data, bucket, keystore] = ["data", "bucket", "node.pem"].map(|name| root.join(name));
    std::fs::create_dir(&bucket).unwrap();
    let (now, lifetime) = (SystemTime::now(), Duration::from_secs(90 * 24 * 3600));
    let authority = Authority::create(now).unwrap();
    let pem = authority.certify_node(&["127.0.0.1".to_owned()], now, lifetime).unwrap();
    std::fs::write(&keystore, pem).unwrap();
    let settings = [
        "listeners=PLAINTEXT://127.0.0.1:0,BROKERS://127.0.0.1:0,SSL://127.0.0.1:0",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,BROKERS:PLAINTEXT,SSL:SSL",
        "inter.broker.listener.name=BROKERS",
        "http.listeners=",
        "ssl.client.auth=required",
        "delegation.token.secret.key=secret",
        "milena.audit.topic=audit",
        "milena.client.metrics.topic=metrics",
        "milena.tier.upload.interval.ms=200",
        &format!("milena.tier.url=file://{}", bucket.display()),
        &format!("log.dirs={}", data.display()),
        &format!("ssl.keystore.location={}", keystore.display()),
        &format!("ssl.truststore.location={}", keystore.display()),
    ];
    Config::from_settings(&settings).unwrap()
}
