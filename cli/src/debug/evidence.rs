//! Collects diagnostic data about a process.

use std::time::{Duration, Instant};

use milena_broker::tools::{NodeReport, socket};
use milena_runtime::system::threads::{ThreadState, threads_of};

use super::findings::is_stopped;
use super::process::ProcessReport;
use super::stacks::{CommonStack, NoStacks, stacks_of};

/// The interval between the two samples of the threads.
const SAMPLE: Duration = Duration::from_secs(1);

/// The diagnostic data collected about a process.
pub struct Evidence {
    /// The process state reported by the kernel.
    pub process: ProcessReport,
    /// The threads in the first sample.
    pub before: Vec<ThreadState>,
    /// The threads in the second sample.
    pub after: Vec<ThreadState>,
    /// The stack traces of the threads.
    pub stacks: Result<Vec<CommonStack>, NoStacks>,
    /// The node's own report, or the reason why it is unavailable.
    pub node: Result<NodeReport, String>,
}

impl Evidence {
    /// Samples a process for at least a second. Returns `None` if it does not exist.
    pub fn gather(pid: u32) -> Option<Self> {
        let (before, began_at) = (threads(pid), Instant::now());
        let process = ProcessReport::read(pid)?;
        let node = if is_stopped(&before) {
            Err("it is stopped".to_owned())
        } else {
            query_process(&process)
        };
        std::thread::sleep(SAMPLE.saturating_sub(began_at.elapsed()));
        let after = threads(pid);
        let stacks = stacks_of(pid, &after);
        Some(Self { process, before, after, stacks, node })
    }
}

/// Returns the threads of a process. The first is renamed to `main`, because it carries the
/// binary's name, which users may change.
fn threads(pid: u32) -> Vec<ThreadState> {
    let mut threads = threads_of(Some(pid));
    if let Some(first) = threads.iter_mut().find(|thread| thread.id == pid) {
        "main".clone_into(&mut first.name);
    }
    threads
}

/// Queries a process over the socket in one of its data directories.
fn query_process(process: &ProcessReport) -> Result<NodeReport, String> {
    let mut why = "it has no data directory that you can read".to_owned();
    for directory in &process.directories {
        match socket::request_report(&directory.reachable) {
            Ok(report) => return Ok(report),
            Err(error) => why = error.to_string(),
        }
    }
    Err(why)
}
