//! The matrix's row for the identity of a node, in a cluster that runs with `--secure`.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::thread;

use milena_harness::milena;
use milena_harness::process::broker::{now_ms, until};
use milena_harness::process::cluster::free_ports;

use super::cluster::stdout_of;
use super::ways::Way;
use super::wire::{Kafka, Login};

struct SecureNode {
    directory: tempfile::TempDir,
    /// The address of its listener for nodes.
    address: String,
    process: Child,
}

impl SecureNode {
    fn start(arguments: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let ports = free_ports(2);
        let address = format!("127.0.0.1:{}", ports[0]);
        let listeners = format!("listeners=SASL_SSL://127.0.0.1:{},NODES://{address}", ports[1]);
        let mut command = Command::new(milena());
        command.args(["serve", "--log-level", "error", "--set", "http.listeners="]).args(arguments);
        command.args(["--set", &format!("log.dirs={}", directory.path().display())]);
        let mut process =
            command.args(["--set", &listeners]).stdout(Stdio::piped()).spawn().unwrap();
        let mut banner = BufReader::new(process.stdout.take().unwrap()).lines();
        let node = Self { directory, address, process };
        assert!(banner.any(|line| line.unwrap().contains("  started  ")));
        node
    }

    fn join(&self) -> Self {
        Self::start(&["--join", self.run("cluster token", "--log-dir", "").trim()])
    }

    /// Runs a command with an option that names a file of this node.
    fn run(&self, line: &str, option: &str, file: &str) -> String {
        let mut command = Command::new(milena());
        command.args(line.split(' ')).arg(option).arg(self.directory.path().join(file));
        stdout_of(command.output().unwrap(), line)
    }

    fn identity(&self) -> Login {
        Login::Certificate(std::fs::read_to_string(self.directory.path().join("node.pem")).unwrap())
    }
}

impl Drop for SecureNode {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn node_sessions_end_when_the_node_is_removed() {
    let first = SecureNode::start(&["--secure"]);
    let second = first.join();
    let administer = |line| first.run(line, "--command-config", "admin.properties");
    administer("topic create app --partitions 1 --replicas 2");
    let third = first.join();
    let removed = third.identity();
    let open = |way: Way, node: &SecureNode, login: &Login| {
        way.open_on(Kafka::open_with_tls(&node.address, login)?)
    };
    let mut watchers = Vec::new();
    for (id, node) in [(1, &first), (2, &second)] {
        until("the node admits the new node", || open(Way::FetchSession, node, &removed).is_some());
        for way in
            [Way::IdleConnection, Way::FetchSession, Way::ForwardedRequest, Way::WaitingFetch]
        {
            let until_ended = open(way, node, &removed).unwrap();
            let watcher = thread::spawn(move || {
                until_ended();
                now_ms()
            });
            watchers.push((format!("{way:?} on node {id}"), watcher));
        }
    }

    let began_at_ms = now_ms();
    administer("cluster remove 3");
    // The command drains the node first, and revokes it at its end.
    let returned_at_ms = now_ms();
    for (name, watcher) in watchers {
        let ended_at_ms = watcher.join().expect(&name);
        let delay_ms = (ended_at_ms - returned_at_ms).max(0);
        println!("revocation delay: {delay_ms:>5} ms  Node, NodeRemoved, {name}");
        assert!(ended_at_ms >= began_at_ms, "{name} ended before its access did");
    }
    for node in [&first, &second] {
        assert!(open(Way::FetchSession, node, &removed).is_none());
        assert!(open(Way::FetchSession, node, &second.identity()).is_some());
    }
}
