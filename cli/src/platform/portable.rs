//! Other processes without Linux.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use nix::errno::Errno;
use nix::time::ClockId;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, kill_process_group, waitpid};
use tokio::net::TcpSocket;

use super::registers::Registers;
use crate::output::{CliError, CliResult};

const KILL_INTERVAL: Duration = Duration::from_millis(10);

/// On macOS a pipe looks empty once its reader has closed it.
pub const KEEPS_UNREAD_PIPE_BYTES: bool = cfg!(target_os = "linux");

pub fn require_linux(command: &str) -> CliResult {
    Err(CliError::Cannot(format!("`{command}` needs Linux")))
}

/// On macOS a bound socket keeps a node from binding the same address, even with `SO_REUSEADDR`.
pub fn keep_reserved(_sockets: Vec<TcpSocket>) -> Vec<TcpSocket> {
    Vec::new()
}

pub fn own_executable() -> io::Result<PathBuf> {
    std::env::current_exe()
}

pub fn restore_process_name() {}

/// The caller leads a process group, which the exit of its parent orphans. POSIX then continues it.
pub fn resume_on_parent_exit() -> io::Result<()> {
    Ok(())
}

/// On macOS this clock advances while the machine sleeps.
pub fn since_boot() -> Duration {
    ClockId::CLOCK_MONOTONIC.now().expect("POSIX has this clock").into()
}

pub fn cpu_time_of(_pid: u32) -> Option<Duration> {
    None
}

/// A command, and its process group if it leads one. Other descendants cannot be found once their
/// parent has exited, which is why `milena lock` needs Linux.
#[derive(Default)]
pub struct Descendants {
    command: Option<Pid>,
}

impl Descendants {
    pub fn adopt() -> io::Result<Self> {
        Ok(Self::default())
    }

    pub fn track(&mut self, command: Pid) {
        self.command = Some(command);
    }

    pub async fn kill_all(&self) {
        let Some(command) = self.command else { return };
        let _ = kill_process_group(command, Signal::KILL);
        // Once it is reaped, its id may be another process's.
        while let Ok(None) = waitpid(Some(command), WaitOptions::NOHANG) {
            let _ = kill_process(command, Signal::KILL);
            tokio::time::sleep(KILL_INTERVAL).await;
        }
    }
}

pub fn descendants_of(_root: Pid, _spared: &[Pid]) -> Vec<Pid> {
    Vec::new()
}

/// No thread of another process can be stopped.
pub enum StoppedThread {}

impl StoppedThread {
    pub fn seize(_thread: u32) -> Result<Option<Self>, Errno> {
        Err(Errno::ENOSYS)
    }

    pub fn registers(&self) -> Result<Registers, Errno> {
        match *self {}
    }
}
