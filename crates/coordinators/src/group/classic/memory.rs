//! The memory of a classic group's members.

use milena_cluster::time::MonotonicTime;
use milena_protocol::api::join_group::JoinGroupRequest;
use milena_protocol::api::sync_group::SyncGroupRequest;
use milena_protocol::codec::Text;

use super::group::{ClassicGroup, ClassicGroupState};
use super::member::{ClassicGroupMember, metadata_bytes};
use crate::group::request_context::GroupRequestContext;
use crate::heap::{NAME_BYTES, TEXT_BYTES, entry_bytes, map_bytes};

/// A protocol of a member, beside its name and metadata.
const PROTOCOL_BYTES: usize = NAME_BYTES + 2 * TEXT_BYTES;

impl ClassicGroup {
    pub(in crate::group) fn held_bytes(&self) -> usize {
        let pending = entry_bytes::<Text, MonotonicTime>() + TEXT_BYTES + self.pending_id_bytes;
        let support = &self.protocol_support;
        map_bytes::<Text, ClassicGroupMember>(self.members.len())
            + self.members.len() * 4 * TEXT_BYTES
            + map_bytes::<Text, Text>(self.instances.len())
            + support.bytes()
            + support.protocol_count() * PROTOCOL_BYTES
            + self.assigned_bytes
            + self.pending.len() * pending
            + self.subscribed.as_ref().map_or(0, |topics| map_bytes::<u64, ()>(topics.len()))
            + self.protocol_type.as_ref().map_or(0, |name| name.len())
    }

    pub(in crate::group) fn brought_bytes(
        &self,
        id: &str,
        instance_id: Option<&str>,
    ) -> Option<usize> {
        let replaced = || self.members.get(self.instances.get(instance_id?)?);
        let member = self.members.get(id).or_else(replaced)?;
        Some(member.metadata_bytes() + member.protocols.len() * PROTOCOL_BYTES)
    }

    /// What [`Self::brought_bytes`] is after this request.
    pub(in crate::group) fn joining_bytes(
        caller: &GroupRequestContext,
        request: &JoinGroupRequest,
    ) -> usize {
        let instance_id = request.group_instance_id.as_ref();
        metadata_bytes(&caller.client_id, &caller.host, instance_id, &request.protocols)
            + request.protocols.len() * PROTOCOL_BYTES
    }

    pub(in crate::group) fn is_pending(&self, id: &str) -> bool {
        self.pending.contains_key(id)
    }

    /// By how much a request would enlarge the assignment.
    pub(in crate::group) fn assignment_growth(&self, request: &SyncGroupRequest) -> usize {
        if self.state != ClassicGroupState::CompletingRebalance
            || !self.is_leader(&request.member_id)
        {
            return 0;
        }
        let bytes: usize = request.assignments.iter().map(|part| part.assignment.len()).sum();
        bytes.saturating_sub(self.assigned_bytes)
    }
}
