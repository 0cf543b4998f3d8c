//! Settings of the transaction coordinator.

use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionSettings {
    /// `transaction.max.timeout.ms`: the longest timeout that a producer may request.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`: how long an unused transactional id is kept.
    pub id_expiration: Duration,
    /// The finalized level of `transaction.version`: 0 writes records without tagged fields, and
    /// from 2 on the epoch increases also when the coordinator itself ends a transaction.
    pub transaction_version: i16,
}

impl Default for TransactionSettings {
    fn default() -> Self {
        Self {
            max_timeout_ms: 900_000,
            id_expiration: Duration::from_secs(7 * 24 * 3600),
            transaction_version: 2,
        }
    }
}
