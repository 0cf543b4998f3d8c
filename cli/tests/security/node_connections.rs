//! What nodes serve to each other, and to whom.

use std::fs::File;
use std::process::Command;

use milena_client::ClientError;
use milena_client::connection::{Connection, ConnectionOptions};
use milena_harness::milena;
use milena_harness::process::Process;
use milena_harness::process::broker::{create, fetch_request, until};
use milena_harness::process::cluster::{Cluster, free_ports};
use milena_harness::rest_client::Rest;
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
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            &format!("super.users=User:{super_user}"),
        ];
        let log = File::create(directory.path().join("log")).unwrap();
        let mut node = Process::attempted(&directory.path().join("data"), &settings, log);
        let address = format!("127.0.0.1:{own}");
        let options = ConnectionOptions {
            client_id: "milena-new-node".to_owned(),
            ..ConnectionOptions::default()
        };
        until("the listener", || std::net::TcpStream::connect(&address).is_ok());
        let request = async {
            let connection = Connection::open(&address, options).await?;
            Ok::<_, ClientError>(connection.ask(&DescribeQuorumRequest::default()).await)
        };
        let response = request.await;
        node.kill().unwrap();
        node.wait().unwrap();
        let code = response.unwrap().ok().map(|it| it.topics[0].partitions[0].error_code);
        assert_eq!(code, is_served.then_some(ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE));
    }
}

#[test]
fn a_broker_sends_heartbeats_at_the_configured_interval() {
    let controller = Rest::launch(Command::new(milena()), &[]);
    let (directory, mut command) = (tempfile::tempdir().unwrap(), Command::new(milena()));
    command.env("MILENA_JOIN", &controller.process.address);
    let settings = ["process.roles=broker", "broker.heartbeat.interval.ms=20"];
    let _broker = Process::launch(command, directory.path(), &settings);
    let series = "kafka_network_requestmetrics_requests_total{request=\"BrokerHeartbeat\"";
    // At the default interval these take longer than the test waits.
    until("fifty heartbeats", || {
        let page = controller.call("GET", "/metrics", "").body;
        let lines = page.lines().filter(|line| line.starts_with(series));
        lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum::<u64>() >= 50
    });
}
