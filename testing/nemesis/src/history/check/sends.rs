//! Check: the log keeps the order in which a client sent its records.
//!
//! Idempotent producers guarantee this also for records of unknown outcome, which are checked if
//! they were read.

use std::collections::BTreeMap;

use super::anomaly::Anomaly;
use super::facts::HistoryIndex;
use super::findings::AnomalyReport;
use crate::history::operation::{ClientProcess, PartitionKey, SentRecord};

/// The index of a client's last value of each key, and the operation that sent it.
type LastSends = BTreeMap<PartitionKey, (u32, u32)>;

pub fn check(facts: &HistoryIndex, findings: &mut AnomalyReport) {
    let mut last = LastSends::new();
    let mut process = None;
    for position in facts.in_process_order() {
        let Some(operation) = facts.operation(position) else { continue };
        if process.replace(operation.process) != Some(operation.process) {
            last.clear();
        }
        if !facts.is_committed(position) {
            continue;
        }
        for send in operation.sends() {
            let Some(index) = index(facts, send) else { continue };
            if let Some((previous, sent_by)) = last.insert(send.key, (index, position)) {
                let step = SendStep { previous, index, is_internal: sent_by == position };
                check_send(facts, operation.process, send, step, findings);
            }
        }
    }
}

struct SendStep {
    previous: u32,
    index: u32,
    is_internal: bool,
}

fn check_send(
    facts: &HistoryIndex,
    process: ClientProcess,
    send: &SentRecord,
    step: SendStep,
    findings: &mut AnomalyReport,
) {
    let SendStep { previous, index, is_internal } = step;
    let anomaly = match (index <= previous, is_internal) {
        (true, true) => Anomaly::InternalNonmonotonicSend,
        (true, false) => Anomaly::NonmonotonicSend,
        (false, true) if index > previous + 1 => Anomaly::InternalSendSkip,
        _ => return,
    };
    findings.note(anomaly, || {
        let offset = |index| facts.entry(send.key, index).map_or(-1, |entry| entry.offset.0);
        let (process, key, value) = (process.0, send.key.0, send.value.0);
        let (from, to) = (offset(previous), offset(index));
        format!(
            "process {process}, key {key}: value {value} at offset {to}, the one before at {from}"
        )
    });
}

/// Returns the index of a record from its acknowledged offset, or else from where it was read.
fn index(facts: &HistoryIndex, send: &SentRecord) -> Option<u32> {
    if let Some(offset) = send.offset {
        return facts.index(send.key, offset);
    }
    let place = facts.positions_of(send.value).iter().find(|place| place.key == send.key)?;
    Some(place.index)
}
