//! A node with an authorizer, and commands against it as an administrator or as a user without
//! permissions.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

pub use milena_harness::command::succeeded;
use milena_harness::milena;
use milena_harness::process::Process;

const SETTINGS: &[&str] = &[
    "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms=PLAIN",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config=\
     org.apache.kafka.common.security.plain.PlainLoginModule required user_bob=\"pw\";",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];
const BOB: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
                   sasl.username=bob\nsasl.password=pw\n";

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
        let settings = [SETTINGS, settings].concat();
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        fs::create_dir(&data).unwrap();
        Self { node: Process::launch(Command::new(milena()), &data, &settings), directory }
    }

    /// Stops the node, lets `change` modify its data directory, and starts it again.
    pub fn restart(self, change: impl FnOnce(&Path)) -> Self {
        let Self { node, directory } = self;
        let data = directory.path().join("data");
        assert!(node.stop().success());
        change(&data);
        Self { node: Process::launch(Command::new(milena()), &data, SETTINGS), directory }
    }

    /// Writes a file into the working directory of the commands.
    pub fn write(&self, name: &str, contents: impl AsRef<[u8]>) -> PathBuf {
        let path = self.directory.path().join(name);
        fs::write(&path, contents).unwrap();
        path
    }

    fn command(&self, line: &str, address: &str) -> Command {
        let mut command = Command::new(milena());
        command.args(line.split(' ')).args(["--bootstrap-server", address]);
        command.current_dir(self.directory.path());
        command
    }

    pub fn run(&self, line: &str) -> Output {
        self.command(line, &self.node.address).output().unwrap()
    }

    pub fn run_with_input(&self, line: &str, input: impl AsRef<[u8]>) -> Output {
        let input = File::open(self.write("input", input)).unwrap();
        self.command(line, &self.node.address).stdin(input).output().unwrap()
    }

    pub fn run_as_bob(&self, line: &str) -> Output {
        let mut command = self.command(line, &self.node.listeners["SASL_PLAINTEXT"]);
        command.arg("--command-config").arg(self.write("bob.properties", BOB));
        command.stdin(File::open(self.write("input", "from bob\n")).unwrap()).output().unwrap()
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub fn out(&self, line: &str) -> String {
        succeeded(self.run(line))
    }
}

/// Asserts that a command has failed with this exit code and all of these messages.
#[track_caller]
pub fn assert_failed(output: &Output, code: i32, messages: &[&str]) {
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{error}");
    for message in messages {
        assert!(error.contains(message), "no {message:?} in: {error}");
    }
}

/// Returns a text with CRLF and a byte-order mark, in UTF-8 and both byte orders of UTF-16.
pub fn windows_files(text: &str) -> [Vec<u8>; 3] {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let little = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    [text.into_bytes(), little, big]
}
