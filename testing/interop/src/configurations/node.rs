//! Starts a Milena node with a configuration.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::node::NodeProcess;

/// How long a node may take to start or to reject its configuration.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Settings with the node's own ports and paths.
pub type ResolvedSettings = Vec<(String, String)>;

/// A node that was started; killed when it is dropped.
pub struct StartedNode {
    process: NodeProcess,
    screen: Receiver<String>,
    log: std::path::PathBuf,
}

pub struct ServingNode {
    pub cluster: String,
    /// The address of its first listener for clients on this machine.
    pub address: String,
}

impl StartedNode {
    /// Starts a node in a directory with a settings file, if there is one, and an environment.
    pub fn start(
        place: &TestEnvironment,
        directory: &Path,
        file: &ResolvedSettings,
        environment: &ResolvedSettings,
    ) -> TaskResult<Self> {
        let making = || TaskError::context(format!("cannot write into {}", directory.display()));
        fs::create_dir_all(directory).map_err(making())?;
        let log = directory.join("log");
        let mut command = Command::new(&place.binary);
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("KAFKA_")) {
            command.env_remove(name);
        }
        command.arg("serve").envs(environment.iter().map(|(name, value)| (name, value)));
        if !file.is_empty() {
            let path = directory.join("server.properties");
            let lines: Vec<String> =
                file.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
            fs::write(&path, lines.concat()).map_err(making())?;
            command.arg("--config").arg(path);
        }
        // Kafka has no HTTP, so its configurations set no port for it.
        command.args(["--set", "http.listeners=", "--log-level", "warn"]);
        command.stdin(Stdio::null()).stderr(File::create(&log).map_err(making())?);
        let running = || TaskError::context(format!("cannot run {}", place.binary.display()));
        let (output, writer) = std::io::pipe().map_err(running())?;
        let process = NodeProcess::spawn_with_output(&mut command, writer).map_err(running())?;
        let (sender, screen) = mpsc::channel();
        // The whole output is read, so that the node never writes to a closed pipe.
        let lines = BufReader::new(output).lines().map_while(Result::ok);
        std::thread::spawn(move || lines.for_each(|line| drop(sender.send(line))));
        Ok(Self { process, screen, log })
    }

    pub fn wait_until_serving(&self) -> TaskResult<ServingNode> {
        let mut serving = ServingNode { cluster: String::new(), address: String::new() };
        while let Ok(line) = self.screen.recv_timeout(TIMEOUT) {
            if let Some((_, cluster)) = line.split_once(" of cluster ") {
                cluster.clone_into(&mut serving.cluster);
            } else if let Some((_, address)) = line.split_once("  kafka ") {
                let port = address.rsplit(':').next().unwrap_or_default();
                serving.address = format!("localhost:{port}");
            } else if line.contains("  started ") {
                return Ok(serving);
            }
        }
        Err(TaskError::new(format!("the node did not start:\n{}", self.log_text())))
    }

    /// Waits until the node exits without serving, and returns its error message.
    pub fn wait_for_startup_failure(mut self) -> TaskResult<String> {
        if let Ok(line) = self.screen.recv_timeout(TIMEOUT) {
            return Err(TaskError::new(format!("the node started: {line}")));
        }
        let ended = self
            .process
            .exit_status()
            .map_err(TaskError::context("cannot get the state of the node"))?;
        if ended.is_some_and(|status| status.success()) {
            return Err(TaskError::new("the node ended without an error"));
        }
        Ok(self.log_text())
    }

    fn log_text(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}
