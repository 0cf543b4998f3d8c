//! Presents what was written to a topic, and one read of it or of its copy, to the record checker.

use std::collections::BTreeMap;

use super::check::verdict::HistoryVerdict;
use super::operation::{
    ClientAction, ClientOperation, ClientProcess, HistoryInstant, Offset, OperationOutcome,
    PartitionKey, PolledRecord, RecordValue, SentRecord,
};

/// The partition and the value of each record, in the order of each partition.
pub type Numbers = Vec<(i32, u64)>;

pub fn check(written: &Numbers, read: &Numbers) -> HistoryVerdict {
    let sends = rank(written).map(|PolledRecord(key, offset, value)| {
        ClientAction::Send(SentRecord { key, value, offset: Some(offset) })
    });
    let actions = sends.chain([ClientAction::Poll(rank(read).collect())]);
    let history = (0..).map(HistoryInstant).zip(actions).map(|(invoked, action)| {
        let (process, outcome) = (ClientProcess(0), OperationOutcome::Ok);
        ClientOperation { process, invoked, completed: Some(invoked), outcome, action }
    });
    HistoryVerdict::of(&history.collect::<Vec<_>>())
}

/// A copy has other offsets, so the rank of a record in its partition takes their place.
fn rank(records: &Numbers) -> impl Iterator<Item = PolledRecord> {
    let mut ranks = BTreeMap::new();
    records.iter().map(move |&(partition, value)| {
        let rank = *ranks.entry(partition).and_modify(|rank| *rank += 1).or_insert(0);
        PolledRecord(PartitionKey(partition.cast_unsigned()), Offset(rank), RecordValue(value))
    })
}
