//! Offset resets of consumer groups and share groups, in two steps so that they can be previewed.

use std::collections::BTreeMap;

use milena_client::admin::{Admin, DescribedGroup};
use milena_client::{ClientError, Refused};
use milena_cluster::finished_ranges::FinishedRanges;
use milena_protocol::api::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic, DescribeShareGroupOffsetsResponsePartition,
};
use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_reports::format::counts::counted;
use tokio::time::{Instant, sleep};

use super::description::SHARE;
use super::retry::retry_request;
use crate::brokers::RETRY_INTERVAL;
use crate::offsets::{Position, Positions, ShorterPartitions, describe_again, resolve};

#[derive(Clone, Copy, Debug)]
pub struct ResetRequest<'a> {
    pub group: &'a str,
    /// The group as [`super::find`] describes it; `None` if it does not exist and will be created.
    pub existing: Option<&'a DescribedGroup>,
    /// Whether the caller means a share group. An existing share group is one anyway.
    pub is_share: bool,
    pub topic: &'a str,
    pub positions: &'a Positions,
}

/// The offsets that a reset will commit.
#[derive(Clone, Debug)]
pub struct ResetPlan {
    group: String,
    topic: String,
    pub topic_id: Uuid,
    /// Whether it sets the start offsets of a share group.
    pub is_share: bool,
    has_members: bool,
    /// The changes, ordered by partition.
    pub resets: Vec<PartitionReset>,
    /// The jobs beyond the new offsets that a share group has finished. Only a restore sets any.
    pub(crate) finished: BTreeMap<PartitionIndex, FinishedRanges>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PartitionReset {
    pub partition: PartitionIndex,
    /// The committed offset before the reset, if there is one.
    pub previous: Option<Offset>,
    /// The new offset, which is within the log.
    pub next: Offset,
    /// The number of offsets that the group has processed, and will receive again. A share group
    /// has such offsets beyond its start offset too, because jobs finish in any order.
    pub reprocessed: i64,
    /// The number of offsets that the group has not processed, and will not receive.
    pub skipped: i64,
    /// False if the jobs that a share group has finished beyond its start offset are unknown.
    pub is_exact: bool,
}

impl PartitionReset {
    /// `finished` has the offsets from `previous` on that the group has processed.
    fn new(
        partition: PartitionIndex,
        previous: Option<Offset>,
        next: Offset,
        finished: Option<&FinishedRanges>,
    ) -> Self {
        let start = previous.unwrap_or(next);
        let finished_in = |first: Offset, end: Offset| -> i64 {
            let ranges = finished.into_iter().flat_map(FinishedRanges::iter);
            ranges.map(|it| (it.end.min(end).0 - it.first.max(first).0).max(0)).sum()
        };
        Self {
            partition,
            previous,
            next,
            reprocessed: (start.0 - next.0).max(0) + finished_in(start.max(next), Offset(i64::MAX)),
            skipped: (next.0 - start.0).max(0) - finished_in(start, next),
            is_exact: finished.is_some(),
        }
    }
}

/// Computes the new offsets without changing anything.
///
/// # Errors
/// When a partition does not exist or has no leader, a share group's state in it cannot be read, an
/// offset is beyond the end, or there is no offset to shift from.
pub async fn plan(admin: &Admin, request: ResetRequest<'_>) -> Result<ResetPlan, ClientError> {
    let ResetRequest { group, existing, is_share, topic, positions } = request;
    let described = admin.describe_topic(topic).await?;
    let has_jobs = existing.is_some_and(|group| group.kind == SHARE);
    let (mut committed, mut states) = (BTreeMap::new(), ShareStates::new());
    if has_jobs {
        states = share_states(admin, group, topic, None).await?;
        let start = |(index, state): (&PartitionIndex, &ShareState)| {
            Some(((topic.to_owned(), *index), start_offset(state)?))
        };
        committed.extend(states.iter().filter_map(start));
    } else if existing.is_some() {
        committed = admin.group_offsets(group).await?.into_iter().collect();
    }
    let mut resets = Vec::new();
    let offsets = resolve(admin, &described, positions, &committed, ShorterPartitions::Any).await?;
    for (partition, next) in offsets {
        // Only a request for a single partition returns ranges of any size.
        if states.get(&partition).and_then(finished_jobs).is_some_and(|it| it.is_omitted()) {
            states.append(&mut share_states(admin, group, topic, Some(partition)).await?);
        }
        let (previous, finished) = match states.get(&partition) {
            Some(state) => read_state(state, group, topic)?,
            None => (committed.get(&(topic.to_owned(), partition)).copied(), None),
        };
        let is_started = has_jobs && previous.is_some();
        let finished = if is_started { finished } else { Some(FinishedRanges::default()) };
        let finished = finished.filter(|it| !it.is_omitted());
        resets.push(PartitionReset::new(partition, previous, next?, finished.as_ref()));
    }
    Ok(ResetPlan {
        group: group.to_owned(),
        topic: topic.to_owned(),
        topic_id: described.id,
        is_share: is_share || has_jobs,
        has_members: existing.is_some_and(|group| !group.members.is_empty()),
        resets,
        finished: BTreeMap::new(),
    })
}

/// Checks the permissions that a reset needs in a group of any kind, and in a topic that need not
/// exist. OffsetCommit has no dry run, so it commits to a partition that no topic has.
///
/// # Errors
/// GROUP_AUTHORIZATION_FAILED or TOPIC_AUTHORIZATION_FAILED, or if no broker responds.
pub async fn check_permissions(admin: &Admin, group: &str, topic: &str) -> Result<(), ClientError> {
    const LAST_VERSION_WITH_NAMES: i16 = 9;
    let partitions = vec![OffsetCommitRequestPartition {
        partition_index: PartitionIndex(-1),
        ..Default::default()
    }];
    let topics =
        vec![OffsetCommitRequestTopic { name: topic.into(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
    let connection = admin.client().any().await?;
    let version = connection.version_of::<OffsetCommitRequest>()?.min(LAST_VERSION_WITH_NAMES);
    let response = connection.submit(&request, version)?.wait().await?;
    let code = response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code).next();
    let (code, what) = match code {
        Some(code @ ErrorCode::GROUP_AUTHORIZATION_FAILED) => (code, format!("group {group}")),
        Some(code @ ErrorCode::TOPIC_AUTHORIZATION_FAILED) => (code, format!("topic {topic}")),
        _ => return Ok(()),
    };
    Err(Refused { code, message: None }.of(what))
}

type ShareState = DescribeShareGroupOffsetsResponsePartition;
type ShareStates = BTreeMap<PartitionIndex, ShareState>;

fn start_offset(state: &ShareState) -> Option<Offset> {
    Some(state.start_offset).filter(|start| *start >= Offset::ZERO)
}

/// Returns the jobs that are finished beyond the start offset, which Apache Kafka does not report.
fn finished_jobs(state: &ShareState) -> Option<FinishedRanges> {
    FinishedRanges::from_wire(state.finished_digest, state.finished_ranges.clone())
}

/// Returns the start offset and the finished jobs. An error must not pass for a missing offset.
fn read_state(
    state: &ShareState,
    group: &str,
    topic: &str,
) -> Result<(Option<Offset>, Option<FinishedRanges>), ClientError> {
    if state.error_code.is_none() {
        return Ok((start_offset(state), finished_jobs(state)));
    }
    let message = format!(
        "the state of share group {group} in {topic}-{} is unavailable; check `milena cluster \
         health`, and try again",
        state.partition_index
    );
    Err(Refused { code: ErrorCode::LEADER_NOT_AVAILABLE, message: Some(message) }.of("the offsets"))
}

/// Reads a share group's state in one partition of a topic, or in all that it has. Only a request
/// for ranges makes every release report an unreadable state as an error, and it needs no leader.
async fn share_states(
    admin: &Admin,
    group: &str,
    topic: &str,
    only: Option<PartitionIndex>,
) -> Result<ShareStates, ClientError> {
    let topics = only.map(|index| {
        let partitions = vec![index];
        vec![DescribeShareGroupOffsetsRequestTopic { topic_name: topic.into(), partitions }]
    });
    let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics }];
    let request = &DescribeShareGroupOffsetsRequest { groups, max_ranges_bytes: i32::MAX };
    let read = || async move {
        let (_, coordinator) = admin.client().coordinator(group).await?;
        let mut states = ShareStates::new();
        for found in coordinator.ask(request).await?.groups {
            Refused::check(found.error_code, found.error_message.as_deref())
                .map_err(|refused| refused.of(format!("offsets of share group {group}")))?;
            for named in found.topics.into_iter().filter(|it| it.topic_name == topic) {
                states.extend(named.partitions.into_iter().map(|it| (it.partition_index, it)));
            }
        }
        Ok(states)
    };
    retry_request(admin, read).await
}

impl ResetPlan {
    /// Says what the group will do, such as `reprocess 5 records and skip 0 records`.
    pub fn effect(&self) -> String {
        let noun = if self.is_share { "job" } else { "record" };
        let total = |part: fn(&PartitionReset) -> i64| {
            let total = self.resets.iter().map(part).fold(0, i64::saturating_add);
            counted(usize::try_from(total).unwrap_or(0), noun)
        };
        let (reprocessed, skipped) = (total(|it| it.reprocessed), total(|it| it.skipped));
        match self.resets.iter().all(|it| it.is_exact) {
            true => format!("reprocess {reprocessed} and skip {skipped}"),
            false => format!(
                "reprocess {reprocessed} and any others that it has finished after the new \
                 offsets, and skip up to {skipped}"
            ),
        }
    }

    /// Returns the positions that plan the same offsets, wherever the logs end by then.
    pub fn positions(&self) -> Positions {
        let each = self.resets.iter().map(|it| (it.partition, Position::Offset(it.next)));
        Positions::Each(each.collect())
    }

    /// Checks that the group had no members when the plan was made.
    ///
    /// # Errors
    /// NON_EMPTY_GROUP.
    pub fn check_inactive(&self) -> Result<(), ClientError> {
        if self.has_members { Err(self.not_empty()) } else { Ok(()) }
    }

    /// Commits the offsets, retrying while the coordinator is not ready. In a new cluster, its
    /// internal topic has only just been created.
    ///
    /// # Errors
    /// When the group has members, the topic has been recreated, or the coordinator does not
    /// respond or rejects a partition.
    pub async fn apply(&self, admin: &Admin) -> Result<(), ClientError> {
        self.check_inactive()?;
        let deadline = Instant::now() + admin.client().options().patience;
        loop {
            let sent_at = Instant::now();
            let Err(error) = self.commit(admin).await else { return Ok(()) };
            // A member has joined since the plan was made.
            if let Some(ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::NON_EMPTY_GROUP) = error.code() {
                return Err(self.not_empty());
            }
            // Give up if another attempt as slow as this one would miss the deadline.
            if !error.is_retriable() || Instant::now() + sent_at.elapsed() >= deadline {
                return Err(error);
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn commit(&self, admin: &Admin) -> Result<(), ClientError> {
        let group = &self.group;
        // Not every request has the topic's id, so the wait for a coordinator precedes the check.
        admin.client().coordinator(group).await?;
        let topic = describe_again(admin, &self.topic, self.topic_id).await?;
        let offsets = self.resets.iter().map(|it| (it.partition, it.next));
        let results = match self.is_share {
            true => {
                let named = offsets.map(|(index, next)| ((self.topic.clone(), index), next));
                let mut finished = BTreeMap::new();
                for (index, ranges) in &self.finished {
                    finished.insert((self.topic.clone(), *index), ranges.packed.clone());
                }
                admin.set_share_group_progress(group, &named.collect(), &finished).await?
            }
            false => admin.reset_group_offsets(group, &topic, &offsets.collect()).await?,
        };
        let committed = results.iter().filter(|(_, result)| result.is_ok()).count();
        for ((topic, index), result) in results {
            result.map_err(|refused| match committed {
                0 => refused.of(format!("group {group}")),
                _ => refused.of(format!("group {group}, {topic}-{index} ({committed} were reset)")),
            })?;
        }
        Ok(())
    }

    fn not_empty(&self) -> ClientError {
        let message = format!("group {} has members; stop its consumers first", self.group);
        Refused { code: ErrorCode::NON_EMPTY_GROUP, message: Some(message) }.of("the reset")
    }
}

#[cfg(test)]
mod tests {
    use milena_cluster::finished_ranges::FinishedRange;

    use super::*;

    #[test]
    fn an_unreadable_state_is_not_a_missing_offset() {
        let unstarted = ShareState { start_offset: Offset::NONE, ..Default::default() };
        assert_eq!(read_state(&unstarted, "g", "t").unwrap().0, None);
        let failed = ShareState { error_code: ErrorCode::COORDINATOR_NOT_AVAILABLE, ..unstarted };
        assert!(read_state(&failed, "g", "t").is_err_and(|error| error.is_retriable()));
    }

    #[test]
    fn jobs_that_are_finished_beyond_the_start_offset_are_reprocessed_and_not_skipped() {
        let range = FinishedRange { first: Offset(12), end: Offset(20), dead_letter_count: 0 };
        let finished = FinishedRanges::pack(&mut std::iter::once(range));
        for (next, expected) in [(4, (14, 0)), (10, (8, 0)), (15, (5, 2)), (23, (0, 5))] {
            let (index, start) = (PartitionIndex(0), Some(Offset(10)));
            let reset = PartitionReset::new(index, start, Offset(next), Some(&finished));
            assert_eq!((reset.reprocessed, reset.skipped), expected, "to {next}");
        }
    }
}
