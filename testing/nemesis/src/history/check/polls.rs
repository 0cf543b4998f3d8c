//! Check: a consumer reads in order and skips nothing.

use std::collections::BTreeMap;

use super::anomaly::Anomaly;
use super::facts::HistoryIndex;
use super::findings::AnomalyReport;
use crate::history::operation::{ClientAction, ClientOperation, ClientProcess, PartitionKey};

/// The last index read for each key.
type ReadPositions = BTreeMap<PartitionKey, u32>;

/// Finds skips and rewinds, within a poll and between the polls of a client.
pub fn check(facts: &HistoryIndex, findings: &mut AnomalyReport) {
    let mut reached = ReadPositions::new();
    let mut process = None;
    for position in facts.in_process_order() {
        let Some(operation) = facts.operation(position) else { continue };
        if process.replace(operation.process) != Some(operation.process) {
            reached.clear();
        }
        match &operation.action {
            ClientAction::Subscribe => reached.clear(),
            ClientAction::Send(_) => {}
            ClientAction::Poll(_) | ClientAction::Transaction(_) => {
                // An aborted transaction does not move the consumer back.
                let here = check_operation(facts, operation, &reached, findings);
                reached.extend(here);
            }
        }
    }
}

/// Checks one operation. Returns the last index that it read of each key.
fn check_operation(
    facts: &HistoryIndex,
    operation: &ClientOperation,
    before: &ReadPositions,
    findings: &mut AnomalyReport,
) -> ReadPositions {
    let mut here = ReadPositions::new();
    for record in operation.reads() {
        let Some(index) = facts.index(record.0, record.1) else { continue };
        let (previous, skip, back) = match here.insert(record.0, index) {
            Some(previous) => {
                let back = Anomaly::InternalNonmonotonicPoll;
                (Some(previous), Anomaly::InternalPollSkip, back)
            }
            None => {
                let previous = before.get(&record.0).copied();
                (previous, Anomaly::PollSkip, Anomaly::NonmonotonicPoll)
            }
        };
        let Some(previous) = previous else { continue };
        let Some(anomaly) = step(previous, index, skip, back) else { continue };
        findings.note(anomaly, || words(facts, operation.process, record.0, previous, index));
    }
    here
}

fn step(previous: u32, index: u32, skip: Anomaly, back: Anomaly) -> Option<Anomaly> {
    if index <= previous {
        return Some(back);
    }
    (index > previous + 1).then_some(skip)
}

fn words(
    facts: &HistoryIndex,
    process: ClientProcess,
    key: PartitionKey,
    previous: u32,
    index: u32,
) -> String {
    let offset = |index| facts.entry(key, index).map_or(-1, |entry| entry.offset.0);
    let (from, to) = (offset(previous), offset(index));
    format!("process {}, key {}: from offset {from} to {to}", process.0, key.0)
}
