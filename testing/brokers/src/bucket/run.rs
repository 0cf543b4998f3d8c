//! Runs one seed.

use std::io;
use std::path::Path;
use std::rc::Rc;

use milena_nemesis::operator::{Plan, Transcript, operate};
use milena_seeds::Rng;

use super::bugs::BucketBug;
use super::site::SimulatedSite;
use super::store::Bucket;
use crate::check::InvariantViolation;
use crate::history::RunHistory;
use crate::panics;
use crate::run::{SimulationOutcome, prepare_seed};

const CPU_SECONDS: u64 = 20;

/// Runs a plan, with the nodes' files in an empty directory.
///
/// # Errors
/// If the CPU time of this process cannot be limited.
pub fn simulate(
    plan: Plan,
    bug: Option<BucketBug>,
    directory: &Path,
) -> io::Result<SimulationOutcome> {
    if let Some(switch) = bug.and_then(BucketBug::switch) {
        switch.plant();
    }
    let mut sim = prepare_seed(plan.seed, CPU_SECONDS)?.build();
    let history = RunHistory::default();
    let bucket = Bucket::new(Rng::new(plan.seed << 32), bug != Some(BucketBug::PutsLackChecksums));
    let site =
        SimulatedSite::new(&mut sim, directory, (plan.clone(), bug), bucket.clone(), &history);
    let (machines, notes) = (site.machines.clone(), history.clone());
    let transcript = Transcript {
        now: || turmoil::since_epoch().unwrap_or_default().as_millis() as i64,
        write: Rc::new(move |line| notes.note(None, line)),
    };
    sim.client("operator", async move { operate(&plan, site, transcript).await });
    let failure = loop {
        match sim.step() {
            _ if panics::first().is_some() => break panics::first(),
            Ok(false) => machines.iter().for_each(|machine| machine.supervise(&mut sim)),
            Ok(true) => break None,
            Err(error) => break Some(error.to_string()),
        }
    };
    let ended_at = sim.elapsed();
    history.note(Some(ended_at), format_args!("the bucket's checksum: {:08x}", bucket.checksum()));
    let mut seen = history.into_observations();
    seen.ended_at = ended_at;
    Ok(SimulationOutcome { seen, violation: failure.map(InvariantViolation) })
}
