//! Failing and slow syncs: `strace` makes the system calls return an error, or delays them.
//!
//! The data stays in the page cache, so nothing is lost. An error shows whether a broker keeps
//! acknowledging records that it could not sync.

use std::io;
use std::path::Path;
use std::process::Command;

use crate::cluster::process::ChildProcess;

/// The system calls that fail.
const CALLS: &str = "fsync,fdatasync,msync,sync_file_range";

/// Checks that this machine can make syncs fail or wait.
pub fn require_strace() -> io::Result<()> {
    let said = Command::new("strace").arg("--version").output();
    said.map(drop).map_err(|error| io::Error::other(format!("sync faults need strace: {error}")))
}

/// Makes all syncs of a process fail from now on.
pub fn inject_sync_errors(id: u32) -> io::Result<ChildProcess> {
    inject(id, CALLS, "error=EIO")
}

/// Makes all syncs of a process take this many milliseconds longer from now on.
pub fn delay_syncs(id: u32, millis: u64) -> io::Result<ChildProcess> {
    inject(id, "fsync,fdatasync,syncfs", &format!("delay_enter={millis}ms"))
}

fn inject(id: u32, calls: &str, effect: &str) -> io::Result<ChildProcess> {
    let mut strace = Command::new("strace");
    strace
        .args(["--follow-forks", "--quiet=all", "-o", "/dev/null"])
        .arg(format!("--trace={calls}"))
        .arg(format!("--inject={calls}:{effect}"))
        .arg(format!("--attach={id}"));
    ChildProcess::start(&strace, Path::new("/dev/null"))
}

/// Lets syncs work normally again.
pub fn restore_syncs(tracer: &mut ChildProcess) -> io::Result<()> {
    // The kernel releases the process when its tracer exits.
    match tracer.ended()? {
        Some(_) => Ok(()),
        None => tracer.kill(),
    }
}
