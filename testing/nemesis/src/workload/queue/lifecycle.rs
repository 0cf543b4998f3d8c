//! Starts, stops and judges the workload.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::UNIX_EPOCH;

use milena_programs::environment::TestEnvironment;
use parking_lot::Mutex;

use super::clients::Queue;
use super::options::QueueOptions;
use super::regions::{Regions, SWITCHES};
use super::{foreign, setup};
use crate::cluster::needs::ClusterNeeds;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::history::queue::{DropReason, Micros, QueueAnomaly, check};
use crate::queue_clients::{COPIES, QueueRecorder, WRITES};
use crate::report::verdict::Verdict;
use crate::retry::retry;
use crate::spec::Spec;
use crate::workload::contract::{Workload, WorkloadContext};
use crate::workload::progress::{Counter, Progress};
use crate::workload::threads::{ClientThreads, pause};

struct QueueWorkload {
    options: QueueOptions,
    recorder: Arc<QueueRecorder>,
    is_calm: Arc<AtomicBool>,
    progress: Progress,
    /// The counts of the recorder that must keep growing.
    counters: Vec<(&'static str, Counter)>,
    regions: Option<Arc<Mutex<Regions>>>,
    operator: ClientThreads,
    violations: Vec<String>,
}

pub fn create(spec: &mut Spec) -> RunResult<Box<dyn Workload>> {
    let options = QueueOptions::parse(spec)?;
    let (plan, progress) = (options.plan.clone(), Progress::default());
    let mut names = vec![WRITES];
    names.extend(plan.rules.has_target.then_some(COPIES));
    names.extend(plan.groups.iter().map(|group| group.name()));
    names.extend(options.workers.iter().flat_map(|kind| kind.names()));
    Ok(Box::new(QueueWorkload {
        options,
        recorder: Arc::new(QueueRecorder::new(plan, || UNIX_EPOCH.elapsed().unwrap_or_default())),
        is_calm: Arc::default(),
        counters: names.into_iter().map(|name| (name, progress.counter())).collect(),
        progress,
        regions: None,
        operator: ClientThreads::default(),
        violations: Vec::new(),
    }))
}

impl Workload for QueueWorkload {
    fn declare(&self, needs: &mut ClusterNeeds) {
        setup::declare(&self.options, needs);
    }

    fn install(&mut self, tools: &TestEnvironment) -> RunResult {
        self.options.workers.iter().try_for_each(|kind| foreign::install(*kind, tools).map(drop))
    }

    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        setup::create_queue(&self.options, context)?;
        let regions = Regions::start(Queue {
            options: self.options.clone(),
            context: context.clone(),
            recorder: Arc::clone(&self.recorder),
            is_calm: Arc::clone(&self.is_calm),
        })?;
        let regions = Arc::clone(self.regions.insert(Arc::new(Mutex::new(regions))));
        if let Some(interval) = self.options.roaming {
            self.operator.spawn(move |is_over| {
                while pause(interval, is_over) {
                    regions.lock().switch()?;
                }
                Ok(())
            });
        }
        Ok(())
    }

    fn progress(&self) -> u64 {
        for (name, counter) in &self.counters {
            counter.add(self.count(name) - counter.value());
        }
        self.progress.laps()
    }

    fn events(&self) -> Vec<(&'static str, u64)> {
        self.options.roaming.iter().map(|_| (SWITCHES, self.count(SWITCHES))).collect()
    }

    fn stop(&mut self) -> RunResult {
        self.is_calm.store(true, Ordering::Relaxed);
        self.operator.stop()?;
        let before: Vec<_> = self.counters.iter().map(|it| (it.0, self.count(it.0))).collect();
        let resumed = retry("see every client work after the faults", || {
            match before.iter().find(|(name, count)| self.count(name) == *count) {
                Some((name, _)) => Err(format!("{name}: {:?}", self.recorder.errors.lock()).into()),
                None => Ok(()),
            }
        });
        self.violations.extend(resumed.err().map(|error| error.to_string()));
        self.regions.iter().try_for_each(|regions| regions.lock().clients.producers.stop())
    }

    fn finish(&mut self, _: &WorkloadContext, deployment: &mut Deployment) -> RunResult<Verdict> {
        let mut violations = std::mem::take(&mut self.violations);
        let store = deployment.store.as_ref();
        let failure = self.regions.as_ref().and_then(|regions| regions.lock().finish(store).err());
        violations.extend(failure.map(|error| error.to_string()));
        let (history, mut rules) = (self.recorder.history.lock(), self.options.plan.rules);
        let mut facts: Vec<String> =
            self.recorder.counts.lock().iter().map(|it| format!("{} {}", it.0, it.1)).collect();
        facts.push(format!("dead letters written {}", history.dead_letters.len()));
        for reason in DropReason::ALL.into_iter().filter(|_| rules.has_drop_counts) {
            let count: usize = history.drops.values().map(|it| it.total(&[reason])).sum();
            facts.push(format!("counted as {reason:?} {count}"));
        }
        if deployment.members.options().clock_library.is_some() {
            // The leader's clock decides which times are valid, and when they are due.
            rules.clock_skew = Micros::MAX;
            facts.push("times not checked, because clocks jump".to_owned());
        } else if let Some(error) = self.recorder.errors.lock().get(WRITES) {
            violations.push(format!("a job was not written: {error}"));
        }
        let mut found = check(&history, &rules);
        if self.options.is_control {
            // A released job that follows its successor also counts as repeated.
            found.take(QueueAnomaly::Repeated);
            for anomaly in [QueueAnomaly::Overtaken, QueueAnomaly::Early] {
                match found.take(anomaly) {
                    0 => violations.push(format!("the control shows no job as {anomaly:?}")),
                    count => facts.push(format!("{count} {anomaly:?} as expected")),
                }
            }
        }
        violations.extend(found.describe());
        Ok(Verdict { summary: facts.join(", "), violations })
    }
}

impl QueueWorkload {
    fn count(&self, name: &str) -> u64 {
        self.recorder.counts.lock().get(name).copied().unwrap_or(0)
    }
}
