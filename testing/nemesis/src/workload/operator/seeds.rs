//! Runs the operator's plans from the campaign's seed on. A seed selects the same cluster and
//! actions as in the simulation, and `actions=write+off/plain+restore` replaces the actions.
//!
//! Every plan destroys its cluster, so each has a deployment of its own beside the campaign's.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_programs::environment::TestEnvironment;
use milena_programs::packages;
use parking_lot::Mutex;

use super::site;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::operator::Plan;
use crate::report::verdict::Verdict;
use crate::spec::Spec;
use crate::workload::contract::{Workload, WorkloadContext};
use crate::workload::progress::Counter;
use crate::workload::threads::ClientThreads;

pub fn create(spec: &mut Spec) -> RunResult<Box<dyn Workload>> {
    let actions = spec.take("actions", String::new())?.replace('+', ",").replace('/', ":");
    let actions = Some(actions).filter(|actions| !actions.is_empty());
    Plan::new(0, actions.as_deref())?;
    Ok(Box::new(OperatorSeeds { actions, ..OperatorSeeds::default() }))
}

#[derive(Default)]
struct OperatorSeeds {
    actions: Option<String>,
    threads: ClientThreads,
    steps: Counter,
    verdict: Arc<Mutex<Verdict>>,
}

impl Workload for OperatorSeeds {
    fn install(&mut self, tools: &TestEnvironment) -> RunResult {
        Ok(packages::minio(tools).map(drop)?)
    }

    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        let (context, actions) = (context.clone(), self.actions.clone());
        let (steps, verdict) = (self.steps.clone(), Arc::clone(&self.verdict));
        self.threads.spawn(move |is_over| {
            for seed in (context.seed..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                let (plan, name) = (Plan::new(seed, actions.as_deref())?, format!("seed-{seed}"));
                match site::run(&plan, &context, &name, steps.clone())? {
                    Ok(()) => fs::remove_dir_all(context.directory.join(name))?,
                    Err(failure) => verdict.lock().violations.push(format!("{name}: {failure}")),
                }
                verdict.lock().summary = format!("seeds {} to {seed}", context.seed);
            }
            Ok(())
        });
        Ok(())
    }

    fn progress(&self) -> u64 {
        self.steps.value()
    }

    fn stop(&mut self) -> RunResult {
        self.threads.stop()
    }

    fn finish(&mut self, _: &WorkloadContext, _: &mut Deployment) -> RunResult<Verdict> {
        Ok(self.verdict.lock().clone())
    }
}
