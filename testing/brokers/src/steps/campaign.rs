//! Runs the selected cases, each in a process of its own, on all cores.

use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use milena_seeds::on_all_cores;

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
/// # Errors
/// If the path of this binary is unknown.
pub fn run_cases(selection: &Selection, bug: Option<StepBug>) -> io::Result<bool> {
    let binary = std::env::current_exe()?;
    let campaign = Campaign { binary, bug, cases: 0.into(), failed: 0.into() };
    let scenarios = Scenario::all().into_iter().map(|scenario| scenario.to_string());
    for scenario in scenarios.filter(|name| selection.matches(name) && !campaign.is_over()) {
        let transcript = campaign.run(&scenario);
        let cases = transcript.iter().filter_map(|line| line.strip_prefix(CASE_PREFIX));
        campaign.run_all(cases.filter(|case| selection.includes(case)).collect());
    }
    let (cases, failed) = (campaign.cases.into_inner(), campaign.failed.into_inner());
    println!("{cases} cases, {failed} failed");
    Ok(cases > 0 && failed == 0)
}

impl Campaign {
    fn is_over(&self) -> bool {
        self.bug.is_some() && self.failed.load(Ordering::Relaxed) > 0
    }

    fn run_all(&self, cases: Vec<&str>) {
        let pending = cases.into_iter().take_while(|_| !self.is_over());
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
