//! Runs single Milena nodes.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::node::{NodeProcess, add_serve_arguments};

/// A running broker; killed when it is dropped.
#[derive(Debug)]
pub struct MilenaNode {
    process: NodeProcess,
    is_ready: bool,
    /// The address for clients.
    pub address: String,
    pub data: PathBuf,
}

impl MilenaNode {
    /// Starts a broker on a directory and a port, 0 for a free one, and waits until it serves.
    /// It logs to a file next to the directory.
    pub fn start(
        place: &TestEnvironment,
        data: &Path,
        port: u16,
        settings: &[&str],
    ) -> TaskResult<Self> {
        let mut broker = Self::spawn(place, data, port, settings)?;
        broker.wait_until_ready()?;
        Ok(broker)
    }

    /// Starts a broker without waiting for it.
    pub fn spawn(
        place: &TestEnvironment,
        data: &Path,
        port: u16,
        settings: &[&str],
    ) -> TaskResult<Self> {
        let mut command = Command::new(&place.binary);
        let listener = format!("listeners=PLAINTEXT://127.0.0.1:{port}");
        add_serve_arguments(&mut command, data, &[&[listener.as_str()], settings].concat());
        command.args(["--log-level", "warn"]);
        Self::run(command, data)
    }

    /// Starts a broker with a settings file and waits until it serves. HTTP is off, since all nodes
    /// would use the same port for it.
    pub fn start_with_file(
        place: &TestEnvironment,
        data: &Path,
        settings: &Path,
    ) -> TaskResult<Self> {
        let mut command = Command::new(&place.binary);
        command.args(["serve", "--log-level", "warn", "--set", "http.listeners="]);
        command.arg("--config").arg(settings);
        let mut broker = Self::run(command, data)?;
        broker.wait_until_ready()?;
        Ok(broker)
    }

    fn run(mut command: Command, data: &Path) -> TaskResult<Self> {
        let log = File::options().create(true).append(true).open(data.with_extension("log"));
        let log = log.map_err(TaskError::context("cannot write the broker's log"))?;
        let process = NodeProcess::spawn(command.stdin(Stdio::null()).stderr(log))
            .map_err(TaskError::context("cannot run the broker"))?;
        Ok(Self { process, is_ready: false, address: String::new(), data: data.to_owned() })
    }

    /// Waits until the broker prints its listener and that it has started.
    pub fn wait_until_ready(&mut self) -> TaskResult {
        if self.is_ready {
            return Ok(());
        }
        if let Some(addresses) = self.process.wait_until_ready() {
            let mut listeners = addresses.listeners.into_iter();
            let plaintext = listeners.find(|(name, _)| name.ends_with("PLAINTEXT"));
            self.address = plaintext.map(|(_, address)| address).unwrap_or_default();
            self.is_ready = true;
            return Ok(());
        }
        let log = std::fs::read_to_string(self.data.with_extension("log")).unwrap_or_default();
        Err(TaskError::new(format!("the broker did not start:\n{log}")))
    }

    pub fn process_id(&self) -> u32 {
        self.process.id()
    }

    pub fn stop(mut self) -> TaskResult {
        self.process.stop("the broker")
    }

    /// Kills the broker with SIGKILL. It is a bug if it has already exited.
    pub fn kill(mut self) -> TaskResult {
        self.process.kill_running("the broker")
    }
}
