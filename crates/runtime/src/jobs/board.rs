//! The loop that runs every job, and the metrics of the jobs.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_base::backoff::Backoff;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::job::{HUNG_AFTER, Job, JobError, JobSpec};
use crate::metadata::MetadataCache;
use crate::system::clock::WallClock;
use crate::system::named_task::TaskBoard;
use crate::system::retries::{FIRST_BACKOFF, background_backoff};
use crate::system::tasks;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::problems::{Failure, ProblemSource};
use crate::telemetry::scrape::page::{FeatureMetrics, MetricsPage};

/// The jobs of a node.
#[derive(Debug)]
pub struct JobBoard {
    tasks: Arc<TaskBoard>,
    metadata: Arc<MetadataCache>,
    metrics: Metrics,
    jobs: Mutex<Vec<Arc<JobState>>>,
}

#[derive(Debug)]
struct JobState {
    spec: JobSpec,
    problems: Arc<ProblemSource>,
    /// In milliseconds since the Unix epoch; 0 before the first success.
    succeeded_at: AtomicI64,
    has_failed: AtomicBool,
    has_injected_failure: AtomicBool,
    injection_changed: Notify,
}

impl JobBoard {
    /// A board whose jobs are listed in `tasks`, and whose problems are observed in `metrics`.
    pub fn new(tasks: Arc<TaskBoard>, metadata: Arc<MetadataCache>, metrics: Metrics) -> Self {
        Self { tasks, metadata, metrics, jobs: Mutex::default() }
    }

    /// Runs a job on its own task, until the runtime shuts down.
    pub fn spawn(&self, spec: JobSpec, job: Box<dyn Job>) {
        self.tasks.spawn(spec.name, self.run(spec, job));
    }

    /// Registers a job, and returns its endless loop for the caller's task to run.
    pub fn run(&self, spec: JobSpec, job: Box<dyn Job>) -> BoxFuture<'static, ()> {
        let state = Arc::new(JobState {
            spec,
            problems: self.metrics.observed.problems.source(spec.kind, spec.name),
            succeeded_at: AtomicI64::new(0),
            has_failed: AtomicBool::new(false),
            has_injected_failure: AtomicBool::new(false),
            injection_changed: Notify::new(),
        });
        self.jobs.lock().push(Arc::clone(&state));
        let running = RunningJob {
            job,
            state,
            metadata: Arc::clone(&self.metadata),
            configs_version: self.metadata.configs_version(),
            backoff: background_backoff(),
        };
        Box::pin(running.run())
    }

    /// All jobs, in the order in which they began.
    pub fn specs(&self) -> Vec<JobSpec> {
        self.jobs.lock().iter().map(|job| job.spec).collect()
    }

    /// For tests: makes the steps of the jobs with this name fail, or work again, and wakes them.
    pub fn inject_failure(&self, name: &str, fails: bool) {
        for job in self.jobs.lock().iter().filter(|job| job.spec.name == name) {
            job.has_injected_failure.store(fails, Ordering::Release);
            job.injection_changed.notify_one();
        }
    }
}

impl FeatureMetrics for JobBoard {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        // Of the jobs that share a name, the worst counts.
        let mut by_name: BTreeMap<&str, (i64, bool)> = BTreeMap::new();
        for job in self.jobs.lock().iter() {
            let worst = by_name.entry(job.spec.name).or_insert((i64::MAX, false));
            worst.0 = worst.0.min(job.succeeded_at.load(Ordering::Relaxed));
            worst.1 |= job.has_failed.load(Ordering::Relaxed) || job.problems.is_overdue();
        }
        // Prometheus reserves the label `job`.
        let times = by_name.iter().map(|(name, (at, _))| ([("name", *name)], *at / 1_000));
        let help = "Unix time at which a background job last succeeded, or 0 if it has not yet";
        page.rows("milena_job_last_success_seconds", help, times)?;
        let failing = by_name.iter().map(|(name, it)| ([("name", *name)], i64::from(it.1)));
        let help = "1 if the last run of a background job has failed or hangs, 0 otherwise";
        page.rows("milena_job_failing", help, failing)
    }
}

struct RunningJob {
    job: Box<dyn Job>,
    state: Arc<JobState>,
    metadata: Arc<MetadataCache>,
    /// The version of the settings that the job has seen.
    configs_version: u64,
    backoff: Backoff,
}

impl RunningJob {
    async fn run(mut self) {
        if self.state.spec.is_delayed {
            self.wait(None).await;
        }
        loop {
            let retry_after = self.step().await;
            self.wait(retry_after).await;
            // A job that always has work must not keep its thread.
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Runs a step and records its result. After a failure, returns when to run the next.
    async fn step(&mut self) -> Option<Duration> {
        self.configs_version = self.metadata.configs_version();
        let spec = self.state.spec;
        if !spec.has_long_steps {
            self.state.problems.expect_report_within(HUNG_AFTER);
        }
        let result = if self.state.has_injected_failure.load(Ordering::Acquire) {
            Err(JobError::from(Failure::new(&"an injected failure").permanent()))
        } else {
            self.job.step().await
        };
        self.state.has_failed.store(result.is_err(), Ordering::Relaxed);
        if let Err(JobError(failures)) = result {
            self.state.problems.report(failures);
            return spec.has_retries.then(|| self.backoff.next_delay()).or(spec.forgets_after);
        }
        self.state.succeeded_at.store(WallClock.now().0, Ordering::Relaxed);
        self.state.problems.report(Vec::new());
        self.backoff.reset();
        None
    }

    /// Waits until the next step is due.
    async fn wait(&mut self, mut retry_after: Option<Duration>) {
        let began_at = Instant::now();
        loop {
            let pause = match (self.job.pause(), retry_after) {
                (Some(pause), Some(retry)) if !pause.is_zero() => Some(pause.min(retry)),
                (pause, retry) => retry.or(pause),
            };
            let paused = async {
                match pause {
                    Some(pause) if pause.is_zero() => tasks::yield_now().await,
                    Some(pause) => sleep(pause.saturating_sub(began_at.elapsed())).await,
                    None => std::future::pending().await,
                }
            };
            // An injected failure skips the step, which would lose the work that woke the job.
            let takes_work = !self.state.has_injected_failure.load(Ordering::Acquire);
            self.configs_version = tokio::select! {
                biased;
                () = self.job.woken(), if takes_work => break,
                () = self.state.injection_changed.notified() => break,
                () = paused => return,
                version = self.metadata.configs_changed(self.configs_version) => version,
            };
            // The change may have fixed the failure.
            if self.state.spec.has_retries {
                retry_after = retry_after.and(Some(FIRST_BACKOFF));
            }
        }
        self.backoff.reset();
    }
}
