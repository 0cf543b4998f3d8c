//! Runs a suite on a topology of the nemesis. Its nodes are in another network, so this program
//! runs again inside `nemesis up`.

use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::program::ExternalProgram;

use super::java;

/// The suites whose clients can authenticate, and which need no settings of their own.
pub const SUITES: [&str; 4] = ["java", "java-groups", "java-queues", "java-transactions"];
/// It includes building the nemesis.
const LIMIT: Duration = Duration::from_secs(3600);

/// Returns whether this program runs inside `nemesis up`.
pub fn is_up() -> bool {
    std::env::var_os("NEMESIS_JAVA_CONFIG").is_some()
}

pub fn addresses() -> TaskResult<String> {
    std::env::var("MILENA_BOOTSTRAP").map_err(TaskError::context("MILENA_BOOTSTRAP"))
}

/// Uses the nemesis that `NEMESIS_BIN` names, or else builds it.
pub fn run_suite(
    place: &TestEnvironment,
    topology: &str,
    suite: &str,
    checks: &mut CheckReporter,
) -> TaskResult {
    // Nothing can be downloaded from inside.
    java::programs(place, "java")?;
    let nemesis = match std::env::var_os("NEMESIS_BIN") {
        Some(binary) => ExternalProgram::new(binary, LIMIT),
        None => ExternalProgram::new(env!("CARGO"), LIMIT)
            .args(["xtask", "nemesis"])
            .current_dir(&place.root),
    };
    nemesis
        .args(["up", "--topology", topology, "--set", "auto.create.topics.enable=true", "--"])
        .arg(std::env::current_exe().map_err(TaskError::context("cannot find this program"))?)
        .args(["--on", topology, suite])
        .env("MILENA_BIN", &place.binary)
        .display_name("nemesis up")
        .run_checks(checks)
}
