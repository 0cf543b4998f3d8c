//! Compares the offsets of this broker's groups with the starts of their logs, and reports the
//! records that were deleted before a group had consumed them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::broker_keys;
use milena_coordinators::group::{
    GroupCoordinator, GroupProgress, GroupProgressPage, GroupRequest, LogSighting, Overtake,
};
use milena_protocol::codec::Text;
use milena_protocol::ids::Offset;
use milena_protocol::partition::TopicPartition;
use milena_reports::health::ProblemKind;
use milena_reports::lag::{OvertakenPartition, PartitionLag};
use milena_runtime::jobs::{Failure, Job, JobSpec, Step};
use milena_runtime::telemetry::problems::ProblemSource;
use tokio::time::timeout;

use super::group_scrape::committed;
use super::marker_lag::clear_marker_lags;
use super::offset_ranges::OffsetRanges;
use crate::broker::Broker;
use crate::coordinators::CoordinatorShard;

const NAME: &str = "unread records check";
/// Rows per request to a coordinator.
const PAGE_ROWS: usize = 500;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit for one page, because the disk of its coordinator may hang.
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Within these bounds, the check is as frequent as retention.
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(30);

type GroupShard = Arc<CoordinatorShard<GroupCoordinator>>;

pub(super) fn spawn_job(broker: &Arc<Broker>) {
    let problems = broker.metrics.observed.problems.source(ProblemKind::OvertakenGroup, NAME);
    let job = OvertakeCheck { broker: broker.clone(), problems, logged: BTreeMap::new() };
    broker.diagnostics.jobs.spawn(JobSpec::auxiliary(NAME).delayed(), Box::new(job));
}

/// Checks one group now; `None` unless this broker is its coordinator.
pub async fn of_group(broker: &Broker, group: &str) -> Option<Vec<OvertakenPartition>> {
    let shard = broker.coordinators.groups.of_key(group).await.ok()?;
    let found = check_shard(broker, &shard, Some(group)).await.into_iter();
    let partitions = found.map(|it| OvertakenPartition {
        topic: it.partition.topic.to_string(),
        partition: it.partition.partition.0,
        records: it.records,
        end_offset: it.to.0,
    });
    Some(partitions.collect())
}

struct OvertakeCheck {
    broker: Arc<Broker>,
    problems: Arc<ProblemSource>,
    logged: BTreeMap<(Text, TopicPartition), i64>,
}

impl Job for OvertakeCheck {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let mut found = Vec::new();
            for shard in self.broker.coordinators.groups.loaded() {
                found.extend(check_shard(&self.broker, &shard, None).await);
            }
            self.broker.coordinators.overtakes.publish(&found);
            found.retain(|it| it.is_recent);
            self.report(found);
            Ok(())
        })
    }

    fn pause(&self) -> Option<Duration> {
        let interval = self.broker.config.get(broker_keys::LOG_RETENTION_CHECK_INTERVAL_MS);
        Some(interval.clamp(MIN_PAUSE, MAX_PAUSE))
    }
}

impl OvertakeCheck {
    fn report(&mut self, recent: Vec<Overtake>) {
        let (before, mut failures) = (std::mem::take(&mut self.logged), BTreeMap::new());
        for Overtake { group, partition, to, records, .. } in recent {
            let cause = "records were deleted before a group had consumed them";
            let failure = Failure::of_partition(&partition.topic, partition.partition, &cause);
            failures.insert(partition.clone(), failure.permanent());
            let key = (group.detach(), partition.clone());
            if before.get(&key) != Some(&records) {
                warn!(%group, %partition, records, log_start = %to, "{cause}");
            }
            self.logged.insert(key, records);
        }
        // The previous release would take this warning for a failure.
        if self.broker.metadata.image().is_upgrade_finished() {
            self.problems.report(failures.into_values().collect());
        }
    }
}

/// Checks all groups of a coordinator, or one. The next call repeats what fails.
async fn check_shard(broker: &Broker, shard: &GroupShard, only: Option<&str>) -> Vec<Overtake> {
    let before_group = |id: &str| GroupProgress {
        group: Text::from(id),
        members: 0,
        generation: 0,
        committed: None,
    };
    let (mut behind, mut found) = (only.map(before_group), Vec::new());
    while let Ok(Some((overtakes, last))) =
        timeout(PAGE_TIMEOUT, check_page(broker, shard, behind.take(), only)).await
    {
        found.extend(overtakes);
        let Some(last) = last else { break };
        behind = Some(last);
    }
    found
}

/// Also returns the page's last row, if others follow.
async fn check_page(
    broker: &Broker,
    shard: &GroupShard,
    behind: Option<GroupProgress>,
    only: Option<&str>,
) -> Option<(Vec<Overtake>, Option<GroupProgress>)> {
    let reply = shard.call(GroupRequest::Progress { behind, max_rows: PAGE_ROWS }).await.ok()?;
    let GroupProgressPage { mut rows, left } = reply.try_into().ok()?;
    let is_wanted = |row: &GroupProgress| only.is_none_or(|id| row.group.as_str() == id);
    let last = rows.last().filter(|row| left > 0 && is_wanted(row)).cloned();
    rows.retain(is_wanted);
    let sightings = sight_logs(broker, rows).await;
    if sightings.is_empty() {
        return Some((Vec::new(), last));
    }
    let reply = shard.call(GroupRequest::NoteLogStarts(sightings)).await.ok()?;
    Some((reply.try_into().ok()?, last))
}

async fn sight_logs(broker: &Broker, rows: Vec<GroupProgress>) -> Vec<LogSighting> {
    let (image, mut groups, mut lags) = (broker.metadata.image_owned(), Vec::new(), Vec::new());
    for row in rows {
        let Some(it) = row.committed.as_ref().map(committed) else { continue };
        if it.offset >= Offset::ZERO && it.is_there(&image) {
            lags.push(PartitionLag::new((it.topic.to_string(), it.partition), Some(it.offset)));
            groups.push((row.group, TopicPartition::new(it.topic, it.partition)));
        }
    }
    let partitions = lags.iter().map(|lag| lag.partition.clone()).collect();
    let ranges = OffsetRanges::of(broker, partitions, RESPONSE_TIMEOUT).await;
    for lag in &mut lags {
        if let Some(range) = ranges.get(&lag.partition) {
            lag.set_range(*range);
        }
    }
    clear_marker_lags(broker, &mut lags, RESPONSE_TIMEOUT).await;
    let sightings = groups.into_iter().zip(lags).map(|((group, partition), lag)| {
        let markers = match lag.next().zip(lag.range) {
            Some((next, range)) if lag.is_caught_up => next..range.end,
            _ => Offset::ZERO..Offset::ZERO,
        };
        let log_start = lag.range.map_or(Offset::NONE, |range| range.first);
        LogSighting { group, partition, log_start, markers }
    });
    sightings.collect()
}
