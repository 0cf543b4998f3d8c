//! Looks up the consumer lag of a group, which [`milena_reports::lag`] defines.

use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::{Admin, DescribedGroup, TopicPartition};
use milena_client::client::{Client, Topics};
use milena_client::consumer::Isolation;
use milena_protocol::ids::Timestamp;
use milena_reports::lag::PartitionLag;

use super::description::SHARE;
use crate::join::join_all;
use crate::offsets::offset_ranges;

/// The maximum number of concurrent fetches for the oldest unread records.
pub const MAX_FETCHES: usize = 16;

/// Returns the sum of the lags. It is `None` without committed offsets, and if the lag from one of
/// them is unknown, because the sum of the others could pass for no lag.
pub fn total(lags: &[PartitionLag]) -> Option<i64> {
    let lags = lags.iter().filter(|lag| lag.has_offset()).map(PartitionLag::offsets);
    lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?)))?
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
    let positions = admin.share_group_progress(&group.group).await?.into_iter();
    let lags = positions.map(|(partition, progress)| PartitionLag {
        unprocessed: progress.position.and_then(|position| position.lag),
        retries: progress.retries,
        delayed: progress.delayed,
        is_unavailable: progress.is_unavailable,
        ..PartitionLag::new(partition, progress.position.map(|position| position.start))
    });
    Ok(lags.collect())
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
    fn a_share_group_lags_by_what_is_neither_processed_nor_deleted() {
        assert_eq!(lag(Some(15), Some(2)).offsets(), Some(2));
        assert_eq!(lag(Some(0), Some(20)).offsets(), Some(10));
    }
}
