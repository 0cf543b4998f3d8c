//! Finds the partitions that hold the keys of a request's tombstones. Clients hash keys
//! differently, and a tombstone in another partition deletes nothing.
//!
//! One pass over the topic serves all tombstones that have arrived together. If it is incomplete,
//! they are rejected.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use milena_admin::key_hash::likely_partitions;
use milena_broker::access::{AclOperation, AclResource};
use tokio::time::timeout;

use super::log_ranges::LogRanges;
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

const TIME_LIMIT: Duration = Duration::from_secs(5);
/// Beyond that limit, the searches of a long stream may take one in so many of its seconds.
const TIME_SHARE: u32 = 10;

/// The partitions that hold the keys of the tombstones that are being produced.
#[derive(Debug)]
pub struct TombstoneKeys {
    holders: BTreeMap<Vec<u8>, BTreeSet<i32>>,
    /// Why the keys may be in other partitions too.
    problem: Option<&'static str>,
    began_at: Instant,
    /// The time that all searches have taken.
    spent: Duration,
}

impl TombstoneKeys {
    pub fn new() -> Self {
        let (began_at, spent) = (Instant::now(), Duration::ZERO);
        Self { holders: BTreeMap::new(), problem: None, began_at, spent }
    }

    /// Searches a topic with `count` partitions for these keys, and forgets the earlier ones.
    pub async fn search(
        &mut self,
        context: &HttpRequestContext,
        (topic, count): (&str, u32),
        keys: Vec<Vec<u8>>,
    ) {
        self.holders = keys.into_iter().map(|key| (key, BTreeSet::new())).collect();
        if self.holders.is_empty() {
            return;
        }
        if !context.may(AclOperation::Read, AclResource::Topic(topic)) {
            self.problem = Some("finding the key needs READ on the topic");
            return;
        }
        let budget = (TIME_LIMIT + self.began_at.elapsed() / TIME_SHARE).saturating_sub(self.spent);
        let (limit, searched_at) = (budget.min(TIME_LIMIT), Instant::now());
        let reading = self.read_topic(context, (topic, count), searched_at + limit);
        let is_complete = matches!(timeout(limit, reading).await, Ok(Ok(true)));
        self.spent += searched_at.elapsed();
        let problem = "the topic is too large to search, or a partition is unavailable";
        self.problem = (!is_complete).then_some(problem);
    }

    /// Returns whether all partitions were read to their end.
    async fn read_topic(
        &mut self,
        context: &HttpRequestContext,
        (topic, count): (&str, u32),
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let likely = self.holders.keys().flat_map(|key| likely_partitions(key, count as usize));
        let likely: BTreeSet<i32> = likely.map(|index| index.0).collect();
        let all: Vec<i32> = (0..).take(count as usize).collect();
        let LogRanges { mut logs, unavailable } = LogRanges::look_up(context, topic, &all).await;
        logs.sort_by_key(|log| !likely.contains(&log.partition));
        let request = context.read_request(topic, 0).await?;
        for mut log in logs {
            while log.size() > 0 {
                // Local reads need not yield, so the timeout alone would not end them.
                if Instant::now() >= deadline {
                    return Ok(false);
                }
                let page = context.read_range(request.in_partition(log.partition), log).await?;
                for key in page.records.iter().filter_map(|record| record.key.as_ref()) {
                    self.note(&key.stored_bytes(), log.partition);
                }
                log.from = page.next_offset;
            }
        }
        Ok(unavailable.is_empty())
    }

    pub fn note(&mut self, key: &[u8], partition: i32) {
        if let Some(partitions) = self.holders.get_mut(key) {
            partitions.insert(partition);
        }
    }

    /// Returns the partitions in which a key was found, which are none if it was not searched for.
    ///
    /// # Errors
    /// If the key may be in other partitions too.
    pub fn partitions(&self, key: &[u8]) -> Result<BTreeSet<i32>, Failure> {
        match (self.holders.get(key), self.problem) {
            (Some(_), Some(problem)) => Err(Failure::unprocessable(format!(
                "the tombstone could miss its key, because {problem}; set partition_id"
            ))),
            (found, _) => Ok(found.cloned().unwrap_or_default()),
        }
    }
}
