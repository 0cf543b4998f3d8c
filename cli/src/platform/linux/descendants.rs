//! The descendants of a process, which must all end with its lock or its cluster.
//!
//! A child subreaper adopts its orphaned descendants, so none can hide by forking twice or by
//! starting a session or a process group.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use milena_runtime::system::platform::list_proc;
use milena_runtime::system::proc_files::parse_proc;
use procfs_core::process::Stat;
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, waitpid,
};
use tokio::time::sleep;

const KILL_INTERVAL: Duration = Duration::from_millis(10);

/// The processes that this one starts from now on, and all that they start.
#[derive(Default)]
pub struct Descendants {
    /// The children that this process had before `exec`.
    inherited: Vec<Pid>,
}

impl Descendants {
    /// Makes this process a child subreaper.
    pub fn adopt() -> io::Result<Self> {
        set_child_subreaper(Some(getpid()))?;
        Ok(Self { inherited: descendants_of(getpid(), &[]) })
    }

    /// Names the command that this process has started. A subreaper finds it anyway.
    pub fn track(&mut self, _command: Pid) {}

    /// Kills and reaps all of them. It waits for those that it may not kill.
    pub async fn kill_all(&self) {
        // A scan can miss a process that is forking, but not its ancestor that is a child of this
        // process, which stays until it is reaped here. So an empty scan is proof.
        loop {
            let found = descendants_of(getpid(), &self.inherited);
            if found.is_empty() {
                return;
            }
            for &pid in &found {
                let _ = kill_process(pid, Signal::KILL);
            }
            sleep(KILL_INTERVAL).await;
            for pid in found {
                let _ = waitpid(Some(pid), WaitOptions::NOHANG);
            }
        }
    }
}

/// Lists the descendants of a process, parents first, without the `spared` ones and theirs.
pub fn descendants_of(root: Pid, spared: &[Pid]) -> Vec<Pid> {
    let mut children: BTreeMap<i32, Vec<Pid>> = BTreeMap::new();
    let pids = list_proc("").into_iter().flatten().filter_map(|id| Pid::from_raw(id as i32));
    for pid in pids.filter(|pid| !spared.contains(pid)) {
        if let Some(stat) = parse_proc::<Stat>(&format!("{}/stat", pid.as_raw_nonzero())) {
            children.entry(stat.ppid).or_default().push(pid);
        }
    }
    let (mut found, mut visited) = (vec![root], 0);
    while let Some(&parent) = found.get(visited) {
        found.extend(children.remove(&parent.as_raw_nonzero().get()).unwrap_or_default());
        visited += 1;
    }
    found.split_off(1)
}
