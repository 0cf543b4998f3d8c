//! Check: no effect comes before its cause, so the dependencies between operations have no cycle.
//!
//! An edge leads from the writer of a value to the writer of the next value of the same key (ww),
//! and from the writer of a value to each of its readers (wr). Kafka lets records of open
//! transactions interleave, so cycles with ww edges are allowed. Cycles of wr edges alone are not.

use super::anomaly::Anomaly;
use super::facts::HistoryIndex;
use super::findings::AnomalyReport;
use super::graph::OperationGraph;
use crate::history::operation::ClientAction;

/// The maximum number of operations that a report lists for a cycle.
const MAX_LISTED_OPERATIONS: usize = 8;

type OperationEdges = Vec<(u32, u32)>;

/// Finds cycles. Only transactions can be in one, since any other operation either writes or reads.
pub fn check(facts: &HistoryIndex, findings: &mut AnomalyReport) {
    let is_transaction = |action: &ClientAction| matches!(action, ClientAction::Transaction(_));
    if !facts.history.iter().any(|operation| is_transaction(&operation.action)) {
        return;
    }
    let written = write_edges(facts);
    let read = read_edges(facts);
    let both = written.iter().chain(&read).copied().collect();
    let only_written = note(facts, written, Anomaly::WriteCycle, &[], findings);
    let only_read = note(facts, read, Anomaly::ReadCycle, &[], findings);
    let known: Vec<u32> = only_written.into_iter().chain(only_read).collect();
    note(facts, both, Anomaly::MixedCycle, &known, findings);
}

fn write_edges(facts: &HistoryIndex) -> OperationEdges {
    let mut edges = OperationEdges::new();
    for log in facts.logs.values() {
        let writers = || log.iter().map(|entry| facts.writer(entry.value));
        for (one, next) in writers().zip(writers().skip(1)) {
            if let (Some(one), Some(next)) = (one, next) {
                edges.push((one.operation, next.operation));
            }
        }
    }
    edges
}

fn read_edges(facts: &HistoryIndex) -> OperationEdges {
    let of_reader = |(reader, operation): (u32, &crate::history::operation::ClientOperation)| {
        let writers = operation.reads().filter_map(|record| facts.writer(record.2));
        writers.map(|write| (write.operation, reader)).collect::<OperationEdges>()
    };
    (0..).zip(facts.history).flat_map(of_reader).collect()
}

/// Reports each strongly connected set of operations, unless one of them is in `known`. Returns all
/// operations that are in such a set.
fn note(
    facts: &HistoryIndex,
    edges: OperationEdges,
    anomaly: Anomaly,
    known: &[u32],
    findings: &mut AnomalyReport,
) -> Vec<u32> {
    let graph = OperationGraph::new(facts.history.len(), edges);
    let components = graph.components();
    for component in &components {
        if known.iter().any(|one| component.binary_search(one).is_ok()) {
            continue;
        }
        findings.note(anomaly, || {
            let name = |position: &u32| {
                let operation = facts.operation(*position);
                let process = operation.map_or(0, |operation| operation.process.0);
                format!("operation {position} of process {process}")
            };
            let cycle = graph.cycle(component);
            let displayed: Vec<String> =
                cycle.iter().take(MAX_LISTED_OPERATIONS).map(name).collect();
            format!("a cycle of {} operations: {}", cycle.len(), displayed.join(" → "))
        });
    }
    components.into_iter().flatten().collect()
}
