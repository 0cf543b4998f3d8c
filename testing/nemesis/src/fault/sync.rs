//! Injects sync failures: `strace` makes the sync system calls return an error.
//!
//! The data stays in the page cache, so nothing is lost. The fault shows whether a broker keeps
//! acknowledging records that it could not sync.

use std::io;
use std::path::Path;
use std::process::Command;

use crate::cluster::process::ChildProcess;

/// The system calls that fail.
const CALLS: &str = "fsync,fdatasync,msync,sync_file_range";

/// Checks that this machine can make syncs fail.
pub fn require_strace() -> io::Result<()> {
    let said = Command::new("strace").arg("--version").output();
    said.map(drop).map_err(|error| io::Error::other(format!("failing syncs need strace: {error}")))
}

/// Makes all syncs of a process fail from now on.
pub fn inject_sync_errors(id: u32) -> io::Result<ChildProcess> {
    let mut strace = Command::new("strace");
    strace
        .args(["--follow-forks", "--quiet=all", "-o", "/dev/null"])
        .arg(format!("--trace={CALLS}"))
        .arg(format!("--inject={CALLS}:error=EIO"))
        .arg(format!("--attach={id}"));
    ChildProcess::start(&strace, Path::new("/dev/null"))
}

/// Lets syncs succeed again.
pub fn stop_sync_errors(tracer: &mut ChildProcess) -> io::Result<()> {
    // The kernel releases the process when its tracer exits.
    match tracer.ended()? {
        Some(_) => Ok(()),
        None => tracer.kill(),
    }
}
