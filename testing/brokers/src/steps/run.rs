//! Simulates one case.

use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use super::bugs::StepBug;
use super::case::Case;
use super::cluster::Cluster;
use super::scenario::Operation;
use super::stage::Stage;
use super::{catch_up, deletion, reassignment, repair, transactions};
use crate::check::InvariantViolation;
use crate::enumeration::RunError;
use crate::history::RunHistory;
use crate::host::simulation;
use crate::panics;
use crate::processes::limit_cpu_time;
use crate::run::SimulationOutcome;

/// The interval between two network deliveries.
const TICK: Duration = Duration::from_millis(5);
/// Longer than all timeouts of a case together.
const LONGEST: Duration = Duration::from_secs(1_000);
const CPU_SECONDS: u64 = 120;
/// Begins each line of a transcript that names a case.
pub(super) const CASE_PREFIX: &str = "case ";

/// Runs a case in an empty directory. The transcript of a scenario without a fault lists its cases.
///
/// # Errors
/// If the nodes' directories cannot be created.
pub fn simulate(
    case: &Case,
    bug: Option<StepBug>,
    directory: &Path,
) -> io::Result<SimulationOutcome> {
    limit_cpu_time(CPU_SECONDS)?;
    panics::watch();
    milena_client::simulation::seed(0);
    if let Some(bug) = bug {
        bug.plant();
    }
    let mut sim = simulation(0, TICK, LONGEST).build();
    let history = RunHistory::default();
    let cluster = Cluster::new(&mut sim, directory, case, &history)?;
    sim.client("client", operate(Rc::clone(&cluster)));
    let failure = loop {
        match sim.step().and_then(|is_done| cluster.end_tick(&mut sim).map(|()| is_done)) {
            _ if panics::first().is_some() => break panics::first(),
            Ok(false) => {}
            Ok(true) => break None,
            Err(error) => break Some(error.to_string()),
        }
    };
    let mut seen = history.into_observations();
    seen.ended_at = sim.elapsed();
    for step in cluster.counter.take_steps() {
        let cases = Case::all_at(case.scenario, &step);
        seen.transcript.extend(cases.iter().map(|case| format!("{CASE_PREFIX}{case}")));
    }
    Ok(SimulationOutcome { seen, violation: failure.map(InvariantViolation) })
}

async fn operate(cluster: Rc<Cluster>) -> Result<(), RunError> {
    let stage = Stage::start(cluster).await?;
    match stage.scenario.operation {
        Operation::Transactions { version, fate } => transactions::run(&stage, version, fate).await,
        Operation::Reassignment { target } => reassignment::run(&stage, target).await,
        Operation::CatchUp => catch_up::run(&stage).await,
        Operation::Repair => repair::run(&stage).await,
        Operation::Deletion { is_node_down } => deletion::run(&stage, is_node_down).await,
    }
}
