//! CPU time and memory of other processes.

use milena_runtime::system::platform::read_proc;
use milena_runtime::system::proc_files::proc_field;

use crate::platform;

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
        let status = read_proc(&format!("{pid}/status"))?;
        Some(Self {
            cpu_seconds: platform::cpu_time_of(pid)?.as_secs_f64(),
            rss_bytes: proc_field(&status, "VmRSS")?,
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
