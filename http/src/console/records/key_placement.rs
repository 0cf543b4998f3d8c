//! Finds the partitions that hold a key. Clients hash keys differently, and a record in another
//! partition neither follows nor replaces the earlier ones of its key.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use milena_admin::key_hash::{KeyHash, likely_partitions};
use milena_broker::access::{AclOperation, AclResource};

use crate::console::ui::FormError;
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::records::filter::RecordFilter;
use crate::records::log_ranges::LogRanges;
use crate::records::search::{Direction, SearchRange};

/// How long the partitions are searched for the key of a tombstone.
const TOMBSTONE_TIME_LIMIT: Duration = Duration::from_secs(5);

/// A key of a topic.
pub struct KeyPlacement<'a> {
    pub context: &'a HttpRequestContext,
    pub topic: &'a str,
    pub partition_count: i32,
    pub key: &'a Bytes,
}

impl KeyPlacement<'_> {
    /// Returns the partition of the key's newest record, among those that clients hash it to.
    /// `None` if a short search finds none, or the caller may not read.
    pub async fn newest_partition(&self) -> Result<Option<i32>, Failure> {
        let likely = self.likely();
        if likely.len() == 1 || !self.may_read() {
            return Ok(None);
        }
        let ranges = LogRanges::look_up(self.context, self.topic, &likely).await;
        let (filter, goal) = (self.filter(), (Direction::Backward, 1));
        let found = self.context.search(self.topic, &ranges.logs, &filter, goal, None).await?;
        Ok(found.records.first().map(|record| record.partition))
    }

    /// Returns the partitions that need a tombstone, which are none if the key does not exist.
    ///
    /// # Errors
    /// If the key may be in a partition that could not be searched.
    pub async fn tombstone_partitions(&self) -> Result<BTreeSet<i32>, FormError> {
        let mut holders = BTreeSet::new();
        if self.partition_count == 1 {
            return Ok(holders);
        }
        if !self.may_read() {
            return Err(self.undecided("finding the key needs the Read permission", &holders));
        }
        let (likely, deadline) = (self.likely(), Instant::now() + TOMBSTONE_TIME_LIMIT);
        let others = (0..self.partition_count).filter(|index| !likely.contains(index)).collect();
        for indexes in [likely, others] {
            if !self.search(&indexes, deadline, &mut holders).await? {
                let why = "the topic is too large to search, or a partition is unavailable";
                return Err(self.undecided(why, &holders));
            }
        }
        Ok(holders)
    }

    /// Adds the partitions that hold the key. Returns whether all of them could be searched.
    async fn search(
        &self,
        indexes: &[i32],
        deadline: Instant,
        holders: &mut BTreeSet<i32>,
    ) -> Result<bool, Failure> {
        let LogRanges { mut logs, unavailable } =
            LogRanges::look_up(self.context, self.topic, indexes).await;
        let (filter, goal) = (self.filter(), (Direction::Backward, 1));
        loop {
            logs.retain(|log: &SearchRange| log.size() > 0 && !holders.contains(&log.partition));
            if logs.is_empty() || Instant::now() >= deadline {
                return Ok(logs.is_empty() && unavailable.is_empty());
            }
            let found = self.context.search(self.topic, &logs, &filter, goal, None).await?;
            holders.extend(found.records.iter().map(|record| record.partition));
            if !found.failures.is_empty() {
                return Ok(false);
            }
            logs = found.remaining;
        }
    }

    fn undecided(&self, why: &str, holders: &BTreeSet<i32>) -> FormError {
        let count = self.partition_count as usize;
        let hashed = KeyHash::ALL.map(|hash| {
            format!("{} clients use {}", hash.client(), hash.partition(self.key, count))
        });
        let mut message =
            format!("enter the key's partition, because {why}. {}", hashed.join(", "));
        if !holders.is_empty() {
            let numbers: Vec<String> = holders.iter().map(i32::to_string).collect();
            message += &format!(". The key was found in {}", numbers.join(", "));
        }
        FormError::invalid("partition", message)
    }

    fn likely(&self) -> Vec<i32> {
        let likely = likely_partitions(self.key, self.partition_count as usize);
        likely.into_iter().map(|index| index.0).collect()
    }

    fn filter(&self) -> RecordFilter {
        RecordFilter { stored_key: Some(self.key.clone()), ..RecordFilter::default() }
    }

    fn may_read(&self) -> bool {
        self.context.may(AclOperation::Read, AclResource::Topic(self.topic))
    }
}
