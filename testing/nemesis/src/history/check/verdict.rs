//! The verdict on a history.

use std::fmt;

use serde::Serialize;

use super::facts::HistoryIndex;
use super::findings::AnomalyReport;
use super::{aborted, cycles, duplicates, lost, offsets, polls, sends};
use crate::history::operation::{ClientAction, ClientOperation, OperationOutcome};

#[derive(Clone, Debug, Serialize)]
pub struct HistoryVerdict {
    pub operations: u64,
    /// Records that were acknowledged, or whose transaction was.
    pub acknowledged: u64,
    /// Records that may have been written.
    pub unknown: u64,
    /// Records that were not written, or whose transaction was aborted.
    pub failed: u64,
    /// Records that were read; each counts as often as it was read.
    pub read: u64,
    pub committed: u64,
    /// The anomalies that were found.
    pub findings: AnomalyReport,
}

impl HistoryVerdict {
    pub fn of(history: &[ClientOperation]) -> Self {
        let mut findings = AnomalyReport::default();
        let facts = HistoryIndex::of(history);
        offsets::check(&facts, &mut findings);
        duplicates::check(&facts, &mut findings);
        aborted::check(&facts, &mut findings);
        lost::check(&facts, &mut findings);
        polls::check(&facts, &mut findings);
        sends::check(&facts, &mut findings);
        cycles::check(&facts, &mut findings);
        let sent = |outcome: OperationOutcome| {
            let of_outcome = history.iter().filter(move |one| one.outcome == outcome);
            of_outcome.map(|one| one.sends().count() as u64).sum()
        };
        let is_committed = |one: &&ClientOperation| {
            one.outcome == OperationOutcome::Ok
                && matches!(one.action, ClientAction::Transaction(_))
        };
        Self {
            operations: history.len() as u64,
            acknowledged: sent(OperationOutcome::Ok),
            unknown: sent(OperationOutcome::Info),
            failed: sent(OperationOutcome::Fail),
            read: history.iter().map(|one| one.reads().count() as u64).sum(),
            committed: history.iter().filter(is_committed).count() as u64,
            findings,
        }
    }

    /// Returns whether no violation was found.
    pub fn is_good(&self) -> bool {
        self.findings.iter().all(|(anomaly, _)| !anomaly.is_violation())
    }
}

impl fmt::Display for HistoryVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { operations, acknowledged, unknown, failed, read, committed, .. } = self;
        write!(
            f,
            "{operations} operations, {committed} transactions committed; records: {acknowledged} \
             acknowledged, {unknown} unknown, {failed} failed; {read} reads"
        )?;
        writeln!(f, "{}", self.findings)?;
        write!(f, "{}", if self.is_good() { "no violation" } else { "the history is invalid" })
    }
}
