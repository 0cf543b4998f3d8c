//! Tests of the loop, in virtual time.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::metadata::delta::MetadataDelta;
use milena_cluster::metadata::image::{ConfigResource, MetadataImage};
use milena_protocol::ids::LeaderEpoch;
use milena_protocol::metadata_record::{ConfigRecord, MetadataRecord};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::job::HUNG_AFTER;
use super::*;
use crate::metadata::MetadataCache;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::problems::LASTING_AFTER;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_lasting_failure_is_a_problem_until_a_step_succeeds() {
    let job = Fixture::start(JobSpec::essential("job"), true, None);
    assert_eq!(job.problems_after(LASTING_AFTER - SECOND).await, 0);
    assert_eq!(job.problems_after(14 * SECOND).await, 1);
    job.script.lock().fails = false;
    assert_eq!(job.problems_after(13 * SECOND).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_failing_job_backs_off_until_a_setting_changes() {
    let job = Fixture::start(JobSpec::essential("job"), true, None);
    assert!((11..=14).contains(&job.steps_in(60 * SECOND).await));
    for _ in 0..2 {
        job.change_a_setting();
        assert_eq!(job.steps_in(SECOND).await, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_without_retries_keeps_its_rate() {
    let job = Fixture::start(JobSpec::essential("job").without_retries(), true, Some(20 * SECOND));
    assert_eq!(job.steps_in(50 * SECOND).await, 3);
}

#[tokio::test(start_paused = true)]
async fn only_a_setting_that_shortens_the_pause_ends_it() {
    let job = Fixture::start(JobSpec::essential("job").delayed(), false, Some(Duration::MAX));
    job.change_a_setting();
    assert_eq!(job.steps_in(60 * SECOND).await, 0);
    job.script.lock().pause = Some(30 * SECOND);
    job.change_a_setting();
    assert_eq!(job.steps_in(SECOND).await, 1);
}

#[tokio::test]
async fn a_job_that_always_has_work_lets_other_tasks_run() {
    let job = Fixture::start(JobSpec::essential("job"), false, None);
    job.script.lock().wakes = 1_000_000;
    while job.script.lock().steps == 0 {
        tokio::task::yield_now().await;
    }
    assert!(job.script.lock().wakes > 0);
}

#[tokio::test(start_paused = true)]
async fn a_hung_step_is_a_problem_until_it_ends() {
    let spec = JobSpec::essential("job");
    for (spec, expected) in [(spec, 1), (spec.with_long_steps(), 0)] {
        let job = Fixture::start(spec, false, None);
        job.script.lock().step_time = Some(2 * HUNG_AFTER);
        assert_eq!(job.problems_after(HUNG_AFTER - SECOND).await, 0);
        assert_eq!(job.problems_after(2 * SECOND).await, expected);
        assert_eq!(job.problems_after(3 * HUNG_AFTER).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_drops_its_work_gets_one_idle_step_after_a_failure() {
    let job = Fixture::start(JobSpec::essential("job").forgetting_after(60 * SECOND), true, None);
    assert_eq!(job.steps_in(SECOND).await, 1);
    job.script.lock().fails = false;
    job.change_a_setting();
    assert_eq!(job.steps_in(50 * SECOND).await, 0);
    assert_eq!(job.steps_in(600 * SECOND).await, 1);
}

#[derive(Default)]
struct Script {
    step_time: Option<Duration>,
    /// How many more times the job is woken at once.
    wakes: usize,
    fails: bool,
    pause: Option<Duration>,
    steps: usize,
}

struct ScriptedJob(Arc<Mutex<Script>>);

impl Job for ScriptedJob {
    fn step(&mut self) -> Step<'_> {
        let mut script = self.0.lock();
        script.steps += 1;
        let failures = Vec::from_iter(script.fails.then(|| Failure::new(&"no space")));
        let step_time = script.step_time;
        Box::pin(async move {
            if let Some(time) = step_time {
                sleep(time).await;
            }
            JobError::check(failures)
        })
    }

    fn pause(&self) -> Option<Duration> {
        self.0.lock().pause
    }

    fn woken(&mut self) -> Wake<'_> {
        let mut script = self.0.lock();
        let Some(left) = script.wakes.checked_sub(1) else {
            return Box::pin(std::future::pending());
        };
        script.wakes = left;
        Box::pin(std::future::ready(()))
    }
}

struct Fixture {
    script: Arc<Mutex<Script>>,
    metadata: Arc<MetadataCache>,
    metrics: Metrics,
}

impl Fixture {
    fn start(spec: JobSpec, fails: bool, pause: Option<Duration>) -> Self {
        let script = Arc::new(Mutex::new(Script { fails, pause, ..Script::default() }));
        let metadata = Arc::new(MetadataCache::new(Arc::new(MetadataImage::default())));
        let metrics = Metrics::new();
        let jobs = JobBoard::new(Arc::default(), metadata.clone(), metrics.clone());
        jobs.spawn(spec, Box::new(ScriptedJob(script.clone())));
        Self { script, metadata, metrics }
    }

    async fn steps_in(&self, time: Duration) -> usize {
        sleep(time).await;
        std::mem::take(&mut self.script.lock().steps)
    }

    async fn problems_after(&self, time: Duration) -> usize {
        sleep(time).await;
        self.metrics.observed.current().problems.len()
    }

    fn change_a_setting(&self) {
        let record = MetadataRecord::from(ConfigRecord {
            resource_type: ConfigResource::BROKER,
            resource_name: "".into(),
            name: "log.cleaner.backoff.ms".into(),
            value: Some("1".into()),
        });
        let before = self.metadata.image_owned();
        let mut delta = MetadataDelta::new(&before);
        delta.replay(before.offset().plus(1), LeaderEpoch(1), &record).unwrap();
        let (image, changes) = delta.finish();
        self.metadata.publish(Arc::new(image), &changes);
    }
}
