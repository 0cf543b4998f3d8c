//! Suite `recipes`: the programs of docs/recipes in Python, Java, Go and Rust.

use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::packages;
use milena_programs::program::ExternalProgram;

const LIMIT: Duration = Duration::from_secs(1800);
const RUST_EXAMPLES: [&str; 4] = ["producer", "consumer", "exactly_once", "queue_worker"];

/// Builds the programs, and runs the script that checks them against nodes of its own.
pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    ExternalProgram::new("cargo", LIMIT)
        .args(["build", "--quiet", "--workspace"])
        .args(RUST_EXAMPLES.map(|name| format!("--example={name}")))
        .current_dir(&place.root)
        .run_for_stdout()?;
    let go_programs = place.installed.join("go-recipes");
    ExternalProgram::new("go", LIMIT)
        .args(["build", "-mod=readonly", "-o"])
        .arg(format!("{}/", go_programs.display()))
        .arg("./recipes/...")
        .current_dir(&place.sources("go"))
        .run_for_stdout()?;
    ExternalProgram::new(packages::python(place)?, LIMIT)
        .arg("-B")
        .arg(place.sources("recipes").join("run.py"))
        .env("MILENA_BIN", &place.binary)
        .env("PYTHONPATH", place.root.join("packaging/python"))
        .env("CLASSPATH", packages::java_classes(place, "recipes")?)
        .env("GO_PROGRAMS", go_programs)
        .env("RUST_PROGRAMS", place.root.join("target/debug/examples"))
        .display_name("recipes/run.py")
        .run_checks(checks)
}
