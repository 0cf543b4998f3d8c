//! What nodes serve to each other, and to whom.

use std::process::Command;

use milena_client::connection::{Connection, ConnectionOptions};
use milena_harness::background::Background;
use milena_harness::milena;
use milena_harness::process::broker::{create, fetch_request, until};
use milena_harness::process::cluster::{Cluster, free_ports};
use milena_harness::process::{Process, serve};
use milena_harness::rest_client::Rest;
use milena_harness::settings::AUTHORIZER;
use milena_protocol::api::describe_quorum::DescribeQuorumRequest;
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::error_code::ErrorCode;

#[test]
fn a_controller_listener_does_not_serve_clients() {
    let mut cluster = Cluster::start(1, &[]);
    let mut connection = cluster.connect();
    create(&mut connection, "orders", 1, &[]);
    let process = cluster.node(1).process();
    let mut connection = process.connect_by("CONTROLLER");
    let fetched = connection.ask(&fetch_request("orders", 0, 0), 12);
    assert_eq!((fetched.error_code, fetched.responses.len()), (ErrorCode::INVALID_REQUEST, 0));
    connection.send(&MetadataRequest::default(), 12);
    assert_eq!(connection.frame(), None);
    let mut connection = process.connect_by("CONTROLLER");
    connection.send(&FindCoordinatorRequest::default(), 3);
    assert_eq!(connection.frame(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_cluster_responds_only_to_super_users() {
    for (super_user, is_served) in [("ANONYMOUS", true), ("node", false)] {
        let directory = tempfile::tempdir().unwrap();
        let [own, absent] = free_ports(2)[..] else { unreachable!() };
        let settings = [
            "node.id=1",
            "process.roles=controller",
            "controller.listener.names=CONTROLLER",
            &format!("listeners=CONTROLLER://127.0.0.1:{own}"),
            &format!("controller.quorum.bootstrap.servers=127.0.0.1:{own},127.0.0.1:{absent}"),
            AUTHORIZER,
            &format!("super.users=User:{super_user}"),
        ];
        let _node = Background::spawn(&mut serve(directory.path(), &settings));
        let address = format!("127.0.0.1:{own}");
        let options = ConnectionOptions {
            client_id: "milena-new-node".to_owned(),
            ..ConnectionOptions::default()
        };
        until("the listener", || std::net::TcpStream::connect(&address).is_ok());
        let connection = Connection::open(&address, options).await.unwrap();
        let response = connection.ask(&DescribeQuorumRequest::default()).await;
        let code = response.ok().map(|it| it.topics[0].partitions[0].error_code);
        assert_eq!(code, is_served.then_some(ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE));
    }
}

#[test]
fn a_broker_sends_heartbeats_at_the_configured_interval() {
    let controller = Rest::launch(Command::new(milena()), &[]);
    let directory = tempfile::tempdir().unwrap();
    let settings = ["process.roles=broker", "broker.heartbeat.interval.ms=20"];
    let _broker = Process::join(&controller.process.address, directory.path(), &settings);
    let series = "kafka_network_requestmetrics_requests_total{request=\"BrokerHeartbeat\"";
    // At the default interval these take longer than the test waits.
    until("fifty heartbeats", || {
        let page = controller.call("GET", "/metrics", "").body;
        let lines = page.lines().filter(|line| line.starts_with(series));
        lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum::<u64>() >= 50
    });
}
