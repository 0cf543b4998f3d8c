//! Programs that run beside a test.

use std::io;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use crate::check::{TaskError, TaskResult};

const STOP_LIMIT: Duration = Duration::from_secs(60);
const POLL_PAUSE: Duration = Duration::from_millis(50);

/// A running program, killed on drop.
#[derive(Debug)]
pub struct BackgroundProcess(pub Child);

impl BackgroundProcess {
    pub fn start(command: &mut Command) -> TaskResult<Self> {
        let failed = TaskError::context(format!("cannot run {}", command.get_program().display()));
        command.spawn().map(Self).map_err(failed)
    }

    pub fn id(&self) -> u32 {
        self.0.id()
    }

    pub fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.0.try_wait()
    }

    /// Sends a signal such as `TERM`.
    pub fn signal(&self, name: &str) -> io::Result<()> {
        let status =
            Command::new("kill").args([format!("-{name}"), self.id().to_string()]).status()?;
        if status.success() { Ok(()) } else { Err(io::Error::other(format!("kill: {status}"))) }
    }

    /// Sends SIGTERM and waits for the process to exit. Errors call it `name`.
    pub fn stop(&mut self, name: &str) -> TaskResult {
        self.signal("TERM").map_err(TaskError::context(format!("cannot stop {name}")))?;
        let deadline = Instant::now() + STOP_LIMIT;
        while self.exit_status().is_ok_and(|status| status.is_none()) {
            if Instant::now() > deadline {
                return Err(TaskError::new(format!("{name} did not stop")));
            }
            std::thread::sleep(POLL_PAUSE);
        }
        Ok(())
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) -> io::Result<()> {
        self.0.kill()?;
        self.0.wait().map(drop)
    }

    /// As [`Self::kill`], but fails if the process has already exited on its own.
    pub fn kill_running(&mut self, name: &str) -> TaskResult {
        let failed = || TaskError::context(format!("cannot kill {name}"));
        match self.exit_status().map_err(failed())? {
            Some(status) => Err(TaskError::new(format!("{name} ended by itself: {status}"))),
            None => self.kill().map_err(failed()),
        }
    }
}

impl Drop for BackgroundProcess {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.kill();
    }
}
