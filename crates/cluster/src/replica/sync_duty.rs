//! What a replica must sync beyond its topic's `flush.messages`, because another log or node relies
//! on it. `docs/internals/sync-order.md` has the reasons.

use milena_protocol::ids::{NodeId, Offset};
use milena_protocol::record::Batch;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::record::Records;
use milena_protocol::record::sent_back::is_plainly_sent_back;

use crate::configs::{ConfigResolver, topic_keys};
use crate::metadata::image::{ConfigResource, INTERNAL_TOPICS, LETTER_NOTES_TOPIC, PartitionImage};

/// Why a batch of a transaction is synced on all in-sync replicas before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncReason {
    /// Offsets or their marker, which must survive with the records of a synced topic.
    Offsets,
    /// A marker that could not be restored. Only a commit that bumps the producer's epoch can be,
    /// because the epoch then identifies the transaction to its coordinator.
    Marker,
    /// Dead letters that are sent back, or the note of that. Without the note they would be sent
    /// twice, and without the records never.
    SentBack,
}

impl SyncReason {
    /// Returns why a batch must be synced, if it must. `keeps_epoch` says whether a marker has the
    /// epoch of the transaction that it ends. The group coordinator does not know the topics of a
    /// transaction, so `has_synced_topic` is about the whole cluster.
    #[inline]
    pub fn of(
        topic: &str,
        batch: &Batch<'_>,
        keeps_epoch: impl FnOnce() -> bool,
        has_synced_topic: impl FnOnce() -> bool,
    ) -> Option<Self> {
        let attributes = batch.attributes();
        if !attributes.is_transactional() {
            return None;
        }
        if topic == "__consumer_offsets" && has_synced_topic() {
            return Some(Self::Offsets);
        }
        if attributes.is_control() {
            return (!is_commit(batch) || keeps_epoch()).then_some(Self::Marker);
        }
        (topic == LETTER_NOTES_TOPIC || is_plainly_sent_back(batch)).then_some(Self::SentBack)
    }
}

fn is_commit(marker: &Batch<'_>) -> bool {
    let record = Records::new(marker.records_bytes(), marker.record_count()).next();
    let key = record.and_then(|record| record.ok()?.key);
    key.and_then(ControlType::from_key) == Some(ControlType::Commit)
}

/// Whether a resource is a topic to which transactions may write, with `flush.messages=1`.
pub fn is_synced_topic(resolver: &ConfigResolver<'_>, resource: &ConfigResource) -> bool {
    let name = resource.name.as_str();
    resource.kind == ConfigResource::TOPIC
        && !INTERNAL_TOPICS.contains(&name)
        && name != "_schemas"
        && resolver.topic(name, topic_keys::FLUSH_MESSAGES) == 1
}

/// Whether a node's replica replaces one that a reassignment will delete, and therefore syncs every
/// record: it is added, or it stays and none is added.
pub fn replaces_replica(partition: &PartitionImage, node: NodeId) -> bool {
    let is_added = |id: NodeId| partition.adding_replicas.contains(&id);
    !partition.removing_replicas.is_empty()
        && partition.target_replicas().any(|id| id == node)
        && (is_added(node) || !partition.target_replicas().any(is_added))
}

/// The offset up to which a follower syncs before its next fetch, which acknowledges its records.
#[derive(Clone, Copy, Debug)]
pub struct FollowerSync {
    end: Offset,
    /// Whether it has fetched committed records since that offset was set. It is not in the ISR
    /// then, and the fetch that gets it there must not rest on its page cache.
    has_lagged: bool,
}

impl FollowerSync {
    /// Starts with a log that ends at `end`. An earlier process may have left a sync undone.
    #[inline]
    pub fn new(end: Offset) -> Self {
        Self { end, has_lagged: false }
    }

    /// Notes a response that has extended the log from `from` to `end`.
    #[inline]
    pub fn note_fetched(&mut self, (from, end): (Offset, Offset), high_watermark: Offset) {
        self.has_lagged |= from < high_watermark;
        if self.has_lagged && end >= high_watermark {
            *self = Self::new(end);
        }
    }

    /// Notes that the log must be synced up to `end`.
    pub fn require(&mut self, end: Offset) {
        self.end = end;
    }

    /// Returns the offset, for a log that ends at `log_end`.
    #[inline]
    pub fn end(&self, log_end: Offset) -> Offset {
        self.end.min(log_end)
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::Timestamp;
    use milena_protocol::record::sent_back::SENT_BACK_HEADER;
    use milena_protocol::record::{BatchBuilder, BatchOptions};

    use super::*;

    fn reason(topic: &str, header: &str) -> Option<SyncReason> {
        let options = BatchOptions { is_transactional: true, ..Default::default() };
        let mut builder = BatchBuilder::new(options);
        builder.append(Timestamp(0), None, Some(b"job"), &[("app", None), (header, Some(b"1"))]);
        let bytes = builder.build().unwrap();
        SyncReason::of(topic, &Batch::parse(&bytes).unwrap().0, || false, || false)
    }

    #[test]
    fn both_parts_of_a_send_back_are_synced_and_other_records_are_not() {
        assert_eq!(reason("jobs", SENT_BACK_HEADER), Some(SyncReason::SentBack));
        assert_eq!(reason(LETTER_NOTES_TOPIC, "other"), Some(SyncReason::SentBack));
        assert_eq!(reason("jobs", "other"), None);
    }
}
