//! Each seed runs in a process of its own.

use std::io;
use std::process::Command;

use milena_seeds::simulation::{Outcome, Report};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The violation of a process that has ended without a verdict.
pub const CRASHED: &str = "the process crashed, or a task spins";

/// Runs a command of `simulate-brokers` for one seed or case, and reads what it prints.
///
/// # Panics
/// If the process cannot be started.
pub fn outcome(command: &mut Command) -> Outcome {
    let output = command.output().expect("the simulation can be started");
    let printed = String::from_utf8_lossy(&output.stdout);
    let end = printed.lines().last().and_then(|line| line.split_once(" ms: "));
    let (ended_at, violation) = end.unwrap_or(("0", CRASHED));
    let report = Report {
        transcript: printed.lines().map(str::to_owned).collect(),
        steps: printed.lines().count() as u64,
        millis: ended_at.parse().unwrap_or(0),
        ..Report::default()
    };
    (report, (violation != "-" || !output.status.success()).then(|| violation.to_owned()))
}

/// A task that spins stops the virtual time, so only the kernel can end that run.
pub(crate) fn limit_cpu_time(seconds: u64) -> io::Result<()> {
    let seconds = getrlimit(Resource::Cpu).maximum.unwrap_or(u64::MAX).min(seconds);
    Ok(setrlimit(Resource::Cpu, Rlimit { current: Some(seconds), maximum: Some(seconds) })?)
}
