//! Linux's interfaces for other processes.

mod descendants;
mod stopped_thread;
mod usage;

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use nix::time::ClockId;
use rustix::process::{Signal, set_parent_process_death_signal};
use tokio::net::TcpSocket;

pub use self::descendants::{Descendants, descendants_of};
pub use self::stopped_thread::StoppedThread;
pub use self::usage::cpu_time_of;
use crate::output::CliResult;

/// Whether a pipe still shows its unread bytes once its reader has closed it.
pub const KEEPS_UNREAD_PIPE_BYTES: bool = true;

/// Fails on other systems, with a message that names the `command`.
pub fn require_linux(_command: &str) -> CliResult {
    Ok(())
}

/// Returns the bound sockets that may stay open while a node listens on their ports.
pub fn keep_reserved(sockets: Vec<TcpSocket>) -> Vec<TcpSocket> {
    sockets
}

/// Returns a path that starts this program, even if its binary has been replaced or removed.
pub fn own_executable() -> io::Result<PathBuf> {
    Ok("/proc/self/exe".into())
}

/// Names a process that was started through [`own_executable`], which `ps` would show as "exe".
pub fn restore_process_name() {
    let _ = fs::write("/proc/self/comm", "milena");
}

/// Makes this process continue if it is stopped when its parent exits.
pub fn resume_on_parent_exit() -> io::Result<()> {
    Ok(set_parent_process_death_signal(Some(Signal::CONT))?)
}

/// Reads a clock that all processes share, and that advances while the machine is suspended.
pub fn since_boot() -> Duration {
    ClockId::CLOCK_BOOTTIME.now().expect("Linux has this clock").into()
}
