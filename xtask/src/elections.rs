//! `cargo xtask elections`: simulates elections in which all voters time out at once, with the
//! common coin and with plain jitter. It prints the results in `docs/decisions/0007`.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;

use crate::long_build;

/// The number of elections of each kind.
const ELECTIONS: u64 = 10_000;

/// The results of all elections of one kind.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
struct ElectionStats {
    /// The voters' backoff strategy.
    waits: String,
    voters: u64,
    /// The maximum message delay, in milliseconds.
    delay_ms: u64,
    /// Why all voters time out at once.
    cause: String,
    elections: u64,
    /// Elections that needed more than one round.
    again: u64,
    /// The total number of rounds over all elections.
    rounds: u64,
    /// The mean time until a leader had committed a record, in milliseconds.
    mean_ms: u64,
}

pub fn command(root: &Path, arguments: &[String]) -> Result<(), String> {
    let (mut elections, mut is_json) = (ELECTIONS, false);
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        match argument.as_str() {
            "--json" => is_json = true,
            "--elections" => {
                let number = rest.next().and_then(|number| number.parse().ok());
                elections = number.ok_or("--elections needs a number")?;
            }
            other => {
                return Err(format!("unknown argument {other}; usage: [--elections N] [--json]"));
            }
        }
    }
    let mut child = long_build::cargo(root, "test")
        .args(["--test", "machines", "quorum_sim::elections::"])
        .args(["--", "--nocapture"])
        .env("QUORUM_ELECTIONS", elections.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| format!("cannot run cargo: {error}"))?;
    let mut metrics = Vec::new();
    let output = child.stdout.take().map(BufReader::new);
    for line in output.into_iter().flat_map(BufReader::lines).map_while(Result::ok) {
        if let Some(metric) = parse_election_stats(&line) {
            eprintln!(
                "{} voters, {}, messages up to {} ms, {}: done",
                metric.voters, metric.cause, metric.delay_ms, metric.waits
            );
            metrics.push(metric);
        }
    }
    let status = child.wait().map_err(|error| format!("cannot wait for cargo: {error}"))?;
    if is_json {
        let displayed = serde_json::to_string_pretty(&metrics);
        println!("{}", displayed.map_err(|error| error.to_string())?);
    } else {
        print!("{}", format_election_table(&metrics));
    }
    if status.success() && !metrics.is_empty() {
        return Ok(());
    }
    Err("the elections failed; see the output of cargo above".to_owned())
}

/// Parses a line of the simulation, `election | WAITS | VOTERS | DELAY | CAUSE | ELECTIONS |
/// AGAIN | ROUNDS | MEAN`.
fn parse_election_stats(line: &str) -> Option<ElectionStats> {
    let (_, line) = line.split_once("election | ")?;
    let words: Vec<&str> = line.split(" | ").collect();
    let [waits, voters, delay_ms, cause, elections, again, rounds, mean_ms] = words[..] else {
        return None;
    };
    Some(ElectionStats {
        waits: waits.to_owned(),
        voters: voters.parse().ok()?,
        delay_ms: delay_ms.parse().ok()?,
        cause: cause.to_owned(),
        elections: elections.parse().ok()?,
        again: again.parse().ok()?,
        rounds: rounds.parse().ok()?,
        mean_ms: mean_ms.parse().ok()?,
    })
}

/// Formats the table in `docs/decisions/0007`, with a row per scenario and a column per backoff
/// strategy.
fn format_election_table(metrics: &[ElectionStats]) -> String {
    let mut waits: Vec<&str> = Vec::new();
    let mut scenes: Vec<(&str, u64, u64)> = Vec::new();
    for metric in metrics {
        let scene = (metric.cause.as_str(), metric.delay_ms, metric.voters);
        if !waits.contains(&metric.waits.as_str()) {
            waits.push(&metric.waits);
        }
        if !scenes.contains(&scene) {
            scenes.push(scene);
        }
    }
    let mut text = format!("| At once | Messages take up to | Voters | {} |\n", waits.join(" | "));
    text.push_str(&format!("| --- | --- | --- |{}\n", " --- |".repeat(waits.len())));
    for (cause, delay_ms, voters) in scenes {
        text.push_str(&format!("| {cause} | {delay_ms} ms | {voters} |"));
        for waits in &waits {
            let found = metrics.iter().find(|it| {
                it.waits == *waits
                    && (it.cause.as_str(), it.delay_ms, it.voters) == (cause, delay_ms, voters)
            });
            let cell = found.map_or_else(String::new, |metric| {
                let share = metric.again as f64 * 100.0 / metric.elections.max(1) as f64;
                format!("{share:.2} %, {} ms", metric.mean_ms)
            });
            text.push_str(&format!(" {cell} |"));
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_the_simulation_are_parsed() {
        let line = "election | common coin | 3 | 5 | begin together | 100 | 2 | 103 | 1071";
        let metric = parse_election_stats(line).unwrap();
        assert_eq!((metric.voters, metric.again, metric.mean_ms), (3, 2, 1071));
        let table = format_election_table(&[metric]);
        assert!(table.ends_with("| begin together | 5 ms | 3 | 2.00 %, 1071 ms |\n"), "{table}");
        assert_eq!(parse_election_stats("test result: ok. 1 passed"), None);
    }
}
