//! Runs the whole-broker simulation with many seeds, each in a process of its own, and the
//! enumeration of stops and damage.

use std::process::{Command, Stdio};

use milena_brokers::check::{schemas_keep_their_ids, znode_is_linearizable};
use milena_brokers::enumeration::Scenario;
use milena_brokers::history::{ClientObservations, Registration, ZnodeOperation};
use milena_brokers::plan::{has_registry, has_services};
use milena_brokers::planted::PlantedBug;
use milena_seeds::{is_long_run, quick_or_long};

/// The number of schedules within which each bug must be found.
const BUG_SEEDS: u64 = 40;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

fn simulation(seed: u64, bug: Option<PlantedBug>) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate-brokers"));
    command.arg(seed.to_string()).args(bug.map(PlantedBug::name));
    command
}

/// The transcript of a run.
struct Run(Vec<String>);

impl Run {
    fn of(command: &mut Command) -> Self {
        let output = command.stderr(Stdio::null()).output().unwrap();
        Self(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect())
    }

    fn mentions(&self, text: &str) -> bool {
        self.0.iter().any(|line| line.contains(text))
    }

    /// Returns the simulated duration in milliseconds, and the violation, if any.
    fn end(&self) -> (u64, Option<&str>) {
        let end = self.0.last().and_then(|line| line.split_once(" ms: "));
        let (ended_at, violation) = end.unwrap_or(("0", "the process crashed"));
        (ended_at.parse().unwrap_or(0), Some(violation).filter(|violation| *violation != "-"))
    }
}

/// Checks that no acknowledged record is lost, duplicated or moved, that a transactional group
/// copies each record exactly once, and that the cluster recovers after its faults.
#[test]
fn nothing_acknowledged_is_lost_whatever_happens() {
    if let Some(seed) = number("BROKERS_SEED") {
        let filter = std::env::var("BROKERS_LOG").unwrap_or("warn,turmoil=off".to_owned());
        assert!(simulation(seed, None).env("BROKERS_LOG", filter).status().unwrap().success());
        return;
    }
    let first = number("BROKERS_FIRST_SEED").unwrap_or(0);
    let seeds = number("BROKERS_SEEDS").unwrap_or(quick_or_long(1, 4));
    let (mut steps, mut millis, mut violations) = (0, 0, 0);
    let mut unused = vec!["write buffer", "sync journal"];
    for seed in first..first + seeds {
        let run = Run::of(&mut simulation(seed, None));
        let (ended_at, violation) = run.end();
        steps += run.0.len();
        millis += ended_at;
        unused.retain(|what| !run.mentions(&format!("crashes with records in its {what}")));
        if let Some(violation) = violation {
            println!("BROKERS_SEED={seed}: {violation}");
            violations += 1;
        }
    }
    println!("BROKERS: {seeds} seeds, {steps} steps, {millis} ms, {violations} violations");
    assert_eq!(violations, 0);
    // One seed of a run that starts elsewhere may have no such crash.
    assert!(unused.is_empty() || first > 0 && seeds < 10, "no crash used the {unused:?}");
}

/// Compares every event that clients observed and the checksum of every segment. The replay runs
/// with logging, which must not change the run.
#[test]
fn a_seed_replays_exactly() {
    for seed in 1..=quick_or_long(1, 20) {
        let first = Run::of(&mut simulation(seed, None));
        assert_eq!(first.end().1, None, "seed {seed}");
        let second = Run::of(simulation(seed, None).env("BROKERS_LOG", "info,turmoil=off"));
        for (line, (first, second)) in (1..).zip(first.0.iter().zip(&second.0)) {
            assert_eq!(first, second, "seed {seed} diverges in line {line}");
        }
        assert_eq!(first.0.len(), second.0.len(), "seed {seed}");
    }
}

/// Some schedules keep a broker down throughout, so that the balancer rightly waits.
#[test]
fn replicas_move_and_znodes_change_between_faults() {
    let mut missing = vec!["the balancer has moved", "writes znode", "loses a compare-and-set"];
    for seed in (0..BUG_SEEDS).filter(|seed| has_services(*seed)) {
        let run = Run::of(&mut simulation(seed, None));
        assert_eq!(run.end().1, None, "seed {seed}");
        let after_restart = run.0.iter().skip_while(|line| !line.contains(" Start("));
        for line in after_restart.take_while(|line| !line.contains("no more faults")) {
            missing.retain(|event| !line.contains(event));
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("no run has {missing:?}");
}

#[test]
fn wrong_histories_of_the_znode_are_rejected() {
    let operation = |preceding_count, expected_version, version, zxid, data: &str| ZnodeOperation {
        preceding_count,
        expected_version,
        version,
        zxid,
        data: data.into(),
    };
    let after_write = |next| znode_is_linearizable(&[operation(0, Some(0), 1, 10, "a"), next]);
    assert_eq!(after_write(operation(1, Some(1), 2, 11, "ab")), Ok(()));
    assert_eq!(after_write(operation(0, None, 0, 9, "")), Ok(()), "a concurrent read");
    for (next, expected) in [
        (operation(0, Some(0), 1, 11, "b"), "wins twice"),
        (operation(1, Some(1), 3, 11, "ab"), "another version"),
        (operation(1, None, 0, 11, ""), "version goes back"),
        (operation(1, None, 1, 9, "a"), "zxid goes back"),
        (operation(1, None, 1, 11, "b"), "is lost"),
    ] {
        assert!(after_write(next).unwrap_err().0.contains(expected), "{expected}");
    }
}

#[test]
fn schemas_are_registered_between_faults() {
    let seed = (0..BUG_SEEDS).find(|seed| has_registry(*seed)).unwrap();
    let run = Run::of(&mut simulation(seed, None));
    assert_eq!(run.end().1, None, "seed {seed}");
    let after_restart = run.0.iter().skip_while(|line| !line.contains(" Start("));
    let mut faulty = after_restart.take_while(|line| !line.contains("no more faults"));
    assert!(faulty.any(|line| line.contains("registers schema")), "seed {seed}");
}

#[test]
fn wrong_histories_of_schemas_are_rejected() {
    let check = |second: (u32, &str), found: Option<&str>| {
        let registration =
            |(id, text): (u32, &str)| Registration { id, text: text.into(), is_kept: true };
        schemas_keep_their_ids(&ClientObservations {
            registrations: vec![registration((1, "a")), registration(second)],
            schema_lookups: vec![(1, found.map(str::to_owned))],
            ..ClientObservations::default()
        })
    };
    assert_eq!(check((2, "b"), Some("a")), Ok(()));
    for (second, found, expected) in [
        ((1, "b"), Some("a"), "two schemas"),
        ((2, "a"), Some("a"), "two ids"),
        ((2, "b"), Some("b"), "not served"),
        ((2, "b"), None, "not served"),
    ] {
        assert!(check(second, found).unwrap_err().0.contains(expected), "{expected}");
    }
}

/// Shows that the checks can fail, so that passing them means something.
#[test]
fn planted_bugs_are_found() {
    let requested = number("BROKERS_BUG_SEEDS");
    let stops_at_first = requested.is_none();
    let mut bugs = vec![PlantedBug::UndecidedIsVisible];
    if is_long_run() || requested.is_some() {
        bugs = PlantedBug::ALL.into_iter().filter(|bug| !bug.is_survived()).collect();
    }
    let mut missed = Vec::new();
    for bug in bugs {
        let mut found = Vec::new();
        let known = Some(bug.revealing_seed()).filter(|_| stops_at_first);
        for seed in known.into_iter().chain(0..requested.unwrap_or(BUG_SEEDS)) {
            let run = Run::of(&mut simulation(seed, Some(bug)));
            assert!(!run.0.is_empty(), "{}: seed {seed} crashed the simulation", bug.name());
            found.extend(run.end().1.map(|violation| (seed, violation.to_owned())));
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
fn a_cluster_survives_the_bugs_that_it_tolerates() {
    let tolerated = PlantedBug::ALL.into_iter().filter(|bug| bug.is_survived());
    for bug in tolerated.take(quick_or_long(1, usize::MAX)) {
        let run = Run::of(&mut simulation(bug.revealing_seed(), Some(bug)));
        assert_eq!(run.end().1, None, "{}", bug.name());
    }
}

/// `ENUMERATION=PATTERN` runs the cases that match instead, such as a single one.
#[test]
fn no_damage_after_any_stop_loses_or_misplaces_an_intact_record() {
    let quick = [
        ("1-replica/kill/new-mount", 50),
        ("3-replicas/power-cut", 50),
        ("1-replica-journaled/kill/new-mount", 100),
        ("1-replica-journaled/power-cut", 100),
    ];
    let quick = quick.map(|(pattern, one_in)| (pattern.to_owned(), one_in));
    let all = Scenario::all().map(|scenario| (scenario.to_string(), 1)).collect();
    let requested = std::env::var("ENUMERATION").map(|pattern| vec![(pattern, 1)]);
    let (mut cases, mut failures) = (0, Vec::new());
    for (pattern, one_in) in requested.unwrap_or(quick_or_long(quick.to_vec(), all)) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_simulate-brokers"));
        let output = command.args(["enumerate", &pattern, &one_in.to_string()]);
        let output = output.stderr(Stdio::inherit()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let tally = text.lines().last().unwrap_or_default();
        println!("{pattern}: {tally}");
        cases += tally.split(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0_u64);
        if !output.status.success() {
            failures.push(format!("{pattern}:\n{text}"));
        }
    }
    println!("ENUMERATION: {cases} cases");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
