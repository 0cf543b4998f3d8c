//! The fields that the heartbeat requests of all protocols have. The checks fail with
//! INVALID_REQUEST (42).

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::epoch::LEAVE_GROUP_STATIC_MEMBER_EPOCH;
use crate::group::decision::{GroupError, MAX_KEY_TEXT};

pub fn invalid_request(message: &str) -> Result<(), GroupError> {
    Err(GroupError::new(ErrorCode::INVALID_REQUEST, message))
}

pub fn check_not_blank(field: &str, value: Option<&Text>) -> Result<(), GroupError> {
    if value.is_some_and(|value| value.trim().is_empty()) {
        return invalid_request(&format!("{field} can't be empty."));
    }
    Ok(())
}

/// Checks that the ids fit into record keys.
pub fn check_id_lengths(group_id: &str, member_id: &str) -> Result<(), GroupError> {
    if group_id.len().max(member_id.len()) > MAX_KEY_TEXT {
        return invalid_request("GroupId and MemberId can't be longer than 32767 bytes.");
    }
    Ok(())
}

/// Checks the member epoch, and the fields that joining and leaving temporarily require.
pub fn check_epoch_fields(
    epoch: i32,
    instance_id: Option<&Text>,
    rebalance_timeout_ms: i32,
) -> Result<(), GroupError> {
    if epoch == 0 && rebalance_timeout_ms == -1 {
        invalid_request("RebalanceTimeoutMs must be provided in first request.")
    } else if epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH && instance_id.is_none() {
        invalid_request("InstanceId can't be null.")
    } else if epoch < LEAVE_GROUP_STATIC_MEMBER_EPOCH {
        invalid_request("MemberEpoch is invalid.")
    } else {
        Ok(())
    }
}

/// A field after a heartbeat, which omits the fields that have not changed.
pub fn updated_text(sent: Option<&Text>, before: Option<&Text>) -> Option<Text> {
    sent.map(Text::detach).or_else(|| before.cloned())
}

/// The rebalance timeout after a heartbeat, in which −1 means unchanged.
pub fn updated_timeout(sent_ms: i32, before_ms: i32) -> i32 {
    if sent_ms == -1 { before_ms } else { sent_ms }
}
