//! A command or a node that runs in the background.

use std::fs;
use std::process::{Command, ExitStatus};

use milena_programs::node::NodeProcess;
use tempfile::NamedTempFile;

use crate::poll::{until, until_some};

/// A process whose outputs are kept. It is killed on drop, and a failing test prints its errors.
pub struct Background {
    process: NodeProcess,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
}

impl Background {
    pub fn spawn(command: &mut Command) -> Self {
        let [stdout, stderr] = [(); 2].map(|()| NamedTempFile::new().unwrap());
        command.stderr(stderr.reopen().unwrap());
        let process = NodeProcess::spawn_with_output(command, stdout.reopen().unwrap());
        Self { process: process.expect("the binary runs"), stdout, stderr }
    }

    pub fn id(&self) -> u32 {
        self.process.id()
    }

    pub fn stdout(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.stdout).unwrap()).into_owned()
    }

    pub fn stderr(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.stderr).unwrap()).into_owned()
    }

    /// Sends a signal such as `TERM`.
    pub fn signal(&self, name: &str) {
        self.process.signal(name).expect("the process is ours");
    }

    /// Kills the process with SIGKILL. Its outputs stay readable.
    pub fn kill(&mut self) {
        self.process.kill().expect("the process is ours");
    }

    /// Returns the exit status if the process has exited.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.process.exit_status().expect("the process is ours")
    }

    /// Waits until the process exits. Returns `None` if a signal has ended it.
    pub fn exit_code(&mut self) -> Option<i32> {
        until_some("the process exits", || self.ended()).code()
    }

    /// Waits until the process fails, and returns its standard error.
    #[track_caller]
    pub fn error(mut self) -> String {
        assert_ne!(self.exit_code(), Some(0), "it succeeded");
        self.stderr()
    }

    /// Waits until a node prints that it serves.
    pub fn until_started(&mut self) {
        until("the node starts", || {
            assert_eq!(self.ended(), None, "the node has exited");
            self.stdout().contains("  started  ")
        });
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.stderr());
        }
    }
}
