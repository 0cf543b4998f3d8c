//! Kernel namespaces. Their mounts and networks are invisible to other processes, and the kernel
//! removes them when their last process exits.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use rustix::mount::{UnmountFlags, unmount as detach};

use crate::tool;

/// The environment variable that records which namespaces a re-executed process has.
const MARK: &str = "NEMESIS_NAMESPACES";
/// The value for a process with its own mount namespace.
const MOUNTS: &str = "mounts";
/// The value for a process that also has its own network namespace.
const MOUNTS_AND_NETWORK: &str = "mounts,network";
/// The `ip` commands that create both link types that the nodes' network needs.
const PARTS: &str = "link add name bridge type bridge\nlink add name node type veth";

/// Returns whether this process was started by [`enter`].
pub fn is_entered() -> bool {
    std::env::var_os(MARK).is_some()
}

/// Returns whether this process has its own, empty network namespace.
pub fn has_network() -> bool {
    std::env::var_os(MARK).is_some_and(|mark| mark == OsStr::new(MOUNTS_AND_NETWORK))
}

/// Checks whether this machine allows network namespaces.
///
/// # Errors
/// When it does not, with the message of the kernel or its tools.
pub fn check_network() -> io::Result<()> {
    tool::run(&mut before(unshare("private", true), &ip()), PARTS)
}

/// Checks whether this machine allows mount namespaces.
///
/// # Errors
/// When it does not, with the message of the kernel or its tools.
pub fn check_mounts() -> io::Result<()> {
    tool::run(&mut in_new_mounts(&tool::find("true")), "")
}

/// Wraps a command so that it sees the same files through new mounts, as a new container does.
pub fn in_new_mounts(program: &Command) -> Command {
    before(unshare("slave", false), program)
}

/// Lets this process's unmounts reach [`in_new_mounts`]. Otherwise every running node would keep
/// the volumes of the others mounted. The caller must have been started by [`enter`].
pub fn share_mounts() -> io::Result<()> {
    tool::run(tool::find("mount").args(["--make-rshared", "/"]), "")
}

/// Re-executes this process in a new mount namespace and, optionally, a new network namespace.
/// Returns only on failure.
pub fn enter(with_network: bool) -> io::Error {
    let program = match std::env::current_exe() {
        Ok(program) => program,
        Err(error) => return error,
    };
    let mark = if with_network { MOUNTS_AND_NETWORK } else { MOUNTS };
    let mut command = unshare("private", with_network);
    command.arg(program).args(std::env::args_os().skip(1)).env(MARK, mark);
    // No proxy is reachable from a new network.
    for name in ["http_proxy", "https_proxy", "all_proxy"].into_iter().filter(|_| with_network) {
        command.env_remove(name).env_remove(name.to_uppercase());
    }
    io::Error::other(format!("namespaces need `unshare`: {}", command.exec()))
}

/// Creates a network namespace and configures it with `ip` commands. It is bound to a file, so that
/// it exists before and after the processes in it.
pub fn make_network(file: &Path, lines: &[String]) -> io::Result<()> {
    File::create(file)?;
    let mut unshare = tool::find("unshare");
    unshare.arg(option(file));
    tool::run(&mut before(unshare, &ip()), &lines.join("\n"))
}

/// Wraps a command so that it runs in the network namespace bound to `file`.
pub fn inside(file: &Path, program: &Command) -> Command {
    let mut nsenter = tool::find("nsenter");
    nsenter.arg(option(file));
    before(nsenter, program)
}

/// Runs `ip` commands in this process's network namespace, or in the one bound to `file`.
pub fn change_network(file: Option<&Path>, lines: &[String]) -> io::Result<()> {
    let mut command = file.map_or_else(ip, |file| inside(file, &ip()));
    tool::run(&mut command, &lines.join("\n"))
}

/// Unmounts a file or directory.
pub fn unmount(place: &Path) {
    // If this fails, the kernel unmounts it when this process exits.
    let _ = detach(place, UnmountFlags::DETACH);
}

/// Builds an `unshare` command with root privileges in the new namespaces.
fn unshare(propagation: &str, with_network: bool) -> Command {
    let mut unshare = tool::find("unshare");
    unshare.args(["--mount", "--propagation", propagation]);
    if with_network {
        unshare.arg("--net");
    }
    if !rustix::process::geteuid().is_root() {
        unshare.arg("--map-root-user");
    }
    unshare
}

/// Builds an `ip` command that reads its commands from stdin.
fn ip() -> Command {
    let mut ip = tool::find("ip");
    ip.args(["-batch", "-"]);
    ip
}

/// Returns the option that points `unshare` and `nsenter` to a network namespace file.
fn option(file: &Path) -> OsString {
    let mut option = OsString::from("--net=");
    option.push(file);
    option
}

/// Adds a program to the arguments of a command that runs it.
fn before(mut command: Command, program: &Command) -> Command {
    command.arg(program.get_program()).args(program.get_args());
    command
}
