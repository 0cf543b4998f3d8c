//! Acquires the lock, and supervises the command.
//!
//! A session cannot expire sooner than its timeout T after the last request that got a response was
//! sent. The command gets SIGTERM at 2/3 T and SIGKILL at 9/10 T, so it has ended before the next
//! holder can start.

use std::ffi::OsString;
use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use milena_zookeeper::wire::Request;
use rustix::process::{Pid, Signal, getpgrp};
use rustix::termios::tcgetpgrp;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout_at};

use super::guard::Guard;
use super::processes::Processes;
use super::recipe::{Contender, Holder};
use super::signals::Signals;
use crate::connect::block_on;
use crate::output::{CliError, print_failure, print_stderr};
use crate::time::{seconds, timeout_seconds};
use crate::zookeeper::error::SessionError;
use crate::zookeeper::path;
use crate::zookeeper::servers::Servers;
use crate::zookeeper::session::{Session, SessionOptions};

const EXIT_LOCK_LOST: u8 = 4;
const EXIT_NOT_EXECUTABLE: u8 = 126;
const EXIT_NOT_FOUND: u8 = 127;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The arguments of `milena lock`.
#[derive(Args, Debug)]
pub struct Lock {
    /// The lock: a name under /locks, or the path of its znode.
    #[arg(value_name = "NAME", value_parser = lock_path)]
    path: String,
    /// Exits with 3 if the lock is not free within this time, in seconds or as a duration such as
    /// 2m. By default there is no limit.
    #[arg(short, long, value_name = "SECONDS", value_parser = seconds)]
    wait: Option<u64>,
    /// How long the lock stays held after this machine fails. The command is stopped after two
    /// thirds of this time without a server. The server may change the value.
    #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = timeout_seconds)]
    session_timeout: u64,
    #[command(flatten)]
    servers: Servers,
    /// The command to run, after `--`.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

fn lock_path(name: &str) -> Result<String, String> {
    if name.starts_with('/') { path::parse(name) } else { path::parse(&format!("/locks/{name}")) }
}

/// Runs the command under the lock, and returns the exit code.
///
/// # Errors
/// When the lock cannot be acquired.
pub fn run(lock: &Lock) -> Result<u8, CliError> {
    block_on(async {
        let session_timeout = Duration::from_secs(lock.session_timeout);
        let options = SessionOptions { session_timeout, ..lock.servers.options()? };
        let mut session = Session::open(options.clone()).await?;
        let mut signals = Signals::listen()?;
        let acquired = tokio::select! {
            holder = lock.acquire(&mut session, &options) => Ok(holder),
            signal = signals.next() => Err(signal),
        };
        let result = match acquired {
            Ok(Ok(holder)) => lock.supervise(&mut session, &holder, &mut signals).await,
            Ok(Err(error)) => Err(error),
            Err(signal) => Ok(signal_exit_code(signal.as_raw())),
        };
        session.close().await;
        result
    })
}

/// Why the command must stop, and when it must have ended.
struct LockLoss {
    reason: String,
    kill_at: Instant,
}

impl Lock {
    async fn acquire(
        &self,
        session: &mut Session,
        options: &SessionOptions,
    ) -> Result<Holder, CliError> {
        let contending = self.contend(session, options);
        let holder = match self.wait {
            None | Some(0) => contending.await?,
            Some(seconds) => {
                let limited = tokio::time::timeout(Duration::from_secs(seconds), contending);
                limited.await.unwrap_or(Ok(None))?
            }
        };
        holder.ok_or_else(|| CliError::Conflict(format!("the lock {} is not free", self.path)))
    }

    /// A standby keeps waiting through outages, with a new session if necessary.
    async fn contend(
        &self,
        session: &mut Session,
        options: &SessionOptions,
    ) -> Result<Option<Holder>, CliError> {
        let (mut contender, waits) = (Contender::new(&self.path)?, self.wait != Some(0));
        loop {
            match contender.acquire(session, waits).await {
                Ok(holder) => return Ok(holder),
                Err(SessionError::ConnectionLoss) => {}
                Err(SessionError::Unreachable(tried)) if waits => {
                    print_stderr(format_args!("milena lock: still looking for a server: {tried}"));
                }
                Err(SessionError::Expired) => {
                    if let Ok(renewed) = Session::open(options.clone()).await {
                        *session = renewed;
                    }
                }
                Err(error) => return Err(error.at(&self.path)),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn supervise(
        &self,
        session: &mut Session,
        holder: &Holder,
        signals: &mut Signals,
    ) -> Result<u8, CliError> {
        let terminal = File::open("/dev/tty").ok();
        let mut guard = Guard::start()?;
        let (mut child, mut processes) = match self.spawn(holder, terminal.is_none()) {
            Ok(started) => started,
            Err(code) => return Ok(code),
        };
        let mut holding = pin!(hold(session, holder, &mut guard, processes.encode()));
        let code = loop {
            tokio::select! {
                biased;
                loss = &mut holding => {
                    processes.signal(Signal::TERM);
                    let _ = timeout_at(loss.kill_at, child.wait()).await;
                    processes.signal(Signal::KILL);
                    let (path, reason) = (&self.path, loss.reason);
                    print_failure(format!("stopped the command and lost {path}: {reason}"));
                    break EXIT_LOCK_LOST;
                }
                status = child.wait() => {
                    let status = status?;
                    let code = status.code().and_then(|code| u8::try_from(code).ok());
                    break code.unwrap_or_else(|| signal_exit_code(status.signal().unwrap_or(0)));
                }
                signal = signals.next() => {
                    if !is_from_keyboard(signal, terminal.as_ref()) {
                        processes.signal_leader(signal);
                    }
                }
            }
        };
        // What the command has left in the background would run without the lock.
        processes.signal(Signal::KILL);
        child.wait().await?;
        Ok(code)
    }

    /// Starts the command, or reports why it cannot and returns a shell's exit code for that.
    fn spawn(&self, holder: &Holder, is_group: bool) -> Result<(Child, Processes), u8> {
        let (program, arguments) = self.command.split_first().expect("clap requires a command");
        let mut command = Command::new(program);
        command.args(arguments).kill_on_drop(true);
        command.env("MILENA_LOCK_TOKEN", holder.token.to_string());
        command.env("MILENA_LOCK_ZNODE", &holder.path);
        if is_group {
            command.process_group(0);
        }
        let child = command.spawn().map_err(|error| {
            print_failure(format_args!("cannot run {program:?}: {error}"));
            if error.kind() == ErrorKind::NotFound { EXIT_NOT_FOUND } else { EXIT_NOT_EXECUTABLE }
        })?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        Ok((child, Processes::new(pid.expect("a child has an id until it is awaited"), is_group)))
    }
}

/// Renews the session for as long as the lock is certainly held.
async fn hold(session: &mut Session, holder: &Holder, guard: &mut Guard, id: i32) -> LockLoss {
    loop {
        let (renewed_at, timeout) = (session.renewed_at(), session.timeout());
        let (stop_at, kill_at) = (renewed_at + timeout * 2 / 3, renewed_at + timeout * 9 / 10);
        guard.extend(id, kill_at).await;
        let reason = match timeout_at(stop_at, confirm(session, &holder.path)).await {
            Ok(Ok(())) if Instant::now() < stop_at => continue,
            Ok(Ok(())) | Err(_) => {
                let seconds = renewed_at.elapsed().as_secs_f32();
                let reason = format!("the session was not renewed for {seconds:.1} s");
                return LockLoss { reason, kill_at };
            }
            Ok(Err(error)) => error.at(&holder.path).to_string(),
        };
        // The next holder may already be running.
        return LockLoss { reason, kill_at: Instant::now() };
    }
}

/// Checks that the holder's znode exists, when a renewal is due or something has happened to it.
async fn confirm(session: &mut Session, path: &str) -> Result<(), SessionError> {
    session.notice_before_next_ping().await;
    loop {
        match session.call(Request::Exists { path, watch: true }).await {
            Err(error) if error.is_transient() => sleep(RETRY_PAUSE).await,
            result => return result?.check(),
        }
    }
}

/// Returns whether the terminal has sent the signal to the whole job, which includes the command.
fn is_from_keyboard(signal: Signal, terminal: Option<&File>) -> bool {
    [Signal::INT, Signal::QUIT].contains(&signal)
        && terminal.is_some_and(|terminal| tcgetpgrp(terminal) == Ok(getpgrp()))
}

fn signal_exit_code(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(u8::MAX)
}
