//! Validation and decoding of heartbeat requests.

use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatTaskIds,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::member::{LEAVE_GROUP_MEMBER_EPOCH, LEAVE_GROUP_STATIC_MEMBER_EPOCH};
use super::task::{TargetTasks, TaskId, TaskRole};
use crate::group::decision::{GroupError, MAX_KEY_TEXT};

/// Validates the parts of a heartbeat that do not depend on the group.
///
/// # Errors
/// INVALID_REQUEST (42).
pub(in crate::group) fn check_form(
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(), GroupError> {
    let invalid = |message: &str| Err(GroupError::new(ErrorCode::INVALID_REQUEST, message));
    let is_blank = |text: &Text| text.trim().is_empty();
    let epoch = request.member_epoch;
    if is_blank(&request.member_id) {
        return invalid("MemberId can't be empty.");
    }
    if is_blank(&request.group_id) {
        return invalid("GroupId can't be empty.");
    }
    if request.instance_id.as_ref().is_some_and(is_blank) {
        return invalid("InstanceId can't be empty.");
    }
    if request.rack_id.as_ref().is_some_and(is_blank) {
        return invalid("RackId can't be empty.");
    }
    if request.group_id.len().max(request.member_id.len()) > MAX_KEY_TEXT {
        return invalid("GroupId and MemberId can't be longer than 32767 bytes.");
    }
    let tasks = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let said = tasks.iter().filter(|tasks| tasks.is_some()).count();
    if said != 0 && said != tasks.len() {
        return invalid("If one task-type is non-null, all must be non-null.");
    }
    if request.warmup_tasks.as_ref().is_some_and(|tasks| !tasks.is_empty()) {
        return invalid("WarmupTasks are not assigned, so no member can have them.");
    }
    if epoch == 0 {
        if request.rebalance_timeout_ms == -1 {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        if request.topology.is_none() {
            return invalid("Topology must be non-null when (re-)joining.");
        }
        if tasks.iter().any(|tasks| tasks.as_ref().is_none_or(|tasks| !tasks.is_empty())) {
            return invalid(
                "ActiveTasks, StandbyTasks and WarmupTasks must be empty when \
                            (re-)joining.",
            );
        }
    } else if request.topology.is_some() {
        return invalid("Topology can only be provided when (re-)joining.");
    } else if epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH && request.instance_id.is_none() {
        return invalid("InstanceId can't be null.");
    } else if epoch < LEAVE_GROUP_STATIC_MEMBER_EPOCH {
        return invalid("MemberEpoch is invalid.");
    }
    debug_assert!(epoch >= LEAVE_GROUP_STATIC_MEMBER_EPOCH || epoch == LEAVE_GROUP_MEMBER_EPOCH);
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
