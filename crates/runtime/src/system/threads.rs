//! Reads the thread states of a process from `/proc`. This also works for unresponsive processes.

use procfs_core::process::Stat;

use super::platform::{list_proc, read_proc};
use super::proc_files::{parse_proc, proc_field};

/// The state of a thread that waits for a disk or another device, and cannot be interrupted.
pub const UNINTERRUPTIBLE: char = 'D';

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ThreadState {
    pub id: u32,
    pub name: String,
    /// `R` runs, `S` sleeps, `D` waits for a device, `T` is stopped; see proc(5).
    pub state: char,
    /// Its number of context switches. If this stays the same, the thread is stalled.
    pub switches: u64,
    /// The CPU time that it has used, in hundredths of a second.
    pub cpu_ticks: u64,
    /// The kernel function in which it waits; empty if it is running or the kernel does not report
    /// it.
    pub waits_in: String,
}

impl ThreadState {
    fn read(process: &str, id: u32) -> Option<Self> {
        let file = |name: &str| read_proc(&format!("{process}/task/{id}/{name}"));
        let status = file("status")?;
        let stat: Stat = parse_proc(&format!("{process}/task/{id}/stat"))?;
        let switches = ["voluntary_ctxt_switches", "nonvoluntary_ctxt_switches"];
        Some(Self {
            id,
            name: stat.comm,
            state: stat.state,
            switches: switches.iter().filter_map(|name| proc_field(&status, name)).sum(),
            cpu_ticks: stat.utime + stat.stime,
            waits_in: file("wchan").filter(|it| it != "0").unwrap_or_default(),
        })
    }
}

/// The threads of a process, or of this one; none if there is no such process.
pub fn threads_of(process: Option<u32>) -> Vec<ThreadState> {
    let process = process.map_or_else(|| "self".to_owned(), |id| id.to_string());
    ids(&process).filter_map(|id| ThreadState::read(&process, id)).collect()
}

/// The threads of this process that wait for a device. Costs a tenth of [`threads_of`] if there are
/// none.
pub fn waiting_for_devices() -> Vec<ThreadState> {
    let waiting = ids("self").filter(|id| waits_for_device(*id));
    waiting.filter_map(|id| ThreadState::read("self", id)).collect()
}

/// Whether a thread of this process waits for a device.
pub fn waits_for_device(id: u32) -> bool {
    parse_proc::<Stat>(&format!("self/task/{id}/stat"))
        .is_some_and(|it| it.state == UNINTERRUPTIBLE)
}

fn ids(process: &str) -> impl Iterator<Item = u32> + use<> {
    list_proc(&format!("{process}/task")).into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_is_found_by_its_name() {
        let (ready, started) = std::sync::mpsc::channel();
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let waits = move || {
            ready.send(()).unwrap();
            let _ = ended.recv();
        };
        let thread = std::thread::Builder::new().name("one (two) 3".to_owned()).spawn(waits);
        started.recv().unwrap();
        let found = threads_of(None).into_iter().find(|thread| thread.name == "one (two) 3");
        drop(end);
        thread.unwrap().join().unwrap();
        assert!(found.is_some_and(|thread| "RS".contains(thread.state)));
    }
}
