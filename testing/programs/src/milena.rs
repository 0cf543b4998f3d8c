//! Milena nodes that log to a file next to their data directory, for suites and benchmarks.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::check::{TaskError, TaskResult};
use crate::environment::TestEnvironment;
use crate::node::{NodeAddresses, NodeProcess, add_serve_arguments, serve_command};

/// A running broker; killed when it is dropped.
#[derive(Debug)]
pub struct MilenaNode {
    pub process: NodeProcess,
    /// What the node has printed, once it serves.
    pub printed: Option<NodeAddresses>,
    /// The plaintext address for clients.
    pub address: String,
    pub data: PathBuf,
}

impl MilenaNode {
    /// Starts a broker on a directory and a port, 0 for a free one, and waits until it serves.
    pub fn start(
        place: &TestEnvironment,
        data: &Path,
        port: u16,
        settings: &[&str],
    ) -> TaskResult<Self> {
        let listener = format!("listeners=PLAINTEXT://127.0.0.1:{port}");
        Self::spawn(&place.binary, data, &[&[listener.as_str()], settings].concat())?.into_ready()
    }

    /// Starts the nodes of a cluster below a directory, each with its binary and its settings.
    pub fn start_all<'a>(
        directory: &Path,
        nodes: impl IntoIterator<Item = (&'a PathBuf, Vec<String>)>,
    ) -> TaskResult<Vec<Self>> {
        std::fs::create_dir_all(directory).map_err(TaskError::context(directory.display()))?;
        let nodes = (1..).zip(nodes).map(|(number, (binary, settings))| {
            Self::spawn(binary, &directory.join(format!("node-{number}")), &settings)
        });
        // A node is ready only once a majority runs, so all are started before any is waited for.
        nodes.collect::<TaskResult<Vec<_>>>()?.into_iter().map(Self::into_ready).collect()
    }

    /// Starts a broker without waiting for it.
    pub fn spawn(binary: &Path, data: &Path, settings: &[impl AsRef<str>]) -> TaskResult<Self> {
        let mut command = Command::new(binary);
        let settings: Vec<&str> = settings.iter().map(AsRef::as_ref).collect();
        add_serve_arguments(&mut command, data, &settings);
        Self::run(command.args(["--log-level", "warn"]), data)
    }

    /// Starts a broker with a settings file and waits until it serves. HTTP is off, since all nodes
    /// would use the same port for it.
    pub fn start_with_file(
        place: &TestEnvironment,
        data: &Path,
        settings: &Path,
    ) -> TaskResult<Self> {
        let mut command = serve_command(&place.binary, "warn", Some(settings));
        Self::run(command.args(["--set", "http.listeners="]), data)?.into_ready()
    }

    /// Runs the command of a broker without waiting for it.
    pub fn run(command: &mut Command, data: &Path) -> TaskResult<Self> {
        let log = File::options().create(true).append(true).open(data.with_extension("log"));
        let log = log.map_err(TaskError::context("cannot write the broker's log"))?;
        let process = NodeProcess::spawn(command.stdin(Stdio::null()).stderr(log))
            .map_err(TaskError::context("cannot run the broker"))?;
        Ok(Self { process, printed: None, address: String::new(), data: data.to_owned() })
    }

    /// Waits until the broker prints its listener and that it has started.
    pub fn wait_until_ready(&mut self) -> TaskResult {
        self.printed = self.printed.take().or_else(|| self.process.wait_until_ready());
        let Some(printed) = &self.printed else {
            let log = std::fs::read_to_string(self.data.with_extension("log")).unwrap_or_default();
            return Err(TaskError::new(format!("the broker did not start:\n{log}")));
        };
        let plaintext = printed.listeners.iter().find(|(name, _)| name.ends_with("PLAINTEXT"));
        self.address = plaintext.map(|(_, address)| address.clone()).unwrap_or_default();
        Ok(())
    }

    pub fn into_ready(mut self) -> TaskResult<Self> {
        self.wait_until_ready().map(|()| self)
    }

    pub fn process_id(&self) -> u32 {
        self.process.id()
    }

    /// Sends SIGTERM, and requires a clean exit.
    pub fn stop(mut self) -> TaskResult {
        self.process.stop("the broker")?;
        match self.process.exit_status() {
            Ok(Some(status)) if status.success() => Ok(()),
            status => Err(TaskError::new(format!("the broker failed to stop: {status:?}"))),
        }
    }

    /// Kills the broker with SIGKILL. It is a bug if it has already exited.
    pub fn kill(mut self) -> TaskResult {
        self.process.kill_running("the broker")
    }
}
