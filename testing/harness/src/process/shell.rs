//! A node with an authorizer, and commands against it as an administrator or as a user without
//! permissions.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use super::{Process, with_small_topics};
use crate::binary::milena;
use crate::command::{CommandLine, feed, milena_line};
use crate::settings::{ANONYMOUS_ADMIN, AUTHORIZER, PLAIN_USERS, SASL_LISTENERS};

/// A node, and the working directory of its commands. The administrator does not authenticate;
/// `alice` and `bob` do.
pub struct Shell {
    pub node: Process,
    directory: tempfile::TempDir,
}

impl Shell {
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a node with further settings, which last until a restart.
    pub fn start_with(settings: &[&str]) -> Self {
        Self::launch(tempfile::tempdir().unwrap(), settings)
    }

    /// Starts a node, and runs `topic create` with these arguments.
    pub fn with_topic(arguments: &str) -> Self {
        let shell = Self::start();
        shell.run(&format!("topic create {arguments}"));
        shell
    }

    fn launch(directory: tempfile::TempDir, settings: &[&str]) -> Self {
        let mut command = Command::new(milena());
        command.stderr(File::create(directory.path().join("log")).unwrap());
        let sasl = [SASL_LISTENERS, "sasl.enabled.mechanisms=PLAIN", PLAIN_USERS];
        let settings = [&sasl[..], &[AUTHORIZER, ANONYMOUS_ADMIN], settings].concat();
        let data = directory.path().join("data");
        let node = Process::launch(command, &data, &with_small_topics(&settings));
        Self { node, directory }
    }

    /// Stops the node, lets `change` modify its data directory, and starts it again.
    pub fn restart(self, change: impl FnOnce(&Path)) -> Self {
        assert!(self.node.stop().success());
        change(&self.directory.path().join("data"));
        Self::launch(self.directory, &[])
    }

    pub fn kill_and_restart(self) -> Self {
        self.node.kill();
        Self::launch(self.directory, &[])
    }

    /// Returns what the node has logged since its start.
    pub fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }

    /// Writes a file into the working directory of the commands.
    pub fn write(&self, name: &str, contents: impl AsRef<[u8]>) -> PathBuf {
        let path = self.directory.path().join(name);
        fs::write(&path, contents).unwrap();
        path
    }

    /// Runs a command as a user. Its standard input is the line `from USER`.
    pub fn output_as(&self, user: &str, line: &str) -> Output {
        self.output_as_with_input(user, line, format!("from {user}\n"))
    }

    pub fn output_as_with_input(&self, user: &str, line: &str, input: impl AsRef<[u8]>) -> Output {
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
             sasl.username={user}\nsasl.password=pw\n"
        );
        let mut command = self.command_at(&self.node.listeners["SASL_PLAINTEXT"], line);
        command.arg("--command-config").arg(self.write("user.properties", properties));
        feed(&mut command, input.as_ref())
    }

    fn command_at(&self, address: &str, line: &str) -> Command {
        let mut command = milena_line(line);
        command.args(["--bootstrap-server", address]).current_dir(self.directory.path());
        command
    }
}

impl CommandLine for Shell {
    fn command(&self, line: &str) -> Command {
        self.command_at(&self.node.address, line)
    }
}
