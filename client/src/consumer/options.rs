//! Options of a consumer. Names and defaults follow Kafka's consumer where it has them, except
//! that only committed records are read.

use std::time::Duration;

use milena_protocol::ids::{Offset, Timestamp};

use crate::offsets::Isolation;

/// Where to start reading a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// At the first available record.
    Beginning,
    /// After the last record.
    End,
    /// This many records before the end.
    BeforeEnd(u64),
    /// At an offset.
    Offset(Offset),
    /// At the first record with this timestamp or a later one.
    Time(Timestamp),
}

/// What to do if a group has no offset, the position is outside of the log, or its topic has been
/// recreated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reset {
    /// Continue at the first available record.
    Beginning,
    /// Continue after the last record, if the group has no offset or the position is beyond the
    /// end. If the record at the position is deleted, continue at the first one that remains.
    #[default]
    End,
    /// Return an error.
    Fail,
}

/// Options of a consumer.
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// Which records are returned.
    pub isolation: Isolation,
    /// What to do without a valid position.
    pub reset: Reset,
    /// How long the broker may delay a fetch response to collect more records.
    pub max_wait: Duration,
    /// The broker responds as soon as it has this many bytes.
    pub min_bytes: i32,
    /// The maximum size of a fetch response, in bytes. A larger batch is returned on its own.
    pub max_bytes: i32,
    /// The maximum bytes per partition in a fetch response.
    pub max_partition_bytes: i32,
    /// The maximum number of records that one poll returns.
    pub max_poll_records: usize,
    /// The maximum decompressed size of a batch, in bytes.
    pub max_batch_bytes: usize,
    /// Whether to verify checksums.
    pub verify: bool,
    /// The consumer's rack, so that a replica in the same rack may serve it (KIP-392).
    pub rack: String,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            isolation: Isolation::default(),
            reset: Reset::default(),
            max_wait: Duration::from_millis(500),
            min_bytes: 1,
            max_bytes: 50 << 20,
            max_partition_bytes: 1 << 20,
            max_poll_records: usize::MAX,
            max_batch_bytes: 256 << 20,
            verify: true,
            rack: String::new(),
        }
    }
}
