//! Acquires the lock, and supervises the command.
//!
//! A session cannot expire sooner than its timeout T after the last request that got a response was
//! sent. The command gets SIGTERM at 2/3 T and SIGKILL at 9/10 T, so it has ended before the next
//! holder can start.

use std::ffi::OsString;
use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use milena_zookeeper::wire::Request;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Child;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::guard::Guard;
use super::recipe::{Contender, Holder};
use super::signals::{Signals, is_from_keyboard, signal_exit_code};
use crate::connect::block_on;
use crate::output::{CliError, CliResult, print_failure, print_stderr};
use crate::platform::{Descendants, descendants_of, require_linux};
use crate::time::{seconds, timeout_seconds};
use crate::zookeeper::error::SessionError;
use crate::zookeeper::path;
use crate::zookeeper::servers::Servers;
use crate::zookeeper::session::{Session, SessionOptions};

const EXIT_LOCK_LOST: u8 = 4;
/// How long killed processes may take to end after the lock is lost.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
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
pub fn run(lock: &Lock) -> CliResult<u8> {
    require_linux("milena lock")?;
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
    async fn acquire(&self, session: &mut Session, options: &SessionOptions) -> CliResult<Holder> {
        let contending = self.contend(session, options);
        let holder = match self.wait {
            None | Some(0) => contending.await?,
            Some(seconds) => {
                let limited = timeout(Duration::from_secs(seconds), contending);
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
    ) -> CliResult<Option<Holder>> {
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
    ) -> CliResult<u8> {
        let terminal = File::open("/dev/tty").ok();
        let descendants = Descendants::adopt()?;
        let (guard, mut child) = Guard::start(&self.command, terminal.is_some(), &|command| {
            command.env("MILENA_LOCK_TOKEN", holder.token.to_string());
            command.env("MILENA_LOCK_ZNODE", &holder.path);
        })?;
        let mut holding = pin!(hold(session, holder, &guard));
        let loss = {
            let mut ending = pin!(await_end(&mut child, &descendants));
            loop {
                tokio::select! {
                    biased;
                    loss = &mut holding => break loss,
                    code = &mut ending => return code,
                    signal = signals.next() => {
                        if !is_from_keyboard(signal, terminal.as_ref()) {
                            guard.forward(signal);
                        }
                    }
                }
            }
        };
        let (path, reason) = (&self.path, loss.reason);
        print_failure(match stop(&mut child, &descendants, loss.kill_at).await {
            true => format!("stopped the command and lost {path}: {reason}"),
            false => format!("lost {path}, but cannot kill all processes of the command: {reason}"),
        });
        Ok(EXIT_LOCK_LOST)
    }
}

/// Waits until the command and all its descendants have ended, and returns its exit code.
async fn await_end(guard: &mut Child, descendants: &Descendants) -> CliResult<u8> {
    let status = guard.wait().await?;
    if let Some(code) = status.code() {
        return Ok(u8::try_from(code).unwrap_or(u8::MAX));
    }
    // The guard was killed, so this process has adopted the command.
    descendants.kill_all().await;
    Ok(signal_exit_code(status.signal().unwrap_or(0)))
}

/// Ends the command, even if its guard is suspended. Returns whether all processes have ended.
async fn stop(guard: &mut Child, descendants: &Descendants, kill_at: Instant) -> bool {
    if let Some(parent) = guard.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        for pid in descendants_of(parent, &[]) {
            let _ = kill_process(pid, Signal::TERM);
        }
    }
    let ended = timeout_at(kill_at, guard.wait()).await;
    matches!(ended, Ok(Ok(status)) if status.code().is_some())
        || timeout(KILL_TIMEOUT, descendants.kill_all()).await.is_ok()
}

/// Renews the session for as long as the lock is certainly held.
async fn hold(session: &mut Session, holder: &Holder, guard: &Guard) -> LockLoss {
    loop {
        let (renewed_at, timeout) = (session.renewed_at(), session.timeout());
        let (stop_at, kill_at) = (renewed_at + timeout * 2 / 3, renewed_at + timeout * 9 / 10);
        guard.extend(kill_at);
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
