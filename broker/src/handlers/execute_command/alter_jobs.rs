//! Retries, skips or purges jobs of a share group in one partition, for `milena queue`.

use milena_cluster::controller::ControllerError;
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_reports::command::{AlterJobs, Command, JobAction};
use milena_runtime::request::RequestContext;

use crate::broker::Broker;
use crate::request_steps::groups;
use crate::request_steps::resolve::{self, TopicKey};

/// Executes and audits an authorized command, and returns the number of affected jobs.
pub(super) async fn execute(
    broker: &Broker,
    context: &RequestContext,
    command: &AlterJobs,
) -> Result<i64, ControllerError> {
    let result = match command.broker == broker.node_id.0 {
        true => execute_here(broker, command).await,
        false => relay(broker, command).await,
    };
    let outcome = match &result {
        Ok(_) => Some(""),
        Err(ControllerError { code, .. }) => {
            (code.is_retriable() || *code == ErrorCode::UNKNOWN_SERVER_ERROR).then_some("possibly ")
        }
    };
    if let Some(possibly) = outcome.filter(|_| !command.validate_only) {
        let place = format!("{}-{}", command.topic, command.partition);
        let change = match (command.action, &result) {
            (JobAction::Retry(at), _) => format!("offset {at} of {place} {possibly}retried"),
            (JobAction::Skip(at), _) => format!("offset {at} of {place} {possibly}skipped"),
            (JobAction::Purge | JobAction::PurgeBefore(_), Ok(jobs)) => {
                format!("{place} purged, jobs: {jobs}")
            }
            (JobAction::Purge | JobAction::PurgeBefore(_), Err(_)) => {
                format!("{place} possibly purged")
            }
        };
        broker.audit_group(context, &command.group, &change);
    }
    result
}

async fn execute_here(broker: &Broker, command: &AlterJobs) -> Result<i64, ControllerError> {
    groups::check_share_protocol(broker)?;
    let name = command.topic.as_str().into();
    let topic_id = resolve::existing_topic(broker, TopicKey::Name(&name))?.id;
    if command.topic_id.as_ref().is_some_and(|id| *id != topic_id.to_string()) {
        let message = "the topic was deleted and recreated in the meantime; nothing was changed";
        return Err(ControllerError::new(ErrorCode::INVALID_REQUEST, message));
    }
    let (group, partition) = (command.group.as_str().into(), PartitionIndex(command.partition));
    let led = broker.replicas.leading(&topic_id, partition)?;
    let key = SharePartitionKey { group, topic_id, partition };
    broker.share.partitions.intervene(&key, &led, command.action, command.validate_only).await
}

/// The commands of the REST API and the console start on any node. The leader sees this node
/// instead of the caller.
async fn relay(broker: &Broker, command: &AlterJobs) -> Result<i64, ControllerError> {
    // The leader waits for a write, which must not delay other callers.
    let pool = broker.peers.records.apart();
    let request = Command::AlterJobs(command.clone()).to_request();
    let Some(response) = pool.send(NodeId(command.broker), &request, 0).await else {
        let message = format!("broker {} does not respond", command.broker);
        return Err(ControllerError::new(ErrorCode::REQUEST_TIMED_OUT, message));
    };
    let message = response.error_message.as_deref().unwrap_or_default();
    match response.error_code {
        ErrorCode::NONE => Ok(response.records),
        code => Err(ControllerError::new(code, message)),
    }
}
