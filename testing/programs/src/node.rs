//! Starts and stops `milena serve` processes.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader};
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::blocking_calls::BlockingCallReport;
use crate::process::BackgroundProcess;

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

/// The addresses that a node prints when it starts, as `HOST:PORT`.
#[derive(Debug, Default)]
pub struct NodeAddresses {
    /// The Kafka listeners by name, and those for ZooKeeper as `ZOOKEEPER` and `ZOOKEEPER_SSL`.
    pub listeners: BTreeMap<String, String>,
    pub http: Option<String>,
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

    /// Waits until the node prints that it has started. Returns `None` if it exits first, and on
    /// every later call.
    pub fn wait_until_ready(&mut self) -> Option<NodeAddresses> {
        let mut lines = BufReader::new(self.0.0.stdout.take()?).lines().map_while(Result::ok);
        let mut addresses = NodeAddresses::default();
        loop {
            let line = lines.next()?;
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
                _ if line.contains("started") => break,
                Some((before, address)) => {
                    let name = before.split_whitespace().last().unwrap_or_default();
                    addresses.listeners.insert(name.to_owned(), address.to_owned());
                }
                None => {}
            }
        }
        // Keep reading, so that the node never writes to a closed pipe.
        std::thread::spawn(move || lines.for_each(drop));
        Some(addresses)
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
