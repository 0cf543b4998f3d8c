//! Tasks that follow the quorum end with the controller thread, instead of spinning.

use std::future::pending;
use std::net::{Ipv4Addr, TcpListener};
use std::time::{Duration, Instant};

use milena_broker::server::{Node, NodeEnvironment};
use milena_runtime::config::Config;
use tokio::time::{sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_PAUSE: Duration = Duration::from_millis(10);

#[tokio::test(flavor = "multi_thread")]
async fn the_wait_for_a_quorum_leader_ends_with_the_controller_thread() {
    let directory = tempfile::tempdir().unwrap();
    // This port never responds, so the node finds no leader.
    let voter = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let config = Config::from_settings(&[
        "process.roles=broker",
        "node.id=1",
        "cluster.id=4L6g3nShT-eMCtK--X86sw",
        &format!("controller.quorum.voters=2@{}", voter.local_addr().unwrap()),
        "controller.listener.names=CONTROLLER",
        "listeners=PLAINTEXT://127.0.0.1:0",
        "http.listeners=",
        &format!("log.dirs={}", directory.path().display()),
    ]);
    let node = Node::start_on(NodeEnvironment::real(), config.unwrap(), Instant::now());
    let node = node.await.unwrap();
    let broker = node.broker().clone();
    broker.controllers.local.stop();
    let has_ended = || {
        let states = broker.diagnostics.tasks.states();
        states.iter().any(|task| task.name == "leader contact" && task.has_ended)
    };
    let ended = async {
        while !has_ended() {
            sleep(POLL_PAUSE).await;
        }
    };
    tokio::select! {
        served = node.serve_until(pending, |_| {}) => panic!("the node has stopped: {served:?}"),
        ended = timeout(TIMEOUT, ended) => assert!(ended.is_ok(), "the task is still running"),
    }
}
