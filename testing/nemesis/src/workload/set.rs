//! The workloads of one run: starts them, notices stalls, and collects their verdicts.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milena_programs::environment::TestEnvironment;

use super::catalog;
use super::contract::{Workload, WorkloadContext};
use crate::cluster::needs::ClusterNeeds;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::report::verdict::Verdict;
use crate::spec::Spec;

/// How long a workload may make no progress, with or without faults.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_PAUSE: Duration = Duration::from_millis(50);
/// These work on the topics of the others, so they start and finish last.
const LAST: [&str; 2] = ["mirroring", "tiering"];

pub struct Workloads(Vec<Entry>);

struct Entry {
    name: String,
    workload: Box<dyn Workload>,
    /// The fault after which it starts, or the empty string.
    after: String,
    /// Its progress and when that last grew, once it has started.
    progress: Option<(u64, Instant)>,
}

impl Workloads {
    /// Creates the workloads, and adds what they need.
    pub fn create(specs: &[Spec], needs: &mut ClusterNeeds) -> RunResult<Self> {
        let mut specs: Vec<Spec> = specs.iter().filter(|it| it.name() != "none").cloned().collect();
        specs.sort_by_key(|spec| LAST.iter().position(|name| *name == spec.name()));
        let mut entries = Vec::new();
        for mut spec in specs {
            let (name, after) = (spec.to_string(), spec.take("after", String::new())?);
            let workload = catalog::create(spec)?;
            workload.declare(needs);
            entries.push(Entry { name, workload, after, progress: None });
        }
        Ok(Self(entries))
    }

    pub fn install(&mut self, tools: &TestEnvironment) -> RunResult {
        self.0.iter_mut().try_for_each(|entry| entry.workload.install(tools))
    }

    /// Starts the workloads that wait for this fault, or for none.
    pub fn start(&mut self, after: Option<&str>, context: &WorkloadContext) -> RunResult {
        let after = after.unwrap_or_default();
        for entry in self.0.iter_mut().filter(|it| it.after == after && it.progress.is_none()) {
            entry.workload.start(context).map_err(|error| format!("{}: {error}", entry.name))?;
            entry.progress = Some((0, Instant::now()));
        }
        Ok(())
    }

    /// Fails if a workload has stalled.
    pub fn check_progress(&mut self) -> RunResult {
        for Entry { name, workload, progress, .. } in &mut self.0 {
            let Some((before, grown_at)) = progress else { continue };
            let now = workload.progress();
            if now > *before {
                (*before, *grown_at) = (now, Instant::now());
            } else if grown_at.elapsed() > STALL_TIMEOUT {
                return Err(format!("{name} has made no progress for {STALL_TIMEOUT:?}").into());
            }
        }
        Ok(())
    }

    /// Waits until every workload has made new progress.
    pub fn await_progress(&mut self) -> RunResult {
        self.check_progress()?;
        let began = Instant::now();
        while self.0.iter().filter_map(|it| it.progress).any(|(_, grown_at)| grown_at <= began) {
            std::thread::sleep(POLL_PAUSE);
            self.check_progress()?;
        }
        Ok(())
    }

    pub fn events(&self) -> BTreeMap<String, u64> {
        let events = self.0.iter().flat_map(|entry| {
            let own = entry.workload.events().into_iter();
            own.map(|(event, count)| (format!("{event} of {}", entry.name), count))
        });
        events.collect()
    }

    /// Stops all workloads, and then checks each. One that fails does not hide the others.
    pub fn finish(
        mut self,
        context: &WorkloadContext,
        deployment: &mut Deployment,
    ) -> Vec<(String, Verdict)> {
        let stop = |entry: &mut Entry| entry.progress.and_then(|_| entry.workload.stop().err());
        let errors: Vec<_> = self.0.iter_mut().map(stop).collect();
        let mut verdicts = Vec::new();
        for (mut entry, error) in self.0.into_iter().zip(errors) {
            eprintln!("checking {}", entry.name);
            let finished = match entry.progress {
                Some(_) => entry.workload.finish(context, deployment),
                None => {
                    Err(format!("it did not start, because no {} occurred", entry.after).into())
                }
            };
            let mut verdict = finished.unwrap_or_else(|error| Verdict {
                summary: "unfinished".to_owned(),
                violations: vec![error.to_string()],
            });
            verdict.violations.extend(error.map(|error| error.to_string()));
            verdicts.push((entry.name, verdict));
        }
        verdicts
    }
}
