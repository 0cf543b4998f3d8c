//! A group of any kind with its members.

use std::collections::BTreeSet;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};

use crate::error::Refused;

/// A topic's name and a partition.
pub type TopicPartition = (String, PartitionIndex);

/// A group with its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedGroup {
    /// The group id.
    pub group: String,
    /// The group state, such as `Stable`.
    pub state: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: &'static str,
    /// The name of the partition assignor.
    pub assignor: String,
    /// The node id of the group coordinator.
    pub coordinator: NodeId,
    /// The current members.
    pub members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    /// The member id.
    pub member_id: String,
    /// The group instance id, if this is a static member.
    pub instance_id: Option<String>,
    /// The member's `client.id`.
    pub client_id: String,
    /// The host from which it connects.
    pub host: String,
    /// The currently assigned partitions, as far as the assignment can be decoded.
    pub assigned: BTreeSet<TopicPartition>,
}

/// Returns the error for a group that does not exist.
pub(super) fn not_found() -> Refused {
    Refused { code: ErrorCode::GROUP_ID_NOT_FOUND, message: None }
}
