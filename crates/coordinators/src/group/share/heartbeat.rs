//! ShareGroupHeartbeat, with which members join, stay and leave.

use std::collections::BTreeSet;

use milena_cluster::coordinator::CoordinatorRecord;
use milena_protocol::api::share_group_heartbeat::{
    ShareGroupHeartbeatAssignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    ShareGroupHeartbeatTopicPartitions,
};
use milena_protocol::codec::Text;

use super::group::ShareGroup;
use super::member::ShareGroupMember;
use super::plan::{GroupContext, MembershipChange, RebalancePlan, subscribed_ids};
use super::record::{current_value, member_value, record_builder};
use super::settings::ShareGroupSettings;
use crate::group::assignor::PartitionsByTopic;
use crate::group::decision::{GroupDecision, GroupError, MAX_KEY_TEXT};
use crate::group::membership::{
    GroupProtocol, LEAVE_GROUP_MEMBER_EPOCH, MetadataSize, check_not_blank, invalid_request,
    unknown_member, updated_text,
};
use crate::group::request_context::GroupRequestContext;

/// The longest member id: a UUID with hyphens.
const MAX_MEMBER_ID: usize = 36;

pub fn is_member_id(id: &str) -> bool {
    !id.is_empty() && id.encode_utf16().count() <= MAX_MEMBER_ID
}

impl GroupError {
    pub fn to_share_response(&self) -> ShareGroupHeartbeatResponse {
        ShareGroupHeartbeatResponse {
            error_code: self.code,
            error_message: Some(self.message.as_str().into()),
            ..Default::default()
        }
    }
}

type Decided = (Vec<CoordinatorRecord>, ShareGroupHeartbeatResponse);

impl ShareGroup {
    /// Decides on a heartbeat. Until the records are replayed, only timers change.
    pub(super) fn decide(
        &mut self,
        context: &GroupContext<'_>,
        caller: &GroupRequestContext,
        request: &ShareGroupHeartbeatRequest,
    ) -> GroupDecision<ShareGroupHeartbeatResponse> {
        let decided = self.check(request, context.settings).and_then(|()| {
            if request.member_epoch == LEAVE_GROUP_MEMBER_EPOCH {
                Ok(self.leave(context, request))
            } else if let Some(response) = self.unchanged_response(context, caller, request) {
                Ok((Vec::new(), response))
            } else {
                self.admit(context, caller, request)
            }
        });
        GroupDecision::of(decided)
    }

    /// Checks that the group has this member in this epoch, or capacity for it.
    ///
    /// # Errors
    /// GROUP_ID_NOT_FOUND (69) if the group does not exist and the member does not join,
    /// GROUP_MAX_SIZE_REACHED (81), UNKNOWN_MEMBER_ID (25), FENCED_MEMBER_EPOCH (110).
    pub(super) fn check(
        &self,
        request: &ShareGroupHeartbeatRequest,
        settings: &ShareGroupSettings,
    ) -> Result<(), GroupError> {
        let received = request.member_epoch;
        let joins = received == 0;
        if !joins && !self.is_recorded() {
            return Err(GroupProtocol::Share.not_found(&self.id));
        }
        let leaves = received == LEAVE_GROUP_MEMBER_EPOCH;
        let Some(member) = self.members.get(&request.member_id) else {
            if !leaves {
                GroupProtocol::Share.check_capacity(self.members.len(), &settings.membership)?;
            }
            return if joins { Ok(()) } else { Err(unknown_member(&self.id, &request.member_id)) };
        };
        // A member that sends the previous epoch has missed the last response.
        if leaves || received == member.previous_epoch {
            return Ok(());
        }
        GroupProtocol::Share.check_epoch(received, member.epoch, || false)
    }

    /// Returns the response if neither the member nor the group has changed, which is the common
    /// case.
    fn unchanged_response(
        &mut self,
        context: &GroupContext<'_>,
        caller: &GroupRequestContext,
        request: &ShareGroupHeartbeatRequest,
    ) -> Option<ShareGroupHeartbeatResponse> {
        let member = self.members.get(&request.member_id)?;
        let says_nothing = request.subscribed_topic_names.is_none() && request.rack_id.is_none();
        let is_same = member.client_id == caller.client_id && member.client_host == caller.host;
        let has_everything =
            request.member_epoch == member.epoch && member.epoch == self.assignment_epoch;
        if !(says_nothing && is_same && has_everything) || self.wants_plan(context) {
            return None;
        }
        let is_settled = member.epoch == self.epoch;
        let response = ShareGroupHeartbeatResponse {
            member_id: Some(member.id.clone()),
            member_epoch: member.epoch,
            heartbeat_interval_ms: self.heartbeat_interval(context, self.members.len(), is_settled),
            ..Default::default()
        };
        self.extend_session(context.now, &request.member_id, context.settings);
        Some(response)
    }

    /// Adds or updates a member, and moves it to the newest assignment.
    fn admit(
        &mut self,
        context: &GroupContext<'_>,
        caller: &GroupRequestContext,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<Decided, GroupError> {
        let known = self.members.get(&request.member_id);
        let is_new = known.is_none();
        let before =
            known.cloned().unwrap_or_else(|| ShareGroupMember::new(request.member_id.detach()));
        let updated = updated_member(&before, caller, request);
        let mut records = record_builder(&self.id);
        if is_new || !updated.has_same_metadata(&before) {
            self.check_bytes(&updated, context.settings)?;
            records.member(&updated.id, &member_value(&updated));
        }
        let has_new_subscription = is_new || updated.topics != before.topics;
        let change = MembershipChange {
            updated: Some(&updated),
            must_grow: has_new_subscription,
            ..MembershipChange::default()
        };
        let plan = if has_new_subscription || self.wants_plan(context) {
            self.plan(context, &change, &mut records)
        } else {
            self.unchanged()
        };
        let member =
            self.step(context, &plan, &updated, has_new_subscription, request.member_epoch);
        if !member.has_same_assignment(&before) {
            records.current(&member.id, &current_value(&member));
        }
        self.note(context, &plan);
        self.extend_session(context.now, &member.id, context.settings);
        let is_settled = member.epoch == plan.epoch;
        let is_notified = request.member_epoch == 0
            || request.subscribed_topic_names.is_some()
            || member.assigned != before.assigned;
        let response = ShareGroupHeartbeatResponse {
            member_id: Some(member.id.clone()),
            member_epoch: member.epoch,
            heartbeat_interval_ms: self.heartbeat_interval(context, plan.member_count, is_settled),
            assignment: is_notified.then(|| assignment(&member.assigned)),
            ..Default::default()
        };
        Ok((records.list, response))
    }

    /// Moves the member to the newest assignment. There is nothing to wait for.
    fn step(
        &self,
        context: &GroupContext<'_>,
        plan: &RebalancePlan,
        updated: &ShareGroupMember,
        has_new_subscription: bool,
        received: i32,
    ) -> ShareGroupMember {
        if updated.epoch == plan.assignment_epoch && !has_new_subscription {
            return updated.clone();
        }
        let planned = plan.assignment.as_ref().and_then(|it| it.get(&updated.id));
        let target = planned.or_else(|| self.targets.get(&updated.id));
        // The assignment may be older than the subscription.
        let subscribed: BTreeSet<_> = subscribed_ids(updated, context.topics).collect();
        let target = target.into_iter().flatten().filter(|(topic, _)| subscribed.contains(*topic));
        let assigned = target.map(|(topic, partitions)| (*topic, partitions.clone())).collect();
        let mut member = ShareGroupMember { assigned, ..updated.clone() };
        if updated.epoch != plan.assignment_epoch {
            member.epoch = plan.assignment_epoch;
            // A member that has missed a response may miss this one too.
            member.previous_epoch = if received > 0 { received } else { updated.epoch };
        }
        member
    }

    /// Returns a member's heartbeat interval in milliseconds. It is short if a new assignment is
    /// expected.
    fn heartbeat_interval(
        &self,
        context: &GroupContext<'_>,
        members: usize,
        is_settled: bool,
    ) -> i32 {
        let has_all_states = self.volatile_state.complete_at == Some(context.topics.offset());
        self.volatile_state.pace.heartbeat_interval_ms(
            context.now.instant,
            members,
            is_settled && has_all_states,
            &context.settings.membership,
        )
    }

    fn check_bytes(
        &self,
        updated: &ShareGroupMember,
        settings: &ShareGroupSettings,
    ) -> Result<(), GroupError> {
        let size = MetadataSize {
            member_count: self.members.len(),
            total: self.members.values().map(ShareGroupMember::metadata_bytes).sum(),
            before: self.members.get(&updated.id).map_or(0, ShareGroupMember::metadata_bytes),
            after: updated.metadata_bytes(),
        };
        GroupProtocol::Share.check_size(&self.id, size, &settings.membership)
    }

    fn leave(
        &mut self,
        context: &GroupContext<'_>,
        request: &ShareGroupHeartbeatRequest,
    ) -> Decided {
        let response = ShareGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: request.member_epoch,
            ..Default::default()
        };
        (self.remove_members(context, [&request.member_id].into_iter().collect()), response)
    }

    /// Removes members that leave or whose session has expired, and reassigns their partitions if
    /// an assignment is due. This is the only place where members are removed.
    ///
    /// The partition leaders are not notified, so records that such a member still holds are
    /// released when its connection closes or its locks expire.
    pub(super) fn remove_members(
        &mut self,
        context: &GroupContext<'_>,
        gone: BTreeSet<&Text>,
    ) -> Vec<CoordinatorRecord> {
        let mut records = record_builder(&self.id);
        gone.iter().for_each(|id| records.delete_member(id));
        let change = MembershipChange { gone, must_grow: true, ..MembershipChange::default() };
        let plan = self.plan(context, &change, &mut records);
        self.note(context, &plan);
        records.list
    }
}

/// Validates the parts of a heartbeat that do not depend on the group.
///
/// # Errors
/// INVALID_REQUEST (42).
pub(crate) fn check_form(request: &ShareGroupHeartbeatRequest) -> Result<(), GroupError> {
    check_not_blank("MemberId", Some(&request.member_id))?;
    if !is_member_id(&request.member_id) {
        return invalid_request("Invalid member id in the request.");
    }
    check_not_blank("GroupId", Some(&request.group_id))?;
    check_not_blank("RackId", request.rack_id.as_ref())?;
    if request.group_id.len() > MAX_KEY_TEXT {
        return invalid_request("GroupId can't be longer than 32767 bytes.");
    }
    let names = request.subscribed_topic_names.as_ref();
    if request.member_epoch == 0 && names.is_none_or(Vec::is_empty) {
        return invalid_request("SubscribedTopicNames must be set in first request.");
    }
    if request.member_epoch < LEAVE_GROUP_MEMBER_EPOCH {
        return invalid_request("MemberEpoch is invalid.");
    }
    Ok(())
}

/// The member with the metadata of this request; omitted fields stay as they are.
fn updated_member(
    before: &ShareGroupMember,
    caller: &GroupRequestContext,
    request: &ShareGroupHeartbeatRequest,
) -> ShareGroupMember {
    let topics = match &request.subscribed_topic_names {
        Some(names) => names.iter().map(Text::detach).collect(),
        None => before.topics.clone(),
    };
    ShareGroupMember {
        rack_id: updated_text(request.rack_id.as_ref(), before.rack_id.as_ref()),
        client_id: caller.client_id.detach(),
        client_host: caller.host.detach(),
        topics,
        ..before.clone()
    }
}

fn assignment(assigned: &PartitionsByTopic) -> ShareGroupHeartbeatAssignment {
    let each = assigned.iter().map(|(topic_id, partitions)| ShareGroupHeartbeatTopicPartitions {
        topic_id: *topic_id,
        partitions: partitions.iter().copied().collect(),
    });
    ShareGroupHeartbeatAssignment { topic_partitions: each.collect() }
}
