//! Programs that run beside a test.

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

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

    /// Starts a program with both outputs appended to a file.
    pub fn start_with_log(command: &mut Command, log: &Path) -> io::Result<Self> {
        let log = File::options().create(true).append(true).open(log)?;
        command.stdin(Stdio::null()).stderr(log.try_clone()?).stdout(log).spawn().map(Self)
    }

    pub fn id(&self) -> u32 {
        self.0.id()
    }

    pub fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.0.try_wait()
    }

    /// Sends a signal such as `TERM`.
    pub fn signal(&self, name: &str) -> io::Result<()> {
        let signal = match name {
            "CONT" => Signal::CONT,
            "HUP" => Signal::HUP,
            "INT" => Signal::INT,
            "KILL" => Signal::KILL,
            "QUIT" => Signal::QUIT,
            "STOP" => Signal::STOP,
            "TERM" => Signal::TERM,
            "TSTP" => Signal::TSTP,
            "USR1" => Signal::USR1,
            "USR2" => Signal::USR2,
            _ => return Err(io::Error::other(format!("unknown signal {name}"))),
        };
        Ok(kill_process(Pid::from_child(&self.0), signal)?)
    }

    /// Requests a shutdown unless the process has exited, and resumes it in case it is suspended.
    pub fn terminate(&mut self) -> io::Result<()> {
        match self.exit_status()? {
            Some(_) => Ok(()),
            None => self.signal("TERM").and_then(|()| self.signal("CONT")),
        }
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
