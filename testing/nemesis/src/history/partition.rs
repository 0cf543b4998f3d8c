//! Passes what was written, and what one consumer has read, to the checker of records.

use super::check::verdict::HistoryVerdict;
use super::operation::{
    ClientAction, ClientOperation, ClientProcess, HistoryInstant, Offset, OperationOutcome,
    PartitionKey, PolledRecord, RecordValue, SentRecord,
};

/// A record that was sent to a partition. Those of one writer must keep their order.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    pub writer: u32,
    pub value: u64,
    pub offset: Option<i64>,
    pub outcome: OperationOutcome,
}

impl Write {
    /// A record that must be read, at any offset.
    pub fn required(value: u64) -> Self {
        Self { writer: 0, value, offset: None, outcome: OperationOutcome::Ok }
    }

    /// A record that must be read at its offset.
    pub fn stored((offset, value): (i64, u64)) -> Self {
        Self { offset: Some(offset), ..Self::required(value) }
    }
}

/// Checks the offsets and values of one pass over a partition. A violation begins with `context`.
pub fn check_partition(
    context: &str,
    writes: impl IntoIterator<Item = Write>,
    read: impl IntoIterator<Item = (i64, u64)>,
) -> Result<(), String> {
    let key = PartitionKey(0);
    let sends = writes.into_iter().map(|Write { writer, value, offset, outcome }| {
        let record = SentRecord { key, value: RecordValue(value), offset: offset.map(Offset) };
        (writer, outcome, ClientAction::Send(record))
    });
    let polled = |(offset, value)| PolledRecord(key, Offset(offset), RecordValue(value));
    let poll = ClientAction::Poll(read.into_iter().map(polled).collect());
    let actions = sends.chain([(0, OperationOutcome::Ok, poll)]);
    let history = (0..).zip(actions).map(|(index, (process, outcome, action))| {
        let (process, invoked) = (ClientProcess(process), HistoryInstant(index));
        ClientOperation { process, invoked, completed: Some(invoked), outcome, action }
    });
    let findings = HistoryVerdict::of(&history.collect::<Vec<_>>()).findings;
    let violation = findings.iter().find(|(anomaly, _)| anomaly.is_violation());
    violation.map_or(Ok(()), |(anomaly, found)| {
        Err(format!("{context}: {} {}: {}", found.count, anomaly.name(), found.examples[0]))
    })
}
