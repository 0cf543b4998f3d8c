//! Reads the thread states of a process from `/proc`. This also works for unresponsive processes.

use super::platform::{list_proc, read_proc};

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
        let field = |name: &str| {
            let mut lines = status.lines().filter_map(|line| line.split_once(':'));
            lines.find(|(key, _)| *key == name).map(|(_, value)| value.trim())
        };
        let switches = ["voluntary_ctxt_switches", "nonvoluntary_ctxt_switches"];
        let stat = file("stat").unwrap_or_default();
        // The name in parentheses may contain spaces.
        let times = stat.rsplit_once(')').map_or("", |(_, rest)| rest).split(' ').skip(12).take(2);
        Some(Self {
            id,
            name: field("Name")?.to_owned(),
            state: field("State")?.chars().next()?,
            switches: switches.iter().filter_map(|name| field(name)?.parse::<u64>().ok()).sum(),
            cpu_ticks: times.filter_map(|time| time.parse::<u64>().ok()).sum(),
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
    let stat = read_proc(&format!("self/task/{id}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with(UNINTERRUPTIBLE))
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
