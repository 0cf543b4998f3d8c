//! Runs the command line.

use std::io::Write;
use std::os::unix::fs::MetadataExt as _;
use std::process::{Command, Output, Stdio};

use serde_json::Value;

use crate::background::Background;
use crate::binary::milena;
use crate::poll::until_ok;

/// Something that `milena` commands run against. A line is split at white space.
pub trait CommandLine {
    fn command(&self, line: &str) -> Command;

    fn output(&self, line: &str) -> Output {
        self.command(line).output().expect("the binary runs")
    }

    fn output_with_input(&self, line: &str, input: impl AsRef<[u8]>) -> Output {
        feed(&mut self.command(line), input.as_ref())
    }

    fn spawn(&self, line: &str) -> Background {
        Background::spawn(&mut self.command(line))
    }

    fn succeeds(&self, line: &str) -> bool {
        self.output(line).status.success()
    }

    /// Runs a command that must succeed, and returns its standard output.
    #[track_caller]
    fn run(&self, line: &str) -> String {
        succeeded(self.output(line))
    }

    #[track_caller]
    fn run_with_input(&self, line: &str, input: impl AsRef<[u8]>) -> String {
        succeeded(self.output_with_input(line, input))
    }

    /// Runs a command with `--json`, which must succeed.
    #[track_caller]
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} --json"))).expect("JSON")
    }

    /// Runs a command that must fail, and returns its standard error.
    #[track_caller]
    fn error(&self, line: &str) -> String {
        let output = self.output(line);
        assert!(!output.status.success(), "{line} succeeded: {}", stdout(&output));
        stderr(&output)
    }

    /// Runs a command with `--json` that may fail. Returns null if it prints no JSON.
    fn report(&self, line: &str) -> Value {
        serde_json::from_slice(&self.output(&format!("{line} --json")).stdout).unwrap_or_default()
    }

    /// Repeats a command until its output meets a condition, and returns its standard output.
    #[track_caller]
    fn until_outcome(&self, line: &str, holds: impl Fn(&Output) -> bool) -> String {
        until_ok(|| match self.output(line) {
            output if holds(&output) => Ok(stdout(&output)),
            output => Err(format!("another result of `{line}` than: {}", outcome(output).1)),
        })
    }

    /// Repeats a command until it succeeds.
    #[track_caller]
    fn until_success(&self, line: &str) {
        self.until_outcome(line, |output| output.status.success());
    }

    /// Repeats a command, which may fail, until it has this text in its standard output.
    #[track_caller]
    fn until_prints(&self, line: &str, text: &str) {
        self.until_outcome(line, |output| stdout(output).contains(text));
    }

    /// Waits until `milena cluster health` fails with this text.
    #[track_caller]
    fn until_unhealthy(&self, text: &str) {
        self.until_outcome("cluster health", |it| {
            !it.status.success() && stdout(it).contains(text)
        });
    }

    /// Asserts that a command succeeds with all these texts in its standard output.
    #[track_caller]
    fn assert_prints(&self, line: &str, texts: &[&str]) {
        assert_contains(&self.run(line), texts);
    }

    /// Asserts that a command fails with all these texts in its standard error.
    #[track_caller]
    fn assert_fails(&self, line: &str, texts: &[&str]) {
        assert_contains(&self.error(line), texts);
    }
}

/// Builds `milena LINE`. The line is split at white space.
pub fn milena_line(line: &str) -> Command {
    let mut command = Command::new(milena());
    command.args(line.split_whitespace());
    command
}

/// Builds `milena LINE` for the cluster at an address.
pub fn milena_at(address: &str, line: &str) -> Command {
    let mut command = milena_line(line);
    command.env("MILENA_BOOTSTRAP", address);
    command
}

/// Builds `milena` without root's exemption from file permissions.
pub fn milena_unprivileged() -> Command {
    if std::fs::metadata("/proc/self").unwrap().uid() != 0 {
        return Command::new(milena());
    }
    let mut command = Command::new("setpriv");
    command.args(["--inh-caps=-all", "--bounding-set=-dac_override,-dac_read_search", milena()]);
    command
}

/// Builds the command of a node that joins the cluster at an address, for `Process::launch`.
pub fn joining(address: &str) -> Command {
    let mut command = Command::new(milena());
    command.env("MILENA_JOIN", address);
    command
}

/// Returns a `PATH` with which shell scripts find the binary under test.
pub fn search_path() -> String {
    let binaries = std::path::Path::new(milena()).parent().unwrap();
    format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap())
}

/// Runs a command to completion with this standard input.
pub fn feed(command: &mut Command, input: &[u8]) -> Output {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary runs");
    let mut pipe = child.stdin.take().unwrap();
    std::thread::scope(|scope| {
        // A command that fails may exit before it has read everything.
        scope.spawn(move || pipe.write_all(input).ok());
        child.wait_with_output().expect("it ends")
    })
}

pub fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Returns the standard output of a command that must have succeeded.
#[track_caller]
pub fn succeeded(output: Output) -> String {
    assert!(output.status.success(), "{}{}", stdout(&output), stderr(&output));
    stdout(&output)
}

/// Runs a command that must succeed, and returns its standard output.
#[track_caller]
pub fn stdout_of(command: &mut Command) -> String {
    succeeded(command.output().expect("the binary runs"))
}

/// Returns the standard error of a command that must have failed.
#[track_caller]
pub fn failed(output: Output) -> String {
    assert!(!output.status.success(), "succeeded: {}", stdout(&output));
    stderr(&output)
}

/// Returns whether a command has succeeded, and both its outputs.
pub fn outcome(output: Output) -> (bool, String) {
    (output.status.success(), stdout(&output) + &stderr(&output))
}

/// Asserts that a command has exited with this code and all these texts in its standard error.
#[track_caller]
pub fn assert_exit(output: &Output, code: i32, texts: &[&str]) {
    assert_eq!(output.status.code(), Some(code), "{}", stderr(output));
    assert_contains(&stderr(output), texts);
}

#[track_caller]
pub fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in: {text}");
    }
}
