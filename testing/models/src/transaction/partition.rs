//! A partition to which the producer writes: the producer state of `storage`, and the broker's
//! verification of transactions.

use super::design::{TransactionDesign, TransactionMessage};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum LogEntry {
    /// A record of a producer. `transaction` is the number of its transaction, which only checks
    /// use.
    Data {
        producer: u8,
        transaction: u8,
        epoch: u8,
    },
    Marker {
        is_commit: bool,
    },
}

/// The partition's log and producer state.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct PartitionState {
    pub(super) log: Vec<LogEntry>,
    epoch: u8,
    coordinator_epoch: u8,
    pub(super) is_open: bool,
    /// The number of markers so far. A verification is valid until the next one.
    nonce: u8,
}

impl PartitionState {
    /// Handles a produced record by having the coordinator verify its transaction.
    pub(super) fn write(
        &mut self,
        design: TransactionDesign,
        write: TransactionMessage,
    ) -> Option<TransactionMessage> {
        let TransactionMessage::Write { partition, epoch, .. } = write else { return None };
        if epoch < self.epoch {
            return None;
        }
        if design == TransactionDesign::NoVerification {
            self.append(write);
        }
        Some(TransactionMessage::Verify { partition, epoch, nonce: self.nonce })
    }

    /// Appends a record whose transaction the coordinator has verified.
    pub(super) fn append_verified(
        &mut self,
        added: TransactionMessage,
        write: TransactionMessage,
    ) -> Option<TransactionMessage> {
        let TransactionMessage::Added { partition, epoch, nonce } = added else { return None };
        let TransactionMessage::Write { producer, transaction, .. } = write else { return None };
        if epoch < self.epoch || nonce != self.nonce {
            return None;
        }
        self.append(write);
        Some(TransactionMessage::Appended { producer, transaction, partition })
    }

    /// Appends a record unless it is in the log already.
    fn append(&mut self, write: TransactionMessage) {
        let TransactionMessage::Write { producer, transaction, epoch, .. } = write else { return };
        let data = LogEntry::Data { producer, transaction, epoch };
        if !self.log.contains(&data) {
            self.log.push(data);
            (self.epoch, self.is_open) = (epoch, true);
        }
    }

    /// Appends a marker. In version 2, its epoch is higher than that of the transaction that it
    /// ends. A marker with the same epoch is a duplicate of the previous transaction's marker
    /// (KIP-1228).
    pub(super) fn append_marker(
        &mut self,
        design: TransactionDesign,
        marker: TransactionMessage,
    ) -> Option<TransactionMessage> {
        let TransactionMessage::Marker { partition, epoch, coordinator_epoch, is_commit } = marker
        else {
            return None;
        };
        let is_later = epoch > self.epoch || epoch == self.epoch && !self.is_open;
        let is_accepted = match design {
            TransactionDesign::OlderMarkerAccepted => true,
            TransactionDesign::NoBumpOnEnd => epoch >= self.epoch,
            _ => is_later,
        };
        if coordinator_epoch < self.coordinator_epoch || !is_accepted {
            return None;
        }
        self.coordinator_epoch = coordinator_epoch;
        // A marker that ends no transaction has no effect. The model leaves it out to stay small.
        if self.is_open {
            self.log.push(LogEntry::Marker { is_commit });
        }
        if epoch > self.epoch || self.is_open {
            self.nonce += 1;
        }
        (self.epoch, self.is_open) = (self.epoch.max(epoch), false);
        Some(TransactionMessage::Marked { partition, epoch, coordinator_epoch })
    }

    /// Splits the log into transactions at the markers.
    pub(super) fn transactions(&self) -> Vec<TransactionRecords> {
        let mut transactions = vec![TransactionRecords::default()];
        for entry in &self.log {
            let Some(open) = transactions.last_mut() else { break };
            match entry {
                LogEntry::Data { producer, transaction, .. } => {
                    open.records.push((*producer, *transaction));
                }
                LogEntry::Marker { is_commit } => {
                    open.end = Some(*is_commit);
                    transactions.push(TransactionRecords::default());
                }
            }
        }
        transactions
    }
}

/// The records between two markers.
#[derive(Default)]
pub(super) struct TransactionRecords {
    /// The producer and the number of the transaction of each record.
    pub(super) records: Vec<(u8, u8)>,
    /// Whether they are committed, or `None` while the transaction is open.
    pub(super) end: Option<bool>,
}
