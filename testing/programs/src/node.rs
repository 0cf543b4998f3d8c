//! Starts and stops `milena serve` processes.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader};
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use crate::blocking_calls::BlockingCallReport;
use crate::process::BackgroundProcess;

/// It only ends the wait for a node that hangs.
const START_LIMIT: Duration = Duration::from_secs(180);

/// Appends `serve` and the settings of a test node: a data directory, a free port on loopback, and
/// no HTTP. `settings` override them.
pub fn add_serve_arguments(command: &mut Command, data: &Path, settings: &[&str]) {
    let directory = format!("log.dirs={}", data.display());
    let defaults = [directory.as_str(), "listeners=PLAINTEXT://127.0.0.1:0", "http.listeners="];
    command.arg("serve");
    for setting in defaults.iter().chain(settings) {
        command.args(["--set", setting]);
    }
}

/// Builds `milena serve` without the settings of a test node, and with those of a file.
pub fn serve_command(binary: &Path, log_level: &str, file: Option<&Path>) -> Command {
    let mut command = Command::new(binary);
    command.args(["serve", "--log-level", log_level]);
    if let Some(file) = file {
        command.arg("--config").arg(file);
    }
    command
}

/// The addresses that a node prints when it starts, as `HOST:PORT`.
#[derive(Debug, Default)]
pub struct NodeAddresses {
    /// The Kafka listeners by name, and those for ZooKeeper as `ZOOKEEPER` and `ZOOKEEPER_SSL`.
    pub listeners: BTreeMap<String, String>,
    /// The first Kafka listener.
    pub first: String,
    pub http: Option<String>,
    pub cluster_id: String,
}

/// A node's process, killed on drop. The drop panics if a runtime worker has made a blocking call.
#[derive(Debug)]
pub struct NodeProcess(BackgroundProcess, BlockingCallReport);

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        self.1.assert_empty();
    }
}

impl NodeProcess {
    /// Runs the command of a node without waiting for it.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        Self::spawn_with_output(command, Stdio::piped())
    }

    /// As [`Self::spawn`], for a caller that reads the standard output itself, or not at all.
    pub fn spawn_with_output(command: &mut Command, output: impl Into<Stdio>) -> io::Result<Self> {
        let report = BlockingCallReport::request(command);
        Ok(Self(BackgroundProcess(command.stdout(output).spawn()?), report))
    }

    /// Waits until the node prints that it has started. Returns `None` if it exits first or hangs,
    /// and on every later call.
    pub fn wait_until_ready(&mut self) -> Option<NodeAddresses> {
        let output = BufReader::new(self.0.0.stdout.take()?).lines().map_while(Result::ok);
        let (sender, lines) = mpsc::channel();
        // The whole output is read, so that the node never writes to a closed pipe.
        std::thread::spawn(move || output.for_each(|line| drop(sender.send(line))));
        let mut addresses = NodeAddresses::default();
        loop {
            let line = lines.recv_timeout(START_LIMIT).ok()?;
            if let Some((_, id)) = line.split_once(" of cluster ") {
                id.clone_into(&mut addresses.cluster_id);
            }
            let address = line.split_once("://").map(|(before, rest)| (before, rest.trim()));
            match address {
                _ if line.starts_with("  zk ") => {
                    let plain = || ("ZOOKEEPER", line[4..].trim());
                    let (name, address) = address.map_or_else(plain, |it| ("ZOOKEEPER_SSL", it.1));
                    addresses.listeners.insert(name.to_owned(), address.to_owned());
                }
                Some((before, address)) if before.trim_start().starts_with("http ") => {
                    addresses.http = Some(address.to_owned());
                }
                Some((_, address)) if line.starts_with("  schemas ") => {
                    addresses.listeners.insert("SCHEMAS".to_owned(), address.to_owned());
                }
                _ if line.starts_with("  started ") => return Some(addresses),
                Some((before, address)) => {
                    if line.starts_with("  kafka ") {
                        address.clone_into(&mut addresses.first);
                    }
                    let name = before.split_whitespace().last().unwrap_or_default();
                    addresses.listeners.insert(name.to_owned(), address.to_owned());
                }
                None => {}
            }
        }
    }
}

impl Deref for NodeProcess {
    type Target = BackgroundProcess;

    fn deref(&self) -> &BackgroundProcess {
        &self.0
    }
}

impl DerefMut for NodeProcess {
    fn deref_mut(&mut self) -> &mut BackgroundProcess {
        &mut self.0
    }
}
