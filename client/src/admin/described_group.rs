//! A group of any kind with its members.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};

use crate::error::{ClientError, Refused};

/// A topic's name and a partition.
pub type TopicPartition = (String, PartitionIndex);

/// Groups partitions by topic, as requests name them.
pub(super) fn by_topic(partitions: &[TopicPartition]) -> Vec<(Text, Vec<PartitionIndex>)> {
    let mut topics: BTreeMap<&str, Vec<PartitionIndex>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    topics.into_iter().map(|(topic, partitions)| (topic.into(), partitions)).collect()
}

/// A group with its members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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

/// A group with what [`DescribedGroup`] leaves out.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupDetails {
    /// The group and its members.
    pub group: DescribedGroup,
    /// The protocol type of a classic group, such as `consumer` or `connect`; empty if the group
    /// only stores offsets. For other groups it is their kind.
    pub protocol_type: String,
    /// Whether a consumer group has members that use the classic protocol.
    pub is_mixed: bool,
}

impl From<DescribedGroup> for GroupDetails {
    fn from(group: DescribedGroup) -> Self {
        Self { protocol_type: group.kind.to_owned(), is_mixed: false, group }
    }
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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

/// Whether the result of a request for one kind of group describes it. If not, the group may be of
/// another kind.
pub(super) fn is_found(
    group: &str,
    code: ErrorCode,
    message: Option<&str>,
) -> Result<bool, ClientError> {
    if matches!(code, ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNSUPPORTED_VERSION) {
        return Ok(false);
    }
    Refused::check(code, message).map_err(|rejected| rejected.of(format!("group {group}")))?;
    Ok(true)
}

/// Returns the error for a group that does not exist.
pub(super) fn not_found() -> Refused {
    Refused { code: ErrorCode::GROUP_ID_NOT_FOUND, message: None }
}
