//! Starts and stops `milena serve` processes.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};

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

/// A node's process, killed on drop.
#[derive(Debug)]
pub struct NodeProcess(Child);

impl NodeProcess {
    /// Runs the command of a node without waiting for it.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        Self::spawn_with_output(command, Stdio::piped())
    }

    /// As [`Self::spawn`], for a caller that reads the standard output itself, or not at all.
    pub fn spawn_with_output(command: &mut Command, output: impl Into<Stdio>) -> io::Result<Self> {
        command.stdout(output).spawn().map(Self)
    }

    /// Waits until the node prints that it has started. Returns `None` if it exits first, and on
    /// every later call.
    pub fn wait_until_ready(&mut self) -> Option<NodeAddresses> {
        let mut lines = BufReader::new(self.0.stdout.take()?).lines().map_while(Result::ok);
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

    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Returns the exit status if the process has exited.
    pub fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.0.try_wait()
    }

    /// Sends a signal such as `TERM`.
    pub fn signal(&self, name: &str) -> io::Result<()> {
        let status =
            Command::new("kill").args([format!("-{name}"), self.id().to_string()]).status()?;
        if status.success() { Ok(()) } else { Err(io::Error::other(format!("kill: {status}"))) }
    }

    /// Sends SIGKILL and waits for the process to exit.
    ///
    /// # Errors
    /// When the signal or the wait fails.
    pub fn kill(&mut self) -> io::Result<()> {
        self.0.kill()?;
        self.0.wait().map(drop)
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.kill();
    }
}
