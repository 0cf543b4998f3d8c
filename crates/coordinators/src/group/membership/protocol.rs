//! The checks that admit a member to a group, with the error messages of each protocol.

use milena_protocol::error_code::ErrorCode;

use super::settings::MembershipSettings;
use crate::group::decision::GroupError;

#[derive(Clone, Copy, Debug)]
pub enum GroupProtocol {
    Consumer,
    Share,
    Streams,
}

/// The size of a group's member records in bytes, when one member's metadata changes.
#[derive(Clone, Copy, Debug)]
pub struct MetadataSize {
    pub member_count: usize,
    /// All members before the change.
    pub total: usize,
    /// The member before the change; 0 if it is new.
    pub before: usize,
    pub after: usize,
}

impl GroupProtocol {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }

    pub fn not_found(self, group_id: &str) -> GroupError {
        let (initial, rest) = self.name().split_at(1);
        let message = format!("{}{rest} group {group_id} not found.", initial.to_uppercase());
        GroupError::new(ErrorCode::GROUP_ID_NOT_FOUND, message)
    }

    pub fn check_capacity(
        self,
        member_count: usize,
        settings: &MembershipSettings,
    ) -> Result<(), GroupError> {
        let (name, max) = (self.name(), settings.max_size);
        if member_count < max {
            return Ok(());
        }
        let message =
            format!("The {name} group has reached its maximum capacity of {max} members.");
        Err(GroupError::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message))
    }

    /// Checks that the members' records still fit into a batch. Metadata that does not grow is
    /// always accepted, because the limit may have been higher before.
    pub fn check_size(
        self,
        group_id: &str,
        size: MetadataSize,
        settings: &MembershipSettings,
    ) -> Result<(), GroupError> {
        let (name, max) = (self.name(), settings.max_bytes);
        // Each member has three records, and their keys contain the group id.
        let ids = 3 * group_id.len() * (size.member_count + 1);
        if size.after <= size.before || size.total - size.before + size.after + ids <= max {
            return Ok(());
        }
        let message = format!(
            "The metadata of the {name} group's members would exceed the limit of {max} bytes."
        );
        Err(GroupError::new(ErrorCode::UNKNOWN_SERVER_ERROR, message))
    }

    /// Checks the epoch in a known member's heartbeat. `may_catch_up` decides about an older one.
    pub fn check_epoch(
        self,
        received: i32,
        current: i32,
        may_catch_up: impl FnOnce() -> bool,
    ) -> Result<(), GroupError> {
        // A joining member owns nothing, whatever its epoch was before.
        if received == 0 || received == current || (received < current && may_catch_up()) {
            return Ok(());
        }
        let compared = if received > current { "greater" } else { "smaller" };
        let message = format!(
            "The {} group member has a {compared} member epoch ({received}) than the one known by \
             the group coordinator ({current}). The member must abandon all its partitions and \
             rejoin.",
            self.name()
        );
        Err(GroupError::new(ErrorCode::FENCED_MEMBER_EPOCH, message))
    }
}

pub fn unknown_member(group_id: &str, member_id: &str) -> GroupError {
    let message = format!("Member {member_id} is not a member of group {group_id}.");
    GroupError::new(ErrorCode::UNKNOWN_MEMBER_ID, message)
}
