//! A node that can restart on other ports and another disk, and whose start need not succeed.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use milena_harness::background::Background;
use milena_harness::command::{CommandLine, milena_line, stdout};
use milena_harness::files::copy_directory;
use milena_harness::process::broker::until_some;
use milena_harness::process::cluster::{NodeLayout, free_ports};
use milena_harness::process::serve;

pub struct Node {
    /// The first field, so that it is killed before its directory is removed.
    child: Option<Background>,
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

    /// Returns the settings of a node whose controller has its own listener, and `more`.
    pub fn with_controller_listener(&self, id: usize, more: &[&str]) -> Vec<String> {
        let (broker, controller) = (Some(self.address()), Some(self.second_address()));
        NodeLayout { id: id as i32, broker, controller }.settings(more)
    }

    /// Starts a broker that joins `first`, and advertises this address.
    pub fn join_as(&mut self, first: &Self, address: &str) {
        let advertised = format!("advertised.listeners=PLAINTEXT://{address}");
        let role = "process.roles=broker".to_owned();
        self.start(&[format!("--join={}", first.address()), advertised, role]);
    }

    /// Starts the node without waiting. Words that start with `--` are options, the others
    /// settings.
    pub fn launch(&mut self, words: &[String]) {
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
        self.child = Some(Background::spawn(&mut command));
    }

    /// Starts the node and waits until it serves clients.
    pub fn start(&mut self, words: &[String]) {
        self.launch(words);
        self.until_serving();
    }

    pub fn stdout(&self) -> String {
        self.child.as_ref().unwrap().stdout()
    }

    pub fn until_serving(&mut self) {
        self.child.as_mut().unwrap().until_started();
    }

    pub fn kill(&mut self) {
        self.child = None;
    }

    /// Sends the node a signal, and returns its exit code.
    pub fn end_by(&mut self, signal: &str) -> Option<i32> {
        let mut child = self.child.take().unwrap();
        child.signal(signal);
        child.exit_code()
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
        copy_directory(&before, &self.data());
        fs::remove_dir_all(before).unwrap();
    }

    /// Returns a node at other ports, with a copy of this stopped node's data.
    pub fn copy(&self) -> Self {
        let copy = Self::new();
        let _ = fs::remove_file(self.data().join("debug.sock"));
        copy_directory(&self.data(), &copy.data());
        copy
    }

    /// Waits until the node exits, and returns its exit code and its log.
    pub fn until_exit(&mut self) -> (Option<i32>, String) {
        let mut child = self.child.take().unwrap();
        (child.exit_code(), child.stderr())
    }

    /// Waits until the node exits with an error, and returns its log.
    pub fn until_refused(&mut self) -> String {
        self.child.take().unwrap().error()
    }

    /// Waits until the leader lists the node's current directory as a voter.
    pub fn until_votes(&self) {
        let properties = fs::read_to_string(self.data().join("meta.properties")).unwrap();
        let id = properties.lines().find_map(|line| line.strip_prefix("directory.id=")).unwrap();
        self.until_output("cluster voters", |table| {
            table.lines().any(|row| row.contains(id) && !row.contains("observer"))
        });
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
        let expected = format!("HTTP/1.1 {status}");
        let what = format!("{status} from {path}");
        until_some(&what, || Some(self.get(path)).filter(|it| it.starts_with(&expected)))
    }

    /// Repeats a command until it succeeds with an output that meets a condition.
    pub fn until_output(&self, line: &str, holds: impl Fn(&str) -> bool) {
        self.until_outcome(line, |it| it.status.success() && holds(&stdout(it)));
    }
}

impl CommandLine for Node {
    fn command(&self, line: &str) -> Command {
        let (mut command, local) = (milena_line(line), self.data().join("local.properties"));
        if local.exists() {
            command.arg("--command-config").arg(local);
        } else {
            command.args(["-b", &self.address()]);
        }
        command
    }
}

/// Starts the nodes together, each with the words for its id, and waits until all serve.
pub fn start_all(nodes: &mut [Node], words: impl Fn(usize, &Node) -> Vec<String>) {
    for (id, node) in (1..).zip(nodes.iter_mut()) {
        node.launch(&words(id, node));
    }
    nodes.iter_mut().for_each(Node::until_serving);
}
