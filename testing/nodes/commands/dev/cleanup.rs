//! No process and no temporary data outlives `milena dev`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use milena_harness::command::{CommandLine, assert_contains, stderr, stdout_of};
use milena_harness::milena;
use milena_harness::process::broker::{in_parallel, until, until_ok};

use super::fixture::{Dev, dev_line};

fn kill_and_await_cleanup(mut dev: Dev) {
    // A process that has just been spawned shows no environment until its exec is complete.
    until("a directory and two processes", || dev.remains().len() >= 3);
    dev.process.kill();
    until_ok(|| match dev.remains() {
        remains if remains.is_empty() => Ok(()),
        remains => Err(format!("the end of {remains:?}")),
    });
}

#[test]
fn closing_the_input_removes_everything_before_the_exit() {
    let (reader, writer) = std::io::pipe().unwrap();
    let mut dev = Dev::launch(dev_line("--nodes 3 --topic t").stdin(reader));
    dev.run("fault freeze 2");
    drop(writer);
    assert_eq!(dev.process.exit_code(), Some(0));
    assert_eq!(dev.remains(), Vec::<PathBuf>::new());
}

#[test]
fn sigkill_leaves_nothing_in_any_state_of_the_nodes() {
    in_parallel([(1, "restart"), (1, "freeze"), (1, "kill"), (3, "freeze")], |(nodes, action)| {
        let dev = Dev::start(&format!("--nodes {nodes} --topic t"));
        dev.run(&format!("fault {action} 1"));
        kill_and_await_cleanup(dev);
    });
}

#[test]
fn sigkill_ends_the_descendants_of_the_command() {
    let dev = Dev::launch(dev_line("-- sh -c").arg("setsid sleep 600 & echo forked; wait"));
    until("the command runs", || dev.process.stdout().contains("forked"));
    kill_and_await_cleanup(dev);
}

#[test]
fn sigkill_ends_the_process_group_of_the_command() {
    // Without a terminal, the command leads a group.
    let mut command = Command::new("setsid");
    command.args([milena(), "dev", "--json", "--", "sh", "-c", "sleep 600 & echo forked; wait"]);
    let dev = Dev::launch(&mut command);
    until("the command runs", || dev.process.stdout().contains("forked"));
    kill_and_await_cleanup(dev);
}

#[test]
fn sigkill_of_the_parent_leaves_nothing() {
    in_parallel(["", "-- sleep 600"], |command| {
        let script = format!("\"$0\" dev --json {command} < /dev/null & wait");
        kill_and_await_cleanup(Dev::launch(Command::new("sh").args(["-c", &script, milena()])));
    });
}

#[test]
fn a_cluster_that_ends_with_its_shell_says_so() {
    let script = r#""$0" dev -- sh -c "kill $$; sleep 600" & wait"#;
    let output = Command::new("sh").args(["-c", script, milena()]).output().unwrap();
    assert_contains(&stderr(&output), &["stopped with the parent process"]);
}

#[test]
fn a_start_removes_only_marked_directories_that_are_not_in_use() {
    let running = Dev::start("");
    let root = running.temporary.path();
    let [abandoned, unmarked, copy] =
        ["milena-dev-1", "milena-dev-2", "copy"].map(|name| root.join(name));
    for directory in [&abandoned, &unmarked, &copy] {
        fs::create_dir_all(directory.join("node-1")).unwrap();
    }
    for directory in [&abandoned, &copy] {
        fs::write(directory.join("milena-dev.temporary"), "").unwrap();
    }
    std::os::unix::fs::symlink(&copy, root.join("milena-dev-link")).unwrap();
    stdout_of(dev_line("-- true").env("TMPDIR", root));
    assert!(!abandoned.exists());
    for kept in [Path::new(running.text("directory")), &unmarked, &copy] {
        assert!(kept.join("node-1").exists(), "{kept:?}");
    }
}
