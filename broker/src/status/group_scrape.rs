//! The progress of all groups, for a scrape of the metrics. A scrape returns what is available
//! within a time limit and a row limit, and reports how much it left out.
//!
//! Coordinators are loaded if needed and queried one page at a time, so that other requests do not
//! wait long. The time lag is looked up in the log while time remains.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_client::admin::TopicPartition;
use milena_client::consumer::Isolation;
use milena_coordinators::group::{
    CommittedPosition, GroupProgress, GroupProgressPage, GroupRequest, Reply,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use milena_reports::lag::PartitionLag;
use milena_runtime::system::{blocking, tasks};
use milena_runtime::telemetry::scrape::state::{GroupPartitionState, GroupState, GroupsState};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::group_lag::{GroupOffset, local_range, read_age};
use super::marker_lag::clear_marker_lags;
use super::offset_ranges::OffsetRanges;
use crate::broker::Broker;

/// The maximum number of rows in a scrape: one per committed offset, and one per group without any.
const MAX_ROWS: usize = 10_000;
/// The maximum total size of the names in these rows, in bytes. A name can be 32 KiB long and
/// appears in several metrics of its row.
const MAX_NAME_BYTES: usize = 2 << 20;
/// Rows per request to a coordinator.
const PAGE_ROWS: usize = 500;
/// The timeout for loading and querying all coordinators.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for responses from the leaders of partitions without a local replica.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// The least time for finding out which of those lags are only transaction markers.
const MIN_MARKER_TIMEOUT: Duration = Duration::from_millis(100);
/// Time limit for looking up ages.
const LAG_AGE_TIMEOUT: Duration = Duration::from_millis(500);
/// After this time, a scrape goes without ages, because a disk may hang.
const HUNG_READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits how many scrapes read logs at the same time.
static SCRAPE_PERMITS: Semaphore = Semaphore::const_new(1);

/// The lag from each committed offset in partitions without a local replica.
type RemoteLags = BTreeMap<(TopicPartition, Offset), PartitionLag>;

#[derive(Debug, Default)]
struct ScrapeRows {
    rows: Vec<GroupProgress>,
    name_bytes: usize,
}

impl ScrapeRows {
    /// Adds as many rows of a page as fit. Returns how many it left out.
    fn take(&mut self, page: Vec<GroupProgress>) -> usize {
        let mut left_out = 0;
        for row in page {
            let topic = row.committed.as_ref().map_or(0, |committed| committed.topic.len());
            let bytes = row.group.len() + topic;
            if self.name_bytes + bytes > MAX_NAME_BYTES {
                left_out += 1;
                continue;
            }
            self.name_bytes += bytes;
            self.rows.push(row);
        }
        left_out
    }
}

/// Returns the current state of all groups that this broker coordinates.
pub(super) async fn groups(broker: &Arc<Broker>) -> GroupsState {
    let deadline = tokio::time::Instant::now() + COORDINATOR_TIMEOUT;
    // Continues after a timeout, so that the next scrape finds the coordinators loaded.
    let requested = Arc::clone(broker);
    let loading = tasks::spawn(async move { requested.coordinators.groups.all().await.missing });
    if let Ok(Ok(Some(code))) = tokio::time::timeout_at(deadline, loading).await {
        debug!(%code, "a coordinator cannot be loaded for a scrape");
    }
    let mut shards = broker.coordinators.groups.loaded();
    // Those whose disk hangs come last, because they use up the time.
    let blocked: Vec<_> = shards.extract_if(.., |it| it.partition().is_blocked()).collect();
    shards.extend(blocked);
    let mut state = GroupsState {
        coordinators_left_out: expected_coordinators(broker).saturating_sub(shards.len()),
        ..GroupsState::default()
    };
    let mut rows = ScrapeRows::default();
    for shard in &shards {
        let requesting = async {
            let mut behind = None;
            loop {
                let max_rows = PAGE_ROWS.min(MAX_ROWS.saturating_sub(rows.rows.len()));
                let requested = GroupRequest::Progress { behind, max_rows };
                let Reply::Progress(GroupProgressPage { rows: page, left }) =
                    shard.call(requested).await?
                else {
                    return Err(ErrorCode::UNKNOWN_SERVER_ERROR);
                };
                behind = page.last().cloned();
                state.rows_left_out += rows.take(page);
                if left == 0 || behind.is_none() {
                    return Ok(left);
                }
            }
        };
        match tokio::time::timeout_at(deadline, requesting).await {
            Ok(Ok(left)) => state.rows_left_out += left,
            Ok(Err(_)) | Err(_) => state.coordinators_left_out += 1,
        }
    }
    let remote = remote_lags(broker, remote_offsets(broker, &rows.rows)).await;
    let found = Arc::new((Arc::clone(broker), remote, rows.rows, state));
    let measure = |turn: Option<SemaphorePermit<'static>>| {
        let found = Arc::clone(&found);
        // This task keeps running after a timeout, so it must own the permit.
        blocking::spawn(move || {
            let (broker, remote, rows, state) = &*found;
            let age_timeout = if turn.is_some() { LAG_AGE_TIMEOUT } else { Duration::ZERO };
            let mut state = state.clone();
            add_group_states((broker, remote), rows, age_timeout, &mut state);
            state
        })
    };
    let with_ages = async { measure(SCRAPE_PERMITS.acquire().await.ok()).await };
    match tokio::time::timeout(HUNG_READ_TIMEOUT, with_ages).await {
        Ok(measured) => measured.unwrap_or_default(),
        Err(_) => measure(None).await.unwrap_or_default(),
    }
}

fn expected_coordinators(broker: &Broker) -> usize {
    let image = broker.metadata.image();
    let topic = image.topic(broker.coordinators.groups.topic());
    let partitions = topic.into_iter().flat_map(|topic| topic.partitions());
    partitions.filter(|(_, partition)| partition.leader == broker.node_id).count()
}

/// Returns the committed offsets in the partitions that have no replica on this broker.
fn remote_offsets(broker: &Broker, rows: &[GroupProgress]) -> BTreeSet<(TopicPartition, Offset)> {
    let image = broker.metadata.image_owned();
    let committed = rows.iter().filter_map(|row| row.committed.as_ref().map(committed));
    let there = committed.filter(|one| one.is_there(&image) && one.find(broker).is_none());
    there.map(|one| ((one.topic.to_string(), one.partition), one.offset)).collect()
}

/// Returns the lags in the partitions whose leaders respond in time.
async fn remote_lags(broker: &Broker, offsets: BTreeSet<(TopicPartition, Offset)>) -> RemoteLags {
    let began_at = tokio::time::Instant::now();
    let partitions = offsets.iter().map(|(partition, _)| partition.clone()).collect();
    let ranges = OffsetRanges::of(broker, partitions, LEADER_TIMEOUT).await;
    let (mut keys, mut lags) = (Vec::new(), Vec::new());
    for (partition, offset) in offsets {
        let Some(range) = ranges.get(&partition) else { continue };
        let mut lag = PartitionLag::new(partition.clone(), Some(offset));
        lag.set_range(*range);
        keys.push((partition, offset));
        lags.push(lag);
    }
    // A leader that does not respond must not use up the time of the others.
    let limit = LEADER_TIMEOUT.saturating_sub(began_at.elapsed()).max(MIN_MARKER_TIMEOUT);
    clear_marker_lags(broker, &mut lags, limit).await;
    keys.into_iter().zip(lags).collect()
}

pub(super) fn committed(position: &CommittedPosition) -> GroupOffset {
    GroupOffset {
        topic: position.topic.clone(),
        topic_id: position.topic_id,
        partition: position.partition,
        offset: position.offset,
    }
}

/// Groups the rows and adds the lag of each. Blocks.
fn add_group_states(
    (broker, remote): (&Broker, &RemoteLags),
    rows: &[GroupProgress],
    age_timeout: Duration,
    state: &mut GroupsState,
) {
    let image = broker.metadata.image_owned();
    let until = Instant::now() + age_timeout;
    let mut groups: BTreeMap<Text, GroupState> = BTreeMap::new();
    for row in rows {
        let group = groups.entry(row.group.clone()).or_insert_with(|| GroupState {
            group: row.group.to_string(),
            ..GroupState::default()
        });
        (group.members, group.generation) = (row.members, row.generation);
        let Some(committed) = row.committed.as_ref().map(committed) else { continue };
        if !committed.is_there(&image) {
            continue;
        }
        let Some(one) = partition_state((broker, remote), committed, until) else {
            state.rows_left_out += 1;
            continue;
        };
        state.ages_left_out += usize::from(one.has_committed() && one.lag_seconds.is_none());
        group.partitions.push(one);
    }
    state.groups = groups.into_values().collect();
}

/// Returns the state of a group in one partition, from the local log or from the leader, which does
/// not report ages.
fn partition_state(
    (broker, remote): (&Broker, &RemoteLags),
    committed: GroupOffset,
    until: Instant,
) -> Option<GroupPartitionState> {
    let (local, isolation) = (committed.find(broker), Isolation::ReadUncommitted);
    let partition = (committed.topic.to_string(), committed.partition);
    let lag = match local {
        Some(local) => {
            let mut lag = PartitionLag::new(partition, Some(committed.offset));
            lag.set_range(local_range(&local, isolation));
            if committed.offset.0 >= 0 && Instant::now() < until {
                read_age(broker, &mut lag, &local, isolation);
            }
            lag
        }
        None => remote.get(&(partition, committed.offset))?.clone(),
    };
    Some(GroupPartitionState {
        lag: lag.offsets()?,
        lag_seconds: lag.seconds(),
        topic: lag.partition.0,
        partition: committed.partition,
        current_offset: committed.offset,
    })
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{Offset, PartitionIndex, Uuid};

    use super::*;

    fn row(group: &str) -> GroupProgress {
        let committed = CommittedPosition {
            topic: "topic".into(),
            topic_id: Uuid::ZERO,
            partition: PartitionIndex(0),
            offset: Offset(0),
        };
        GroupProgress { group: group.into(), members: 0, generation: 0, committed: Some(committed) }
    }

    /// Long names must not inflate a scrape to gigabytes or crowd out other groups.
    #[test]
    fn long_names_leave_others_their_place() {
        let mut rows = ScrapeRows::default();
        let long = "x".repeat(32_000);
        let left_out = rows.take(vec![row(&long); 100]);
        assert!(left_out > 0 && left_out < 100, "{left_out}");
        assert!(rows.name_bytes <= MAX_NAME_BYTES);
        assert_eq!(rows.take(vec![row("g")]), 0, "a short name still fits");
    }
}
