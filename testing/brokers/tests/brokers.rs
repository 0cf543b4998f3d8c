//! Runs the whole-broker simulation with many seeds.

use std::process::{Command, Stdio};

use milena_brokers::planted::PlantedBug;
use milena_brokers::{run, show};

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Runs a seed in its own process, as a developer reproducing it would. Within one process, tokio's
/// task ids keep increasing, which changes the order in which a killed host's sockets close.
fn played(seed: u64, bug: Option<PlantedBug>) -> Vec<String> {
    let output = Command::new(std::env::current_exe().unwrap())
        .args([ONE, "--exact", "--nocapture"])
        .env("BROKERS_SEED", seed.to_string())
        .env("BROKERS_BUG", bug.map_or("", PlantedBug::name))
        .env("BROKERS_LOG", "off")
        .stderr(Stdio::null())
        .output()
        .unwrap();
    let lines = String::from_utf8_lossy(&output.stdout).into_owned();
    lines.lines().filter(|line| line.starts_with(MARK)).map(str::to_owned).collect()
}

/// Returns the simulated duration of a run in milliseconds, and its violation, if any.
fn end_of(lines: &[String]) -> (u64, Option<&str>) {
    let end = lines.last().and_then(|line| line[MARK.len()..].split_once(" ms: "));
    let (ended_at, violation) = end.unwrap_or(("0", "the process ended"));
    (ended_at.parse().unwrap_or(0), Some(violation).filter(|violation| *violation != "-"))
}

/// The name of the test that runs a single seed.
const ONE: &str = "nothing_acknowledged_is_lost_whatever_happens";
/// The prefix of a run's output lines.
const MARK: &str = "| ";

/// Checks that no acknowledged record is lost, duplicated or moved, that a transactional group
/// copies each record exactly once, and that the cluster recovers after its faults.
#[test]
fn nothing_acknowledged_is_lost_whatever_happens() {
    if let Some(seed) = number("BROKERS_SEED") {
        show::logs(&std::env::var("BROKERS_LOG").unwrap_or("warn,turmoil=off".to_owned()));
        let bug = std::env::var("BROKERS_BUG").unwrap_or_default();
        let bug = PlantedBug::ALL.into_iter().find(|known| known.name() == bug);
        let outcome = run::play(seed, bug).unwrap();
        outcome.seen.transcript.iter().for_each(|line| println!("{MARK}{line}"));
        let violation = outcome.violation.as_ref().map_or("-".to_owned(), ToString::to_string);
        println!("{MARK}{} ms: {violation}", outcome.seen.ended_at.as_millis());
        assert_eq!(outcome.violation, None);
        return;
    }
    let first = number("BROKERS_FIRST_SEED").unwrap_or(0);
    let seeds = number("BROKERS_SEEDS").unwrap_or(4);
    let (mut steps, mut millis, mut violations) = (0, 0, 0);
    for seed in first..first + seeds {
        let lines = played(seed, None);
        let (ended_at, violation) = end_of(&lines);
        steps += lines.len();
        millis += ended_at;
        if let Some(violation) = violation {
            println!("BROKERS_SEED={seed}: {violation}");
            violations += 1;
        }
    }
    println!("BROKERS: {seeds} seeds, {steps} steps, {millis} ms, {violations} violations");
    assert_eq!(violations, 0);
}

/// The number of schedules within which each bug must be found.
const BUG_SEEDS: u64 = 40;

/// Shows that the checks can fail, so that passing them means something.
#[test]
fn planted_bugs_are_found() {
    let seeds = number("BROKERS_BUG_SEEDS").unwrap_or(BUG_SEEDS);
    let stops_at_first = number("BROKERS_BUG_SEEDS").is_none();
    let mut missed = Vec::new();
    for bug in PlantedBug::ALL.into_iter().filter(|bug| !bug.is_survived()) {
        let mut found = Vec::new();
        let known = Some(bug.revealing_seed()).filter(|_| stops_at_first);
        for seed in known.into_iter().chain(0..seeds) {
            let lines = played(seed, Some(bug));
            found.extend(end_of(&lines).1.map(|violation| (seed, violation.to_owned())));
            if stops_at_first && !found.is_empty() {
                break;
            }
        }
        match found.first() {
            Some((seed, violation)) => {
                let count = found.len();
                println!("{}: {count} found, first with seed {seed}: {violation}", bug.name());
            }
            None => {
                println!("{}: not found", bug.name());
                missed.push(bug.name());
            }
        }
    }
    assert!(missed.is_empty(), "not found: {}", missed.join(", "));
}

#[test]
fn a_cluster_survives_disks_that_do_not_sync_metadata() {
    let bug = PlantedBug::UnsyncedMetadataCounts;
    assert_eq!(end_of(&played(bug.revealing_seed(), Some(bug))).1, None);
}

/// The number of transcript lines that must be reproducible. Later lines have differed by
/// milliseconds, because tokio's `watch` wakes its waiters in random order.
const REPEATED_LINES: usize = 1000;

#[test]
fn a_seed_begins_in_the_same_way_again() {
    let runs = [(); 3].map(|()| played(1, None));
    let beginnings = runs.each_ref().map(|run| &run[..REPEATED_LINES]);
    let [first, second, third] = beginnings;
    let differs = first.iter().zip(second).position(|(one, other)| one != other);
    assert!(
        differs.is_none() || first == third || second == third,
        "no two of three runs agree; the first two differ in line {differs:?}"
    );
}
