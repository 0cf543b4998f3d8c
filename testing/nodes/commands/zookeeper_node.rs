//! A node with a ZooKeeper listener, and shell scripts that use it.

use std::fs;
use std::process::{Command, Stdio};

use milena_harness::background::Background;
use milena_harness::command::{CommandLine, search_path};
use milena_harness::process::Process;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::free_ports;

pub struct ZooKeeperNode {
    process: Option<Process>,
    /// The address of the ZooKeeper listener.
    pub address: String,
    directory: tempfile::TempDir,
}

impl ZooKeeperNode {
    /// Starts a node whose superuser is `super:test`.
    pub fn start() -> Self {
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let mut node = Self { process: None, address, directory: tempfile::tempdir().unwrap() };
        node.restart();
        until("the listener serves", || node.succeeds("milena zk list"));
        node
    }

    /// Kills the node if it runs, and starts it.
    pub fn restart(&mut self) {
        if let Some(process) = self.process.take() {
            process.kill();
        }
        let settings = [
            &format!("milena.zookeeper.listeners={}", self.address),
            "milena.zookeeper.super.digest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
        ];
        self.process = Some(Process::start(&self.directory.path().join("data"), &settings));
    }

    pub fn process(&self) -> &Process {
        self.process.as_ref().unwrap()
    }

    /// Starts `milena lock` with a script. Its standard error is appended to the file `log`.
    pub fn hold(&self, arguments: &str, script: &str) -> Background {
        let line = format!("exec milena lock {arguments} -- sh -c \"$SCRIPT\" 2>>log");
        Background::spawn(self.command(&line).env("SCRIPT", script).stdin(Stdio::null()))
    }

    /// Reads a file of the scripts. A missing one is empty.
    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join(name)).unwrap_or_default()
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.path().join(name), text).unwrap();
    }

    pub fn until_file_has(&self, name: &str, text: &str) {
        until(&format!("{text:?} in {name}"), || self.read(name).contains(text));
    }
}

/// A line is a shell script, whose `milena` commands use this node.
impl CommandLine for ZooKeeperNode {
    fn command(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]).env("PATH", search_path()).current_dir(self.directory.path());
        command.env("MILENA_ZOOKEEPER", &self.address);
        command.env("MILENA_BOOTSTRAP", &self.process().address);
        command
    }
}
