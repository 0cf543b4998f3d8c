//! Schedules the runs of a workload: a warm-up until each broker's cost per operation is steady,
//! and then the measured rounds.
//!
//! The brokers take turns, and the order is reversed in every other round, so that drift in the
//! machine's speed favours none of them. Each run starts once local brokers and disks are idle.

use std::time::{Duration, Instant};

use milena::bench_parts::print_stderr;
use tokio::runtime::Runtime;

use super::load::{Load, LoadSource};
use super::local_process::wait_until_idle;
use super::report::format_value;
use super::results::{BrokerRuns, LoadResults};
use super::stage::{Outcome, RunPlan, Stage};
use super::tool::ToolPrograms;

/// The longest wait for idle brokers before a run, as a multiple of the run's duration.
const IDLE_WAIT_FACTOR: u32 = 2;

/// The limits for the runs of one workload.
#[derive(Clone, Copy, Debug)]
pub struct Schedule<'a> {
    /// The duration of one run.
    pub span: Duration,
    /// The maximum number of warm-up runs on each broker.
    pub warm_up_runs: usize,
    /// The number of warm-up runs on each broker that no limit cuts short; empty for none.
    pub min_warm_up_runs: &'a [u32],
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
    pub fn run(&mut self, load: &'static Load, schedule: Schedule<'_>) -> LoadResults {
        let brokers = self.stages.iter().map(|_| BrokerRuns::default()).collect();
        let mut results = LoadResults { load, brokers };
        let all: Vec<usize> = (0..self.stages.len()).collect();
        if load.takes_turns() {
            self.run_in_turns(&mut results, &all, schedule);
            return results;
        }
        for broker in all {
            let (now, brokers_left) = (Instant::now(), (self.stages.len() - broker) as u32);
            let share = |end: Instant| now + end.saturating_duration_since(now) / brokers_left;
            let schedule = Schedule { planned_end: schedule.planned_end.map(share), ..schedule };
            self.run_in_turns(&mut results, &[broker], schedule);
        }
        results
    }

    fn run_in_turns(
        &mut self,
        results: &mut LoadResults,
        brokers: &[usize],
        schedule: Schedule<'_>,
    ) {
        self.warm_up(results, brokers, schedule);
        let mut order = brokers.to_vec();
        for round in 1..=schedule.rounds {
            let phase = format!("round {round}/{}", schedule.rounds);
            for &broker in &order {
                let run = RunPlan { span: schedule.span, is_measured: true };
                let outcome = self.run_once(results, broker, run, &phase);
                results.brokers[broker].rounds.extend(outcome);
            }
            if schedule.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                break;
            }
            order.reverse();
        }
        for &broker in brokers {
            if let Err(error) = self.stages[broker].clear(&self.runtime) {
                let message = format!("cannot delete its topic: {error}");
                results.brokers[broker].error.get_or_insert(message);
            }
        }
    }

    fn warm_up(&mut self, results: &mut LoadResults, brokers: &[usize], schedule: Schedule<'_>) {
        // A round takes longer than its span, because of its preparation. That of a pipeline also
        // writes a backlog, and runs again while it is read.
        let spans = if matches!(results.load.source, LoadSource::Pipeline) { 2.8 } else { 1.4 };
        let reserved = schedule.span.mul_f64(spans) * schedule.rounds * brokers.len() as u32;
        loop {
            let is_late = schedule.planned_end.is_some_and(|end| Instant::now() + reserved >= end);
            let needs_run = |broker: &usize| {
                let (runs, minimum) =
                    (&results.brokers[*broker], schedule.min_warm_up_runs.get(*broker));
                let count = runs.warm_up.len();
                let is_required = minimum.is_some_and(|minimum| count < *minimum as usize);
                let is_useful = !is_late && count < schedule.warm_up_runs && !runs.is_warm();
                runs.error.is_none() && (is_required || is_useful)
            };
            let cold: Vec<usize> = brokers.iter().copied().filter(needs_run).collect();
            if cold.is_empty() {
                return;
            }
            for broker in cold {
                let run = RunPlan { span: schedule.span, is_measured: false };
                let outcome = self.run_once(results, broker, run, "warm-up");
                results.brokers[broker].warm_up.extend(outcome);
            }
        }
    }

    /// Returns `None` if the run fails, or an earlier one on this broker has failed.
    fn run_once(
        &mut self,
        results: &mut LoadResults,
        broker: usize,
        run: RunPlan,
        phase: &str,
    ) -> Option<Outcome> {
        if results.brokers[broker].error.is_some() {
            return None;
        }
        // A broker with thousands of partitions may never count as idle.
        let is_busy = |index: usize| index == broker && !results.load.takes_turns();
        let stages = self.stages.iter().enumerate().filter(|(index, _)| !is_busy(*index));
        let processes = stages.flat_map(|(_, stage)| stage.processes.iter().copied());
        // A pipeline has a fixed rate, so its warm-up leaves time for background work.
        if run.is_measured || !matches!(results.load.source, LoadSource::Pipeline) {
            wait_until_idle(&processes.collect::<Vec<_>>(), IDLE_WAIT_FACTOR * run.span);
        }
        let outcome = self.stages[broker].run(&self.runtime, results.load, self.programs, run);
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
