//! Join tokens, and what a node gets for one.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use milena_auth::join_token::{JoinSecret, JoinToken};
use milena_auth::node_certificate::{NodeCertificate, NodeKey};
use milena_auth::rustls::{ClientConnection, StreamOwned};
use milena_auth::tls::{PinnedCa, pinned_client_config};
use milena_broker::tools::{CA_PROTOCOL, CaRequest, CertificateRequest};
use milena_client::admin::Admin;
use milena_client::settings::{ClientSettings, PropertiesFile};
use milena_harness::command::{CommandLine, assert_contains, failed, stderr};
use milena_harness::process::broker::until;
use milena_harness::process::secure_node::SecureNode;
use milena_reports::command::{CaCommand, Command, execute};

/// Sends a request, and disconnects after the first byte of the response.
fn send_and_disconnect(token: &JoinToken, protocol: &[u8], request: &[u8]) {
    let mut tls = pinned_client_config(PinnedCa::Fingerprint(token.authority), None).unwrap();
    tls.alpn_protocols = vec![protocol.to_vec()];
    let connection = ClientConnection::new(Arc::new(tls), "node".try_into().unwrap()).unwrap();
    let mut stream = StreamOwned::new(connection, TcpStream::connect(&token.address).unwrap());
    let length = u32::try_from(request.len()).unwrap().to_be_bytes();
    stream.write_all(&[&length, request].concat()).unwrap();
    stream.read_exact(&mut [0]).unwrap();
}

fn assert_is_used_up_and_audited(node: &SecureNode, token: &JoinToken) {
    let output = SecureNode::default().failed_start(&["--join", &token.to_string()]);
    assert!(output.contains("the token has already been used"), "{output}");
    let (log, id) = (node.log(), &token.secret.hash()[..16]);
    let has_event = |text: &str| log.lines().any(|line| line.contains(id) && line.contains(text));
    assert!(has_event("change=\"used") && has_event("authentication failed"), "{log}");
}

#[test]
fn a_token_is_used_up_although_its_joiner_disconnects() {
    let node = SecureNode::founder(&[]);
    let token: JoinToken = node.token().parse().unwrap();
    let csr = NodeKey::generate().unwrap().signing_request().unwrap();
    let request = CaRequest::Join {
        secret: token.secret.to_bytes().to_vec(),
        node_id: None,
        cluster_id: None,
        certificate: CertificateRequest { csr, hosts: Vec::new() },
    };
    send_and_disconnect(&token, CA_PROTOCOL, &serde_json::to_vec(&request).unwrap());
    assert_is_used_up_and_audited(&node, &token);
}

#[test]
fn long_lived_tokens_are_rejected_or_warned_of() {
    let node = SecureNode::founder(&[]);
    for (lifetime, is_issued, message) in [("48h", true, "warning"), ("200h", false, "7 days")] {
        let output = node.try_token(&["--valid-for", lifetime]);
        let error = stderr(&output);
        assert!(output.status.success() == is_issued && error.contains(message), "{error}");
    }
}

#[test]
fn users_without_alter_on_the_cluster_cannot_command_the_ca() {
    let node = SecureNode::founder(&[]);
    node.add_user("app");
    node.run("acl add app describe --cluster");
    assert!(node.succeeds_as("app.properties", "cluster ca status"));
    let error = failed(node.output_as("app.properties", "cluster ca rotate"));
    assert_contains(&error.to_lowercase(), &["authorization"]);
}

const BROKER_ROLE: [&str; 2] = ["--set", "process.roles=broker"];

#[test]
fn a_broker_renews_its_certificate_without_the_cas_key() {
    let lifetime = Duration::from_secs(18);
    let setting = format!("milena.certificate.lifetime.ms={}", lifetime.as_millis());
    let lifetime = ["--set", &setting];
    let controller = SecureNode::founder(&lifetime);
    let broker = controller.invite(&[lifetime, BROKER_ROLE, ["--set", "node.id=7"]].concat());
    let first = broker.read("node.pem");
    assert_eq!(NodeCertificate::from_pem(&first).unwrap().node_id, Some(7));
    until("a renewal", || broker.read("node.pem") != first);
    assert!(!broker.file("authority.key").exists());
}

#[test]
fn a_dedicated_controller_founds_a_cluster_without_a_timeout() {
    let controller = SecureNode::founder(&["--set", "process.roles=controller"]);
    controller.invite(&BROKER_ROLE).await_healthy(1, 1);
    assert!(!controller.log().contains("previous certificate"), "{}", controller.log());
}

#[test]
fn a_broker_invites_others_without_the_cas_key() {
    let controller = SecureNode::founder(&[]);
    let broker = controller.invite(&BROKER_ROLE);
    broker.invite(&BROKER_ROLE).await_healthy(3, 1);
    assert!(!broker.file("authority.key").exists());
}

/// Adds a user with Alter on the cluster, which registers a join token through the Kafka API.
async fn token_of_new_user(node: &SecureNode, user: &str) -> String {
    let path = node.file(&format!("{user}.properties"));
    node.add_user(user);
    node.run(&format!("acl add {user} alter --cluster"));
    let secret = JoinSecret::random(SystemTime::now(), Duration::from_secs(3600)).unwrap();
    let expires_at_ms = i64::try_from(secret.expires_at * 1000).unwrap();
    let command = CaCommand::AddJoinToken { hash: secret.hash(), expires_at_ms };
    let settings = ClientSettings::read(PropertiesFile { profile: None, path }).unwrap();
    let admin = Admin::new(node.client(&settings).await);
    execute(&admin, &Command::Ca(command)).await.unwrap();
    JoinToken { secret, ..node.token().parse().unwrap() }.to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_ends_with_the_password_or_the_permission_of_its_creator() {
    let node = SecureNode::founder(&[]);
    let of_other_user = token_of_new_user(&node, "other").await;
    for (user, commands, reason) in [
        ("ann", &["user remove ann", "user add ann --generate"][..], "password that created it"),
        ("bob", &["user password bob --generate"], "password that created it"),
        ("eve", &["acl remove eve alter --cluster"], "has lost Alter"),
        ("joe", &["acl add joe alter --cluster --deny"], "has lost Alter"),
    ] {
        let token = token_of_new_user(&node, user).await;
        for command in commands {
            node.run(command);
        }
        let output = SecureNode::default().failed_start(&["--join", &token]);
        assert!(output.contains(reason), "{user}: {output}");
    }
    SecureNode::default().start(&[["--join", &of_other_user], BROKER_ROLE].concat());
}
