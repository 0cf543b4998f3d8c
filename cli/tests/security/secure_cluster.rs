//! A secure cluster: `milena serve --secure`, the tokens with which other machines join, and what
//! clients need. Everything is done with the commands that a user types.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use milena_harness::milena;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::free_ports;

/// A node with its own ports, which stay the same across restarts.
struct SecureNode {
    directory: tempfile::TempDir,
    clients: u16,
    nodes: u16,
    process: Option<Child>,
    /// The HTTP address.
    http: String,
}

impl SecureNode {
    fn new() -> Self {
        let ports = free_ports(2);
        let directory = tempfile::tempdir().unwrap();
        Self { directory, clients: ports[0], nodes: ports[1], process: None, http: String::new() }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn serve(&self, arguments: &[&str]) -> Command {
        let Self { directory, clients, nodes, .. } = self;
        let mut command = Command::new(milena());
        command
            .args(["serve", "--log-level", "error", "--set"])
            .arg(format!("log.dirs={}", directory.path().display()))
            .arg("--set")
            .arg(format!("listeners=SASL_SSL://127.0.0.1:{clients},NODES://127.0.0.1:{nodes}"))
            .args(["--set", "http.listeners=https://127.0.0.1:0"])
            .args(arguments);
        command
    }

    /// Starts the node and waits until it serves clients.
    fn start(&mut self, arguments: &[&str]) {
        let mut child = self.serve(arguments).stdout(Stdio::piped()).spawn().unwrap();
        let screen = BufReader::new(child.stdout.take().unwrap());
        let lines: Vec<String> = screen
            .lines()
            .map_while(Result::ok)
            .take_while(|line| !line.contains("  started  "))
            .collect();
        assert!(lines.iter().any(|line| line.contains("SASL_SSL://")), "{lines:?}");
        let http = lines.iter().find_map(|line| line.strip_prefix("  http     "));
        self.http = http.unwrap().to_owned();
        self.process = Some(child);
    }

    fn kill(&mut self) {
        let mut child = self.process.take().unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Prints a token for another node.
    fn token(&self, more: &[&str]) -> String {
        token_of(self.directory.path(), more)
    }

    /// Runs a command with one of the files of this node.
    fn ask(&self, file: &str, arguments: &[&str]) -> Output {
        let file = self.file(file);
        run_milena(&[arguments, &["--command-config", file.to_str().unwrap()]].concat())
    }
}

impl Drop for SecureNode {
    fn drop(&mut self) {
        if let Some(child) = &mut self.process {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn token_of(directory: &Path, more: &[&str]) -> String {
    let directory = directory.to_str().unwrap();
    let arguments = [&["cluster", "token", "--log-dir", directory], more].concat();
    said(&run_milena(&arguments)).trim().to_owned()
}

fn run_milena(arguments: &[&str]) -> Output {
    let mut command = Command::new(milena());
    command.args(arguments).stdin(Stdio::null()).output().unwrap()
}

/// Returns the output of a command that must have succeeded.
fn said(output: &Output) -> String {
    assert!(output.status.success(), "{}", complaint(output));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn complaint(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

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
    let admin = node.file("admin.properties");
    for name in ["admin.properties", "local.properties", "authority.key", "node.pem"] {
        let mode = std::fs::metadata(node.file(name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
    produce(&admin, "greetings", "hello\n");
    let read = ["topic", "consume", "greetings", "-e"];
    assert_eq!(said(&node.ask("admin.properties", &read)), "hello\n");

    let server = format!("127.0.0.1:{}", node.clients);
    let rejected = run_milena(&["topic", "list", "--timeout", "2", "-b", &server]);
    assert!(!rejected.status.success());
    let text = std::fs::read_to_string(&admin).unwrap();
    let wrong = node.file("wrong.properties");
    std::fs::write(&wrong, text.replace("password=\"", "password=\"x")).unwrap();
    let rejected = node.ask("wrong.properties", &["topic", "list"]);
    assert!(complaint(&rejected).contains("credentials"), "{}", complaint(&rejected));
    for port in [node.clients, node.nodes] {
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
        command.args(["-u", login, &format!("{}/v3/clusters", node.http)]);
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    };
    let password = text.split("password=\"").nth(1).and_then(|rest| rest.split('"').next());
    let clusters = clusters_for(&format!("admin:{}", password.unwrap()));
    assert!(clusters.contains("KafkaClusterList"), "{clusters}");
    assert!(clusters_for("admin:x").contains("401"));

    let file = node.file("app.properties");
    let option = format!("--client-config={}", file.display());
    said(&node.ask("local.properties", &["user", "add", "app", &option]));
    let create = ["topic", "create", "orders"];
    assert!(complaint(&node.ask("app.properties", &create)).contains("authorization"));
    let allow = ["acl", "add", "app", "--producer", "--topic", "orders"];
    said(&node.ask("admin.properties", &allow));
    produce(&file, "orders", "one\n");

    node.kill();
    // The files suffice, so forgetting the flag does not make the node insecure.
    node.start(&[]);
    for file in ["admin.properties", "local.properties"] {
        assert_eq!(said(&node.ask(file, &read)), "hello\n");
    }
}

/// Machines need no hand-made certificates, and a token admits only one.
#[test]
fn machines_join_with_tokens() {
    let mut nodes = [SecureNode::new(), SecureNode::new(), SecureNode::new()];
    nodes[0].start(&["--secure"]);
    let tokens = [nodes[0].token(&[]), nodes[0].token(&[])];
    for (node, token) in nodes.iter_mut().skip(1).zip(&tokens) {
        node.start(&["--join", token]);
    }
    let health = ["cluster", "health", "--brokers", "3", "--voters", "3"];
    until("three nodes", || nodes[2].ask("local.properties", &health).status.success());
    let create = ["topic", "create", "kept", "--replicas", "3"];
    said(&nodes[1].ask("local.properties", &create));
    produce(&nodes[0].file("admin.properties"), "kept", "one\n");

    // A client's file works even when the node that wrote it is down.
    let app = nodes[0].file("app.properties");
    let option = format!("--client-config={}", app.display());
    said(&nodes[0].ask("local.properties", &["user", "add", "app", &option]));
    let app = std::fs::read_to_string(app).unwrap();
    let brokers = nodes.each_ref().map(|node| format!("127.0.0.1:{}", node.clients));
    let named = app.lines().find_map(|line| line.strip_prefix("bootstrap.servers=")).unwrap();
    assert!(brokers.iter().all(|broker| named.contains(broker)), "{named}");

    let rejection = |token: &str| {
        let late = SecureNode::new();
        let output = late.serve(&["--join", token]).output().unwrap();
        assert!(!output.status.success() && !late.file("authority.key").exists());
        complaint(&output)
    };
    let text = rejection(&tokens[0]);
    assert!(text.contains("already been used") && text.contains("milena cluster token"), "{text}");
    let text = rejection(&nodes[0].token(&["--valid-for", "0s"]));
    assert!(text.contains("expired") && text.contains("milena cluster token"), "{text}");
    let text = rejection(&tokens[0][..60]);
    assert!(text.contains("truncated"), "{text}");
    let mut foreign = SecureNode::new();
    foreign.start(&["--secure"]);
    let there = format!("127.0.0.1:{}", nodes[0].nodes);
    let text = rejection(&foreign.token(&["--address", &there]));
    assert!(text.contains("does not have the CA"), "{text}");

    nodes.iter_mut().for_each(SecureNode::kill);
    std::thread::scope(|scope| {
        for node in &mut nodes {
            scope.spawn(|| node.start(&[]));
        }
    });
    until("three nodes again", || nodes[1].ask("local.properties", &health).status.success());
    let read = ["topic", "consume", "kept", "-e"];
    assert_eq!(said(&nodes[0].ask("admin.properties", &read)), "one\n");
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
    said(&node.ask("admin.properties", &["topic", "list"]));
}

/// A node without a token must not form its own cluster instead of joining.
#[test]
fn a_secure_cluster_is_joined_with_a_token() {
    let node = SecureNode::new();
    let output = node.serve(&["--secure", "--join", "127.0.0.1:1"]).output().unwrap();
    let text = complaint(&output);
    assert!(!output.status.success() && text.contains("milena cluster token"), "{text}");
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
        let output = node.serve(&["--secure", "--set", setting]).output().unwrap();
        let text = complaint(&output);
        assert!(!output.status.success() && text.contains(says), "{text}");
        assert!(text.contains("--secure") && !node.file("authority.key").exists(), "{text}");
    }
}
