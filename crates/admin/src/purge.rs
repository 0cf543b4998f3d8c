//! Purging: destroying the records that have been removed from a topic, and the deleted topics of
//! its name. It takes two steps, so that it can be previewed.

use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::consumer::Isolation;
use milena_cluster::metadata::topic_names::check_name;
pub use milena_cluster::purge::{PurgeGoal, PurgeRequest, Remnant};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use milena_reports::command::{self, Command};
use milena_reports::purge::PurgeQuery;
pub use milena_reports::purge::PurgeReport;
use milena_reports::status;
use tokio::time::{Instant, sleep};

use crate::error::OperationError;
use crate::offsets::offset_ranges;

/// What a purge does not destroy.
pub const BEYOND_REACH: &str = "A purge does not reach earlier versions of objects in a versioned \
                                bucket, snapshots and copies of disks or of the bucket, \
                                unregistered brokers, or mirrors in other clusters.";

const POLL_PAUSE: Duration = Duration::from_millis(300);
/// How long only blocked remnants must be left. A change of leader can look like that briefly.
const BLOCKED_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
pub struct PurgePlan {
    pub request: PurgeRequest,
    /// What else the purge affects, and the state of an earlier one.
    pub report: PurgeReport,
}

/// Returns what a purge would destroy. The topic need not exist.
///
/// # Errors
/// If a permission is missing, or a partition has no leader.
pub async fn plan(admin: &Admin, topic: &str) -> Result<PurgePlan, OperationError> {
    check_name(topic).map_err(OperationError::Invalid)?;
    let mut request = PurgeRequest { topic: topic.to_owned(), ..PurgeRequest::default() };
    match admin.describe_topic(topic).await {
        Ok(found) => {
            let indexes = (0..).map(PartitionIndex).take(found.partitions.len());
            let partitions: Vec<_> = indexes.map(|it| (topic.to_owned(), it)).collect();
            let ranges = offset_ranges(admin, &partitions, Isolation::ReadUncommitted).await?;
            for range in ranges.into_values() {
                request.goals.push(range.map(|it| PurgeGoal { start: it.first.0, end: it.end.0 })?);
            }
            request.topic_id = Some(found.id.to_string());
        }
        Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {}
        Err(error) => return Err(error.into()),
    }
    let mut report = report(admin, topic).await?;
    report.is_compacted &= request.topic_id.is_some();
    command::validate(admin, Command::Purge(request.clone())).await?;
    Ok(PurgePlan { request, report })
}

/// Requests the purge, and waits until it is done or blocked, or for `wait`. Returns what is left,
/// which is empty only if it is done. The cluster continues the purge in any case.
pub async fn apply(
    admin: &Admin,
    plan: &PurgePlan,
    wait: Duration,
    mut progress: impl FnMut(&[Remnant]),
) -> Result<Vec<Remnant>, ClientError> {
    let number = command::execute(admin, &Command::Purge(plan.request.clone())).await?.records;
    let (began_at, mut moved_at) = (Instant::now(), Instant::now());
    loop {
        let left = match report(admin, &plan.request.topic).await {
            Ok(it) if it.metadata_offset >= number && !it.is_pending => return Ok(Vec::new()),
            Ok(it) if !it.remnants.is_empty() => it.remnants,
            Ok(_) => vec![Remnant::waiting("the brokers have not reported yet".to_owned())],
            Err(error) => vec![Remnant::waiting(format!("no broker reports progress: {error}"))],
        };
        if !left.iter().all(|remnant| remnant.is_blocked) {
            moved_at = Instant::now();
        }
        if began_at.elapsed() >= wait || moved_at.elapsed() >= BLOCKED_TIMEOUT {
            return Ok(left);
        }
        progress(&left);
        sleep(POLL_PAUSE).await;
    }
}

/// Returns the report of the first broker that has one.
async fn report(admin: &Admin, topic: &str) -> Result<PurgeReport, OperationError> {
    let message = "these brokers cannot purge; upgrade them to this release of Milena";
    let mut failure = OperationError::Invalid(message.to_owned());
    for broker in admin.describe_cluster().await?.brokers.iter().filter(|it| !it.is_fenced) {
        match status::query(admin, broker.node_id, &PurgeQuery(topic)).await {
            Ok(Some(report)) => return Ok(report),
            Ok(None) => {}
            Err(error) if error.code().is_some() && !error.is_retriable() => {
                return Err(error.into());
            }
            Err(error) => failure = error.into(),
        }
    }
    Err(failure)
}
