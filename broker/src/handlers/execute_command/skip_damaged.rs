//! Skips damaged offsets in one of this broker's replicas, for `milena topic skip-damaged`.
//!
//! The broker responds before the offsets are skipped: the repair task first tries the other
//! replicas once more.

use std::ops::Range;

use milena_cluster::controller::ControllerError;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::partition::TopicIdPartition;
use milena_reports::command::SkipDamaged;
use milena_runtime::security::AclResourceType;
use milena_runtime::security::audit::{self, AuditedChange};

use crate::broker::Broker;
use crate::request_steps::resolve::{self, TopicKey};

/// Executes an authorized command, and returns the change to audit.
pub(super) fn execute(
    broker: &Broker,
    command: &SkipDamaged,
) -> Result<AuditedChange, ControllerError> {
    let invalid = |message| Err(ControllerError::new(ErrorCode::INVALID_REQUEST, message));
    if command.broker != broker.node_id.0 {
        return invalid(format!("send this command to broker {}", command.broker));
    }
    let (name, index) = (command.topic.as_str(), command.partition);
    let Range { start, end } = command.offsets;
    let topic = resolve::existing_topic(broker, TopicKey::Name(&name.into()))?;
    let board = &broker.metrics.observed.damage;
    let log = TopicIdPartition::new(topic.id, PartitionIndex(index));
    let reports = board.reports_of(log);
    let mut lost = reports.iter().filter(|report| report.has_no_copy);
    if start >= end || !lost.any(|it| it.start_offset < end && start < it.end_offset) {
        return invalid(format!("{name}-{index} has no unrepairable damage at these offsets"));
    }
    board.request_skip(log, Offset(start)..Offset(end));
    let change = format!("skip damaged offsets {start} to {} of partition {index}", end - 1);
    Ok(AuditedChange::new(audit::resource(AclResourceType::Topic, name), change))
}
