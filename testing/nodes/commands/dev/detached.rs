//! `milena dev --detach` and `--stop`.

use std::fs;
use std::process::Output;

use milena_harness::command::{assert_exit, milena_line, stdout};
use milena_harness::process::Connection;
use tempfile::TempDir;

/// A `TMPDIR` and two working directories. Detached clusters stop when it is removed.
struct Machine(TempDir);

impl Machine {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        ["tmp", "a", "b"].iter().for_each(|it| fs::create_dir(root.path().join(it)).unwrap());
        Self(root)
    }

    /// Returns once the command has exited, and all its streams are closed.
    fn run(&self, directory: &str, line: &str) -> Output {
        let mut command = milena_line(line);
        command.env("TMPDIR", self.0.path().join("tmp")).env_remove("MILENA_CONTROL_URL");
        command.current_dir(self.0.path().join(directory)).output().unwrap()
    }

    fn is_clean(&self) -> bool {
        fs::read_dir(self.0.path().join("tmp")).unwrap().count() == 0
    }
}

fn variable(output: &Output, name: &str) -> String {
    assert_exit(output, 0, &[]);
    let prefix = format!("{name}=");
    stdout(output).lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().to_owned()
}

fn is_running(started: &Output) -> bool {
    Connection::open(&variable(started, "MILENA_BOOTSTRAP")).is_some_and(|mut it| it.is_served())
}

#[test]
fn a_detached_cluster_runs_until_its_directory_or_its_url_stops_it() {
    let machine = Machine::new();
    let [a, b] = ["a", "b"].map(|directory| machine.run(directory, "dev --detach"));
    assert_eq!([&a, &b].map(is_running), [true, true]);
    assert_exit(&machine.run("a", "dev --stop"), 0, &[&variable(&a, "MILENA_CONTROL_URL")]);
    assert!(is_running(&b));
    let url = variable(&b, "MILENA_CONTROL_URL");
    assert_exit(&machine.run("a", "dev --stop"), 1, &["was started here", &url]);
    assert_exit(&machine.run("a", &format!("dev --stop {url}")), 0, &["stopped"]);
    assert!(machine.is_clean());
    assert_exit(&machine.run("a", "dev --stop"), 0, &["no detached cluster is running"]);
}

#[test]
fn a_detached_start_that_fails_gives_its_reason_and_leaves_nothing() {
    let machine = Machine::new();
    let output = machine.run("a", "dev --detach --apply /missing.toml");
    assert_exit(&output, 1, &["/missing.toml"]);
    assert!(machine.is_clean());
}
