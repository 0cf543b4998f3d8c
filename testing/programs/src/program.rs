//! Runs external programs with a time limit and captures their output.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::check::{CheckReporter, TaskError, TaskResult, abbreviate};

/// The exit code of `timeout` when it had to stop the program.
const STOPPED: i32 = 124;
/// The exit code of `timeout` when the program does not exist.
const MISSING: i32 = 127;

/// A program to run. It is stopped when it exceeds its time limit.
#[derive(Debug)]
pub struct ExternalProgram {
    command: Command,
    name: String,
    limit: Duration,
}

#[derive(Debug)]
pub struct ProgramOutput {
    pub is_success: bool,
    pub stdout: String,
    pub stderr: String,
}

impl std::ops::AddAssign for ProgramOutput {
    fn add_assign(&mut self, later: Self) {
        self.is_success &= later.is_success;
        self.stdout += &later.stdout;
        self.stderr += &later.stderr;
    }
}

impl ProgramOutput {
    /// Fails with the output unless the program, which errors call `name`, has succeeded.
    pub fn succeeded(self, name: &str) -> TaskResult<Self> {
        if self.is_success {
            return Ok(self);
        }
        Err(TaskError::new(format!("{name} failed:\n{}", self.summary())))
    }

    /// The reverse of [`Self::succeeded`].
    pub fn failed(self, name: &str) -> TaskResult<Self> {
        if !self.is_success {
            return Ok(self);
        }
        Err(TaskError::new(format!("{name} did not fail:\n{}", self.summary())))
    }

    /// Returns stdout and stderr.
    pub fn text(self) -> String {
        self.stdout + &self.stderr
    }

    /// Returns stdout and stderr, shortened.
    pub fn summary(&self) -> String {
        format!("{}\n{}", abbreviate(&self.stdout), abbreviate(&self.stderr))
    }
}

impl ExternalProgram {
    /// Prepares a program with a time limit.
    pub fn new(program: impl AsRef<OsStr>, limit: Duration) -> Self {
        let name = Path::new(&program).file_name().unwrap_or(program.as_ref());
        let mut command = Command::new("timeout");
        command.arg("--kill-after=5").arg(limit.as_secs().to_string()).arg(program.as_ref());
        Self { command, name: name.to_string_lossy().into_owned(), limit }
    }

    #[must_use]
    pub fn arg(mut self, argument: impl AsRef<OsStr>) -> Self {
        self.command.arg(argument);
        self
    }

    #[must_use]
    pub fn args<A: AsRef<OsStr>>(mut self, arguments: impl IntoIterator<Item = A>) -> Self {
        self.command.args(arguments);
        self
    }

    /// Sets an environment variable.
    #[must_use]
    pub fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.command.env(name, value);
        self
    }

    /// Sets the working directory.
    #[must_use]
    pub fn current_dir(mut self, directory: &Path) -> Self {
        self.command.current_dir(directory);
        self
    }

    /// Sets the name that messages use.
    #[must_use]
    pub fn display_name(mut self, name: &str) -> Self {
        name.clone_into(&mut self.name);
        self
    }

    /// Runs the program and returns its output, even if it fails.
    ///
    /// # Errors
    /// When it cannot be started or has to be stopped.
    pub fn output(self) -> TaskResult<ProgramOutput> {
        self.output_with_input("")
    }

    /// Runs the program with `input` on stdin and returns its output, even if it fails.
    ///
    /// # Errors
    /// When it cannot be started or has to be stopped.
    pub fn output_with_input(mut self, input: &str) -> TaskResult<ProgramOutput> {
        let mut child = self
            .command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(TaskError::context(format!("cannot run {}", self.name)))?;
        let pipe = child.stdin.take();
        let output = std::thread::scope(|scope| {
            // Use a separate thread, because a program may write before it has read all of its
            // input.
            scope.spawn(move || {
                if let Some(mut pipe) = pipe {
                    // A program may exit without reading all of it. Its exit code shows whether it
                    // failed.
                    let _ = pipe.write_all(input.as_bytes());
                }
            });
            child.wait_with_output()
        });
        let output =
            output.map_err(TaskError::context(format!("cannot wait for {}", self.name)))?;
        let words = ProgramOutput {
            is_success: output.status.success(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        };
        if output.status.code() == Some(MISSING) {
            return Err(TaskError::new(format!("there is no {} on this machine", self.name)));
        }
        if output.status.code() == Some(STOPPED) {
            return Err(TaskError::new(format!(
                "{} did not end within {} s; its output:\n{}",
                self.name,
                self.limit.as_secs(),
                words.summary()
            )));
        }
        Ok(words)
    }

    pub fn run_for_stdout(self) -> TaskResult<String> {
        let name = self.name.clone();
        Ok(self.output()?.succeeded(&name)?.stdout)
    }

    /// Runs a program that prints its checks itself, and fails when one of them does.
    pub fn run_checks(mut self, checks: &mut CheckReporter) -> TaskResult {
        let mut child = self
            .command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(TaskError::context(format!("cannot run {}", self.name)))?;
        if let Some(out) = child.stdout.take() {
            for line in BufReader::new(out).lines().map_while(Result::ok) {
                checks.take_line(&line);
            }
        }
        let status =
            child.wait().map_err(TaskError::context(format!("cannot wait for {}", self.name)))?;
        match status.code() {
            Some(0) => Ok(()),
            Some(STOPPED) => Err(TaskError::new(format!(
                "{} did not end within {} s",
                self.name,
                self.limit.as_secs()
            ))),
            _ => Err(TaskError::new(format!("{} failed ({status})", self.name))),
        }
    }
}
