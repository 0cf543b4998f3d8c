//! Choice of the group's topology: the first member's topology applies until no member runs it.

use milena_protocol::api::streams_group_heartbeat::StreamsGroupHeartbeatTopology;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::draft::{GroupContext, GroupDraft};
use super::group::StreamsGroup;
use super::member::StreamsGroupMember;
use super::partition_counts;
use super::record::TOPOLOGY;
use super::rules::StreamsGroupRules;
use super::topology;
use crate::group::decision::GroupError;
use crate::group::membership::LEAVE_GROUP_STATIC_MEMBER_EPOCH;

impl<R: StreamsGroupRules> StreamsGroup<R> {
    pub(super) fn runs_topology(&self, member: &StreamsGroupMember) -> bool {
        let topology = self.topology.as_ref();
        topology.is_none_or(|it| R::knows_topology(member.topology_epoch, it.epoch))
    }

    /// Whether a member gets tasks. A static member that is away may return with the group's
    /// topology, so its tasks stay with it.
    pub(super) fn counts_on(&self, member: &StreamsGroupMember) -> bool {
        member.epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH || self.runs_topology(member)
    }

    /// Whether a static member has returned with an older topology than the one of its tasks.
    pub(super) fn has_unknown_tasks(&self, member: &StreamsGroupMember) -> bool {
        !self.runs_topology(member)
            && self.targets.get(&member.id).is_some_and(|target| !target.is_empty())
    }

    /// Returns whether a member runs an older topology while no other member runs the group's. Such
    /// a member must rejoin, because only a joining member sends its topology.
    pub(super) fn is_left_behind(&self, member: &StreamsGroupMember) -> bool {
        !self.runs_topology(member) && !self.is_run_by_others(&member.id)
    }

    pub(super) fn unknown_topology(&self, member: &StreamsGroupMember) -> GroupError {
        let message = format!(
            "No member runs the topology of group {} any more. Member {} must rejoin with its own.",
            self.id, member.id
        );
        GroupError::new(ErrorCode::FENCED_MEMBER_EPOCH, message)
    }

    fn is_run_by_others(&self, member_id: &Text) -> bool {
        let mut others = self.members.values().filter(|member| member.id != *member_id);
        others.any(|it| it.epoch != LEAVE_GROUP_STATIC_MEMBER_EPOCH && self.runs_topology(it))
    }
}

impl<R: StreamsGroupRules> GroupDraft<R> {
    /// Adopts a joining member's topology if the group has none, or if no other member runs the
    /// group's. Returns whether it was adopted.
    pub(super) fn adopt_topology(
        &mut self,
        context: &GroupContext<'_>,
        said: &StreamsGroupHeartbeatTopology,
        member_id: &Text,
    ) -> Result<bool, GroupError> {
        let topology = topology::read(said)?;
        if let Some(known) = &self.group.topology {
            let is_run = self.group.is_run_by_others(member_id);
            // A member with an older topology stays, and is notified that it is stale.
            if *known == topology || (is_run && topology.epoch < known.epoch) {
                return Ok(false);
            }
            if is_run {
                let message = format!(
                    "Group {} runs a different topology. Stop all its members before you start the \
                     new one, or use another application id.",
                    self.group.id
                );
                return Err(GroupError::new(ErrorCode::INVALID_REQUEST, message));
            }
        }
        topology::check_size(&topology)?;
        partition_counts::resolve(&topology, context.topics)?;
        // Other members with an older topology might not run this one either, so they must rejoin.
        let others = self.group.members.values().filter(|member| member.id != *member_id);
        let present = others.filter(|member| member.epoch != LEAVE_GROUP_STATIC_MEMBER_EPOCH);
        let present: Vec<Text> = present.map(|member| member.id.clone()).collect();
        for id in present {
            self.write(|records| records.delete_member(&id));
        }
        self.write(|records| records.put(TOPOLOGY, None, &topology));
        // Static members that return must not get their tasks in the old topology.
        self.group.volatile_state.pace.hurry();
        Ok(true)
    }
}
