//! Reads the committed records beyond a partition's last stable offset.
//!
//! All dead-letter topics share the partition of the notes. A consumer would wait there for the
//! open transactions of all of them, so this matches records with their markers itself.

use std::collections::BTreeMap;

use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::ids::{Offset, PartitionIndex, ProducerId};
use milena_protocol::record::run::Batches;

use crate::consumer::{ConsumedRecord, ConsumerOptions, Isolation, is_abort, read_records};
use crate::error::ClientError;

/// The wanted records of a partition from some offset on, by the state of their transactions.
pub(super) struct UnstableTail {
    pub(super) next: Offset,
    open: BTreeMap<ProducerId, Vec<ConsumedRecord>>,
    pub(super) committed: Vec<ConsumedRecord>,
}

impl UnstableTail {
    pub(super) fn starting_at(next: Offset) -> Self {
        Self { next, open: BTreeMap::new(), committed: Vec::new() }
    }

    /// Whether the outcome of every wanted record before this offset is known.
    pub(super) fn is_decided_before(&self, end: Offset) -> bool {
        self.next >= end && self.open.values().flatten().all(|record| record.offset >= end)
    }

    /// Adds the response to a fetch of uncommitted records from `next`.
    pub(super) fn add(
        &mut self,
        (topic, partition): (&str, PartitionIndex),
        fetched: &FetchPartitionResponse,
        options: &ConsumerOptions,
        is_wanted: impl Fn(&ConsumedRecord) -> bool,
    ) -> Result<(), ClientError> {
        let options = ConsumerOptions { isolation: Isolation::ReadUncommitted, ..options.clone() };
        let records = read_records(&(topic.into(), partition), self.next, fetched, &options);
        let records = records.map_err(|why| ClientError::Unreadable {
            topic: topic.to_owned(),
            partition,
            why,
        })?;
        let mut records = records.into_iter().filter(is_wanted).peekable();
        for batch in fetched.records.iter().flat_map(|records| Batches::new(&records.0)) {
            let (attributes, end) = (batch.attributes(), batch.next_offset());
            if attributes.is_control() {
                let ended = self.open.remove(&batch.producer_id()).filter(|_| !is_abort(&batch));
                self.committed.extend(ended.into_iter().flatten());
            }
            while let Some(record) = records.next_if(|record| record.offset < end) {
                match attributes.is_transactional() {
                    true => self.open.entry(batch.producer_id()).or_default().push(record),
                    false => self.committed.push(record),
                }
            }
            self.next = self.next.max(end);
        }
        Ok(())
    }
}
