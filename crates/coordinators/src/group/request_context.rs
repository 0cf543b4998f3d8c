//! What the group coordinator knows about a request beside its body.

use milena_protocol::codec::Text;
use milena_protocol::ids::Uuid;

use super::topic_filter::TopicFilter;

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
}
