//! Validation and decoding of heartbeat requests.

use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatTaskIds,
};

use super::task::{TargetTasks, TaskId, TaskRole};
use crate::group::decision::GroupError;
use crate::group::membership::{
    check_epoch_fields, check_id_lengths, check_not_blank, invalid_request,
};

/// Validates the parts of a heartbeat that do not depend on the group.
///
/// # Errors
/// INVALID_REQUEST (42).
pub(in crate::group) fn check_form(
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(), GroupError> {
    check_not_blank("MemberId", Some(&request.member_id))?;
    check_not_blank("GroupId", Some(&request.group_id))?;
    check_not_blank("InstanceId", request.instance_id.as_ref())?;
    check_not_blank("RackId", request.rack_id.as_ref())?;
    check_id_lengths(&request.group_id, &request.member_id)?;
    let tasks = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let said = tasks.iter().filter(|tasks| tasks.is_some()).count();
    if said != 0 && said != tasks.len() {
        return invalid_request("If one task-type is non-null, all must be non-null.");
    }
    if request.warmup_tasks.as_ref().is_some_and(|tasks| !tasks.is_empty()) {
        return invalid_request("WarmupTasks are not assigned, so no member can have them.");
    }
    let epoch = request.member_epoch;
    if epoch != 0 && request.topology.is_some() {
        return invalid_request("Topology can only be provided when (re-)joining.");
    }
    check_epoch_fields(epoch, request.instance_id.as_ref(), request.rebalance_timeout_ms)?;
    if epoch == 0 {
        if request.topology.is_none() {
            return invalid_request("Topology must be non-null when (re-)joining.");
        }
        if tasks.iter().any(|tasks| tasks.as_ref().is_none_or(|tasks| !tasks.is_empty())) {
            return invalid_request(
                "ActiveTasks, StandbyTasks and WarmupTasks must be empty when (re-)joining.",
            );
        }
    }
    Ok(())
}

/// The tasks that a member reports; none if it reports nothing.
pub(super) fn reported_tasks(request: &StreamsGroupHeartbeatRequest) -> Option<TargetTasks> {
    let (active, standby) = (request.active_tasks.as_ref()?, request.standby_tasks.as_ref()?);
    let of = |role, ids: &[StreamsGroupHeartbeatTaskIds]| -> TargetTasks {
        let each = ids.iter().flat_map(|id| {
            let subtopology = id.subtopology_id.detach();
            id.partitions.iter().map(move |partition| {
                (role, TaskId { subtopology: subtopology.clone(), partition: *partition })
            })
        });
        each.collect()
    };
    let mut tasks = of(TaskRole::Active, active);
    tasks.extend(of(TaskRole::Standby, standby));
    Some(tasks)
}
