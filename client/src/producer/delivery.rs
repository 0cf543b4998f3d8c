//! The outcome of sent records. Records of a batch share one outcome, until the batch is split.

use std::sync::{Arc, OnceLock};

use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};
use tokio::sync::Notify;

use crate::error::ClientError;

/// An acknowledged record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// The topic name.
    pub topic: Arc<str>,
    /// The partition that the record was written to.
    pub partition: PartitionIndex,
    /// The record's offset; −1 if the broker does not report it (`acks=0`).
    pub offset: Offset,
    /// When the broker appended it; −1 if the record keeps its own timestamp.
    pub log_append_time: Timestamp,
}

/// A sent record whose outcome is pending.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub(super) outcome: Arc<BatchOutcome>,
    pub(super) index: i32,
}

impl Delivery {
    /// Waits for the acknowledgement.
    ///
    /// # Errors
    /// When the producer gave up on the record. After a timeout or a lost connection, the broker
    /// may have written it nevertheless.
    pub async fn wait(self) -> Result<Delivered, ClientError> {
        let (mut outcome, mut index) = (self.outcome, self.index);
        let first = loop {
            match outcome.word().await {
                OutcomeState::Settled(result) => break result?,
                OutcomeState::Split { at, halves: [first, _] } if index < at => outcome = first,
                OutcomeState::Split { at, halves: [_, second] } => {
                    (outcome, index) = (second, index - at);
                }
            }
        };
        // Without a base offset, no record of the batch has one.
        let offset = match first.offset {
            Offset::NONE => Offset::NONE,
            base => base.plus(i64::from(index)),
        };
        Ok(Delivered { offset, ..first })
    }
}

/// The outcome of a batch.
#[derive(Debug, Default)]
pub(crate) struct BatchOutcome {
    word: OnceLock<OutcomeState>,
    said: Notify,
}

#[derive(Clone, Debug)]
enum OutcomeState {
    Settled(Result<Delivered, ClientError>),
    /// The batch was split into the records before `at` and the rest.
    Split {
        at: i32,
        halves: [Arc<BatchOutcome>; 2],
    },
}

impl BatchOutcome {
    /// Sets the outcome. Later calls have no effect.
    pub fn settle(&self, result: Result<Delivered, ClientError>) {
        self.say(OutcomeState::Settled(result));
    }

    /// Splits the outcome, because the batch is split before record `at`.
    pub fn split(&self, at: i32) -> [Arc<Self>; 2] {
        let halves = <[Arc<Self>; 2]>::default();
        self.say(OutcomeState::Split { at, halves: halves.clone() });
        halves
    }

    /// Waits until every record is acknowledged or given up.
    pub async fn wait_settled(self: Arc<Self>) {
        let mut open = vec![self];
        while let Some(outcome) = open.pop() {
            if let OutcomeState::Split { halves, .. } = outcome.word().await {
                open.extend(halves);
            }
        }
    }

    fn say(&self, word: OutcomeState) {
        let _ = self.word.set(word);
        self.said.notify_waiters();
    }

    async fn word(&self) -> OutcomeState {
        loop {
            // Registered before the check, so that a notification between check and wait is not
            // missed.
            let said = self.said.notified();
            if let Some(word) = self.word.get() {
                return word.clone();
            }
            said.await;
        }
    }
}
