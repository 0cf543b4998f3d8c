//! Retries, skips and purges the jobs of a share group, while its workers run.

use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::client::Topics;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use milena_reports::command::{self, AlterJobs, Command, JobAction};
use milena_reports::format::counts::counted;
use tokio::time::{Instant, sleep};

use crate::brokers::RETRY_INTERVAL;
use crate::error::OperationError;

#[derive(Clone, Copy, Debug)]
pub struct JobSelection<'a> {
    pub group: &'a str,
    pub topic: &'a str,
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
    let (mut jobs, mut done, mut failure) = (0, 0, None);
    for index in indexes {
        match alter_partition(admin, selection, index, validate_only).await {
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
            let purged = format!("{jobs} purged in {done} of {count} partitions");
            Err(OperationError::Incomplete(error, purged))
        }
    }
}

async fn alter_partition(
    admin: &Admin,
    JobSelection { group, topic, action, .. }: JobSelection<'_>,
    partition: i32,
    validate_only: bool,
) -> Result<i64, ClientError> {
    let deadline = Instant::now() + admin.client().options().patience;
    loop {
        let broker = admin.client().leader(topic, PartitionIndex(partition)).await?.node_id.0;
        let (group, name) = (group.to_owned(), topic.to_owned());
        let jobs = AlterJobs { broker, group, topic: name, partition, action, validate_only };
        let error = match command::execute(admin, &Command::AlterJobs(jobs)).await {
            Ok(response) => return Ok(response.records),
            Err(error) => error,
        };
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
