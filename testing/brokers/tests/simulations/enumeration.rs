//! Runs the enumeration of stops and damage.

use std::process::Stdio;

use milena_brokers::enumeration::Scenario;
use milena_seeds::{on_all_cores, quick_or_long};
use parking_lot::Mutex;

use crate::command::simulator;

/// Patterns of cases, each with the share of them that runs.
const SAMPLE: [(&str, &str); 2] =
    [("1-replica/kill/new-mount", "100"), ("1-replica-journaled/power-cut", "100")];

/// `ENUMERATION=PATTERN` runs the cases that match instead, such as a single one.
#[test]
fn no_damage_after_any_stop_loses_or_misplaces_an_intact_record() {
    let sample = SAMPLE.map(|(pattern, one_in)| (pattern.to_owned(), one_in));
    let all = Scenario::all().map(|scenario| (scenario.to_string(), "1")).collect();
    let requested = std::env::var("ENUMERATION").map(|pattern| vec![(pattern, "1")]);
    let selections = requested.unwrap_or(quick_or_long(sample.to_vec(), all));
    let failures = Mutex::new(Vec::new());
    on_all_cores(selections.into_iter(), |(pattern, one_in)| {
        let mut command = simulator(&["enumerate", &pattern, one_in]);
        let output = command.stderr(Stdio::inherit()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        println!("{pattern}: {}", text.lines().last().unwrap_or_default());
        if !output.status.success() {
            failures.lock().push(format!("{pattern}:\n{text}"));
        }
    });
    let failures = failures.into_inner();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
