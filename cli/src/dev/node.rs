//! The process of one node: `milena dev-node [TEMPORARY_DIRECTORY]`.
//!
//! It waits for a [`Launch`] on standard input, and ends when that closes. Its standard output is
//! a socket to `milena dev`.

use std::io::{self, Write as _};
use std::mem::ManuallyDrop;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::thread;
use std::time::{Duration, Instant};

use milena_broker::monitoring::logging::{self, LogFormat};
use milena_broker::server::{FaultChannel, Node};
use milena_http::StartupServer;
use milena_reports::dev::node_channel::{NodeMessage, encode_line};
use milena_runtime::config::{Config, ConfigSources};
use milena_runtime::system::{descriptors, log_output, workers};
use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

use super::directory;
use crate::{allocator, platform};

/// The first argument of a node's process.
pub const COMMAND: &str = "dev-node";
/// Many clusters may share a large machine, and each thread takes memory.
const WORKER_THREADS: usize = 3;
/// How long a node whose data is kept may take to sync it.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

static STOP: Notify = Notify::const_new();

#[derive(Clone, Deserialize, Serialize)]
pub struct LogOptions {
    pub is_json: bool,
    /// The value of `--log-level`.
    pub filter: Option<String>,
}

/// The order to start the node.
#[derive(Deserialize, Serialize)]
pub struct Launch {
    pub settings: Vec<String>,
    pub control_url: String,
    pub log: LogOptions,
}

/// Returns the command that starts a node's process.
pub fn command(temporary: Option<&Path>) -> io::Result<Command> {
    let mut command = Command::new(platform::own_executable()?);
    command.arg0("milena").arg(COMMAND).args(temporary);
    Ok(command)
}

pub fn main() -> ExitCode {
    platform::restore_process_name();
    let temporary = std::env::args_os().nth(2).map(PathBuf::from);
    let line = io::stdin().lines().next().and_then(Result::ok).unwrap_or_default();
    let Ok(launch) = serde_json::from_str(&line) else {
        if let Some(path) = &temporary {
            directory::remove_temporary(path);
        }
        return ExitCode::SUCCESS;
    };
    let served = serve(launch, temporary.as_deref());
    log_output::flush();
    let Err(error) = served else { return ExitCode::SUCCESS };
    report(&NodeMessage::Failed(error.to_string()));
    if let Some(path) = &temporary {
        stand_by(path);
    }
    ExitCode::FAILURE
}

fn serve(launch: Launch, temporary: Option<&Path>) -> Result<(), Box<dyn std::error::Error>> {
    let began = Instant::now();
    allocator::limit_arenas();
    descriptors::raise_limit();
    if let Some(path) = temporary {
        // Held until the node's threads have ended.
        std::mem::forget(directory::lock_shared(path)?);
        milena_storage::omit_reserve_files();
    }
    let format = if launch.log.is_json { LogFormat::Json } else { LogFormat::Text };
    logging::init(format, launch.log.filter.as_deref().or(Some("warn")))?;
    // As in `serve`, the process exits with its tasks running.
    let runtime = workers::build_runtime(|builder| builder.worker_threads(WORKER_THREADS))?;
    let runtime = ManuallyDrop::new(runtime);
    let entered = runtime.enter();
    tie_to_parent(temporary.map(Path::to_owned))?;
    let config = Config::load(&ConfigSources::of_process(None, launch.settings))?;
    logging::export_lines(&config.otlp);
    for warning in config.warnings() {
        warning.log();
    }
    let mut node = Node::start(config, began, StartupServer::spawn)?;
    let socket = UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    let channel = FaultChannel::new(launch.control_url, socket.try_into()?);
    node.broker().faults.get_or_init(|| Box::new(channel));
    allocator::spawn_trimming(&node.broker().diagnostics.jobs);
    milena_http::serve(&mut node);
    drop(entered);
    let stop = || async {
        STOP.notified().await;
        Ok(())
    };
    Ok(runtime.block_on(node.serve_until(stop, |_| report(&NodeMessage::Ready)))?)
}

/// Ends the node when standard input closes.
fn tie_to_parent(temporary: Option<PathBuf>) -> io::Result<()> {
    // A frozen node has to wake up for that, and survive the SIGHUP that stopped orphans get.
    platform::resume_on_parent_exit()?;
    drop(signal(SignalKind::hangup())?);
    let watch = move || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        match &temporary {
            Some(path) => stand_by(path),
            None => {
                STOP.notify_one();
                thread::sleep(STOP_TIMEOUT);
            }
        }
        std::process::exit(1)
    };
    thread::Builder::new().name("parent-watch".to_owned()).spawn::<_, ()>(watch).map(drop)
}

/// Replaces this process with one without a node, so that no thread writes to the directory during
/// its removal. Returns only if that fails.
fn stand_by(temporary: &Path) {
    // This discards a pending SIGSTOP, which would outlast the signal for the parent's death.
    let _ = kill_process(getpid(), Signal::CONT);
    let error = command(Some(temporary)).map_or_else(|error| error, |mut it| it.exec());
    log_output::write_last(&format!("milena: cannot remove {}: {error}\n", temporary.display()));
}

fn report(message: &NodeMessage) {
    // If `milena dev` has exited, standard input is closed too.
    let _ = io::stdout().write_all(encode_line(message).as_bytes());
}
