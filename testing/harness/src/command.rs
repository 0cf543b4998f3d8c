//! Runs the command line.

use std::process::{Command, Output};

use crate::binary::milena;

/// Builds `milena LINE` for the cluster at an address. The line is split at white space.
pub fn milena_at(address: &str, line: &str) -> Command {
    let mut command = Command::new(milena());
    command.args(line.split_whitespace()).env("MILENA_BOOTSTRAP", address);
    command
}

/// Returns the standard output of a command that must have succeeded.
#[track_caller]
pub fn succeeded(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the standard error of a command that must have failed.
#[track_caller]
pub fn failed(output: Output) -> String {
    assert!(!output.status.success(), "succeeded: {}", String::from_utf8_lossy(&output.stdout));
    String::from_utf8(output.stderr).unwrap()
}

/// Returns whether a command has succeeded, and both its outputs.
pub fn outcome(output: Output) -> (bool, String) {
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.success(), text)
}
