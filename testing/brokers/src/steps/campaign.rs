//! Runs the selected cases, each in a process of its own, on all cores.

use std::io;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::bugs::StepBug;
use super::run::CASE_PREFIX;
use super::scenario::Scenario;
use crate::enumeration::Selection;

struct Campaign {
    bug: Option<StepBug>,
    cases: AtomicUsize,
    failed: AtomicUsize,
}

/// Prints the cases that fail, and a summary. With a bug, it stops after the first failure. Returns
/// whether there was a case, and none has failed.
///
/// # Errors
/// If a process cannot be started.
pub fn run_cases(selection: &Selection, bug: Option<StepBug>) -> io::Result<bool> {
    let campaign = Campaign { bug, cases: 0.into(), failed: 0.into() };
    let scenarios = Scenario::all().into_iter().map(|scenario| scenario.to_string());
    for scenario in scenarios.filter(|name| selection.matches(name) && !campaign.is_over()) {
        let transcript = campaign.run(&scenario)?;
        let cases = transcript.lines().filter_map(|line| line.strip_prefix(CASE_PREFIX));
        campaign.run_all(cases.filter(|case| selection.includes(case)).collect())?;
    }
    let (cases, failed) = (campaign.cases.into_inner(), campaign.failed.into_inner());
    println!("{cases} cases, {failed} failed");
    Ok(cases > 0 && failed == 0)
}

impl Campaign {
    fn is_over(&self) -> bool {
        self.bug.is_some() && self.failed.load(Ordering::Relaxed) > 0
    }

    fn run_all(&self, cases: Vec<&str>) -> io::Result<()> {
        let pending = Mutex::new(cases.into_iter());
        let next = || pending.lock().next().filter(|_| !self.is_over());
        let work = || {
            std::iter::from_fn(next).try_for_each(|case| {
                self.cases.fetch_add(1, Ordering::Relaxed);
                self.run(case).map(drop)
            })
        };
        // The first failure must not depend on timing.
        let cores =
            if self.bug.is_some() { 1 } else { std::thread::available_parallelism()?.get() };
        std::thread::scope(|scope| {
            let workers: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
            workers.into_iter().try_for_each(|it| it.join().expect("a worker does not panic"))
        })
    }

    /// Returns the transcript of a case that passes, and nothing otherwise.
    fn run(&self, case: &str) -> io::Result<String> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["step", case]).args(self.bug.map(|bug| bug.name));
        let output = command.stderr(Stdio::inherit()).output()?;
        let transcript = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() {
            return Ok(transcript);
        }
        let end = transcript.lines().last().and_then(|line| line.split_once(" ms: "));
        let violation = end.map_or("the process crashed, or a task spins", |(_, it)| it);
        println!("FAILED {case}: {violation}");
        self.failed.fetch_add(1, Ordering::Relaxed);
        Ok(String::new())
    }
}
