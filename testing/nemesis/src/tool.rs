//! Runs short-lived system tools.

use std::fmt::Display;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Directories that are usually only in root's `PATH`.
const ROOT_PATH_DIRECTORIES: [&str; 2] = ["/usr/sbin", "/sbin"];

/// Builds the command for a tool, even if it is only in root's `PATH`.
pub fn find(name: &str) -> Command {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let places = std::env::split_paths(&path).chain(ROOT_PATH_DIRECTORIES.map(PathBuf::from));
    let found = places.map(|place| place.join(name)).find(|program| program.is_file());
    Command::new(found.unwrap_or_else(|| PathBuf::from(name)))
}

/// Runs a tool to completion with `text` on stdin.
///
/// # Errors
/// When it cannot be run or fails. The error includes its output.
pub fn run(command: &mut Command, text: &str) -> io::Result<()> {
    output(command, text).map(drop)
}

/// As [`run`], but returns the tool's stdout.
pub fn output(command: &mut Command, text: &str) -> io::Result<String> {
    let name = command.get_program().to_owned();
    let failed = |why: &dyn Display| io::Error::other(format!("{}: {why}", name.display()));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| failed(&error))?;
    if let Some(mut input) = child.stdin.take() {
        // A program that does not read to the end fails, which is handled below.
        let _ = input.write_all(text.as_bytes());
    }
    let output = child.wait_with_output()?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let printed = [output.stdout, output.stderr].concat();
    Err(failed(&String::from_utf8_lossy(&printed).trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The namespace check depends on the failure and its message being reported.
    #[test]
    fn a_program_that_fails_says_why() {
        run(&mut find("cat"), "text").unwrap();
        let mut shell = find("sh");
        let error = run(&mut shell, "echo no room >&2; exit 3").unwrap_err().to_string();
        assert!(error.ends_with("sh: no room"), "{error}");
        let error = run(&mut find("no-such-program"), "").unwrap_err().to_string();
        assert!(error.starts_with("no-such-program: "), "{error}");
    }
}
