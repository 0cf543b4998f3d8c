//! Runs `simulate-brokers`.

use std::process::{Command, Stdio};

use milena_brokers::processes::{CRASHED, outcome};
use milena_seeds::simulation::Outcome;

pub const SHAPE: &str = "BROKERS_SHAPE";

/// The shape is plain unless a test sets another, so that a recorded seed keeps its schedule.
pub fn simulator(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate-brokers"));
    command.args(arguments).env(SHAPE, "plain");
    command
}

/// Runs one seed of a campaign in its own shape. If it is traced, the nodes' warnings are printed.
pub fn run_seed(mut command: Command, is_traced: bool) -> Outcome {
    command.env(SHAPE, std::env::var_os(SHAPE).unwrap_or_else(|| "drawn".into()));
    if is_traced && std::env::var_os("BROKERS_LOG").is_none() {
        command.env("BROKERS_LOG", "warn,turmoil=off");
    }
    outcome(command.stderr(Stdio::inherit()))
}

/// A crash fails the test, so that it cannot count as the discovery of a planted bug.
pub fn violation(command: &mut Command) -> Option<String> {
    let (_, violation) = outcome(command);
    assert_ne!(violation.as_deref(), Some(CRASHED), "{command:?}");
    violation
}

/// Returns what a command prints. It must succeed.
pub fn transcript(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}:\n{printed}{errors}");
    printed
}
