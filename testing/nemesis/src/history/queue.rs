//! The history of a queue: each delivery to a share group member, and the dead letters.

use std::sync::Arc;

use parking_lot::Mutex;

use super::operation::{
    ClientProcess, HistoryInstant, OperationOutcome, PartitionKey, PolledRecord,
};
use crate::history::operation::Offset;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordFate {
    /// The record was processed.
    Accept,
    /// The broker should redeliver the record.
    Release,
    /// The record cannot be processed, so the broker should not redeliver it.
    Reject,
    /// No acknowledgement: the member died while holding the record.
    Silence,
}

#[derive(Clone, Copy, Debug)]
pub struct RecordDelivery {
    pub member: ClientProcess,
    pub record: PolledRecord,
    /// The delivery count reported by the broker, including this delivery.
    pub count: i16,
    /// The earliest time at which the broker can have delivered the record.
    pub requested: HistoryInstant,
    /// When the member received the record.
    pub received: HistoryInstant,
    pub fate: RecordFate,
    /// When the member sent the acknowledgement.
    pub reported: HistoryInstant,
    /// When the member received the broker's response.
    pub responded: HistoryInstant,
    /// Whether the broker persisted the acknowledgement.
    pub outcome: OperationOutcome,
}

/// A dead letter, identified by the partition and offset of the original record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeadLetter(pub PartitionKey, pub Offset);

/// Everything observed about a queue.
#[derive(Clone, Debug, Default)]
pub struct QueueHistory {
    /// The deliveries in any order.
    pub deliveries: Vec<RecordDelivery>,
    /// The dead letters, each as often as it was written.
    pub letters: Vec<DeadLetter>,
}

/// Collects the deliveries of all members. Clones write to the same history.
#[derive(Clone, Debug, Default)]
pub struct QueueRecorder(Arc<Mutex<Vec<RecordDelivery>>>);

impl QueueRecorder {
    pub fn record(&self, deliveries: impl IntoIterator<Item = RecordDelivery>) {
        self.0.lock().extend(deliveries);
    }

    /// Returns all deliveries so far, combined with these dead letters.
    pub fn history(&self, letters: Vec<DeadLetter>) -> QueueHistory {
        QueueHistory { deliveries: self.0.lock().clone(), letters }
    }
}
