//! Runs a program in a new mount of every file system, as a container restart does.

use std::process::Command;
use std::sync::LazyLock;

use crate::untested::report_untested;

/// The options with which `unshare` works here. A user other than root needs a user namespace.
static OPTIONS: LazyLock<Option<&[&str]>> = LazyLock::new(|| {
    let works = |options: &&[&str]| {
        let tried = Command::new("unshare").args(*options).arg("true").output();
        tried.is_ok_and(|output| output.status.success())
    };
    [&["--mount"][..], &["--user", "--map-root-user", "--mount"]].into_iter().find(works)
});

/// Builds a command that runs `program` in a mount namespace of its own, under the same process
/// id. Where the system forbids that, it runs in the same mount, or panics in CI.
pub fn in_new_mount(program: &str) -> Command {
    let Some(options) = *OPTIONS else {
        report_untested("`unshare --mount` does not work here");
        return Command::new(program);
    };
    let mut command = Command::new("unshare");
    command.args(options).arg(program);
    command
}
