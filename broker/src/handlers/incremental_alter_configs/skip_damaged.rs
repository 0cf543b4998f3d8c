//! Skips damaged offsets in one of this broker's replicas, for `milena topic skip-damaged`.
//!
//! The request is an IncrementalAlterConfigs that sets [`SKIP_DAMAGED_KEY`] of this broker. Nothing
//! is stored under the key. The broker handles it itself, and responds before the offsets are
//! skipped: the repair task first tries the other replicas once more.

use milena_cluster::metadata::image::ConfigResource;
use milena_protocol::api::incremental_alter_configs::{
    IncrementalAlterConfigsResource, IncrementalAlterConfigsResourceResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::partition::TopicIdPartition;

use crate::broker::Broker;
use crate::broker::resolve::{self, TopicKey};
use crate::request::RequestContext;
use crate::security::audit::{self, AuditedChange};
use crate::security::{AclOperation, AclResourceType};

/// The key. Its value is `TOPIC:PARTITION:START_OFFSET:END_OFFSET`, with an exclusive end.
pub const SKIP_DAMAGED_KEY: &str = "milena.skip.damaged";

/// Handles a resource that sets the key and nothing else; `None` for any other resource.
pub(super) fn handle(
    broker: &Broker,
    context: &RequestContext,
    resource: &IncrementalAlterConfigsResource,
    validate_only: bool,
) -> Option<IncrementalAlterConfigsResourceResponse> {
    let [config] = resource.configs.as_slice() else { return None };
    if resource.resource_type != ConfigResource::BROKER || *config.name != *SKIP_DAMAGED_KEY {
        return None;
    }
    let value = config.value.as_deref().unwrap_or_default();
    let result = match resource.resource_name.parse() == Ok(broker.node_id.0) {
        true => skip(broker, context, value, validate_only),
        false => Err(invalid(format!("send {SKIP_DAMAGED_KEY} to the broker that it names"))),
    };
    let (error_code, message) = result
        .map_or_else(|(code, message)| (code, Some(message.into())), |()| (ErrorCode::NONE, None));
    Some(IncrementalAlterConfigsResourceResponse {
        error_code,
        error_message: message,
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.detach(),
    })
}

fn skip(
    broker: &Broker,
    context: &RequestContext,
    value: &str,
    validate_only: bool,
) -> Result<(), (ErrorCode, String)> {
    let (name, index, start, end) = parse(value).ok_or_else(|| {
        invalid(format!("{SKIP_DAMAGED_KEY} must be TOPIC:PARTITION:START_OFFSET:END_OFFSET"))
    })?;
    // As for DeleteRecords.
    let topic = resolve::topic(broker, context, AclOperation::Delete, TopicKey::Name(&name.into()))
        .map_err(|code| (code, code.text().unwrap_or_default().to_owned()))?;
    let (board, log) =
        (&broker.metrics.observed.damage, TopicIdPartition::new(topic.id, PartitionIndex(index)));
    let reports = board.reports_of(log);
    if !reports.iter().any(|it| it.has_no_copy && it.start_offset < end && start < it.end_offset) {
        return Err(invalid(format!("{name}-{index} has no unrepairable damage at these offsets")));
    }
    if !validate_only {
        let change = format!("skip damaged offsets {start} to {} of partition {index}", end - 1);
        let resource = audit::resource(AclResourceType::Topic, name);
        broker.security.audit.changed(context.origin(), AuditedChange::new(resource, change));
        board.request_skip(log, Offset(start)..Offset(end));
    }
    Ok(())
}

fn parse(value: &str) -> Option<(&str, i32, i64, i64)> {
    let [topic, partition, start, end] = value.splitn(4, ':').collect::<Vec<_>>()[..] else {
        return None;
    };
    let (start, end) = (start.parse().ok()?, end.parse().ok()?);
    (start < end).then_some((topic, partition.parse().ok()?, start, end))
}

fn invalid(message: String) -> (ErrorCode, String) {
    (ErrorCode::INVALID_REQUEST, message)
}
