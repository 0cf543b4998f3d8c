//! CPU time and memory of other processes, and CPU time of the machine.

use std::time::Duration;

use nix::time::{ClockId, clock_getcpuclockid};
use nix::unistd::Pid;

/// The resources that one or more processes have used so far.
#[derive(Clone, Copy, Debug)]
pub struct ProcessUsage {
    /// User and system time in seconds.
    pub cpu_seconds: f64,
    /// Resident memory in bytes.
    pub rss_bytes: u64,
}

impl ProcessUsage {
    /// Reads the resource usage of a process; `None` if it has exited.
    pub fn read(pid: u32) -> Option<Self> {
        // The times in `/proc/PID/stat` have a resolution of 10 ms, too coarse for short runs.
        let clock = clock_getcpuclockid(Pid::from_raw(i32::try_from(pid).ok()?)).ok()?;
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        Some(Self {
            cpu_seconds: Duration::from(clock.now().ok()?).as_secs_f64(),
            rss_bytes: bytes_field(&status, "VmRSS:")?,
        })
    }

    /// Sums the usage of several processes; `None` if there are none or one has exited.
    pub fn total(pids: &[u32]) -> Option<Self> {
        pids.iter().map(|pid| Self::read(*pid)).reduce(|total, one| {
            let (total, one) = (total?, one?);
            Some(Self {
                cpu_seconds: total.cpu_seconds + one.cpu_seconds,
                rss_bytes: total.rss_bytes + one.rss_bytes,
            })
        })?
    }
}

/// Returns the CPU seconds of the whole machine, including interrupts and kernel threads. Only the
/// difference between two results has a meaning.
pub fn machine_cpu_seconds() -> Option<f64> {
    /// `USER_HZ`, which is the same on all supported architectures.
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = std::fs::read_to_string("/proc/stat").ok()?;
    let now = Duration::from(ClockId::CLOCK_MONOTONIC.now().ok()?).as_secs_f64();
    let cores = stat.lines().filter(|line| line.starts_with("cpu")).count().checked_sub(1)?;
    let fields = stat.lines().next()?.split_whitespace().skip(1);
    let ticks: Vec<f64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
    // The kernel measures idle time, but only samples busy time.
    let [_, _, _, idle, io_wait, _, _, stolen, ..] = ticks[..] else { return None };
    Some(now * cores as f64 - (idle + io_wait + stolen) / TICKS_PER_SECOND)
}

/// Parses a line such as `VmRSS: 12 kB` of a file in `/proc`.
pub fn bytes_field(text: &str, name: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    Some(value.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}
