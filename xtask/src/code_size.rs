//! `cargo xtask code-size`: compares each crate's machine code in a release build with its budget.
//!
//! Build time follows the amount of generated code, which unlike time does not vary with the host.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::program::ExternalProgram;
use serde_json::Value;

use crate::long_build::plain_cargo;

/// Kilobytes of x86-64 code, including the crate's copies of generic functions. To raise one, lower
/// another, or measure that the build times of CONTRIBUTING.md still hold.
const BUDGETS: &[(&str, u64)] = &[
    ("milena", 4900),
    ("milena_admin", 580),
    ("milena_auth", 525),
    ("milena_base", 20),
    ("milena_broker", 7140),
    ("milena_client", 1390),
    ("milena_cluster", 1490),
    ("milena_coordinators", 1060),
    ("milena_http", 3720),
    ("milena_protocol", 1070),
    ("milena_replication", 815),
    ("milena_reports", 940),
    ("milena_runtime", 1135),
    ("milena_schemas", 1285),
    ("milena_storage", 1510),
    ("milena_tier", 380),
    ("milena_zookeeper", 160),
];

const TIMEOUT: Duration = Duration::from_secs(120);

/// Prints a table, and fails if a crate exceeds its budget or has none.
pub fn command(root: &Path) -> TaskResult {
    let mut cargo = plain_cargo(root);
    cargo.args(["build", "--release", "-p", "milena", "--message-format=json-render-diagnostics"]);
    let built = cargo.stderr(Stdio::inherit()).output().map_err(TaskError::context("cargo"))?;
    if !built.status.success() {
        return Err(TaskError::new("the release build has failed"));
    }
    let messages = String::from_utf8_lossy(&built.stdout);
    let mut libraries: Vec<_> = messages.lines().filter_map(library).collect();
    libraries.sort();
    let mut excess = Vec::new();
    println!("{:<20} {:>6} {:>6}", "crate", "kB", "budget");
    for (name, file) in &libraries {
        let sections = ExternalProgram::new("size", TIMEOUT).args(["-A", file]).run_for_stdout()?;
        let kilobytes = code_bytes(&sections) / 1000;
        let budget = BUDGETS.iter().find(|row| row.0 == name).map_or(0, |row| row.1);
        println!("{name:<20} {kilobytes:>6} {budget:>6}");
        if kilobytes > budget {
            excess.push(name.as_str());
        }
    }
    if let Some((name, _)) = BUDGETS.iter().find(|row| libraries.iter().all(|it| it.0 != row.0)) {
        return Err(TaskError::new(format!("{name} has a budget, but Cargo has not built it")));
    }
    if excess.is_empty() {
        return Ok(());
    }
    let advice = "CONTRIBUTING.md says how to generate less code";
    Err(TaskError::new(format!("over budget: {}; {advice}", excess.join(", "))))
}

/// Returns the name and the archive from Cargo's message about one of our libraries.
fn library(message: &str) -> Option<(String, String)> {
    let message: Value = serde_json::from_str(message).ok()?;
    let name = message["target"]["name"].as_str().filter(|name| name.starts_with("milena"))?;
    let mut files = message["filenames"].as_array()?.iter().filter_map(Value::as_str);
    Some((name.to_owned(), files.find(|file| file.ends_with(".rlib"))?.to_owned()))
}

/// Adds up the code sections in the output of `size -A`.
fn code_bytes(sections: &str) -> u64 {
    let code = sections.lines().filter(|line| line.starts_with(".text"));
    code.filter_map(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_code_sections_count() {
        let sections = "section size addr\n.text 3 0\n.text._ZN1f 40 0\n.rodata 500 0\nTotal 543";
        assert_eq!(code_bytes(sections), 43);
    }
}
