//! The variants of the protocol, and the messages that its parties exchange.

/// The correct rules, and designs that break one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionDesign {
    /// The rules of version 2.
    Correct,
    /// A producer that replaces another one gets the same epoch.
    NoBumpOnFence,
    /// The next transaction keeps the epoch, as in version 1.
    NoBumpOnEnd,
    /// Markers are sent before the decision is committed.
    MarkersBeforeDecision,
    /// A partition does not verify with the coordinator that the transaction is open.
    NoVerification,
    /// A partition accepts a marker of any epoch.
    OlderMarkerAccepted,
    /// A new coordinator does not send the markers that are still missing.
    MarkersNotResumed,
}

/// A request or a response. It stays in the network for ever.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TransactionMessage {
    /// Producer to partition: a record.
    Write { producer: u8, transaction: u8, partition: u8, epoch: u8 },
    /// Partition to coordinator: is this partition part of the transaction?
    Verify { partition: u8, epoch: u8, nonce: u8 },
    /// Coordinator to partition: yes, it is.
    Added { partition: u8, epoch: u8, nonce: u8 },
    /// Partition to producer: the record is in the log.
    Appended { producer: u8, transaction: u8, partition: u8 },
    /// Producer to coordinator: commit or abort.
    End { producer: u8, epoch: u8, is_commit: bool },
    /// Coordinator to producer: the decision is committed; this is the next epoch.
    Ended { producer: u8, epoch: u8, next_epoch: u8, is_commit: bool },
    /// Producer to coordinator: requests an epoch.
    Init { producer: u8 },
    /// Coordinator to producer: its epoch.
    Initialized { producer: u8, epoch: u8 },
    /// Coordinator to partition: the marker that ends the transaction.
    Marker { partition: u8, epoch: u8, coordinator_epoch: u8, is_commit: bool },
    /// Partition to coordinator: the marker is in the log.
    Marked { partition: u8, epoch: u8, coordinator_epoch: u8 },
}
