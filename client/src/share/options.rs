//! Options of a member of a share group. Names and defaults follow Kafka's share consumer.

use std::time::Duration;

/// The result of processing a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Acknowledgement {
    /// The record was processed successfully.
    Accept,
    /// The record should be delivered again, to this member or another.
    Release,
    /// The record cannot be processed and must not be delivered again.
    Reject,
}

/// Options of a member of a share group.
#[derive(Clone, Debug)]
pub struct ShareOptions {
    /// The group id.
    pub group: String,
    /// How long a broker may delay a fetch response while waiting for records.
    pub max_wait: Duration,
    /// The broker responds as soon as it has this many bytes.
    pub min_bytes: i32,
    /// The maximum size of a fetch response, in bytes. A larger batch is returned on its own.
    pub max_bytes: i32,
    /// The number of records to request per fetch. Brokers deliver whole batches, so more may
    /// arrive.
    pub max_poll_records: usize,
    /// The maximum decompressed size of a batch, in bytes.
    pub max_batch_bytes: usize,
    /// Whether to verify checksums.
    pub verify: bool,
    /// The member's rack.
    pub rack: String,
}

impl ShareOptions {
    /// Creates options with Kafka's defaults.
    pub fn new(group: impl Into<String>) -> Self {
        Self {
            group: group.into(),
            max_wait: Duration::from_millis(500),
            min_bytes: 1,
            max_bytes: 50 << 20,
            max_poll_records: 500,
            max_batch_bytes: 256 << 20,
            verify: true,
            rack: String::new(),
        }
    }
}
