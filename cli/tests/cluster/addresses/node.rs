//! A node that can restart on other ports and another disk, and whose start need not succeed.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Output};
use std::time::Duration;

use milena_client::connection::{Connection, ConnectionOptions};
use milena_harness::milena;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::free_ports;
use milena_harness::process::{NodeProcess, serve};
use milena_protocol::api::create_topics::{CreateTopicsRequest, CreateTopicsTopic};

pub struct Node {
    /// The first field, so that it is killed before its directory is removed.
    child: Option<NodeProcess>,
    root: tempfile::TempDir,
    /// The port of the listener for clients.
    pub port: u16,
    /// The port of the listener for controllers or nodes, if it has one.
    pub second_port: u16,
    http_port: u16,
    /// Ports that it no longer uses. Like the address of a stopped container, they never respond.
    abandoned: Vec<TcpListener>,
}

impl Node {
    pub fn new() -> Self {
        let ports = free_ports(3);
        let root = tempfile::tempdir().unwrap();
        let (port, second_port, http_port) = (ports[0], ports[1], ports[2]);
        Self { root, port, second_port, http_port, abandoned: Vec::new(), child: None }
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn second_address(&self) -> String {
        format!("127.0.0.1:{}", self.second_port)
    }

    pub fn data(&self) -> PathBuf {
        self.root.path().join("data")
    }

    /// Returns the settings of a node whose controller has its own listener.
    pub fn with_controller_listener(&self, id: usize) -> Vec<String> {
        let (clients, controllers) = (self.address(), self.second_address());
        vec![
            format!("node.id={id}"),
            format!("listeners=PLAINTEXT://{clients},CONTROLLER://{controllers}"),
            "controller.listener.names=CONTROLLER".to_owned(),
        ]
    }

    /// Starts the node without waiting. Words that start with `--` are options, the others
    /// settings.
    pub fn spawn(&mut self, words: &[String]) {
        let defaults = [
            format!("listeners=PLAINTEXT://{}", self.address()),
            format!("http.listeners=http://127.0.0.1:{}", self.http_port),
        ];
        let mut command = serve(&self.data(), &[]);
        command.args(["--log-level", "error"]);
        for word in defaults.iter().chain(words) {
            if !word.starts_with("--") {
                command.arg("--set");
            }
            command.arg(word);
        }
        let output = File::create(self.root.path().join("output")).unwrap();
        self.child = Some(NodeProcess::spawn_with_output(&mut command, output).unwrap());
    }

    /// Starts the node and waits until it serves clients.
    pub fn start(&mut self, words: &[String]) {
        self.spawn(words);
        self.until_serving();
    }

    pub fn output(&self) -> String {
        fs::read_to_string(self.root.path().join("output")).unwrap()
    }

    pub fn until_serving(&self) {
        until("the node serves", || self.output().contains("  started  "));
    }

    pub fn kill(&mut self) {
        self.child = None;
    }

    /// Sends the node a signal and waits until it exits.
    pub fn end_by(&mut self, signal: &str) -> ExitStatus {
        let mut child = self.child.take().unwrap();
        child.signal(signal).unwrap();
        until("the node ends", || child.exit_status().unwrap().is_some());
        child.exit_status().unwrap().unwrap()
    }

    /// Kills the node and gives it what a new container has: different ports, and its files in a
    /// location where it cannot rule out data loss.
    pub fn relocate(&mut self) {
        self.kill();
        let old = [self.address(), self.second_address()];
        self.abandoned.extend(old.iter().flat_map(TcpListener::bind));
        let ports = free_ports(2);
        (self.port, self.second_port) = (ports[0], ports[1]);
        let before = self.root.path().join("before");
        fs::rename(self.data(), &before).unwrap();
        let _ = fs::remove_file(before.join("debug.sock"));
        let copied = Command::new("cp").arg("-Rp").arg(&before).arg(self.data()).status();
        assert!(copied.unwrap().success());
        fs::remove_dir_all(before).unwrap();
    }

    pub fn lose_disk(&mut self) {
        self.kill();
        fs::remove_dir_all(self.data()).unwrap();
    }

    /// Returns the response to a GET request, or an empty string if there is none.
    pub fn get(&self, path: &str) -> String {
        let mut response = String::new();
        if let Ok(mut stream) = TcpStream::connect(("127.0.0.1", self.http_port)) {
            stream.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
            let request = format!("GET {path} HTTP/1.1\r\nconnection: close\r\n\r\n");
            let _ = stream.write_all(request.as_bytes());
            let _ = stream.read_to_string(&mut response);
        }
        response
    }

    pub fn until_status(&self, path: &str, status: u16) -> String {
        let (expected, mut response) = (format!("HTTP/1.1 {status}"), String::new());
        until(&format!("{status} from {path}"), || {
            response = self.get(path);
            response.starts_with(&expected)
        });
        response
    }

    /// Runs a `milena` command against this node.
    pub fn run(&self, line: &str) -> Output {
        let mut command = Command::new(milena());
        command.args(line.split(' '));
        let local = self.data().join("local.properties");
        if local.exists() {
            command.arg("--command-config").arg(local);
        } else {
            command.args(["-b", &self.address()]);
        }
        command.output().unwrap()
    }

    /// Repeats a command until it succeeds with an output that meets a condition.
    pub fn until_output(&self, line: &str, holds: impl Fn(&str) -> bool) {
        until(line, || {
            let output = self.run(line);
            output.status.success() && holds(&String::from_utf8_lossy(&output.stdout))
        });
    }

    /// Sends CreateTopics directly to this node, and waits for the response.
    pub fn create_topic(&self, name: &str) {
        let topic = CreateTopicsTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only: false };
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let connection = Connection::open(&self.address(), ConnectionOptions::default()).await;
            connection.unwrap().ask(&request).await.unwrap();
        });
    }

    pub fn until_success(&self, line: &str) {
        self.until_output(line, |_| true);
    }
}

/// Starts the nodes together, each with the words for its id, and waits until all serve.
pub fn start_all(nodes: &mut [Node], words: impl Fn(usize, &Node) -> Vec<String>) {
    for (id, node) in (1..).zip(nodes.iter_mut()) {
        node.spawn(&words(id, node));
    }
    nodes.iter().for_each(Node::until_serving);
}

/// Builds `controller.quorum.voters` from these addresses, with ids starting at 1.
pub fn voters_setting(addresses: impl Iterator<Item = String>) -> String {
    let voters: Vec<String> = (1..).zip(addresses).map(|(id, at)| format!("{id}@{at}")).collect();
    format!("controller.quorum.voters={}", voters.join(","))
}
