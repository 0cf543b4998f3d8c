//! The processes of a command, which must all end with the lock.
//!
//! Without a terminal, the command gets a process group of its own. With one, it has to stay in the
//! shell's job to use the terminal, so its descendants are looked up in `/proc`.

use std::fs;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

/// A command and what it has started.
pub struct Processes {
    leader: Pid,
    is_group: bool,
    /// The descendants found so far. They remain members when their parent exits.
    known: Vec<Pid>,
}

impl Processes {
    pub fn new(leader: Pid, is_group: bool) -> Self {
        Self { leader, is_group, known: vec![leader] }
    }

    /// Returns the id as `kill` takes it: negative for a process group.
    pub fn encode(&self) -> i32 {
        let id = self.leader.as_raw_nonzero().get();
        if self.is_group { -id } else { id }
    }

    pub fn decode(id: i32) -> Option<Self> {
        let leader = Pid::from_raw(id.checked_abs()?).filter(|pid| !pid.is_init())?;
        Some(Self::new(leader, id < 0))
    }

    /// Sends a signal to all processes that still exist.
    pub fn signal(&mut self, signal: Signal) {
        if self.is_group {
            let _ = kill_process_group(self.leader, signal);
            return;
        }
        let mut visited = 0;
        while let Some(&parent) = self.known.get(visited) {
            for child in children(parent) {
                if !self.known.contains(&child) {
                    self.known.push(child);
                }
            }
            let _ = kill_process(parent, signal);
            visited += 1;
        }
    }

    /// Sends a signal to the command's own process.
    pub fn signal_leader(&self, signal: Signal) {
        let _ = kill_process(self.leader, signal);
    }
}

fn children(parent: Pid) -> Vec<Pid> {
    let threads = fs::read_dir(format!("/proc/{}/task", parent.as_raw_nonzero()));
    let mut children = Vec::new();
    for thread in threads.into_iter().flatten().flatten() {
        let ids = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        children.extend(ids.split_whitespace().filter_map(|id| Pid::from_raw(id.parse().ok()?)));
    }
    children
}
