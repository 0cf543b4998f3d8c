//! A secure cluster: `milena serve --secure`, the tokens with which other machines join, and what
//! clients need. Everything is done with the commands that a user types.

use std::io::Write as _;
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use milena_harness::TIMEOUT;
use milena_harness::command::{CommandLine, assert_contains, failed, feed, milena_at, succeeded};
use milena_harness::process::broker::in_parallel;
use milena_harness::process::moment;
use milena_harness::process::secure_node::SecureNode;

fn produce(node: &SecureNode, properties: &str, topic: &str, text: &str) {
    let mut command = node.command_as(properties, &format!("topic produce {topic}"));
    succeeded(feed(&mut command, text.as_bytes()));
}

/// Returns the error of a new node whose start must fail before it has created a CA.
fn rejected(arguments: &[&str]) -> String {
    let node = SecureNode::default();
    let error = failed(node.serve(arguments).arg("--log-level=error").output().unwrap());
    assert!(!node.file("authority.key").exists());
    error
}

/// A first node leaves nothing open, admits its administrator, and stays the same cluster after a
/// restart.
#[test]
fn a_secure_node_serves_only_those_who_log_in() {
    let mut node = SecureNode::founder(&[]);
    assert!(node.log().contains("SASL_SSL://"), "{}", node.log());
    produce(&node, "admin.properties", "greetings", "hello\n");
    let read = "topic consume greetings -e";
    assert_eq!(succeeded(node.output_as("admin.properties", read)), "hello\n");

    let server = format!("127.0.0.1:{}", node.client_port);
    let without_tls = failed(milena_at(&server, "topic list --timeout 2").output().unwrap());
    assert_contains(&without_tls, &["MILENA_BOOTSTRAP"]);
    let without_sasl = node.output_as("local.properties", &format!("topic list -b {server}"));
    assert_contains(&failed(without_sasl), &["if it requires authentication"]);
    let text = node.read("admin.properties");
    let wrong = node.file("wrong.properties");
    std::fs::write(&wrong, text.replace("password=\"", "password=\"x")).unwrap();
    let outdated = failed(node.output_as("wrong.properties", "topic list"));
    assert_contains(&outdated, &["credentials", "if the password has changed", "wrong.properties"]);
    for port in [node.client_port, node.node_port] {
        let mut plain = TcpStream::connect(("127.0.0.1", port)).unwrap();
        plain.set_read_timeout(Some(TIMEOUT)).unwrap();
        plain.write_all(b"\0\0\0\x0A\0\x12\0\0\0\0\0\x01\xFF\xFF").unwrap();
        let mut response = Vec::new();
        let _ = std::io::Read::read_to_end(&mut plain, &mut response);
        assert!(response.len() < 10, "no more than an alert of TLS: {response:?}");
    }

    let clusters_for = |login: &str| {
        let mut command = Command::new("curl");
        command.args(["-s", "--cacert", node.file("authority.pem").to_str().unwrap()]);
        command.args(["-u", login, &format!("https://127.0.0.1:{}/v3/clusters", node.http_port)]);
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    };
    let password = text.split("password=\"").nth(1).and_then(|rest| rest.split('"').next());
    assert_contains(&clusters_for(&format!("admin:{}", password.unwrap())), &["KafkaClusterList"]);
    assert!(clusters_for("admin:x").contains("401"));

    node.add_user("app");
    let create = "topic create orders";
    assert!(failed(node.output_as("app.properties", create)).contains("authorization"));
    let allow = "acl add app --producer --topic orders";
    succeeded(node.output_as("admin.properties", allow));
    produce(&node, "app.properties", "orders", "one\n");

    for file in ["admin.properties", "local.properties"] {
        succeeded(node.output_as(file, "user password admin --generate"));
        succeeded(node.output_as("admin.properties", "user password app --generate"));
    }

    node.kill();
    // The files suffice, so forgetting the flag does not make the node insecure.
    node.start(&[]);
    for file in ["admin.properties", "local.properties"] {
        assert_eq!(succeeded(node.output_as(file, read)), "hello\n");
    }
}

/// Machines need no hand-made certificates, and a token admits only one.
#[test]
fn machines_join_with_tokens() {
    let mut nodes = [SecureNode::default(), SecureNode::default(), SecureNode::default()];
    nodes[0].start(&["--secure"]);
    let tokens = [nodes[0].token(), nodes[0].token()];
    for (node, token) in nodes.iter_mut().skip(1).zip(&tokens) {
        node.start(&["--join", token]);
    }
    nodes[2].await_healthy(3, 3);
    nodes[1].run("topic create kept --replicas 3");
    produce(&nodes[0], "admin.properties", "kept", "one\n");

    // A client's file works even when the node that wrote it is down.
    nodes[0].add_user("app");
    let app = nodes[0].read("app.properties");
    let brokers = nodes.each_ref().map(|node| format!("127.0.0.1:{}", node.client_port));
    let named = app.lines().find_map(|line| line.strip_prefix("bootstrap.servers=")).unwrap();
    assert!(brokers.iter().all(|broker| named.contains(broker)), "{named}");

    let rejection = |token: &str| rejected(&["--join", token]);
    assert_contains(&rejection(&tokens[0]), &["already been used", "milena cluster token"]);
    let text = rejection(succeeded(nodes[0].try_token(&["--valid-for", "0s"])).trim());
    assert!(text.contains("expired") && text.contains("milena cluster token"), "{text}");
    assert_contains(&rejection(&tokens[0][..60]), &["truncated"]);
    let foreign = SecureNode::founder(&[]);
    let there = nodes[0].node_address();
    let text = rejection(succeeded(foreign.try_token(&["--address", &there])).trim());
    assert!(text.contains("does not have the CA"), "{text}");

    nodes.iter_mut().for_each(SecureNode::kill);
    in_parallel(&mut nodes, |node| node.start(&[]));
    nodes[1].await_healthy(3, 3);
    let read = "topic consume kept -e";
    assert_eq!(succeeded(nodes[0].output_as("admin.properties", read)), "one\n");
}

/// Otherwise, a node would eventually be cut off from its clients and from the other nodes.
#[test]
fn certificates_are_renewed_while_a_node_runs() {
    let lifetime = Duration::from_secs(12);
    let setting = format!("milena.certificate.lifetime.ms={}", lifetime.as_millis());
    let node = SecureNode::founder(&["--set", &setting]);
    let first = std::fs::read(node.file("node.pem")).unwrap();
    moment(lifetime);
    assert_ne!(std::fs::read(node.file("node.pem")).unwrap(), first);
    succeeded(node.output_as("admin.properties", "topic list"));
}

/// A node without a token must not form its own cluster instead of joining.
#[test]
fn a_secure_cluster_is_joined_with_a_token() {
    for servers in ["127.0.0.1:1", "127.0.0.1:1,127.0.0.1:2"] {
        let error = rejected(&["--secure", "--join", servers]);
        assert!(error.contains("milena cluster token") && !error.contains("quorum"), "{error}");
    }
}

/// A setting that opens a listener must neither be ignored nor override `--secure`.
#[test]
fn settings_that_contradict_are_rejected() {
    for (setting, says) in [
        ("listener.name.nodes.ssl.truststore.location=/x.pem", "nodes.ssl.truststore.location"),
        ("listeners=PLAINTEXT://127.0.0.1:0", "no listener PLAINTEXT"),
        ("http.allow.unauthenticated=true", "http.allow.unauthenticated"),
    ] {
        let text = rejected(&["--secure", "--set", setting]);
        assert!(text.contains(says), "{text}");
        assert!(text.contains("--secure"), "{text}");
    }
}
