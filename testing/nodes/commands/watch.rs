//! Tools for a broker that fails or hangs: the watchdog, the service manager's watchdog, and the
//! report on an unresponsive process.

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;

use milena_harness::background::Background;
use milena_harness::command::{CommandLine, assert_contains, assert_exit, milena_line, stdout_of};
use milena_harness::process::broker::until;
use milena_harness::process::cluster::free_ports;
use milena_harness::process::{Process, add_serve_arguments};
use milena_harness::{TIMEOUT, milena};

use crate::commands::lock::signal;

/// A watchdog with a broker, and its output.
struct Watched {
    watchdog: Background,
}

impl Watched {
    fn start(directory: &Path, port: u16) -> Self {
        let address = format!("127.0.0.1:{port}");
        let mut command = Command::new(milena());
        command.args(["watch", "--patience", "2", "--bootstrap", &address, "--", milena()]);
        let listeners = format!("listeners=PLAINTEXT://{address}");
        add_serve_arguments(&mut command, directory, &[&listeners]);
        Self { watchdog: Background::spawn(command.args(["--log-level", "off"])) }
    }

    /// Returns the broker's process id, or `None` while it is not running.
    fn broker(&self) -> Option<String> {
        let id = self.watchdog.id();
        let children = std::fs::read_to_string(format!("/proc/{id}/task/{id}/children")).ok()?;
        children.split_whitespace().next().map(str::to_owned)
    }

    /// Sends the broker a signal. Waits until the watchdog reports `cause`, and then the recovery.
    fn recover_from(&self, name: &str, cause: &str) {
        signal(name, self.broker().unwrap());
        let has_recovered = |log: &str| {
            log.split_once(cause).is_some_and(|(_, later)| later.contains("it responds again"))
        };
        until(cause, || has_recovered(&self.watchdog.stderr()));
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        // It may have exited already.
        if let Some(broker) = self.broker() {
            let _ = Command::new("sh").args(["-c", "kill -KILL $0", &broker]).status();
        }
    }
}

#[test]
fn a_broker_that_ends_or_hangs_is_started_again() {
    let directory = tempfile::tempdir().unwrap();
    let port = free_ports(1)[0];
    let mut watched = Watched::start(directory.path(), port);
    let serves = || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
    until("the broker serves", serves);
    watched.recover_from("KILL", "restarting it in 1 s");
    watched.recover_from("STOP", "did not respond for 2 s: killed");
    watched.watchdog.signal("TERM");
    assert_eq!(watched.watchdog.exit_code(), Some(0));
    assert!(!serves(), "the broker has stopped with its watchdog");
}

/// If another broker responded for the watched one, a hang would never be detected.
#[test]
fn the_address_of_another_broker_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let other = Process::start(directory.path(), &[]);
    let several = format!("{},127.0.0.1:{}", other.address, free_ports(1)[0]);
    for (bootstrap, code) in [(&other.address, 1), (&several, 2)] {
        let output = milena_line(&format!("watch --bootstrap {bootstrap} -- true")).output();
        assert_exit(&output.unwrap(), code, &["the broker to watch"]);
    }
}

/// systemd must not kill a working broker or keep a hanging one.
#[test]
fn the_service_manager_receives_keep_alives() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("notify");
    let manager = UnixDatagram::bind(&socket).unwrap();
    manager.set_read_timeout(Some(TIMEOUT)).unwrap();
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
    let said = stdout_of(&mut milena_line(&format!("debug --pid {}", broker.id())));
    assert_contains(
        &said,
        &["the process is stopped", "metadata", directory.path().to_str().unwrap()],
    );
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
    broker.run("topic create canary-topic");
    broker.run_with_input("topic produce canary-topic", "canary-record\n");
    broker.run("topic consume canary-topic --group canary-group --count 1");
    let mut client = broker.connect();
    // ApiVersions in version 0: length, API, version, correlation id, client id.
    client.send_raw(b"\0\0\0\x17\0\x12\0\0\0\0\0\x01\0\x0dcanary-client");
    assert!(client.frame().is_some());
    let report = |name: &str| {
        let file = root.path().join(name);
        let line = format!("debug --pid {} --output", broker.id());
        stdout_of(milena_line(&line).arg(&file));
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
    assert_contains(&first, &["Recent requests", "Produce", "compaction", "node.id", "Stacks"]);
}
