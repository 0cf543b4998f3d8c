//! `cargo xtask mutants`: counts in how many schedules the simulations find each planted bug. A
//! simulation that finds one only rarely injects too few faults.

use std::ops::Range;
use std::path::Path;

use crate::long_build;

/// A simulation in which bugs are planted.
struct MutationSuite {
    /// Usually its module.
    target: &'static str,
    /// The argument of Cargo that selects its test binary.
    binary: &'static str,
    /// The prefixes of its environment variables.
    prefixes: &'static [&'static str],
    /// The default number of schedules for each bug.
    seeds: u64,
}

const SUITES: &[MutationSuite] = &[
    machine("quorum_sim", &["QUORUM"]),
    machine("group", &["CLASSIC_GROUP", "MIGRATION", "STREAMS_GROUP"]),
    machine("consumer_group_sim", &["CONSUMER_GROUP"]),
    machine("transaction_sim", &["TRANSACTION"]),
    machine("share_partition_sim", &["SHARE_PARTITION", "SHARE_OPERATOR"]),
    machine("share_sim", &["SHARE_GROUP"]),
    machine("share_state_sim", &["SHARE_STATE"]),
    machine("replica_sim", &["REPLICA"]),
    machine("liveness_sim", &["LIVENESS"]),
    machine("controller_sim", &["CONTROLLER"]),
    MutationSuite {
        binary: "--lib",
        seeds: 20_000,
        ..machine("key_migration", &["KEY_MIGRATION"])
    },
    MutationSuite { binary: "--test=storage", seeds: 300, ..machine("repair_sim", &["REPAIR"]) },
    // Each schedule takes seconds.
    MutationSuite { binary: "--test=simulations", seeds: 40, ..machine("brokers", &["BROKERS"]) },
];

/// The simulation of a single state machine.
const fn machine(target: &'static str, prefixes: &'static [&'static str]) -> MutationSuite {
    MutationSuite { target, binary: "--test=machines", prefixes, seeds: 1_000 }
}

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
struct PlantedBugResult {
    suite: String,
    bug: String,
    /// The number of schedules in which it was found.
    found: u64,
    /// The seed of the first of them.
    first_seed: Option<u64>,
    /// The number of schedules that were tried.
    seeds: u64,
    /// The property that was violated.
    violation: String,
}

const USAGE: &str = "usage: cargo xtask mutants [--seeds N] [--first S] [--suite NAME] [--json]";

pub fn command(root: &Path, arguments: &[String]) -> Result<(), String> {
    let (mut requested, mut wanted, mut is_json) = (None, None, false);
    let mut first = 0;
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        match argument.as_str() {
            "--json" => is_json = true,
            "--seeds" => {
                let number = rest.next().and_then(|number| number.parse().ok());
                requested = Some(number.ok_or("--seeds needs a number")?);
            }
            "--first" => {
                let number = rest.next().and_then(|number| number.parse().ok());
                first = number.ok_or("--first needs a number")?;
            }
            "--suite" => wanted = Some(rest.next().ok_or("--suite needs a name")?),
            other => return Err(format!("unknown argument {other}; {USAGE}")),
        }
    }
    let mut findings = Vec::new();
    for suite in SUITES.iter().filter(|it| wanted.is_none_or(|name| name == it.target)) {
        let seeds = requested.unwrap_or(suite.seeds);
        eprintln!("{}: {seeds} schedules for each bug, from seed {first}", suite.target);
        findings.extend(run(root, suite, first..first + seeds)?);
    }
    if findings.is_empty() {
        let names: Vec<&str> = SUITES.iter().map(|suite| suite.target).collect();
        return Err(format!("there is no such suite; choose one of {}", names.join(", ")));
    }
    if is_json {
        let displayed = serde_json::to_string_pretty(&findings);
        println!("{}", displayed.map_err(|error| error.to_string())?);
    } else {
        print!("{}", format_bug_table(&findings));
    }
    let missed: Vec<&str> =
        findings.iter().filter(|it| it.found == 0).map(|it| it.bug.as_str()).collect();
    if missed.is_empty() { Ok(()) } else { Err(format!("not found: {}", missed.join(", "))) }
}

fn run(
    root: &Path,
    suite: &MutationSuite,
    seeds: Range<u64>,
) -> Result<Vec<PlantedBugResult>, String> {
    let &MutationSuite { target, binary, prefixes, .. } = suite;
    let count = seeds.end - seeds.start;
    let mut command = long_build::cargo(root, "test");
    command.args([binary, "--", "--nocapture", "--test-threads=1"]).args(test_filters(target));
    for prefix in prefixes {
        command.env(format!("{prefix}_FIRST_SEED"), seeds.start.to_string());
        command.env(format!("{prefix}_BUG_SEEDS"), count.to_string());
    }
    let output = command.output().map_err(|error| format!("cannot run cargo: {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let found: Vec<PlantedBugResult> =
        text.lines().filter_map(|line| parse_bug_result(target, count, line)).collect();
    if found.is_empty() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{target} printed no planted bugs:\n{why}"));
    }
    // A missed bug fails its test too, but the table shows it.
    if !output.status.success() && found.iter().all(|bug| bug.found > 0) {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{target} failed, and may have skipped bugs:\n{why}"));
    }
    Ok(found)
}

/// Returns the name prefixes of the tests that plant bugs in this suite.
fn test_filters(target: &str) -> Vec<String> {
    match target {
        "brokers" => vec!["planted_bugs::each_bug_of_three_brokers".to_owned()],
        "key_migration" => vec!["key_migration::tests::simulation::planted_bugs".to_owned()],
        "group" => ["sim", "migration_sim", "streams_sim"]
            .map(|module| format!("group::{module}::planted_bugs"))
            .to_vec(),
        module => vec![format!("{module}::planted_bugs")],
    }
}

/// Parses the line of a simulation for a bug: `NAME: N found, first with seed S: VIOLATION`, or
/// `NAME: not found`.
fn parse_bug_result(suite: &str, seeds: u64, line: &str) -> Option<PlantedBugResult> {
    // The first line starts with the name of the test.
    let line = line.rsplit_once(" ... ").map_or(line, |(_, line)| line);
    let finding = |bug: &str, found, first_seed, violation: &str| PlantedBugResult {
        suite: suite.to_owned(),
        bug: bug.to_owned(),
        found,
        first_seed,
        seeds,
        violation: violation.to_owned(),
    };
    if let Some(bug) = line.strip_suffix(": not found") {
        return Some(finding(bug, 0, None, ""));
    }
    let (head, rest) = line.split_once(" found, first with seed ")?;
    let (bug, found) = head.rsplit_once(": ")?;
    let (seed, violation) = rest.split_once(": ")?;
    Some(finding(bug, found.parse().ok()?, Some(seed.parse().ok()?), violation))
}

/// Formats the results as a table.
fn format_bug_table(findings: &[PlantedBugResult]) -> String {
    let mut text = "| Simulation | Planted bug | found in | of | first | what is violated then |\n\
                    | --- | --- | --- | --- | --- | --- |\n"
        .to_owned();
    for finding in findings {
        let first = finding.first_seed.map_or_else(|| "–".to_owned(), |seed| seed.to_string());
        text.push_str(&format!(
            "| {} | {} | {} | {} | {first} | {} |\n",
            finding.suite,
            finding.bug,
            finding.found,
            finding.seeds,
            truncate_violation(&finding.violation)
        ));
    }
    text
}

/// Shortens a violation to fit into the table.
fn truncate_violation(violation: &str) -> String {
    const LONGEST: usize = 90;
    let violation = violation.replace('|', "/");
    match violation.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{}…", &violation[..end]),
        None => violation,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_simulations_are_parsed() {
        let found =
            parse_bug_result("s", 9, "half a majority: 3 found, first with seed 7: two: lead")
                .unwrap();
        assert_eq!((found.bug.as_str(), found.found), ("half a majority", 3));
        assert_eq!(found.seeds, 9);
        assert_eq!((found.first_seed, found.violation.as_str()), (Some(7), "two: lead"));
        let line = "test planted_bugs_are_found ... any report: 1 found, first with seed 0: x";
        assert_eq!(parse_bug_result("s", 9, line).unwrap().bug, "any report");
        assert_eq!(parse_bug_result("s", 9, "half a majority: not found").unwrap().found, 0);
        assert_eq!(parse_bug_result("s", 9, "test result: ok. 1 passed; 0 failed"), None);
    }
}
