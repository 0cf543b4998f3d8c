//! Compares Milena with Apache Kafka on certificates and stores of `openssl` and `keytool`. The
//! cases are in `testing/interop/keystores/cases.txt`.

use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::program::ExternalProgram;

use super::java;

/// How long generating the files and running the cases may each take.
const LIMIT: Duration = Duration::from_secs(1200);

/// Generates the files and runs all cases.
///
/// # Errors
/// When Kafka or Milena has another verdict on a case than the table.
pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    let programs = java::programs(place, "keystores")?;
    let (sources, scratch) = (place.sources("keystores"), place.scratch("keystores")?);
    ExternalProgram::new(sources.join("generate.sh"), LIMIT)
        .current_dir(scratch.path())
        .run_for_stdout()?;
    programs
        .program("Keystores", LIMIT)
        .arg(&place.binary)
        .arg(sources.join("cases.txt"))
        .current_dir(scratch.path())
        .run_checks(checks)
}
