//! A foreign client: a program that prints its history, and ends when its input is closed.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::threads::pause;
use crate::cluster::process::with_parent_death_signal;
use crate::error::RunResult;

/// Runs a client until `is_over` is set. Fails if the client or `on_line` does.
pub fn run_client(
    client: &Command,
    is_over: &AtomicBool,
    mut on_line: impl FnMut(&str) -> RunResult + Send,
) -> RunResult {
    let mut command = with_parent_death_signal(client)?;
    command.envs(client.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let output = BufReader::new(child.stdout.take().ok_or("the client has no output")?);
    let parsed = std::thread::scope(|scope| {
        let parser = scope.spawn(|| output.lines().try_for_each(|line| on_line(&line?)));
        while !parser.is_finished() && pause(Duration::from_millis(200), is_over) {}
        drop(child.stdin.take());
        parser.join()
    });
    let status = child.wait()?;
    parsed.or(Err("the parser panicked"))??;
    let name = client.get_program().display();
    if status.success() { Ok(()) } else { Err(format!("{name} ended with {status}").into()) }
}
