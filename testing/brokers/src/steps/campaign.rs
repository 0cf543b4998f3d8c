//! Runs the selected cases, each in a process of its own, on all cores.

use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use milena_seeds::{Rng, fresh_seed, on_all_cores};
use rustix::time::{ClockId, clock_gettime};

use super::bugs::StepBug;
use super::run::CASE_PREFIX;
use super::scenario::Scenario;
use crate::enumeration::Selection;
use crate::processes::outcome;

struct Campaign {
    binary: PathBuf,
    bug: Option<StepBug>,
    cases: AtomicUsize,
    failed: AtomicUsize,
}

/// Prints the cases that fail, and a summary. With a bug, it stops after the first failure. Returns
/// whether there was a case, and none has failed.
///
/// With a budget, each scenario gets an equal share of the time that is left, and runs its cases in
/// a random order until that is spent.
///
/// # Errors
/// If the path of this binary is unknown.
pub fn run_cases(
    selection: &Selection,
    bug: Option<StepBug>,
    budget: Option<Duration>,
) -> io::Result<bool> {
    let binary = std::env::current_exe()?;
    let campaign = Campaign { binary, bug, cases: 0.into(), failed: 0.into() };
    let scenarios = Scenario::all().into_iter().map(|scenario| scenario.to_string());
    let scenarios: Vec<String> = scenarios.filter(|name| selection.matches(name)).collect();
    let (began_at, mut rng) = (real_time(), Rng::new(fresh_seed()));
    for (done, scenario) in scenarios.iter().enumerate().take_while(|_| !campaign.is_over()) {
        let transcript = campaign.run(scenario);
        let cases = transcript.iter().filter_map(|line| line.strip_prefix(CASE_PREFIX));
        let mut cases: Vec<&str> = cases.filter(|case| selection.includes(case)).collect();
        let mut deadline = None;
        if let Some(budget) = budget {
            let left = budget.saturating_sub(real_time() - began_at);
            let share = left / (scenarios.len() - done) as u32;
            deadline = Some(real_time() + share);
            cases.sort_by_cached_key(|_| rng.draw());
        }
        campaign.run_all(cases, deadline);
    }
    let (cases, failed) = (campaign.cases.into_inner(), campaign.failed.into_inner());
    println!("{cases} cases, {failed} failed");
    Ok(cases > 0 && failed == 0)
}

/// Reads the kernel's clock directly, because `Instant` has only simulated time in this binary.
fn real_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default()
}

impl Campaign {
    fn is_over(&self) -> bool {
        self.bug.is_some() && self.failed.load(Ordering::Relaxed) > 0
    }

    fn run_all(&self, cases: Vec<&str>, deadline: Option<Duration>) {
        let has_time = || deadline.is_none_or(|deadline| real_time() < deadline);
        let pending = cases.into_iter().take_while(|_| !self.is_over() && has_time());
        let run = |case: &str| {
            self.cases.fetch_add(1, Ordering::Relaxed);
            self.run(case);
        };
        // The first failure must not depend on timing.
        if self.bug.is_some() { pending.for_each(run) } else { on_all_cores(pending, run) }
    }

    /// Returns the transcript of a case that passes, and nothing otherwise.
    fn run(&self, case: &str) -> Vec<String> {
        let mut command = Command::new(&self.binary);
        command.args(["step", case]).args(self.bug.map(|bug| bug.name));
        let (report, violation) = outcome(command.stderr(Stdio::inherit()));
        let Some(violation) = violation else { return report.transcript };
        println!("FAILED {case}: {violation}");
        self.failed.fetch_add(1, Ordering::Relaxed);
        Vec::new()
    }
}
