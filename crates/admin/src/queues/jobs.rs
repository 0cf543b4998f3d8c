//! Retries, skips and purges the jobs of a share group, while its workers run.

use std::collections::BTreeMap;

use milena_client::admin::{Admin, TopicPartition};
use milena_client::client::Topics;
use milena_client::consumer::Isolation;
use milena_client::{ClientError, Refused};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_reports::command::{self, AlterJobs, Command, JobAction};
use milena_reports::format::counts::counted;
use tokio::time::{Instant, sleep};

use crate::brokers::RETRY_INTERVAL;
use crate::error::OperationError;
use crate::offsets::offset_ranges;

#[derive(Clone, Copy, Debug)]
pub struct JobSelection<'a> {
    pub group: &'a str,
    pub topic: &'a str,
    /// The id that the topic had in a preview. The jobs of a recreated topic are then left alone.
    pub topic_id: Option<Uuid>,
    /// `None` for all partitions. A retry or a skip may omit it only if the topic has just one.
    pub partition: Option<i32>,
    pub action: JobAction,
}

/// Changes the jobs, or only checks that it could, and returns their number. That of a purge can
/// include transaction markers.
///
/// # Errors
/// When the job is not in a state for the action, or a leader fails. A partition that rejects a
/// purge does not stop the others.
pub async fn alter_jobs(
    admin: &Admin,
    selection: JobSelection<'_>,
    validate_only: bool,
) -> Result<i64, OperationError> {
    let JobSelection { topic, partition, action, .. } = selection;
    let count = admin.describe_topic(topic).await?.partitions.len();
    if partition.is_none() && count > 1 && action != JobAction::Purge {
        let message = format!("topic {topic} has {count} partitions; name the job's partition");
        return Err(OperationError::Invalid(message));
    }
    let indexes = partition.map_or(0..=count as i32 - 1, |index| index..=index);
    let actions: Vec<_> = indexes.map(|index| (index, action)).collect();
    alter_partitions(admin, selection, &actions, validate_only).await
}

/// Returns where the selected partitions end now, and an upper bound of the jobs that
/// [`purge_before`] drops before these offsets.
///
/// # Errors
/// As [`alter_jobs`].
pub async fn preview_purge(
    admin: &Admin,
    selection: JobSelection<'_>,
) -> Result<(BTreeMap<PartitionIndex, Offset>, i64), OperationError> {
    let topic = admin.describe_topic(selection.topic).await?;
    let indexes = topic.partitions.iter().map(|it| it.index);
    let indexes = indexes.filter(|index| selection.partition.is_none_or(|it| it == index.0));
    let partitions: Vec<_> = indexes.map(|index| (selection.topic.to_owned(), index)).collect();
    // The count omits the jobs of open transactions, so the purge must too.
    let ranges = offset_ranges(admin, &partitions, Isolation::ReadCommitted).await?;
    let mut ends = BTreeMap::new();
    for ((_, index), range) in ranges {
        ends.insert(index, range?.end);
    }
    let all = JobSelection { action: JobAction::Purge, ..selection };
    Ok((ends, alter_jobs(admin, all, true).await?))
}

/// Returns the partitions in which an open transaction holds back its jobs and all later ones.
/// Those whose leader does not respond are omitted.
///
/// # Errors
/// When no broker responds.
pub async fn held_back(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> Result<Vec<TopicPartition>, ClientError> {
    // In this order, a job that arrives in between cannot pass for one that is held back.
    let all = offset_ranges(admin, partitions, Isolation::ReadUncommitted).await?;
    let stable = offset_ranges(admin, partitions, Isolation::ReadCommitted).await?;
    let is_held_back = |partition: &&TopicPartition| {
        let ranges = (stable.get(*partition), all.get(*partition));
        matches!(ranges, (Some(Ok(stable)), Some(Ok(all))) if stable.end < all.end)
    };
    Ok(partitions.iter().filter(is_held_back).cloned().collect())
}

/// Drops the unfinished jobs before an offset in each partition, or only counts them.
///
/// # Errors
/// As [`alter_jobs`].
pub async fn purge_before(
    admin: &Admin,
    selection: JobSelection<'_>,
    ends: &BTreeMap<PartitionIndex, Offset>,
    validate_only: bool,
) -> Result<i64, OperationError> {
    let actions = ends.iter().map(|(index, end)| (index.0, JobAction::PurgeBefore(end.0)));
    alter_partitions(admin, selection, &actions.collect::<Vec<_>>(), validate_only).await
}

async fn alter_partitions(
    admin: &Admin,
    selection: JobSelection<'_>,
    actions: &[(i32, JobAction)],
    validate_only: bool,
) -> Result<i64, OperationError> {
    let (mut jobs, mut done, mut failure) = (0, 0, None);
    for &(index, action) in actions {
        match alter_partition(admin, JobSelection { action, ..selection }, index, validate_only)
            .await
        {
            Ok(records) => (jobs, done) = (jobs + records, done + 1),
            Err(error) => {
                // Each further partition might take as long to fail.
                let stops = error.is_retriable() || error.code().is_none();
                failure = failure.or(Some(error));
                if stops {
                    break;
                }
            }
        }
    }
    match failure {
        None => Ok(jobs),
        Some(error) if done == 0 || validate_only => Err(error.into()),
        Some(error) => {
            let jobs = counted(usize::try_from(jobs).unwrap_or(0), "job");
            let purged = format!("{jobs} purged in {done} of {} partitions", actions.len());
            Err(OperationError::Incomplete(error, purged))
        }
    }
}

async fn alter_partition(
    admin: &Admin,
    JobSelection { group, topic, topic_id, action, .. }: JobSelection<'_>,
    partition: i32,
    validate_only: bool,
) -> Result<i64, ClientError> {
    let deadline = Instant::now() + admin.client().options().patience;
    loop {
        let broker = admin.client().leader(topic, PartitionIndex(partition)).await?.node_id.0;
        let (group, name) = (group.to_owned(), topic.to_owned());
        let topic_id = topic_id.map(|id| id.to_string());
        let jobs =
            AlterJobs { broker, group, topic: name, topic_id, partition, action, validate_only };
        let error = match command::execute(admin, &Command::AlterJobs(jobs)).await {
            Ok(response) => return Ok(response.records),
            Err(error) => error,
        };
        if matches!(action, JobAction::PurgeBefore(_)) && command::is_too_new(&error) {
            let message = format!(
                "broker {broker} runs an earlier release, which cannot keep the jobs that arrive \
                 after a preview; finish the upgrade, or drop those too with `milena queue purge \
                 --yes`"
            );
            let code = ErrorCode::INVALID_REQUEST;
            return Err(Refused { code, message: Some(message) }.of("the purge"));
        }
        let has_moved = matches!(
            error.code(),
            Some(ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::LEADER_NOT_AVAILABLE)
        );
        if !has_moved || Instant::now() >= deadline {
            return Err(error);
        }
        sleep(RETRY_INTERVAL).await;
        admin.client().refresh(Topics::Named(&[topic]), false).await?;
    }
}
