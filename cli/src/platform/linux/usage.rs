//! Measures another process.

use std::time::Duration;

use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;

/// Returns the CPU time of a process. That in `/proc/PID/stat` has a resolution of only 10 ms.
pub fn cpu_time_of(pid: u32) -> Option<Duration> {
    Some(clock_getcpuclockid(Pid::from_raw(i32::try_from(pid).ok()?)).ok()?.now().ok()?.into())
}
