//! Looks up the consumer lag of a group, which [`milena_reports::lag`] defines.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use milena_client::ClientError;
use milena_client::admin::{Admin, DescribedGroup, TopicPartition};
use milena_client::client::{Client, Topics};
use milena_client::consumer::Isolation;
use milena_protocol::ids::Timestamp;
use milena_reports::format::counts::{counted, format_count};
use milena_reports::lag::PartitionLag;
use milena_reports::queue::QueueStatus;

use super::description::SHARE;
use crate::offsets::offset_ranges;

/// The maximum number of concurrent fetches for the oldest unread records.
pub const MAX_FETCHES: usize = 16;

/// Returns the sum of the lags. It is `None` if no partition counts, and if the lag in one of
/// them is unknown, because the sum of the others could pass for no lag.
pub fn total(lags: &[PartitionLag]) -> Option<i64> {
    let lags = lags.iter().filter(|lag| lag.is_counted()).map(PartitionLag::offsets);
    lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?)))?
}

/// The [`total`], and how it treats partitions without a committed offset.
#[derive(Clone, Copy, Debug, Default)]
pub struct LagTotal {
    pub offsets: Option<i64>,
    /// The number of partitions that have a consumer, and count from the start of their logs.
    estimated: usize,
    /// The number of partitions of the same topics that have no consumer, and do not count.
    omitted: usize,
}

impl LagTotal {
    /// Sums lags. `partition_count` returns the size of a topic.
    pub fn of(lags: &[PartitionLag], partition_count: &dyn Fn(&str) -> usize) -> Self {
        let mut omitted: BTreeMap<&str, usize> = BTreeMap::new();
        for topic in lags.iter().map(|lag| lag.partition.0.as_str()) {
            let left = omitted.entry(topic).or_insert_with(|| partition_count(topic));
            *left = left.saturating_sub(1);
        }
        let estimated = lags.iter().filter(|lag| lag.is_upper_bound()).count();
        Self { offsets: total(lags), estimated, omitted: omitted.values().sum() }
    }

    /// Returns the lag of one partition.
    pub fn of_partition(lag: &PartitionLag) -> Self {
        Self::of(std::slice::from_ref(lag), &|_| 1)
    }

    /// Returns whether it includes records that consumers may have skipped.
    pub fn is_upper_bound(self) -> bool {
        self.estimated > 0
    }

    /// Returns whether it omits partitions of the group's topics.
    pub fn is_partial(self) -> bool {
        self.omitted > 0
    }

    /// Formats it for a table.
    pub fn format(self) -> String {
        let Some(offsets) = self.offsets else { return "–".to_owned() };
        let bound = if self.is_upper_bound() { "≤ " } else { "" };
        let note = if self.is_partial() { " (partial)" } else { "" };
        format!("{bound}{}{note}", format_count(offsets))
    }

    /// Explains why it is an upper bound or partial.
    pub fn caveats(self) -> Vec<String> {
        let cases = [
            ("counts all records of", self.estimated, "a consumer but no committed offset"),
            ("omits", self.omitted, "neither a consumer nor a committed offset"),
        ];
        let cases = cases.into_iter().filter(|(_, count, _)| *count > 0);
        cases
            .map(|(verb, count, state)| {
                format!("the lag {verb} {} with {state}", counted(count, "partition"))
            })
            .collect()
    }
}

/// Sums lags whose ranges this client has requested, so that it knows their topics.
pub fn summarize(client: &Client, lags: &[PartitionLag]) -> LagTotal {
    let metadata = client.metadata();
    LagTotal::of(lags, &|name| metadata.topic(name).map_or(0, |it| it.partitions.len()))
}

/// Returns the highest known age.
pub fn oldest(lags: &[PartitionLag]) -> Option<Duration> {
    lags.iter().filter_map(|lag| lag.age).max()
}

/// Returns a group's offset in each partition that has one, ordered by partition. A share group
/// also has partitions that it has not started to consume.
pub async fn committed(
    admin: &Admin,
    group: &DescribedGroup,
) -> Result<Vec<PartitionLag>, ClientError> {
    if group.kind != SHARE {
        let offsets = admin.group_offsets(&group.group).await?.into_iter();
        return Ok(offsets.map(|(at, offset)| PartitionLag::new(at, Some(offset))).collect());
    }
    let positions = admin.share_group_reports(&group.group).await?.into_iter();
    let lags = positions.map(|(partition, (progress, report))| PartitionLag {
        queue: QueueStatus::from_json(&report),
        unprocessed: progress.position.and_then(|position| position.lag),
        retries: progress.retries,
        delayed: progress.delayed,
        is_unavailable: progress.is_unavailable,
        ..PartitionLag::new(partition, progress.position.map(|position| position.start))
    });
    Ok(lags.collect())
}

/// Like [`committed`], with the partitions that are assigned to members too. The caller may lack
/// the permission to describe their topics.
pub async fn progress(
    admin: &Admin,
    group: &DescribedGroup,
) -> Result<Vec<PartitionLag>, ClientError> {
    let committed = committed(admin, group).await?.into_iter();
    let mut lags: BTreeMap<_, _> = committed.map(|lag| (lag.partition.clone(), lag)).collect();
    for partition in group.members.iter().flat_map(|member| &member.assigned) {
        lags.entry(partition.clone()).or_insert_with(|| PartitionLag {
            // A share group gets its offset with its first fetch.
            counts_from_start: group.kind != SHARE,
            ..PartitionLag::new(partition.clone(), None)
        });
    }
    Ok(lags.into_values().collect())
}

/// Requests the ranges that are still unknown from the leaders. They stay unknown for partitions
/// that do not exist or whose leader does not respond.
pub async fn add_ranges(
    admin: &Admin,
    lags: &mut [PartitionLag],
    isolation: Isolation,
) -> Result<(), ClientError> {
    let partitions: Vec<TopicPartition> =
        lags.iter().filter(|lag| lag.range.is_none()).map(|lag| lag.partition.clone()).collect();
    let ranges = offset_ranges(admin, &partitions, isolation).await?;
    for lag in lags {
        if let Some(Ok(range)) = ranges.get(&lag.partition) {
            lag.set_range(*range);
        }
    }
    Ok(())
}

/// Fetches one batch for each age that is still unknown. It stays unknown if the caller may not
/// read the topic.
pub async fn add_ages(
    admin: &Admin,
    mut lags: Vec<&mut PartitionLag>,
    isolation: Isolation,
    now: Timestamp,
) {
    lags.retain(|lag| lag.age.is_none() && lag.next().is_some());
    while !lags.is_empty() {
        let batch = lags.split_off(lags.len().saturating_sub(MAX_FETCHES));
        load_topics(admin.client(), &batch).await;
        let mut fetches = Vec::new();
        for lag in batch {
            fetches.push(add_age(admin, lag, isolation, now));
        }
        join_all(fetches).await;
    }
}

/// Requests the metadata of unknown topics once, which each concurrent fetch would do otherwise.
async fn load_topics(client: &Client, lags: &[&mut PartitionLag]) {
    let (known, mut unknown) = (client.metadata(), Vec::new());
    for lag in lags {
        let topic = lag.partition.0.as_str();
        if known.topic(topic).is_none() && !unknown.contains(&topic) {
            unknown.push(topic);
        }
    }
    if !unknown.is_empty() {
        // After a failure, each fetch tries again.
        let _ = client.refresh(Topics::Named(&unknown), false).await;
    }
}

async fn add_age(admin: &Admin, lag: &mut PartitionLag, isolation: Isolation, now: Timestamp) {
    let Some(next) = lag.next() else { return };
    let (topic, index) = &lag.partition;
    let found = admin.first_readable_record(topic, *index, next, isolation).await;
    if let Ok(record) = found {
        lag.set_oldest(record.map(|record| record.timestamp), now);
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::PartitionIndex;

    use milena_protocol::ids::Offset;
    use milena_reports::lag::OffsetRange;

    use super::*;

    fn lag(committed: Option<i64>, unprocessed: Option<i64>) -> PartitionLag {
        let new = PartitionLag::new(("t".to_owned(), PartitionIndex(0)), committed.map(Offset));
        let mut lag = PartitionLag { unprocessed, ..new };
        lag.set_range(OffsetRange { first: Offset(10), end: Offset(20) });
        lag
    }

    #[test]
    fn lag_counts_only_offsets_that_exist() {
        for (committed, expected) in [(15, 5), (3, 10), (20, 0), (99, 0)] {
            assert_eq!(lag(Some(committed), None).offsets(), Some(expected), "from {committed}");
        }
        assert_eq!(lag(None, None).offsets(), None);
    }

    #[test]
    fn the_total_is_unknown_while_a_leader_does_not_respond() {
        let offline = PartitionLag::new(("t".to_owned(), PartitionIndex(1)), Some(Offset(0)));
        assert_eq!(total(&[lag(Some(15), None), lag(None, None), lag(Some(18), None)]), Some(7));
        assert_eq!(total(&[lag(Some(20), None), offline]), None);
        let hidden = PartitionLag { is_unavailable: true, ..lag(None, None) };
        assert_eq!(total(&[lag(Some(20), None), hidden]), None);
    }

    #[test]
    fn partitions_that_the_total_omits_are_reported() {
        let expected = "the lag omits 8 partitions with neither a consumer nor a committed offset";
        assert_eq!(LagTotal::of(&[lag(Some(15), None)], &|_| 9).caveats(), [expected]);
    }

    #[test]
    fn a_share_group_lags_by_what_is_neither_processed_nor_deleted() {
        assert_eq!(lag(Some(15), Some(2)).offsets(), Some(2));
        assert_eq!(lag(Some(0), Some(20)).offsets(), Some(10));
    }
}
