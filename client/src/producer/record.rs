//! Records to produce.

use std::sync::Arc;

use bytes::Bytes;
use milena_protocol::ids::{PartitionIndex, Timestamp};

/// A record to produce.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NewRecord {
    /// The topic to produce to.
    pub topic: Arc<str>,
    /// The partition. With `None`, it is chosen by the hash of the key, or by the producer if there
    /// is no key.
    pub partition: Option<PartitionIndex>,
    /// The timestamp; `None` for the current time.
    pub timestamp: Option<Timestamp>,
    /// The key, which determines the partition unless one is set.
    pub key: Option<Bytes>,
    /// The value; `None` deletes the key from a compacted topic.
    pub value: Option<Bytes>,
    /// The headers, in order; names may repeat.
    pub headers: Vec<(String, Option<Bytes>)>,
}

impl NewRecord {
    /// Creates a record without key, value or headers.
    pub fn new(topic: impl Into<Arc<str>>) -> Self {
        Self {
            topic: topic.into(),
            partition: None,
            timestamp: None,
            key: None,
            value: None,
            headers: Vec::new(),
        }
    }

    /// Sets the key.
    #[must_use]
    pub fn key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Sets the value.
    #[must_use]
    pub fn value(mut self, value: impl Into<Bytes>) -> Self {
        self.value = Some(value.into());
        self
    }

    /// Sets the partition.
    #[must_use]
    pub fn partition(mut self, partition: PartitionIndex) -> Self {
        self.partition = Some(partition);
        self
    }

    /// Sets the timestamp.
    #[must_use]
    pub fn timestamp(mut self, timestamp: Timestamp) -> Self {
        self.timestamp = Some(timestamp);
        self
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.headers.push((name.into(), Some(value.into())));
        self
    }

    /// Returns an upper bound on the record's size in a batch before compression, in bytes.
    pub(crate) fn cost(&self) -> usize {
        // Lengths and deltas are varints of at most 5 and 10 bytes.
        const FIXED: usize = 36;
        let bytes = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter().map(|(name, value)| 10 + name.len() + bytes(value));
        FIXED + bytes(&self.key) + bytes(&self.value) + headers.sum::<usize>()
    }
}
