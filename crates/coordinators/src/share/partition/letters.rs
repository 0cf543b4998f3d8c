//! Dead letters (KIP-1191): the records written in place of undeliverable ones.

use std::ops::Range;

use milena_protocol::ids::Offset;

use crate::share::state::SharePartitionKey;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    /// Their offsets. Some of these may have no record.
    pub span: Range<Offset>,
    pub delivery_count: i16,
    pub cause: DeadLetterCause,
}

impl DeadLetters {
    /// Returns the headers of one record's dead letter, as Apache Kafka writes them.
    pub fn headers(
        &self,
        key: &SharePartitionKey,
        topic: &str,
        offset: Offset,
    ) -> [(&'static str, String); 6] {
        [
            ("__dlq.errors.topic", topic.to_owned()),
            ("__dlq.errors.partition", key.partition.to_string()),
            ("__dlq.errors.offset", offset.0.to_string()),
            ("__dlq.errors.group", key.group.to_string()),
            ("__dlq.errors.delivery.count", self.delivery_count.to_string()),
            ("__dlq.errors.message", self.cause.text().to_owned()),
        ]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetterCause {
    Rejected,
    /// It reached the delivery limit.
    DeliveredTooOften,
}

impl DeadLetterCause {
    pub const fn text(self) -> &'static str {
        match self {
            Self::Rejected => "Offset rejected by client.",
            Self::DeliveredTooOften => "Offset delivery count exceeded the threshold.",
        }
    }
}
