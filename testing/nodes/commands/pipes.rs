//! A group finishes only the records that the next program in a pipe has taken.

use std::fmt::Write as _;
use std::ops::RangeInclusive;
use std::process::{Command, Stdio};

use milena_harness::command::{CommandLine, stdout_of};
use milena_harness::process::broker::until;
use milena_harness::process::shell::Shell;

fn numbers(range: RangeInclusive<u32>) -> String {
    range.fold(String::new(), |mut lines, number| {
        writeln!(lines, "{number}").unwrap();
        lines
    })
}

/// Runs `milena LINE | SCRIPT`, and returns the output of the script.
fn piped(shell: &Shell, line: &str, script: &str) -> String {
    let mut consumer = shell.command(line).stdout(Stdio::piped()).spawn().unwrap();
    let pipe = consumer.stdout.take().unwrap();
    let output = stdout_of(Command::new("sh").args(["-c", script]).stdin(pipe));
    assert!(consumer.wait().unwrap().success());
    output
}

#[test]
fn head_finishes_only_the_jobs_that_it_prints() {
    let shell = Shell::start();
    shell.run("queue create jobs --group workers --partitions 1");
    shell.run_with_input("topic produce jobs", numbers(1..=30));
    let consume = "topic consume jobs --share workers --exit";
    assert_eq!(piped(&shell, consume, "true"), "");
    // More often than a job has attempts.
    let mut seen: String = (0..7).map(|_| piped(&shell, consume, "head -1")).collect();
    // Jobs that many closes have returned come back after a pause.
    until("all jobs are seen", || {
        seen += &piped(&shell, consume, "sort -n");
        seen.lines().count() >= 30
    });
    let mut seen: Vec<u32> = seen.lines().map(|line| line.parse().unwrap()).collect();
    seen.sort_unstable();
    assert_eq!(seen, Vec::from_iter(1..=30));
    assert_eq!(shell.run(consume), "");
}

#[test]
fn head_commits_only_the_records_that_it_prints() {
    let shell = Shell::with_topic("t -p 1");
    shell.run_with_input("topic produce t", numbers(1..=3000));
    let consume = "topic consume t --group g --exit";
    assert_eq!(piped(&shell, consume, "head -1"), "1\n");
    assert_eq!(piped(&shell, consume, "head -999"), numbers(2..=1000));
    let rest = piped(&shell, consume, "sort -n");
    let first: u32 = rest.lines().next().unwrap().parse().unwrap();
    assert!((950..=1001).contains(&first), "few records are repeated, and none skipped: {first}");
    assert_eq!(rest, numbers(first..=3000));
    assert_eq!(shell.run(consume), "");
}
