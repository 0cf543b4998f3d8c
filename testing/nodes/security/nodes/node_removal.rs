//! A node's certificate is valid for that node only, and only until it is removed.

use std::process::Command;
use std::time::{Duration, SystemTime};

use milena_auth::authority::{Authority, RequestedKey};
use milena_auth::node_certificate::NodeKey;
use milena_harness::command::{CommandLine, succeeded};
use milena_harness::process::broker::until;
use milena_harness::process::secure_node::SecureNode;
use milena_protocol::api::broker_heartbeat::BrokerHeartbeatRequest;
use milena_protocol::api::broker_registration::BrokerRegistrationRequest;
use milena_protocol::api::describe_cluster::DescribeClusterRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;

const BROKER: [&str; 2] = ["--set", "process.roles=broker"];

/// The status of an HTTP request with this keystore as the client certificate.
fn http_status(node: &SecureNode, keystore: &str) -> String {
    node.write_client("http", keystore);
    let mut curl = Command::new("curl");
    curl.args(["-s", "-o", "/dev/null", "-w", "%{http_code}", "--cacert"]);
    curl.arg(node.file("authority.pem")).arg("--cert").arg(node.file("http.pem"));
    curl.arg(format!("https://127.0.0.1:{}/v3/clusters", node.http_port));
    String::from_utf8(curl.output().unwrap().stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn removal_ends_open_and_new_connections_on_every_node() {
    let controller = SecureNode::founder(&[]);
    let (other, removed) = (controller.invite(&BROKER), controller.invite(&BROKER));
    other.await_healthy(3, 1);
    let keystore = removed.read("node.pem");
    let mut open = Vec::new();
    for node in [&controller, &other] {
        open.push(node.connect_with(&keystore).await.unwrap());
    }
    let output = controller.run("cluster remove 3");
    assert!(!output.contains("ca rotate"), "a broker has no CA key: {output}");
    for (node, connection) in [&controller, &other].into_iter().zip(open) {
        until("the end of the idle connection", || connection.is_lost());
        assert!(node.connect_with(&keystore).await.is_none());
        assert_eq!(http_status(node, &keystore), "401");
    }
}

#[test]
fn the_certificate_of_a_member_does_not_authenticate_over_http() {
    let node = SecureNode::founder(&[]);
    assert_eq!(http_status(&node, &node.read("node.pem")), "401");
}

#[test]
fn a_removed_node_returns_only_with_a_new_token() {
    let controller = SecureNode::founder(&[]);
    let (mut node, token) = (SecureNode::default(), controller.token());
    node.start(&[&["--join", &token], &BROKER[..]].concat());
    let own_token = succeeded(node.try_token(&["--address", &controller.node_address()]));
    controller.run("cluster remove 2");
    assert!(node.await_exit().contains("was removed"));
    node.remove("removed");
    for (token, reason) in [(token, "already been used"), (own_token, "not valid")] {
        let output = node.failed_start(&[&["--join", &token], &BROKER[..]].concat());
        assert!(output.contains(reason), "{output}");
    }
    node.start(&[&["--join", &controller.token()], &BROKER[..]].concat());
    node.await_healthy(2, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_voter_cannot_issue_itself_an_identity_and_a_rotation_is_requested() {
    let first = SecureNode::founder(&[]);
    let mut voter = first.invite(&["--set", "process.roles=controller"]);
    first.await_healthy(1, 2);
    until("the voter's copy of the key", || voter.file("authority.key").exists());
    let ca = Authority::read(&voter.read("authority.pem"), &voter.read("authority.key")).unwrap();
    let keystore = voter.read("node.pem");
    first.assert_prints("cluster remove 2", &["milena cluster ca rotate"]);
    until("health fails", || {
        let (is_healthy, report) = milena_harness::command::outcome(first.output("cluster health"));
        !is_healthy && report.contains("removed node 2 had the CA's key")
    });

    let (key, now, day) =
        (NodeKey::generate().unwrap(), SystemTime::now(), Duration::from_secs(86_400));
    let requested = RequestedKey::from_request(&key.signing_request().unwrap()).unwrap();
    let as_first = key.to_pem() + &ca.certify_key((1, &requested), &[], now, day).unwrap();
    for keystore in [keystore, as_first, ca.certify_node(&[], now, day).unwrap()] {
        assert!(first.connect_with(&keystore).await.is_none());
    }
    voter.await_exit();
    assert!(!voter.file("authority.key").exists());
    first.run("cluster ca rotate");
    until("health passes", || first.succeeds("cluster health"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_cannot_send_requests_as_another_one() {
    let controller = SecureNode::founder(&[]);
    let broker = controller.invite(&BROKER);
    let connection = controller.connect_with(&broker.read("node.pem")).await.unwrap();
    let cluster = DescribeClusterRequest { endpoint_type: 1, ..Default::default() };
    let cluster_id = connection.ask(&cluster).await.unwrap().cluster_id;
    let broker_id = NodeId(1);
    let registration = BrokerRegistrationRequest { broker_id, cluster_id, ..Default::default() };
    let heartbeat = BrokerHeartbeatRequest { broker_id, ..Default::default() };
    let errors = [
        connection.ask(&registration).await.unwrap().error_code,
        connection.ask(&heartbeat).await.unwrap().error_code,
    ];
    assert_eq!(errors, [ErrorCode::CLUSTER_AUTHORIZATION_FAILED; 2]);
}
