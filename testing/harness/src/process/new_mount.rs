//! Runs a program in a new mount of every file system, as a container restart does.

use std::process::Command;

/// Builds a command that runs `program` in a mount namespace of its own, under the same process
/// id. A user other than root needs user namespaces.
pub fn in_new_mount(program: &str) -> Command {
    let is_root = std::fs::metadata("/proc/self")
        .is_ok_and(|own| std::os::unix::fs::MetadataExt::uid(&own) == 0);
    let mut command = Command::new("unshare");
    if !is_root {
        command.args(["--user", "--map-root-user"]);
    }
    command.args(["--mount", program]);
    command
}
