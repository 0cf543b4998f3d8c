//! Tools for a broker that fails or hangs: the watchdog, the service manager's watchdog, and the
//! report on an unresponsive process.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use milena_harness::milena;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::free_ports;
use milena_harness::process::{Process, add_serve_arguments};

/// A watchdog with a broker, and its output.
struct Watched {
    watchdog: Child,
    said: BufReader<std::process::ChildStderr>,
}

impl Watched {
    fn start(directory: &Path, port: u16) -> Self {
        let address = format!("127.0.0.1:{port}");
        let mut command = Command::new(milena());
        command.args(["watch", "--patience", "2", "--bootstrap", &address, "--", milena()]);
        let listeners = format!("listeners=PLAINTEXT://{address}");
        add_serve_arguments(&mut command, directory, &[&listeners]);
        command.args(["--log-level", "off"]).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut watchdog = command.spawn().unwrap();
        let said = BufReader::new(watchdog.stderr.take().unwrap());
        Self { watchdog, said }
    }

    /// Returns the broker's process id, or `None` while it is not running.
    fn broker(&self) -> Option<String> {
        let id = self.watchdog.id();
        let children = std::fs::read_to_string(format!("/proc/{id}/task/{id}/children")).ok()?;
        children.split_whitespace().next().map(str::to_owned)
    }

    fn signal(&self, name: &str, process: &str) {
        let sent = Command::new("kill").args([name, process]).status();
        assert!(sent.is_ok_and(|status| status.success()), "the process is ours");
    }

    /// Waits for a line with these words.
    fn wait_for_output_line(&mut self, words: &str) {
        let mut all = String::new();
        while !all.lines().any(|line| line.contains(words)) {
            assert!(self.said.read_line(&mut all).unwrap() > 0, "{words:?} is missing: {all}");
        }
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        // It may have exited already.
        if let Some(broker) = self.broker() {
            let _ = Command::new("kill").args(["-KILL", &broker]).status();
        }
        let _ = self.watchdog.kill();
        let _ = self.watchdog.wait();
    }
}

#[test]
fn a_broker_that_ends_or_hangs_is_started_again() {
    let directory = tempfile::tempdir().unwrap();
    let port = free_ports(1)[0];
    let mut watched = Watched::start(directory.path(), port);
    let serves = || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
    until("the broker serves", serves);
    watched.signal("-KILL", &watched.broker().unwrap());
    watched.wait_for_output_line("restarting it in 1 s");
    watched.wait_for_output_line("it responds again");
    watched.signal("-STOP", &watched.broker().unwrap());
    watched.wait_for_output_line("did not respond for 2 s: killed");
    watched.wait_for_output_line("it responds again");
    watched.signal("-TERM", &watched.watchdog.id().to_string());
    assert!(watched.watchdog.wait().unwrap().success());
    assert!(!serves(), "the broker has stopped with its watchdog");
}

/// If another broker responded for the watched one, a hang would never be detected.
#[test]
fn the_address_of_another_broker_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let other = Process::start(directory.path(), &[]);
    let several = format!("{},127.0.0.1:{}", other.address, free_ports(1)[0]);
    for (bootstrap, code) in [(&other.address, 1), (&several, 2)] {
        let arguments = ["watch", "--bootstrap", bootstrap, "--", "true"];
        let output = Command::new(milena()).args(arguments).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{said}");
        assert!(said.contains("the broker to watch"), "{said}");
    }
}

/// systemd must not kill a working broker or keep a hanging one.
#[test]
fn the_service_manager_receives_keep_alives() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("notify");
    let manager = UnixDatagram::bind(&socket).unwrap();
    manager.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    let mut command = Command::new(milena());
    command.env("NOTIFY_SOCKET", &socket).env("WATCHDOG_USEC", "300000");
    let _broker = Process::launch(command, &directory.path().join("data"), &[]);
    let mut message = [0; 64];
    let mut said = Vec::new();
    while said.len() < 4 {
        let length = manager.recv(&mut message).unwrap();
        said.push(String::from_utf8_lossy(&message[..length]).into_owned());
    }
    assert!(said.iter().any(|one| one == "READY=1"), "{said:?}");
    assert!(said.iter().filter(|one| *one == "WATCHDOG=1").count() >= 3, "{said:?}");
}

/// A hanging broker must be diagnosable although it responds to nothing.
#[test]
fn an_unresponsive_broker_is_described() {
    let directory = tempfile::tempdir().unwrap();
    let settings = ["ssl.keystore.password=canary"];
    let broker = Process::start(directory.path(), &settings);
    broker.pause();
    let pid = broker.id().to_string();
    let report = Command::new(milena()).args(["debug", "--pid", &pid]).output().unwrap();
    let said = String::from_utf8(report.stdout).unwrap();
    assert!(report.status.success(), "{}", String::from_utf8_lossy(&report.stderr));
    for part in ["the process is stopped", "metadata", directory.path().to_str().unwrap()] {
        assert!(said.contains(part), "{part:?} is missing: {said}");
    }
    assert!(!said.contains("canary"), "{said}");
}

/// A report meant for outsiders contains no names, but still shows what a responsive broker is
/// doing.
#[test]
fn a_shareable_report_has_no_names() {
    let root = tempfile::tempdir().unwrap();
    let settings =
        ["ssl.keystore.password=canary", "super.users=User:canary", "canary.of.a.plugin=canary"];
    let broker = Process::start(&root.path().join("canary-data"), &settings);
    let run = |line: &str, input: &str| {
        let mut command = Command::new(milena());
        command.args(line.split(' ')).args(["--bootstrap", &broker.address]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let done = child.wait_with_output().unwrap();
        assert!(done.status.success(), "{line}: {}", String::from_utf8_lossy(&done.stderr));
    };
    run("topic create canary-topic", "");
    run("topic produce canary-topic", "canary-record\n");
    run("topic consume canary-topic --group canary-group --count 1", "");
    let mut client = broker.connect();
    // ApiVersions in version 0: length, API, version, correlation id, client id.
    client.send_raw(b"\0\0\0\x17\0\x12\0\0\0\0\0\x01\0\x0dcanary-client");
    assert!(client.frame().is_some());
    let report = |name: &str| {
        let file = root.path().join(name);
        let written = Command::new(milena())
            .args(["debug", "--pid", &broker.id().to_string(), "--output"])
            .arg(&file)
            .output()
            .unwrap();
        assert!(written.status.success(), "{}", String::from_utf8_lossy(&written.stderr));
        std::fs::read_to_string(file).unwrap()
    };
    let (first, second) = (report("1.txt"), report("2.txt"));
    assert!(!first.contains("canary"), "{first}");
    let pseudonym = |text: &str| {
        let words = text.split_whitespace().filter(|word| word.starts_with("client-"));
        words.map(str::to_owned).collect::<std::collections::BTreeSet<_>>()
    };
    // One for the command line's clients, and one for this client.
    assert_eq!(pseudonym(&first).len(), 2, "{first}");
    assert_eq!(pseudonym(&first), pseudonym(&second));
    for part in ["Recent requests", "Produce", "compaction", "node.id", "Stacks"] {
        assert!(first.contains(part), "{part:?} is missing: {first}");
    }
}
