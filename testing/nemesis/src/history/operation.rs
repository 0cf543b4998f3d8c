//! An operation of a client: the request, its times, and its outcome.
//!
//! A history is a sequence of operations in any order. The operations of one process are ordered by
//! the instants of their invocations, which all differ. A *key* is one partition; a *value* is sent
//! at most once in a history.

use serde::{Deserialize, Serialize};

/// One partition of the topic under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PartitionKey(pub u32);

/// The content of a record, which identifies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RecordValue(pub u64);

/// An offset in the log of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Offset(pub i64);

/// One client over its lifetime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClientProcess(pub u32);

/// Nanoseconds since the start of the history.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct HistoryInstant(pub u64);

/// What is known about the effect of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OperationOutcome {
    /// It took effect.
    Ok,
    /// It had no effect: it was rejected, or its transaction was aborted.
    Fail,
    /// It may have taken effect, or may still do so after its completion.
    Info,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentRecord {
    pub key: PartitionKey,
    /// The content.
    pub value: RecordValue,
    /// The offset, if the broker returned it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<Offset>,
}

/// A record that was read: its partition, offset and content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PolledRecord(pub PartitionKey, pub Offset, pub RecordValue);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TransactionStep {
    Send(SentRecord),
    Poll(Vec<PolledRecord>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClientAction {
    /// Append one record.
    Send(SentRecord),
    Poll(Vec<PolledRecord>),
    /// Do all of this or nothing.
    Transaction(Vec<TransactionStep>),
    /// Read what the group assigns from now on, which may change at any time.
    Subscribe,
}

/// An operation, with everything known about it at the end of the run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientOperation {
    pub process: ClientProcess,
    /// When the client made the request.
    pub invoked: HistoryInstant,
    /// When the response arrived, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed: Option<HistoryInstant>,
    pub outcome: OperationOutcome,
    /// The request.
    pub action: ClientAction,
}

impl ClientOperation {
    /// The records that it sent, in order.
    pub fn sends(&self) -> impl Iterator<Item = &SentRecord> {
        let (single, steps) = match &self.action {
            ClientAction::Send(send) => (Some(send), &[][..]),
            ClientAction::Transaction(steps) => (None, steps.as_slice()),
            _ => (None, &[][..]),
        };
        single.into_iter().chain(steps.iter().filter_map(|step| match step {
            TransactionStep::Send(send) => Some(send),
            TransactionStep::Poll(_) => None,
        }))
    }

    /// The records that it read, in the order in which they were returned.
    pub fn reads(&self) -> impl Iterator<Item = &PolledRecord> {
        let (single, steps) = match &self.action {
            ClientAction::Poll(records) => (records.as_slice(), &[][..]),
            ClientAction::Transaction(steps) => (&[][..], steps.as_slice()),
            _ => (&[][..], &[][..]),
        };
        single.iter().chain(steps.iter().flat_map(|step| match step {
            TransactionStep::Poll(records) => records.as_slice(),
            TransactionStep::Send(_) => &[],
        }))
    }
}
