//! Diagnoses a process and describes its problems in sentences.

use milena_reports::format::names::{Name, NameKind};
use milena_runtime::system::threads::{ThreadState, UNINTERRUPTIBLE};

use super::process::ProcessReport;

/// Below this fraction of free disk space, a broker is about to reject records.
const FULL_SHARE: f64 = 0.05;
/// Above this fraction of its open file limit, a process will soon reject connections.
const FILES_SHARE: f64 = 0.9;
/// The kernel function in which writers block on a frozen file system: Linux's `sb_start_write`.
const FROZEN: &str = "percpu_rwsem_wait";

/// Returns whether all threads are stopped, so that the process cannot respond.
pub fn is_stopped(threads: &[ThreadState]) -> bool {
    // `t` means stopped by a debugger.
    !threads.is_empty() && threads.iter().all(|thread| matches!(thread.state, 'T' | 't'))
}

/// Returns the problems found, most severe first. Names are marked with [`Name`].
pub fn findings(
    report: &ProcessReport,
    before: &[ThreadState],
    after: &[ThreadState],
) -> Vec<String> {
    let mut found = Vec::new();
    if report.directories.is_empty() {
        found.push(format!("process {} has locked no data directory: is it a broker?", report.pid));
    }
    if is_stopped(after) {
        let pid = report.pid;
        found.push(format!(
            "the process is stopped: resume it with `kill -CONT {pid}`, or detach the debugger \
             that holds it"
        ));
    }
    for thread in after {
        let stood = before.iter().any(|it| it.id == thread.id && it.switches == thread.switches);
        if thread.state == UNINTERRUPTIBLE && stood {
            let (name, place) = (&thread.name, &thread.waits_in);
            let advice = if place.contains(FROZEN) {
                "the file system is frozen, for example by a snapshot or backup: run `fsfreeze \
                 --unfreeze` on its mount point"
            } else {
                "check the disk, for example with dmesg"
            };
            found.push(format!("thread {name} is blocked on disk I/O ({place}): {advice}"));
        }
    }
    for socket in report.listening.iter().filter(|socket| socket.waiting > 0) {
        found.push(format!(
            "{} connections are queued at port {}: the process does not accept them",
            socket.waiting, socket.port
        ));
    }
    for directory in &report.directories {
        let (free, total) = directory.space;
        if total > 0 && (free as f64) < total as f64 * FULL_SHARE {
            let path = directory.path.to_string_lossy();
            let path = Name(NameKind::Path, &path);
            found.push(format!(
                "the disk of {path} is nearly full: free space, or shorten retention"
            ));
        }
    }
    let (open, limit) = report.files;
    if open as f64 > limit as f64 * FILES_SHARE {
        found.push(format!("{open} of {limit} files are open: raise `ulimit -n`"));
    }
    found
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use milena_reports::format::names::with_names;

    use super::super::process::{DataDirectory, ListeningSocket};
    use super::*;

    fn thread(state: char, switches: u64) -> ThreadState {
        ThreadState {
            id: 1,
            name: "metadata".to_owned(),
            state,
            switches,
            cpu_ticks: 0,
            waits_in: "io_schedule".to_owned(),
        }
    }

    /// The report states the cause, so that an operator need not work it out from a thread table.
    #[test]
    fn causes_are_named() {
        let directory = |free| DataDirectory {
            path: PathBuf::from("/data"),
            reachable: PathBuf::from("/data"),
            space: (free, 100),
            under_way: None,
        };
        let mut report = ProcessReport {
            pid: 7,
            files: (10, 1000),
            directories: vec![directory(50)],
            ..ProcessReport::default()
        };
        assert_eq!(findings(&report, &[thread('S', 1)], &[thread('S', 1)]), Vec::<String>::new());
        assert_eq!(findings(&report, &[thread('D', 1)], &[thread('D', 2)]), Vec::<String>::new());
        let said = |report: &ProcessReport, state| {
            with_names(&findings(report, &[thread(state, 1)], &[thread(state, 1)]).join("\n"))
        };
        assert!(said(&report, 'D').contains("is blocked on disk I/O"));
        let frozen = ThreadState { waits_in: "percpu_rwsem_wait".to_owned(), ..thread('D', 1) };
        let found = findings(&report, std::slice::from_ref(&frozen), std::slice::from_ref(&frozen));
        assert!(found[0].contains("fsfreeze"), "{found:?}");
        assert!(said(&report, 'T').contains("kill -CONT 7"));
        report.files = (999, 1000);
        report.listening = vec![ListeningSocket { port: 9092, waiting: 3 }];
        report.directories = vec![directory(1)];
        let all = said(&report, 'S');
        for part in ["ulimit", "port 9092", "/data is nearly full"] {
            assert!(all.contains(part), "{part}: {all}");
        }
        report.directories.clear();
        assert!(said(&report, 'S').contains("is it a broker?"));
    }
}
