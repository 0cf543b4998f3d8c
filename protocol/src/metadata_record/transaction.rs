//! Records that group several batches into one atomic change (KIP-868).

use crate::codec::Text;
use crate::message;

message! {
    /// Begins a metadata transaction. The following records take effect when it is committed.
    pub struct BeginTransactionRecord: 0..=0, flexible 0 {
        name: Option<Text> [0.., nullable 0.., tag 0],
    }

    /// Commits the metadata transaction.
    pub struct EndTransactionRecord: 0..=0, flexible 0 {}

    /// Aborts the metadata transaction.
    pub struct AbortTransactionRecord: 0..=0, flexible 0 {
        /// A human-readable reason.
        reason: Option<Text> [0.., nullable 0.., tag 0],
    }
}
