//! What a job provides. Its futures are boxed, so that the loop is compiled once.

use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_reports::health::ProblemKind;
use tokio::task::JoinError;

use crate::telemetry::problems::Failure;

/// A step that has run for this long counts as hung.
pub(super) const HUNG_AFTER: Duration = Duration::from_secs(600);

/// The future of [`Job::step`].
pub type Step<'a> = BoxFuture<'a, Result<(), JobError>>;
/// The future of [`Job::woken`].
pub type Wake<'a> = BoxFuture<'a, ()>;

/// Recurring background work.
pub trait Job: Send {
    /// Does the work that is due, which may be none. It does not wait for new work, and only the
    /// end of the node cancels it.
    fn step(&mut self) -> Step<'_>;

    /// The longest time from the end of a step to the next one; `None` for no limit. It is
    /// evaluated again whenever settings change.
    fn pause(&self) -> Option<Duration> {
        None
    }

    /// Completes when there is new work, which ends the pause. The future may be dropped at any
    /// await, and must lose no work then.
    fn woken(&mut self) -> Wake<'_> {
        Box::pin(std::future::pending())
    }
}

/// How a job is run. By default it starts at once, a failed step is retried with a backoff, and a
/// step that takes ten minutes is a problem.
#[derive(Clone, Copy, Debug)]
pub struct JobSpec {
    /// Its name in health, metrics and the log. The jobs of several directories share one.
    pub name: &'static str,
    /// The finding for its lasting failures.
    pub kind: ProblemKind,
    pub(super) is_delayed: bool,
    pub(super) has_retries: bool,
    pub(super) has_long_steps: bool,
    pub(super) forgets_after: Option<Duration>,
}

impl JobSpec {
    /// A job whose lasting failure makes the cluster unhealthy.
    pub fn essential(name: &'static str) -> Self {
        Self {
            name,
            kind: ProblemKind::FailingJob,
            is_delayed: false,
            has_retries: true,
            has_long_steps: false,
            forgets_after: None,
        }
    }

    /// A job whose lasting failure is a warning.
    pub fn auxiliary(name: &'static str) -> Self {
        Self { kind: ProblemKind::FailingAuxiliaryJob, ..Self::essential(name) }
    }

    /// Lets the job pause before its first step too.
    #[must_use]
    pub fn delayed(self) -> Self {
        Self { is_delayed: true, ..self }
    }

    /// Keeps the usual pause after a failure, for a job whose rate is configured or billed.
    #[must_use]
    pub fn without_retries(self) -> Self {
        Self { has_retries: false, ..self }
    }

    /// For a job that does not keep the work of a failed step. If no new work wakes it for this
    /// long, it gets a step without any, whose success ends the failure.
    #[must_use]
    pub fn forgetting_after(self, idle: Duration) -> Self {
        Self { forgets_after: Some(idle), ..self.without_retries() }
    }

    /// Lets a step take any time, because that grows with the amount of data.
    #[must_use]
    pub fn with_long_steps(self) -> Self {
        Self { has_long_steps: true, ..self }
    }
}

/// Why a step has failed.
#[derive(Debug)]
pub struct JobError(pub(super) Vec<Failure>);

impl JobError {
    /// A failure that the step has already logged, and reported under a more specific finding.
    pub fn already_reported() -> Self {
        Self(Vec::new())
    }

    /// The result of a step that has continued after its failures: an error if there are any.
    pub fn check(failures: Vec<Failure>) -> Result<(), Self> {
        if failures.is_empty() { Ok(()) } else { Err(Self(failures)) }
    }
}

impl From<Failure> for JobError {
    fn from(failure: Failure) -> Self {
        Self(vec![failure])
    }
}

impl From<JoinError> for JobError {
    fn from(error: JoinError) -> Self {
        Failure::new(&error).into()
    }
}
