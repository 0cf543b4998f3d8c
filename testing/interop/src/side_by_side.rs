//! Runs the parts of a suite at the same time. The clients' own tests mostly sleep.

use std::num::NonZero;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::parallel::parallel_map;

/// Runs all parts, each with its name before its output, and fails with the errors of all.
pub fn run<P: Sync>(
    parts: &[(&str, P)],
    checks: &mut CheckReporter,
    run_part: impl Fn(&P, &mut CheckReporter) -> TaskResult + Sync,
) -> TaskResult {
    let threads = NonZero::new(parts.len()).unwrap_or(NonZero::<usize>::MIN);
    let outcomes = parallel_map(parts, threads, |(name, part)| {
        let mut own = CheckReporter::of(name);
        run_part(part, &mut own).map(|()| own.passed())
    });
    let mut failures = Vec::new();
    for ((name, _), outcome) in parts.iter().zip(outcomes) {
        match outcome {
            Ok(passed) => checks.pass(&format!("{name}: all {passed} checks")),
            Err(error) => failures.push(format!("{name}: {error}")),
        }
    }
    if failures.is_empty() { Ok(()) } else { Err(TaskError::new(failures.join("\n"))) }
}
