//! CPU time and memory of another process, from `/proc`.

/// The resources that a process has used so far.
#[derive(Clone, Copy, Debug)]
pub struct ProcessUsage {
    /// User and system time in seconds.
    pub cpu_seconds: f64,
    /// Resident memory in bytes.
    pub rss_bytes: u64,
}

/// Clock ticks per second, the unit of times in `/proc/PID/stat`. It is 100 on all common Linux
/// systems.
const TICKS: f64 = 100.0;
const PAGE_BYTES: u64 = 4096;

impl ProcessUsage {
    /// Reads the resource usage of a process; `None` if it has exited.
    pub fn read(pid: u32) -> Option<Self> {
        let text = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // The name in parentheses may contain spaces.
        let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
        let number = |index: usize| fields.get(index)?.parse::<u64>().ok();
        Some(Self {
            cpu_seconds: (number(11)? + number(12)?) as f64 / TICKS,
            rss_bytes: number(21)? * PAGE_BYTES,
        })
    }
}
