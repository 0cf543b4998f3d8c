//! Metrics of this process from the operating system. Those that `/proc` does not have are left
//! out.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use crate::system::platform::{list_proc, read_proc};
use crate::system::proc_files::proc_field;

/// The metrics that Prometheus calls `process_…`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessMetrics {
    /// Processor time of all threads.
    pub cpu: Duration,
    pub resident_bytes: Option<u64>,
    pub virtual_bytes: Option<u64>,
    pub open_descriptors: Option<u64>,
    /// The limit of open descriptors.
    pub max_descriptors: Option<u64>,
    pub threads: Option<u64>,
    pub disk_read_bytes: Option<u64>,
    pub disk_written_bytes: Option<u64>,
    /// Reads of files and sockets.
    pub reads: Option<u64>,
    /// Writes to files and sockets.
    pub writes: Option<u64>,
    /// Memory of the machine that programs can still use.
    pub available_bytes: Option<u64>,
    /// Memory of the machine that nothing uses, not even for files.
    pub free_bytes: Option<u64>,
}

impl ProcessMetrics {
    /// Reads the current values.
    pub fn read() -> Self {
        let status = read_proc("self/status").unwrap_or_default();
        let io = read_proc("self/io").unwrap_or_default();
        let machine = read_proc("meminfo").unwrap_or_default();
        Self {
            cpu: cpu_time(),
            resident_bytes: proc_field(&status, "VmRSS"),
            virtual_bytes: proc_field(&status, "VmSize"),
            // One descriptor is that of the directory itself.
            open_descriptors: list_proc("self/fd")
                .map(|open| (open.len() as u64).saturating_sub(1)),
            max_descriptors: getrlimit(Resource::Nofile).current,
            threads: proc_field(&status, "Threads"),
            disk_read_bytes: proc_field(&io, "read_bytes"),
            disk_written_bytes: proc_field(&io, "write_bytes"),
            reads: proc_field(&io, "syscr"),
            writes: proc_field(&io, "syscw"),
            available_bytes: proc_field(&machine, "MemAvailable"),
            free_bytes: proc_field(&machine, "MemFree"),
        }
    }
}

/// Processor time that all threads of this process have used.
pub fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or_default())
}

/// Seconds since 1970.
pub fn unix_seconds() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn linux_has_all_metrics() {
        let metrics = ProcessMetrics::read();
        assert!(metrics.resident_bytes.unwrap() > 100_000);
        assert!(metrics.virtual_bytes >= metrics.resident_bytes);
        assert!(metrics.open_descriptors.unwrap() >= 3);
        assert!(metrics.threads.unwrap() >= 1);
        assert!(metrics.cpu > Duration::ZERO);
    }
}
