//! Helper processes that undo their work when their input closes, so also after a kill -9 of this
//! process or its group.

use std::io::{self, BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use crate::tool;

/// A helper process, which ends on drop.
#[derive(Debug)]
pub(super) struct Keeper(Child);

impl Keeper {
    /// Builds the command for a script that calls a system tool as `$0`.
    pub(super) fn script(script: &str, tool: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("trap '' HUP INT PIPE TERM; {script}"));
        shell.arg(tool::find(tool).get_program());
        shell
    }

    /// Starts a helper, and returns the line that it prints when it is ready.
    pub(super) fn start(command: &mut Command) -> io::Result<(Self, String)> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.process_group(0).spawn()?;
        let mut line = String::new();
        if let Some(output) = &mut child.stdout {
            BufReader::new(output).read_line(&mut line)?;
        }
        if line.is_empty() {
            let printed = child.wait_with_output()?.stderr;
            return Err(io::Error::other(String::from_utf8_lossy(&printed).trim()));
        }
        Ok((Self(child), line.trim().to_owned()))
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        // Waiting closes its input.
        let _ = self.0.wait();
    }
}
