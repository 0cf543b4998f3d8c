//! Gives each node a wall clock that can jump, using libfaketime. The monotonic clock is
//! unaffected, as when an administrator or NTP sets the time.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::plan::ClusterNode;

/// Finds the library. It takes effect only in a dynamically linked broker.
pub fn find_library() -> io::Result<PathBuf> {
    let debian = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let directories = [debian.as_str(), "/usr/lib64", "/usr/lib", "/usr/local/lib"];
    let mut candidates =
        directories.iter().map(|it| Path::new(it).join("faketime/libfaketimeMT.so.1"));
    candidates
        .find(|library| library.is_file())
        .ok_or_else(|| io::Error::other("the fault `clock` needs libfaketime: install it"))
}

/// Wraps a node's command so that it runs with the node's own clock.
pub fn with_own_clock(library: &Path, node: &ClusterNode, program: &Command) -> Command {
    let mut command = Command::new("env");
    command
        // This variable would take priority over the file.
        .args(["-u", "FAKETIME"])
        .arg(format!("LD_PRELOAD={}", library.display()))
        .arg(format!("FAKETIME_TIMESTAMP_FILE={}", offset_file(node).display()))
        // The file is read again in each new second. With 1, a short fault can go unnoticed.
        .args(["FAKETIME_CACHE_DURATION=0", "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1"])
        .arg(program.get_program())
        .args(program.get_args());
    command
}

/// Sets how many seconds a node's clock is ahead. The node sees it within a second.
pub fn set_offset(node: &ClusterNode, seconds: i64) -> io::Result<()> {
    let file = offset_file(node);
    let temporary = file.with_extension("tmp");
    std::fs::write(&temporary, format!("{seconds:+}\n"))?;
    std::fs::rename(temporary, file)
}

fn offset_file(node: &ClusterNode) -> PathBuf {
    node.directory.join("clock-offset")
}
