//! Each seed runs in a process of its own.

use std::io;
use std::ops::Range;
use std::process::{Command, Stdio};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Runs each seed in a new process of this binary, and prints the violations and a summary, in the
/// form that `cargo xtask sim` reads. Returns whether there was no violation.
pub fn run_range(suite: &str, seeds: Range<u64>, bug: Option<&str>) -> io::Result<bool> {
    let (mut steps, mut millis, mut violations) = (0, 0, 0);
    let prefix = suite.to_uppercase();
    for seed in seeds.clone() {
        let mut command = Command::new(std::env::current_exe()?);
        command.args([suite, &seed.to_string()]).args(bug);
        let output = command.stderr(Stdio::inherit()).output()?;
        let transcript = String::from_utf8_lossy(&output.stdout);
        let end = transcript.lines().last().and_then(|line| line.split_once(" ms: "));
        let (ended_at, violation) = end.unwrap_or(("0", "the process crashed, or a task spins"));
        steps += transcript.lines().count();
        millis += ended_at.parse().unwrap_or(0_u64);
        if !output.status.success() {
            println!("{prefix}_SEED={seed}: {violation}");
            violations += 1;
        }
    }
    let count = seeds.count();
    println!("{prefix}: {count} seeds, {steps} steps, {millis} ms, {violations} violations");
    Ok(violations == 0)
}

/// A task that spins stops the virtual time, so only the kernel can end that run.
pub(crate) fn limit_cpu_time(seconds: u64) -> io::Result<()> {
    let seconds = getrlimit(Resource::Cpu).maximum.unwrap_or(u64::MAX).min(seconds);
    Ok(setrlimit(Resource::Cpu, Rlimit { current: Some(seconds), maximum: Some(seconds) })?)
}
