//! Destructive commands ask on a terminal, and only there.

use std::fs::File;
use std::io::{Read, Write};
use std::process::Command;

use milena_harness::command::CommandLine;
use milena_harness::process::shell::Shell;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

/// Runs a command on a pseudo-terminal, and types the response to its question, if it has one.
/// Returns whether it succeeded, and what the terminal shows.
pub fn on_terminal(shell: &Shell, line: &str, typed: &str) -> (bool, String) {
    converse(shell.command(line), || typed)
}

/// As [`on_terminal`], but makes a change while the question is open, and then agrees.
pub fn agree_after(command: Command, change: impl FnOnce()) -> (bool, String) {
    let mut was_asked = false;
    let (succeeded, shown) = converse(command, || {
        change();
        was_asked = true;
        "y\n"
    });
    assert!(was_asked, "{shown}");
    (succeeded, shown)
}

fn converse<'a>(mut command: Command, respond: impl FnOnce() -> &'a str) -> (bool, String) {
    let screen = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap();
    grantpt(&screen).unwrap();
    unlockpt(&screen).unwrap();
    let path = ptsname(&screen, Vec::new()).unwrap().into_string().unwrap();
    let terminal = File::options().read(true).write(true).open(path).unwrap();
    let [input, output] = [(); 2].map(|()| terminal.try_clone().unwrap());
    let mut child = command.stdin(input).stdout(output).stderr(terminal).spawn().unwrap();
    // It holds the terminal open.
    drop(command);
    let (mut screen, mut shown) = (File::from(screen), Vec::new());
    // Linux reports the end of a terminal's output as an error.
    let mut byte = [0];
    while screen.read_exact(&mut byte).is_ok() {
        shown.extend(byte);
        // Typed any earlier, the echo could appear before the question or within it.
        if shown.ends_with(b"[y/N] ") {
            screen.write_all(respond().as_bytes()).unwrap();
            break;
        }
    }
    let _ = screen.read_to_end(&mut shown);
    (child.wait().unwrap().success(), String::from_utf8(shown).unwrap())
}

#[test]
fn destructive_commands_stop_unless_the_user_agrees() {
    let shell = Shell::with_topic("t");
    let file = shell.write("none.toml", "topic = []");
    let prune = format!("apply -f {} --prune topics", file.display());
    let file = shell.write("short.toml", "[[topic]]\nname = 't'\nconfig.retention.ms = '1h'");
    let shorten = format!("apply -f {}", file.display());
    for line in [
        shorten.as_str(),
        "topic alter t --set retention.ms=1h",
        "topic alter t --set retention.bytes=1GB",
        "topic alter t --append cleanup.policy=compact",
        "cluster config set log.retention.ms=7ms",
        "topic delete t",
        "topic trim t --all",
        "group delete g",
        "group seek g --topic t --to end",
        "acl remove bob",
        "user remove bob",
        "quota remove --user bob",
        "token expire id",
        "txn abort id",
        "client metrics remove name",
        "cluster drain 1",
        "cluster remove 1",
        "cluster voters remove 1",
        "cluster features downgrade transaction.version=1",
        prune.as_str(),
    ] {
        let (succeeded, shown) = on_terminal(&shell, line, "\n");
        let expected = format!("on {}? [y/N] \r\nmilena: nothing was changed", shell.node.address);
        assert!(!succeeded && shown.contains(&expected), "{line}: {shown}");
    }
    assert_eq!(shell.run("topic delete t"), "t deleted\n", "without a terminal");
}

#[test]
fn a_typed_yes_or_the_option_confirms() {
    let shell = Shell::with_topic("a b");
    let (succeeded, shown) = on_terminal(&shell, "topic delete a", "y\n");
    assert!(succeeded, "{shown}");
    let (succeeded, shown) = on_terminal(&shell, "topic delete b --yes", "n\n");
    assert!(succeeded && !shown.contains("[y/N]"), "{shown}");
}

#[test]
fn a_yes_does_not_reach_what_was_created_while_the_question_was_open() {
    let shell = Shell::start();
    let create = || {
        shell.run("queue create t -p 1");
        shell.run_with_input("topic produce t", "kept\n");
    };
    let recreate = || {
        shell.run("topic delete t");
        create();
    };
    let file = shell.write("none.toml", "topic = []");
    let prune = format!("apply -f {} --prune topics", file.display());
    let (succeeded, shown) = agree_after(shell.command("topic delete t"), create);
    let mut reached = Vec::from_iter(succeeded.then_some(shown));
    create();
    for (line, message) in [
        ("topic trim t --all", "recreated"),
        ("queue purge t", "recreated"),
        ("queue skip t --offset 0", "recreated"),
        ("group seek g --topic t --to end", "has changed"),
        (prune.as_str(), "any new topic of this name is kept"),
        ("topic delete t", "any new topic of this name is kept"),
    ] {
        let (succeeded, shown) = agree_after(shell.command(line), recreate);
        if succeeded || !shown.contains(message) {
            reached.push(shown);
            create();
        }
    }
    assert_eq!(reached, [""; 0]);
    assert_eq!(shell.json("queue purge t --dry-run")["jobs"], 1);
    let produce = || drop(shell.run_with_input("topic produce t", "late\n"));
    let (succeeded, shown) = agree_after(shell.command("topic trim t --all"), produce);
    assert!(succeeded, "{shown}");
    assert_eq!(shell.run("topic consume t -e"), "late\n");
}

#[test]
fn the_question_of_a_purge_has_the_number_of_jobs() {
    let shell = Shell::start();
    shell.run("queue create q -p 1");
    shell.run_with_input("topic produce q", "a\nb\n");
    let (succeeded, shown) = on_terminal(&shell, "queue purge q", "y\n");
    let is_counted =
        shown.contains("Drop up to 2 jobs of group q") && shown.contains("2 jobs purged");
    assert!(succeeded && is_counted, "{shown}");
    shell.run_with_input("topic produce q", "c\n");
    let rewind = || drop(shell.run("group seek q --topic q --to beginning"));
    let (succeeded, shown) = agree_after(shell.command("queue purge q"), rewind);
    assert!(!succeeded && shown.contains("more jobs than in the question"), "{shown}");
}

#[test]
fn a_setting_that_deletes_no_records_needs_no_confirmation() {
    let shell = Shell::with_topic("t");
    for setting in ["retention.ms=8d", "retention.ms=-1", "cleanup.policy=delete", "flush.ms=1"] {
        let (succeeded, shown) = on_terminal(&shell, &format!("topic alter t -s {setting}"), "n\n");
        assert!(succeeded, "{setting}: {shown}");
    }
}
