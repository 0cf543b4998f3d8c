//! Runs single Milena nodes.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use milena_programs::environment::TestEnvironment;
use milena_programs::check::{TaskError, TaskResult};

/// A running broker; killed when it is dropped.
#[derive(Debug)]
pub struct MilenaNode {
    child: Child,
    /// The address for clients.
    pub address: String,
    /// The data directory.
    pub data: PathBuf,
}

impl MilenaNode {
    /// Starts a broker on a directory and a port, 0 for a free one, and waits until it serves.
    /// It logs to a file next to the directory.
    ///
    /// # Errors
    /// When it does not start.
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
    ///
    /// # Errors
    /// When the binary cannot be run.
    pub fn spawn(
        place: &TestEnvironment,
        data: &Path,
        port: u16,
        settings: &[&str],
    ) -> TaskResult<Self> {
        let mut command = Command::new(&place.binary);
        command
            .args(["serve", "--set", &format!("log.dirs={}", data.display())])
            .args(["--set", &format!("listeners=PLAINTEXT://127.0.0.1:{port}")])
            .args(["--set", "http.listeners=", "--log-level", "warn"]);
        for setting in settings {
            command.args(["--set", setting]);
        }
        Self::run(command, data)
    }

    /// Starts a broker with a settings file and waits until it serves. HTTP is off, since all nodes
    /// would use the same port for it.
    ///
    /// # Errors
    /// When it does not start.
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

    /// Runs the command of a broker with this data directory.
    fn run(mut command: Command, data: &Path) -> TaskResult<Self> {
        let log = File::options().create(true).append(true).open(data.with_extension("log"));
        let log = log.map_err(TaskError::context("cannot write the broker's log"))?;
        let child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .map_err(TaskError::context("cannot run the broker"))?;
        Ok(Self { child, address: String::new(), data: data.to_owned() })
    }

    /// Waits until the broker prints its listener and that it has started.
    ///
    /// # Errors
    /// When it exits first.
    pub fn wait_until_ready(&mut self) -> TaskResult {
        let Some(screen) = self.child.stdout.take() else {
            return Ok(());
        };
        let mut lines = BufReader::new(screen).lines().map_while(Result::ok);
        while let Some(line) = lines.next() {
            if let Some((_, address)) = line.split_once("PLAINTEXT://") {
                address.trim().clone_into(&mut self.address);
            } else if line.contains("started") {
                // The rest of the output is read too, so that the broker never writes to a closed
                // pipe.
                std::thread::spawn(move || lines.for_each(drop));
                return Ok(());
            }
        }
        let log = std::fs::read_to_string(self.data.with_extension("log")).unwrap_or_default();
        Err(TaskError::new(format!("the broker did not start:\n{log}")))
    }

    #[must_use]
    pub fn process_id(&self) -> u32 {
        self.child.id()
    }

    /// Stops the broker gracefully.
    ///
    /// # Errors
    /// When it does not exit.
    pub fn stop(mut self) -> TaskResult {
        super::kafka::terminate(&mut self.child, "the broker")
    }

    /// Kills the broker with SIGKILL and waits for it to exit.
    ///
    /// # Errors
    /// When it has already exited on its own, which is a bug.
    pub fn kill(mut self) -> TaskResult {
        let ended = self
            .child
            .try_wait()
            .map_err(TaskError::context("cannot get the state of the broker"))?;
        if let Some(status) = ended {
            return Err(TaskError::new(format!("the broker ended by itself: {status}")));
        }
        self.child.kill().map_err(TaskError::context("cannot kill the broker"))?;
        self.child.wait().map_err(TaskError::context("cannot wait for the broker"))?;
        Ok(())
    }
}

impl Drop for MilenaNode {
    fn drop(&mut self) {
        // It may have been killed already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
