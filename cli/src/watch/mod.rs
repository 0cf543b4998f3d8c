//! `milena watch -- COMMAND`: runs a broker in a child process, probes it like a client, and
//! restarts it when it exits or stops responding.

mod policy;
mod probe;

use std::ffi::OsString;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use clap::Args;
use milena_runtime::system::stop_signal::stop_signal;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use self::policy::{RestartAdvice, RestartPolicy};
use crate::connect::{Connect, block_on};
use crate::output::{CliError, CliResult, print_stderr};
use crate::time::timeout_seconds;

/// The interval between probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// A startup that takes longer than this suggests a wrong address.
const SLOW_STARTUP: Duration = Duration::from_secs(30);
/// How long a process may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a broker, and restarts it when it fails.
#[derive(Args, Debug)]
pub struct Watch {
    #[command(flatten)]
    connect: Connect,
    /// How long the broker may be unresponsive before it is killed and restarted, in seconds or
    /// as a duration such as 2m. Applies only after its first response, since recovery can take a
    /// long time.
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = timeout_seconds)]
    patience: u64,
    /// The command to run, after `--`.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// How one run of the process ended.
#[derive(Debug)]
struct ProcessRun {
    end: RunEnd,
    /// How long the broker was responding.
    served: Duration,
}

#[derive(Debug)]
enum RunEnd {
    /// The watchdog was asked to stop, and stopped the process.
    Stopped,
    /// The process exited by itself.
    Exited(ExitStatus),
    /// The process stopped responding and was killed.
    Silent,
}

/// Supervises the command until it exits cleanly or the watchdog is stopped.
///
/// # Errors
/// If the command cannot be run, or another broker would respond to the probes.
pub fn run(watch: &Watch) -> CliResult {
    block_on(watch.supervise())
}

fn notify(what: impl std::fmt::Display) {
    print_stderr(format_args!("milena watch: {what}"));
}

impl Watch {
    async fn supervise(&self) -> CliResult {
        probe::check_address(&self.connect).await?;
        let mut policy = RestartPolicy::default();
        loop {
            let run = self.run_once(policy.is_restart()).await?;
            let why = match run.end {
                RunEnd::Stopped => return Ok(()),
                RunEnd::Exited(status) if status.success() => {
                    notify("the process exited normally");
                    return Ok(());
                }
                RunEnd::Exited(status) => format!("the process exited: {status}"),
                RunEnd::Silent => {
                    format!(
                        "the process was running but did not respond for {} s: killed",
                        self.patience
                    )
                }
            };
            let advice = policy.failed(run.served);
            match advice {
                RestartAdvice::Again(pause) => {
                    notify(format_args!("{why}; restarting it in {} s", pause.as_secs()));
                }
                RestartAdvice::CrashLoop { failures, pause } => notify(format_args!(
                    "{why}; it has failed {failures} times in a row, so restarts do not help. \
                     Check its output above. The next attempt is in {} min",
                    pause.as_secs() / 60
                )),
            }
            tokio::select! {
                () = tokio::time::sleep(advice.pause()) => {}
                stopped = stop_signal() => return Ok(stopped?),
            }
        }
    }

    /// Runs the command until it exits or must be terminated.
    async fn run_once(&self, is_restart: bool) -> CliResult<ProcessRun> {
        let (program, arguments) = self.command.split_first().expect("clap requires a command");
        let mut child = Command::new(program)
            .args(arguments)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| CliError::Usage(format!("cannot run {program:?}: {error}")))?;
        let began = Instant::now();
        let mut first_answer: Option<Instant> = None;
        let mut last_answer = began;
        let mut is_warned = false;
        let patience = Duration::from_secs(self.patience);
        let end = loop {
            let question = async {
                tokio::time::sleep(PROBE_INTERVAL).await;
                probe::check_responds(&self.connect, patience).await
            };
            let answer = tokio::select! {
                status = child.wait() => break RunEnd::Exited(status?),
                stopped = stop_signal() => {
                    stopped?;
                    stop(&mut child).await?;
                    break RunEnd::Stopped;
                }
                answer = question => answer,
            };
            match answer {
                Ok(()) => {
                    if first_answer.is_none() && is_restart {
                        notify(format_args!(
                            "it responds again, {} s after its start",
                            began.elapsed().as_secs()
                        ));
                    }
                    last_answer = Instant::now();
                    first_answer.get_or_insert(last_answer);
                }
                Err(why) if first_answer.is_some() && last_answer.elapsed() >= patience => {
                    notify(format_args!("no response: {why}"));
                    child.kill().await?;
                    break RunEnd::Silent;
                }
                Err(why) if !is_warned && began.elapsed() >= patience.max(SLOW_STARTUP) => {
                    is_warned = true;
                    notify(format_args!(
                        "no response yet: {why}. Hang detection starts after the broker's first \
                         response. If it is already serving, check --bootstrap"
                    ));
                }
                Err(_) => {}
            }
        };
        let served = first_answer.map_or(Duration::ZERO, |first| last_answer - first);
        Ok(ProcessRun { end, served })
    }
}

/// Stops a process gracefully, or kills it if that takes too long.
async fn stop(child: &mut Child) -> CliResult {
    let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
    if let Some(pid) = pid {
        // It may have exited in the meantime.
        let _ = kill_process(pid, Signal::TERM);
    }
    if timeout(STOP_TIMEOUT, child.wait()).await.is_err() {
        notify("it did not stop: killed");
        child.kill().await?;
    }
    Ok(())
}
