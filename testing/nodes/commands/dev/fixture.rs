//! A running `milena dev`, with a `TMPDIR` of its own.

use std::fs;
use std::process::Command;

use milena_harness::background::Background;
use milena_harness::command::{CommandLine, milena_at, milena_line};
use milena_harness::process::Connection;
use milena_harness::process::broker::until_some;
use milena_harness::rest_client::{Reply, send_to};
use serde_json::Value;
use tempfile::TempDir;

pub struct Dev {
    pub process: Background,
    /// The line of `--json`.
    pub ready: Value,
    pub temporary: TempDir,
}

/// Builds `milena dev --json OPTIONS`, which does not watch its input.
pub fn dev_line(options: &str) -> Command {
    let mut command = milena_line(&format!("dev --json {options}"));
    command.stdin(std::process::Stdio::null());
    command
}

impl Dev {
    pub fn start(options: &str) -> Self {
        Self::launch(&mut dev_line(options))
    }

    pub fn launch(command: &mut Command) -> Self {
        let temporary = tempfile::tempdir().unwrap();
        let mut process = Background::spawn(command.env("TMPDIR", temporary.path()));
        let ready = until_some("the line of JSON", || {
            assert_eq!(process.ended(), None);
            serde_json::from_str(process.stdout().lines().next()?).ok()
        });
        Self { process, ready, temporary }
    }

    pub fn text(&self, field: &str) -> &str {
        self.ready[field].as_str().unwrap()
    }

    pub fn try_connect(&self, node: usize) -> Option<Connection> {
        Connection::open(self.ready["nodes"][node - 1]["address"].as_str().unwrap())
    }

    pub fn connect(&self, node: usize) -> Connection {
        self.try_connect(node).unwrap()
    }

    /// Sends a request such as `GET /faults` to the control server.
    pub fn call(&self, request: &str, body: &str) -> Reply {
        http(self.text("control_url"), request, "Host: localhost", body)
    }

    pub fn hits(&self, rule: u32) -> u64 {
        self.call(&format!("GET /faults/{rule}"), "").json()["hits"].as_u64().unwrap()
    }

    /// Lists its files, and the processes that have inherited its `TMPDIR`.
    pub fn remains(&self) -> Vec<std::path::PathBuf> {
        let list = |path| fs::read_dir(path).unwrap().flatten().map(|entry| entry.path());
        let temporary = self.temporary.path().to_str().unwrap();
        let processes = list("/proc").filter(|process| {
            let variables = fs::read(process.join("environ")).unwrap_or_default();
            String::from_utf8_lossy(&variables).contains(temporary)
        });
        processes.chain(list(temporary)).collect()
    }
}

impl CommandLine for Dev {
    fn command(&self, line: &str) -> Command {
        let mut command = milena_at(self.text("bootstrap_servers"), line);
        command.env("MILENA_CONTROL_URL", self.text("control_url"));
        command
    }
}

/// Sends a request to the server of a URL.
pub fn http(url: &str, request: &str, headers: &str, body: &str) -> Reply {
    let address = url.split('/').nth(2).unwrap();
    Reply::read(send_to(address, request, &format!("{headers}\r\n"), body.as_bytes()))
}
