//! `milena lock`: mutual exclusion, and the end of the command whenever the lock is in doubt.

use std::fs;
use std::process::Command;

use milena_harness::background::Background;
use milena_harness::command::{CommandLine, assert_exit};
use milena_harness::process::broker::{in_parallel, until};

use crate::commands::zookeeper_node::ZooKeeperNode;

const SHORT_SESSION: &str = "l --session-timeout 4";
/// Ignores SIGTERM in a child process, whose id is in the file `pid`.
const STUBBORN: &str = "sh -c 'trap \"\" TERM; echo $$ > pid; exec sleep 600' & \
                        trap 'echo TERM >> log' TERM; wait; wait";

pub fn signal(name: &str, pid: impl ToString) {
    // Not every system has the program `kill`.
    let script = format!("kill -{name} {}", pid.to_string());
    assert!(Command::new("sh").args(["-c", &script]).status().unwrap().success());
}

/// Waits until the command has written its process id.
fn pid_of_command(node: &ZooKeeperNode) -> String {
    node.until_file_has("pid", "\n");
    node.read("pid").trim().to_owned()
}

fn is_running(pid: &str) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

/// Prints whether the first holder's process is still running when the next holder starts.
fn successor(node: &ZooKeeperNode) -> String {
    node.run("milena lock l --wait 50 -- sh -c 'grep -c \") [^Z] \" /proc/$(cat pid)/stat || true'")
}

#[test]
fn contenders_run_one_at_a_time_with_growing_tokens() {
    let node = ZooKeeperNode::start();
    let script =
        "mkdir busy && echo $MILENA_LOCK_TOKEN >> tokens && milena zk list / >&2 && rmdir busy";
    let contenders: Vec<Background> = (0..6).map(|_| node.hold("l", script)).collect();
    for mut contender in contenders {
        assert_eq!(contender.exit_code(), Some(0), "{}", node.read("log"));
    }
    let tokens: Vec<i64> = node.read("tokens").lines().map(|it| it.parse().unwrap()).collect();
    assert!(tokens.len() == 6 && tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[test]
fn input_and_exit_status_pass_through() {
    let node = ZooKeeperNode::start();
    assert_eq!(node.run("echo text | milena lock l -- cat"), "text\n");
    assert_exit(&node.output("milena lock l -- sh -c 'exit 42'"), 42, &[]);
    assert_exit(&node.output("milena lock l -- sh -c 'kill -9 $$'"), 137, &[]);
    assert_exit(&node.output("milena lock l -- ./missing"), 127, &["cannot run"]);
    node.run("milena lock l --wait 0 -- true");
}

#[test]
fn a_signal_reaches_the_command_and_ends_a_waiting_contender() {
    let node = ZooKeeperNode::start();
    let mut holder = node.hold("l", "trap 'exit 7' TERM; sleep 600 & echo $! > pid; wait");
    let left_behind = pid_of_command(&node);
    assert_exit(&node.output("milena lock l --wait 1 -- true"), 3, &["is not free"]);
    let mut waiter = node.hold("l", "touch ran");
    node.until_file_has("log", "waiting for /locks/l");
    waiter.signal("TERM");
    assert_eq!(waiter.exit_code(), Some(143));
    assert_eq!(node.run("milena zk list /locks/l").lines().count(), 1);
    holder.signal("TERM");
    assert_eq!(holder.exit_code(), Some(7));
    until("the background process ends", || !is_running(&left_behind));
}

#[test]
fn the_lock_survives_a_restart_of_the_server() {
    let mut node = ZooKeeperNode::start();
    let mut holder = node.hold("l --session-timeout 30", "echo $$ > pid; exec sleep 600");
    let pid = pid_of_command(&node);
    let mut waiter = node.hold("l", "true");
    node.until_file_has("log", "waiting");
    node.restart();
    assert_exit(&node.output("milena lock l --wait 1 -- true"), 3, &["is not free"]);
    signal("TERM", pid);
    assert_eq!((holder.exit_code(), waiter.exit_code()), (Some(143), Some(0)));
}

#[test]
fn the_command_is_stopped_when_no_server_responds() {
    let node = ZooKeeperNode::start();
    let mut holder = node.hold(SHORT_SESSION, STUBBORN);
    let pid = pid_of_command(&node);
    node.process().pause();
    assert_eq!(holder.exit_code(), Some(4));
    assert!(node.read("log").contains("TERM\n"), "{}", node.read("log"));
    assert!(node.read("log").contains("was not renewed"), "{}", node.read("log"));
    assert!(!is_running(&pid));
}

#[test]
fn the_command_is_killed_when_its_znode_is_deleted() {
    let node = ZooKeeperNode::start();
    let mut holder = node.hold("l", STUBBORN);
    let pid = pid_of_command(&node);
    node.run("milena zk delete $(milena zk list /locks/l)");
    assert_eq!(holder.exit_code(), Some(4));
    until("the command ends", || !is_running(&pid));
}

#[test]
fn the_command_ends_before_the_successor_starts_if_milena_lock_is_killed_or_suspended() {
    in_parallel(["KILL", "STOP"], |name| {
        let node = ZooKeeperNode::start();
        let holder = node.hold(SHORT_SESSION, STUBBORN);
        pid_of_command(&node);
        holder.signal(name);
        assert_ne!(successor(&node), "1\n", "after SIG{name}");
    });
}

#[test]
fn no_descendant_outlives_the_lock() {
    let starts = ["timeout 600 sh job.sh; echo done", "(setsid sh job.sh &); exec sleep 600"];
    in_parallel(starts, |start| {
        for end in ["command", "znode", "KILL", "STOP", "guard"] {
            let node = ZooKeeperNode::start();
            node.write("job.sh", "trap '' TERM; echo $$ > pid; exec sleep 60");
            let script = format!("echo $$ > command; echo $PPID > guard; {start}");
            let holder = node.hold(SHORT_SESSION, &script);
            let pid = pid_of_command(&node);
            match end {
                "command" | "guard" => signal("KILL", node.read(end).trim()),
                "znode" => {
                    node.run("milena zk delete $(milena zk list /locks/l)");
                    node.until_file_has("log", "stopped the command");
                    assert!(!is_running(&pid), "{start}");
                }
                _ => holder.signal(end),
            }
            assert_ne!(successor(&node), "1\n", "{start}, after {end}");
        }
    });
}

#[test]
fn a_process_that_the_command_has_not_started_is_spared() {
    let node = ZooKeeperNode::start();
    let script = "sleep 60 >&- 2>&- & echo $! > pid; exec milena lock l -- sh -c 'kill -9 $PPID'";
    assert_exit(&node.output(script), 137, &[]);
    let pid = pid_of_command(&node);
    assert!(is_running(&pid));
    signal("KILL", pid);
}

#[test]
fn on_a_terminal_the_command_reads_it_and_its_descendants_are_killed() {
    let node = ZooKeeperNode::start();
    node.write("job.sh", &format!("read line < /dev/tty; echo $PPID $line > parent; {STUBBORN}"));
    node.write("input", "typed\n");
    let line = format!("milena lock {SHORT_SESSION} -- sh job.sh; exec sleep 600");
    let mut terminal = node.command(&format!("exec script -qc '{line}' /dev/null <input >screen"));
    let _terminal = Background::spawn(&mut terminal);
    pid_of_command(&node);
    let parent = node.read("parent");
    let guard =
        fs::read_to_string(format!("/proc/{}/stat", parent.strip_suffix(" typed\n").unwrap()));
    signal("KILL", guard.unwrap().split(' ').nth(3).unwrap());
    assert_ne!(successor(&node), "1\n");
}

/// Starts a node with the manual's `leader.sh`, and a journal with this mode of conditional append.
fn node_with_leader_script(mode: &str) -> ZooKeeperNode {
    let page = include_str!("../../../docs/develop/locks.md");
    let script = page.split("```sh\n").find(|block| block.starts_with("# leader.sh")).unwrap();
    let node = ZooKeeperNode::start();
    node.write("leader.sh", script.split("```").next().unwrap());
    node.run(&format!("milena topic create journal --config milena.conditional.append={mode}"));
    node
}

#[test]
fn the_leader_of_the_manual_takes_over_a_journal_whose_records_are_deleted() {
    let node = node_with_leader_script("required");
    node.run("seq 12 | milena topic produce journal --key 1 --expect-offset 0");
    node.run("milena topic trim journal --all");
    let _ann = node.hold("l", "exec sh leader.sh ann");
    let journal = || node.run("milena topic consume journal --exit --format '%o %s;'");
    until("ann works", || journal().contains("ann works"));
    assert!(journal().starts_with("12 ann takes over;"), "{}", journal());
}

#[test]
fn the_leader_of_the_manual_ends_after_an_error_that_is_no_conflict() {
    let node = node_with_leader_script("off");
    assert_eq!(node.hold("l", "exec sh leader.sh ann").exit_code(), Some(1));
    assert!(node.read("log").contains("does not check expected offsets"), "{}", node.read("log"));
}

#[test]
fn a_paused_leader_of_the_manual_cannot_write_after_the_standby_has_taken_over() {
    let node = node_with_leader_script("required");
    let journal = || node.run("milena topic consume journal --exit");
    let ann = node.hold(SHORT_SESSION, "echo $$ > pid; exec sh leader.sh ann > ann.out");
    until("ann works", || journal().contains("ann works"));
    let _bob = node.hold("l", "exec sh leader.sh bob");

    // Her whole machine pauses: `milena lock`, its guard and the script.
    let id = ann.id();
    let children = fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap();
    signal("STOP", id);
    children.split_whitespace().for_each(|child| signal("STOP", child));
    let script = pid_of_command(&node);
    signal("STOP", &script);
    until("bob works", || journal().contains("bob works"));
    signal("CONT", &script);
    node.until_file_has("ann.out", "ann is fenced");
    children.split_whitespace().for_each(|child| signal("CONT", child));

    assert!(node.read("log").contains("offset conflict"), "{}", node.read("log"));
    let journal = journal();
    assert!(!journal.split_once("bob takes over").unwrap().1.contains("ann"), "{journal}");
}
