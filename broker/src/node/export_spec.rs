//! How the jobs that export telemetry are run.

use std::time::Duration;

use milena_runtime::jobs::JobSpec;

/// Twice the default interval at which clients push their metrics.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// A job that drops what it cannot deliver, and may never get more.
pub(super) fn export_spec(name: &'static str) -> JobSpec {
    JobSpec::auxiliary(name).forgetting_after(FORGET_AFTER)
}
