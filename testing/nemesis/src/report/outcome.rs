//! The outcome of a run.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::rounds::FaultRound;
use super::statistics::RecoveryStats;
use super::verdict::Verdict;
use crate::history::outages::Outage;

const HEADER: &str = "\
| Fault | Rounds | Write gap | Follower gap | Back in sync | Recovered | Elected | Controller gap |
| --- | --- | --- | --- | --- | --- | --- | --- |";
/// The most violations of one checker that the text lists.
const MAX_LISTED: usize = 10;

#[derive(Clone, Debug, Serialize)]
pub struct RunOutcome {
    pub topology: String,
    /// The parts of the topology that this machine could not provide.
    pub unavailable: Vec<String>,
    pub seed: u64,
    /// What each checker has found.
    pub verdicts: Vec<(String, Verdict)>,
    /// Recovery times, by fault.
    pub recovery: BTreeMap<&'static str, RecoveryStats>,
    pub rounds: Vec<FaultRound>,
    pub outages: Vec<Outage>,
}

impl RunOutcome {
    pub fn is_good(&self) -> bool {
        self.verdicts.iter().all(|(_, verdict)| verdict.violations.is_empty())
    }
}

impl fmt::Display for RunOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n{HEADER}")?;
        for (name, it) in &self.recovery {
            write!(f, "| {name} | {} | {} | {} ", it.rounds, it.write_gap, it.follower_gap)?;
            let RecoveryStats { back_in_sync, whole, elected, controller_gap, .. } = it;
            writeln!(f, "| {back_in_sync} | {whole} | {elected} | {controller_gap} |")?;
        }
        writeln!(f, "p50 / p99 / max in ms, (count)\n")?;
        for (name, Verdict { summary, violations }) in &self.verdicts {
            writeln!(f, "{name}: {summary}")?;
            violations.iter().take(MAX_LISTED).try_for_each(|it| writeln!(f, "VIOLATION: {it}"))?;
            if violations.len() > MAX_LISTED {
                writeln!(f, "and {} more violations", violations.len() - MAX_LISTED)?;
            }
        }
        self.unavailable.iter().try_for_each(|part| writeln!(f, "UNAVAILABLE: {part}"))?;
        let result = if self.is_good() { "passed" } else { "FAILED" };
        write!(f, "{result} on {}, seed {}", self.topology, self.seed)
    }
}
