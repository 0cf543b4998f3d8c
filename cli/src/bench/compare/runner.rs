//! Schedules the runs of a workload: a warm-up until each broker's cost per operation is steady,
//! and then the measured rounds.
//!
//! The brokers take turns, and the order is reversed in every other round, so that drift in the
//! machine's speed favours none of them. Each run starts once local brokers and disks are idle.

use std::time::{Duration, Instant};

use tokio::runtime::Runtime;

use super::load::Load;
use super::local_process::wait_until_idle;
use super::report::format_value;
use super::results::{BrokerRuns, LoadResults};
use super::stage::{Outcome, Stage};
use super::tool::ToolPrograms;
use crate::output::print_stderr;

/// The longest wait for idle brokers before a run, as a multiple of the run's duration.
const IDLE_WAIT_FACTOR: u32 = 2;

/// The limits for the runs of one workload.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// The duration of one run.
    pub span: Duration,
    /// The maximum number of warm-up runs on each broker.
    pub warm_up_runs: usize,
    pub rounds: u32,
    /// When the workload should end. The warm-up leaves time for the rounds.
    pub planned_end: Option<Instant>,
    /// When the comparison should end. After that, only the first round runs.
    pub deadline: Option<Instant>,
}

/// Runs workloads on all brokers of a comparison.
pub struct Runner<'a> {
    pub runtime: Runtime,
    pub stages: Vec<Stage>,
    pub names: &'a [String],
    pub programs: &'a ToolPrograms,
    /// When the comparison started, if progress is printed.
    pub progress_since: Option<Instant>,
}

impl Runner<'_> {
    /// Runs a workload and deletes its topics. A failure ends only that broker's runs.
    pub fn run(&mut self, load: &'static Load, schedule: Schedule) -> LoadResults {
        let brokers = self.stages.iter().map(|_| BrokerRuns::default()).collect();
        let mut results = LoadResults { load, brokers };
        self.warm_up(&mut results, schedule);
        let mut order: Vec<usize> = (0..self.stages.len()).collect();
        for round in 1..=schedule.rounds {
            let phase = format!("round {round}/{}", schedule.rounds);
            for &broker in &order {
                let outcome = self.run_once(&mut results, broker, schedule.span, &phase);
                results.brokers[broker].rounds.extend(outcome);
            }
            if schedule.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                break;
            }
            order.reverse();
        }
        for (stage, runs) in self.stages.iter_mut().zip(&mut results.brokers) {
            if let Err(error) = stage.clear(&self.runtime) {
                runs.error.get_or_insert_with(|| format!("cannot delete its topic: {error}"));
            }
        }
        results
    }

    fn warm_up(&mut self, results: &mut LoadResults, schedule: Schedule) {
        // A run takes longer than its span, because of its preparation.
        let reserved = schedule.span.mul_f64(1.3) * schedule.rounds * self.stages.len() as u32;
        let is_late = || schedule.planned_end.is_some_and(|end| Instant::now() + reserved >= end);
        let needs_run = |runs: &BrokerRuns| {
            runs.warm_up.len() < schedule.warm_up_runs && runs.error.is_none() && !runs.is_warm()
        };
        while !is_late() && results.brokers.iter().any(needs_run) {
            for broker in 0..self.stages.len() {
                if needs_run(&results.brokers[broker]) {
                    let outcome = self.run_once(results, broker, schedule.span, "warm-up");
                    results.brokers[broker].warm_up.extend(outcome);
                }
            }
        }
    }

    /// Returns `None` if the run fails, or an earlier one on this broker has failed.
    fn run_once(
        &mut self,
        results: &mut LoadResults,
        broker: usize,
        span: Duration,
        phase: &str,
    ) -> Option<Outcome> {
        if results.brokers[broker].error.is_some() {
            return None;
        }
        let processes = self.stages.iter().flat_map(|stage| stage.processes.iter().copied());
        wait_until_idle(&processes.collect::<Vec<_>>(), IDLE_WAIT_FACTOR * span);
        let outcome = self.stages[broker].run(&self.runtime, results.load, self.programs, span);
        if let Some(since) = self.progress_since {
            let detail = match &outcome {
                Ok(run) => {
                    let values = results.main_measures().iter().filter_map(|measure| {
                        Some(format!("{} {}", format_value((measure.of)(run)?), measure.name))
                    });
                    values.collect::<Vec<_>>().join(", ")
                }
                Err(error) => format!("failed: {error}"),
            };
            let (seconds, load) = (since.elapsed().as_secs(), results.load.name);
            let name = &self.names[broker];
            print_stderr(format_args!("{seconds:>4} s  {load} on {name}, {phase}: {detail}"));
        }
        outcome.map_err(|error| results.brokers[broker].error = Some(error.to_string())).ok()
    }
}
