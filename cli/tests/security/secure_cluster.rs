//! A secure cluster: `milena serve --secure`, the tokens with which other machines join, and what
//! clients need. Everything is done with the commands that a user types.

use std::io::Write as _;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use milena_harness::command::{failed, milena_at};
use milena_harness::milena;
use milena_harness::process::broker::until;

use crate::nodes::secure_nodes::{SecureNode, stdout};

fn produce(properties: &Path, topic: &str, text: &str) {
    let mut child = Command::new(milena())
        .args(["topic", "produce", topic, "--command-config"])
        .arg(properties)
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    assert!(child.wait().unwrap().success());
}

/// A first node leaves nothing open, admits its administrator, and stays the same cluster after a
/// restart.
#[test]
fn a_secure_node_serves_only_those_who_log_in() {
    let mut node = SecureNode::new();
    node.start(&["--secure"]);
    assert!(node.log().contains("SASL_SSL://"), "{}", node.log());
    let admin = node.file("admin.properties");
    for name in ["admin.properties", "local.properties", "authority.key", "node.pem"] {
        let mode = std::fs::metadata(node.file(name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
    produce(&admin, "greetings", "hello\n");
    let read = "topic consume greetings -e";
    assert_eq!(stdout(&node.output("admin.properties", read)), "hello\n");

    let server = format!("127.0.0.1:{}", node.client_port);
    failed(milena_at(&server, "topic list --timeout 2").output().unwrap());
    let text = std::fs::read_to_string(&admin).unwrap();
    let wrong = node.file("wrong.properties");
    std::fs::write(&wrong, text.replace("password=\"", "password=\"x")).unwrap();
    let rejected = failed(node.output("wrong.properties", "topic list"));
    assert!(rejected.contains("credentials"), "{rejected}");
    for port in [node.client_port, node.node_port] {
        let mut plain = TcpStream::connect(("127.0.0.1", port)).unwrap();
        plain.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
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
    let clusters = clusters_for(&format!("admin:{}", password.unwrap()));
    assert!(clusters.contains("KafkaClusterList"), "{clusters}");
    assert!(clusters_for("admin:x").contains("401"));

    let file = node.file("app.properties");
    let add = format!("user add app --client-config={}", file.display());
    stdout(&node.output("local.properties", &add));
    let create = "topic create orders";
    assert!(failed(node.output("app.properties", create)).contains("authorization"));
    let allow = "acl add app --producer --topic orders";
    stdout(&node.output("admin.properties", allow));
    produce(&file, "orders", "one\n");

    node.kill();
    // The files suffice, so forgetting the flag does not make the node insecure.
    node.start(&[]);
    for file in ["admin.properties", "local.properties"] {
        assert_eq!(stdout(&node.output(file, read)), "hello\n");
    }
}

/// Machines need no hand-made certificates, and a token admits only one.
#[test]
fn machines_join_with_tokens() {
    let mut nodes = [SecureNode::new(), SecureNode::new(), SecureNode::new()];
    nodes[0].start(&["--secure"]);
    let tokens = [nodes[0].token(), nodes[0].token()];
    for (node, token) in nodes.iter_mut().skip(1).zip(&tokens) {
        node.start(&["--join", token]);
    }
    let health = "cluster health --brokers 3 --voters 3";
    until("three nodes", || nodes[2].output("local.properties", health).status.success());
    let create = "topic create kept --replicas 3";
    stdout(&nodes[1].output("local.properties", create));
    produce(&nodes[0].file("admin.properties"), "kept", "one\n");

    // A client's file works even when the node that wrote it is down.
    let app = nodes[0].file("app.properties");
    let add = format!("user add app --client-config={}", app.display());
    stdout(&nodes[0].output("local.properties", &add));
    let app = std::fs::read_to_string(app).unwrap();
    let brokers = nodes.each_ref().map(|node| format!("127.0.0.1:{}", node.client_port));
    let named = app.lines().find_map(|line| line.strip_prefix("bootstrap.servers=")).unwrap();
    assert!(brokers.iter().all(|broker| named.contains(broker)), "{named}");

    let rejection = |token: &str| {
        let late = SecureNode::new();
        let output = late.serve(&["--log-level=error", "--join", token]).output().unwrap();
        assert!(!late.file("authority.key").exists());
        failed(output)
    };
    let text = rejection(&tokens[0]);
    assert!(text.contains("already been used") && text.contains("milena cluster token"), "{text}");
    let text = rejection(stdout(&nodes[0].try_token(&["--valid-for", "0s"])).trim());
    assert!(text.contains("expired") && text.contains("milena cluster token"), "{text}");
    let text = rejection(&tokens[0][..60]);
    assert!(text.contains("truncated"), "{text}");
    let mut foreign = SecureNode::new();
    foreign.start(&["--secure"]);
    let there = nodes[0].node_address();
    let text = rejection(stdout(&foreign.try_token(&["--address", &there])).trim());
    assert!(text.contains("does not have the CA"), "{text}");

    nodes.iter_mut().for_each(SecureNode::kill);
    std::thread::scope(|scope| {
        for node in &mut nodes {
            scope.spawn(|| node.start(&[]));
        }
    });
    until("three nodes again", || nodes[1].output("local.properties", health).status.success());
    let read = "topic consume kept -e";
    assert_eq!(stdout(&nodes[0].output("admin.properties", read)), "one\n");
}

/// Otherwise, a node would eventually be cut off from its clients and from the other nodes.
#[test]
fn certificates_are_renewed_while_a_node_runs() {
    const LIFETIME: Duration = Duration::from_secs(4);
    let mut node = SecureNode::new();
    let lifetime = format!("milena.certificate.lifetime.ms={}", LIFETIME.as_millis());
    node.start(&["--secure", "--set", &lifetime]);
    let first = std::fs::read(node.file("node.pem")).unwrap();
    let began = Instant::now();
    until("the first certificate ends", || began.elapsed() > LIFETIME);
    assert_ne!(std::fs::read(node.file("node.pem")).unwrap(), first);
    stdout(&node.output("admin.properties", "topic list"));
}

/// A node without a token must not form its own cluster instead of joining.
#[test]
fn a_secure_cluster_is_joined_with_a_token() {
    let node = SecureNode::new();
    let output =
        node.serve(&["--log-level=error", "--secure", "--join", "127.0.0.1:1"]).output().unwrap();
    let text = failed(output);
    assert!(text.contains("milena cluster token"), "{text}");
    assert!(!node.file("authority.key").exists());
}

/// A setting that opens a listener must neither be ignored nor override `--secure`.
#[test]
fn settings_that_contradict_are_rejected() {
    let node = SecureNode::new();
    for (setting, says) in [
        ("listener.name.nodes.ssl.truststore.location=/x.pem", "nodes.ssl.truststore.location"),
        ("listeners=PLAINTEXT://127.0.0.1:0", "no listener PLAINTEXT"),
        ("http.allow.unauthenticated=true", "http.allow.unauthenticated"),
    ] {
        let output =
            node.serve(&["--log-level=error", "--secure", "--set", setting]).output().unwrap();
        let text = failed(output);
        assert!(text.contains(says), "{text}");
        assert!(text.contains("--secure") && !node.file("authority.key").exists(), "{text}");
    }
}
