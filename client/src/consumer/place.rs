//! Partition keys, and the end offsets of a log.

use std::sync::Arc;

use milena_protocol::ids::{Offset, PartitionIndex};

/// A topic's name and a partition.
pub type Key = (Arc<str>, PartitionIndex);

/// The offsets that bound a partition's log, as of the leader's last response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ends {
    /// The first available offset.
    pub log_start_offset: Offset,
    /// The end offset of the records that every in-sync replica has.
    pub high_watermark: Offset,
    /// The end offset of the records that no open transaction can still affect.
    pub last_stable_offset: Offset,
}
