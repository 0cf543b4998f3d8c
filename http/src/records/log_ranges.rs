//! The offsets that a search can read in the partitions of a topic.

use std::time::Duration;

use milena_broker::monitoring::OffsetRanges;
use milena_protocol::ids::PartitionIndex;

use super::search::SearchRange;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::RECORDS_TIMEOUT;

/// The offsets of the selected partitions.
#[derive(Debug, Default)]
pub struct LogRanges {
    /// All available offsets, ordered by partition.
    pub logs: Vec<SearchRange>,
    /// The partitions whose end is unknown. With a new leader, `logs` may have a part of them.
    pub unavailable: Vec<i32>,
}

impl LogRanges {
    /// Looks up the offsets at the leaders, because a follower learns late that a record was
    /// acknowledged. A local replica stands in for a leader that does not respond.
    pub async fn look_up(context: &HttpRequestContext, topic: &str, indexes: &[i32]) -> Self {
        let indexes = indexes.iter().copied();
        let name = |index: i32| (topic.to_owned(), PartitionIndex(index));
        let all: Vec<_> = indexes.clone().map(name).collect();
        let responses = OffsetRanges::leader_responses(&context.broker, all, RECORDS_TIMEOUT).await;
        let at_leader = |index: i32| responses.get(&name(index)).and_then(Option::as_ref);
        let missing = indexes.clone().filter(|it| at_leader(*it).is_none()).map(name).collect();
        let local = OffsetRanges::of(&context.broker, missing, Duration::ZERO).await;
        let mut ranges = Self::default();
        for partition in indexes {
            let log = at_leader(partition).or_else(|| local.get(&name(partition)));
            if log.is_none() || matches!(responses.get(&name(partition)), Some(None)) {
                ranges.unavailable.push(partition);
            }
            let range =
                log.map(|log| SearchRange { partition, from: log.first.0, until: log.end.0 });
            ranges.logs.extend(range);
        }
        ranges
    }
}
