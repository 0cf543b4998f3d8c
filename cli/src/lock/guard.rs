//! A second process, which is the parent of the command. It kills the command and its descendants
//! if `milena lock` is killed or suspended, and so cannot. `milena dev` uses it too.
//!
//! It reads orders from a pipe: `until MILLISECONDS` since boot, and `signal NUMBER` for the
//! command. The command is killed when the pipe closes or the deadline passes. The guard exits with
//! the command's code, and only after all descendants have ended.

use std::ffi::OsString;
use std::io::{self, ErrorKind, PipeWriter, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::time::Duration;

use clap::Args;
use milena_storage::posix::duplicate_descriptor;
use rustix::io::{FdFlags, fcntl_setfd, ioctl_fionbio};
use rustix::process::{Pid, Signal, WaitOptions, getpgrp, kill_process, setpgid, wait};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::net::unix::pipe::Receiver;
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep};

use super::signals::{Signals, signal_exit_code};
use crate::connect::block_on;
use crate::output::{CliResult, print_failure};
use crate::platform::{self, Descendants, since_boot};

/// Timers stop while the machine is suspended, so the clock is read this often.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const EXIT_NOT_EXECUTABLE: u8 = 126;
const EXIT_NOT_FOUND: u8 = 127;

/// The arguments of the guard process.
#[derive(Args, Debug)]
pub struct GuardArguments {
    /// The file descriptor of the pipe.
    orders: i32,
    /// The process group of the command; 0 for a new one.
    group: i32,
    /// The command to run.
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// The pipe to a guard process.
pub struct Guard(PipeWriter);

impl Guard {
    /// Starts a guard, which runs the command once it has a deadline. To use a terminal, the
    /// command has to stay in the shell's job. `configure` sets what the command inherits.
    pub fn start(
        command: &[OsString],
        has_terminal: bool,
        configure: &dyn Fn(&mut Command),
    ) -> io::Result<(Self, Child)> {
        let (reader, writer) = io::pipe()?;
        fcntl_setfd(&reader, FdFlags::empty())?;
        ioctl_fionbio(&writer, true)?;
        let group = if has_terminal { getpgrp().as_raw_nonzero().get() } else { 0 };
        let mut guard = Command::new(platform::own_executable()?);
        guard.arg0("milena").arg("lock-guard");
        guard.args([reader.as_raw_fd().to_string(), group.to_string()]).arg("--").args(command);
        configure(&mut guard);
        // In its own group, it misses the signals that stop or kill the shell's job.
        Ok((Self(writer), guard.process_group(0).spawn()?))
    }

    /// Sets the time at which the guard kills the command. If this fails, the earlier deadline
    /// still applies.
    pub fn extend(&self, deadline: Instant) {
        let now = since_boot();
        let deadline = now + deadline.saturating_duration_since(Instant::now());
        self.send(&format!("until {}\n", deadline.as_millis()));
    }

    /// Sends a signal to the command's own process.
    pub fn forward(&self, signal: Signal) {
        self.send(&format!("signal {}\n", signal.as_raw()));
    }

    /// A pipe takes a short line completely or not at all.
    fn send(&self, line: &str) {
        let _ = (&self.0).write_all(line.as_bytes());
    }
}

enum Order {
    Until(Duration),
    Forward(Signal),
}

type Orders = Lines<BufReader<Receiver>>;

/// The main function of the guard process. Returns its exit code.
///
/// # Errors
/// When it cannot guard the command, which then has not started.
pub fn run(arguments: &GuardArguments) -> CliResult<u8> {
    block_on(async {
        // A supervisor may signal every process. The command decides whether that ends it.
        let _ignored = Signals::listen()?;
        let mut exits = unix::signal(SignalKind::child())?;
        // qemu-user may lack subreapers. `milena lock` has failed then, but `milena dev` can run.
        let mut descendants = Descendants::adopt().unwrap_or_default();
        let pipe = duplicate_descriptor(arguments.orders)?;
        nix::unistd::close(arguments.orders).map_err(io::Error::from)?;
        let mut orders = BufReader::new(Receiver::from_file(pipe)?).lines();
        let code = match next_order(&mut orders).await {
            Some(Order::Until(deadline)) if since_boot() < deadline => match spawn(arguments) {
                Ok(command) => {
                    descendants.track(command);
                    watch(command, deadline, &mut orders, &mut exits).await
                }
                Err(code) => Some(code),
            },
            _ => None,
        };
        // What the command has left in the background would run without the lock.
        descendants.kill_all().await;
        Ok(code.unwrap_or_else(|| signal_exit_code(Signal::KILL.as_raw())))
    })
}

/// Starts the command, or reports why it cannot and returns a shell's exit code for that.
fn spawn(arguments: &GuardArguments) -> Result<Pid, u8> {
    let (program, rest) = arguments.command.split_first().expect("clap requires a command");
    let child =
        std::process::Command::new(program).args(rest).process_group(arguments.group).spawn();
    child.map(|child| Pid::from_child(&child)).map_err(|error| {
        // A terminal may stop a process that writes to it from outside the shell's job.
        let _ = setpgid(None, Pid::from_raw(arguments.group));
        print_failure(format_args!("cannot run {program:?}: {error}"));
        if error.kind() == ErrorKind::NotFound { EXIT_NOT_FOUND } else { EXIT_NOT_EXECUTABLE }
    })
}

/// Returns the command's exit code, or `None` as soon as it must be killed.
async fn watch(
    command: Pid,
    mut deadline: Duration,
    orders: &mut Orders,
    exits: &mut unix::Signal,
) -> Option<u8> {
    loop {
        // Adopted processes are reaped too.
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if pid == command {
                let code = status.exit_status().and_then(|code| u8::try_from(code).ok());
                return code.or_else(|| status.terminating_signal().map(signal_exit_code));
            }
        }
        let left = deadline.saturating_sub(since_boot());
        tokio::select! {
            biased;
            order = next_order(orders) => match order? {
                Order::Until(later) => deadline = later,
                Order::Forward(signal) => kill_process(command, signal).unwrap_or(()),
            },
            () = std::future::ready(()), if left.is_zero() => return None,
            _ = exits.recv() => {}
            () = sleep(left.min(CHECK_INTERVAL)) => {}
        }
    }
}

async fn next_order(orders: &mut Orders) -> Option<Order> {
    match orders.next_line().await.ok()??.split_once(' ')? {
        ("until", deadline) => Some(Order::Until(Duration::from_millis(deadline.parse().ok()?))),
        ("signal", number) => Signal::from_named_raw(number.parse().ok()?).map(Order::Forward),
        _ => None,
    }
}
