//! What the group coordinator knows about a request beside its body.

use std::collections::BTreeMap;

use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, Offset, Uuid};
use milena_protocol::partition::TopicIdPartition;

use super::topic_filter::TopicFilter;

/// For each partition, a leader epoch and an offset that its log has reached in that epoch.
pub type LogEnds = BTreeMap<TopicIdPartition, (LeaderEpoch, Offset)>;
/// The log start offset of each partition.
pub type LogStarts = BTreeMap<TopicIdPartition, Offset>;

#[derive(Clone, Debug, Default)]
pub struct GroupRequestContext {
    pub client_id: Text,
    /// The client's host, as in Kafka: `/127.0.0.1`.
    pub host: Text,
    pub version: i16,
    /// An unused id for a new member.
    pub fresh_id: Uuid,
    /// The topics that the client may describe.
    pub visible_topics: TopicFilter,
    pub is_librdkafka: bool,
    /// What is known of the partitions in which it commits without a leader epoch.
    pub log_ends: LogEnds,
    /// Where the logs start in which it commits, as far as that is known.
    pub log_starts: LogStarts,
}
