//! CPU time and memory of another process, from `/proc`.

/// The CPU time and memory of a process.
#[derive(Clone, Copy, Debug)]
pub struct ProcessUsage {
    /// User and system time.
    pub cpu_seconds: f64,
    /// Resident memory.
    pub rss_bytes: u64,
}

/// Ticks per second in `/proc/PID/stat`; 100 on all common Linux systems.
const TICKS: f64 = 100.0;
const PAGE_BYTES: u64 = 4096;

impl ProcessUsage {
    /// Sums the usage of several processes. Returns `None` if there are none or one has exited.
    pub fn of(pids: &[u32]) -> Option<Self> {
        pids.iter().map(|pid| Self::read(&pid.to_string())).reduce(|all, one| {
            let (all, one) = (all?, one?);
            Some(Self {
                cpu_seconds: all.cpu_seconds + one.cpu_seconds,
                rss_bytes: all.rss_bytes + one.rss_bytes,
            })
        })?
    }

    /// Returns the usage of the calling thread.
    pub fn of_this_thread() -> Option<Self> {
        Self::read("thread-self")
    }

    /// Reads the usage of a process or thread by its name in `/proc`. Returns `None` if it has
    /// exited.
    fn read(name: &str) -> Option<Self> {
        let text = std::fs::read_to_string(format!("/proc/{name}/stat")).ok()?;
        // The name in parentheses may contain spaces.
        let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
        let number = |index: usize| fields.get(index)?.parse::<u64>().ok();
        Some(Self {
            cpu_seconds: (number(11)? + number(12)?) as f64 / TICKS,
            rss_bytes: number(21)? * PAGE_BYTES,
        })
    }
}
