//! ShareGroupHeartbeat, with which members join, stay and leave.

use std::collections::BTreeSet;

use milena_protocol::api::share_group_heartbeat::{
    ShareGroupHeartbeatAssignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    ShareGroupHeartbeatTopicPartitions,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::group::ShareGroup;
use super::member::{LEAVE_GROUP_MEMBER_EPOCH, ShareGroupMember};
use super::plan::{GroupContext, MembershipChange, RebalancePlan, subscribed_ids};
use super::record::ShareRecordBuilder;
use super::settings::ShareGroupSettings;
use crate::coordinator::CoordinatorRecord;
use crate::group::assignor::PartitionsByTopic;
use crate::group::decision::{GroupDecision, GroupError, MAX_KEY_TEXT};
use crate::group::request::GroupRequestContext;

/// The longest member id: a UUID with hyphens.
const MAX_MEMBER_ID: usize = 36;

/// Returns whether `id` is a valid member id in share group requests.
#[must_use]
pub fn is_member_id(id: &str) -> bool {
    !id.is_empty() && id.encode_utf16().count() <= MAX_MEMBER_ID
}

impl GroupError {
    /// The heartbeat response of a share group for this error.
    #[must_use]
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
        scene: &GroupContext<'_>,
        caller: &GroupRequestContext,
        request: &ShareGroupHeartbeatRequest,
    ) -> GroupDecision<ShareGroupHeartbeatResponse> {
        let decided = self.check(request, scene.settings).and_then(|()| {
            if request.member_epoch == LEAVE_GROUP_MEMBER_EPOCH {
                Ok(self.leave(scene, request))
            } else if let Some(answer) = self.unchanged_response(scene, caller, request) {
                Ok((Vec::new(), answer))
            } else {
                self.admit(scene, caller, request)
            }
        });
        match decided {
            Ok((records, answer)) => GroupDecision { records, answer: Ok(answer) },
            Err(refused) => GroupDecision { records: Vec::new(), answer: Err(refused) },
        }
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
            let message = format!("Share group {} not found.", self.id);
            return Err(GroupError::new(ErrorCode::GROUP_ID_NOT_FOUND, message));
        }
        let member = self.members.get(&request.member_id);
        if member.is_none()
            && received != LEAVE_GROUP_MEMBER_EPOCH
            && self.members.len() >= settings.max_size
        {
            let message = format!(
                "The share group has reached its maximum capacity of {} members.",
                settings.max_size
            );
            return Err(GroupError::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message));
        }
        let member = match member {
            Some(member) => member,
            None if joins => return Ok(()),
            None => {
                let (member, group) = (&request.member_id, &self.id);
                let message = format!("Member {member} is not a member of group {group}.");
                return Err(GroupError::new(ErrorCode::UNKNOWN_MEMBER_ID, message));
            }
        };
        // A member that sends the previous epoch has missed the last response.
        let is_known = received == member.epoch || received == member.previous_epoch;
        if joins || is_known || received == LEAVE_GROUP_MEMBER_EPOCH {
            return Ok(());
        }
        let compared = if received > member.epoch { "greater" } else { "smaller" };
        let message = format!(
            "The share group member has a {compared} member epoch ({received}) than the one known \
             by the group coordinator ({}). The member must abandon all its partitions and rejoin.",
            member.epoch
        );
        Err(GroupError::new(ErrorCode::FENCED_MEMBER_EPOCH, message))
    }

    /// Returns the response if neither the member nor the group has changed, which is the common
    /// case.
    fn unchanged_response(
        &mut self,
        scene: &GroupContext<'_>,
        caller: &GroupRequestContext,
        request: &ShareGroupHeartbeatRequest,
    ) -> Option<ShareGroupHeartbeatResponse> {
        let member = self.members.get(&request.member_id)?;
        let says_nothing = request.subscribed_topic_names.is_none() && request.rack_id.is_none();
        let is_same = member.client_id == caller.client_id && member.client_host == caller.host;
        let has_everything =
            request.member_epoch == member.epoch && member.epoch == self.assignment_epoch;
        if !(says_nothing && is_same && has_everything) || self.wants_plan(scene) {
            return None;
        }
        let is_settled = member.epoch == self.epoch;
        let answer = ShareGroupHeartbeatResponse {
            member_id: Some(member.id.clone()),
            member_epoch: member.epoch,
            heartbeat_interval_ms: self.heartbeat_interval(scene, self.members.len(), is_settled),
            ..Default::default()
        };
        self.extend_session(scene.now, &request.member_id, scene.settings);
        Some(answer)
    }

    /// Adds or updates a member, and moves it to the newest assignment.
    fn admit(
        &mut self,
        scene: &GroupContext<'_>,
        caller: &GroupRequestContext,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<Decided, GroupError> {
        let group_id = self.id.clone();
        let known = self.members.get(&request.member_id);
        let is_new = known.is_none();
        let before =
            known.cloned().unwrap_or_else(|| ShareGroupMember::new(request.member_id.detach()));
        let updated = updated_member(&before, caller, request);
        let mut records = ShareRecordBuilder::new(&group_id);
        if is_new || !updated.has_same_metadata(&before) {
            self.check_bytes(&updated, scene.settings)?;
            records.member(&updated);
        }
        let has_new_subscription = is_new || updated.topics != before.topics;
        let change = MembershipChange {
            updated: Some(&updated),
            must_grow: has_new_subscription,
            ..MembershipChange::default()
        };
        let plan = if has_new_subscription || self.wants_plan(scene) {
            self.plan(scene, &change, &mut records)
        } else {
            self.unchanged()
        };
        let member = self.step(scene, &plan, &updated, has_new_subscription, request.member_epoch);
        if !member.has_same_assignment(&before) {
            records.current(&member);
        }
        self.note(scene, &plan);
        self.extend_session(scene.now, &member.id, scene.settings);
        let is_settled = member.epoch == plan.epoch;
        let is_told = request.member_epoch == 0
            || request.subscribed_topic_names.is_some()
            || member.assigned != before.assigned;
        let answer = ShareGroupHeartbeatResponse {
            member_id: Some(member.id.clone()),
            member_epoch: member.epoch,
            heartbeat_interval_ms: self.heartbeat_interval(scene, plan.member_count, is_settled),
            assignment: is_told.then(|| assignment(&member.assigned)),
            ..Default::default()
        };
        Ok((records.list, answer))
    }

    /// Moves the member to the newest assignment. There is nothing to wait for.
    fn step(
        &self,
        scene: &GroupContext<'_>,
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
        let subscribed: BTreeSet<_> = subscribed_ids(updated, scene.topics).collect();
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
        scene: &GroupContext<'_>,
        members: usize,
        is_settled: bool,
    ) -> i32 {
        let has_all_states = self.volatile_state.complete_at == Some(scene.topics.offset());
        let interval = self.volatile_state.pace.heartbeat_interval(
            scene.now.instant,
            members,
            is_settled && has_all_states,
            &scene.settings.pace(),
        );
        i32::try_from(interval.as_millis()).unwrap_or(i32::MAX)
    }

    /// Checks that the members' records would still fit into a batch with the new metadata of one
    /// member. Metadata that does not grow is always accepted, because the limit may have been
    /// higher before.
    fn check_bytes(
        &self,
        updated: &ShareGroupMember,
        settings: &ShareGroupSettings,
    ) -> Result<(), GroupError> {
        let before = self.members.get(&updated.id).map_or(0, ShareGroupMember::metadata_bytes);
        let all: usize = self.members.values().map(ShareGroupMember::metadata_bytes).sum();
        // Each member has three records, and their keys contain the group id.
        let ids = 3 * self.id.len() * (self.members.len() + 1);
        let after = all - before + updated.metadata_bytes() + ids;
        if updated.metadata_bytes() <= before || after <= settings.max_bytes {
            return Ok(());
        }
        let message = format!(
            "The metadata of the share group's members would exceed the limit of {} bytes.",
            settings.max_bytes
        );
        Err(GroupError::new(ErrorCode::UNKNOWN_SERVER_ERROR, message))
    }

    fn leave(&mut self, scene: &GroupContext<'_>, request: &ShareGroupHeartbeatRequest) -> Decided {
        let answer = ShareGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: request.member_epoch,
            ..Default::default()
        };
        (self.remove_members(scene, [&request.member_id].into_iter().collect()), answer)
    }

    /// Removes members that leave or whose session has expired, and reassigns their partitions if
    /// an assignment is due. This is the only place where members are removed.
    ///
    /// The partition leaders are not notified, so records that such a member still holds are
    /// released when its connection closes or its locks expire.
    pub(super) fn remove_members(
        &mut self,
        scene: &GroupContext<'_>,
        gone: BTreeSet<&Text>,
    ) -> Vec<CoordinatorRecord> {
        let group_id = self.id.clone();
        let mut records = ShareRecordBuilder::new(&group_id);
        gone.iter().for_each(|id| records.without_member(id));
        let change = MembershipChange { gone, must_grow: true, ..MembershipChange::default() };
        let plan = self.plan(scene, &change, &mut records);
        self.note(scene, &plan);
        records.list
    }
}

/// Validates the parts of a heartbeat that do not depend on the group.
///
/// # Errors
/// INVALID_REQUEST (42).
pub(crate) fn check_form(request: &ShareGroupHeartbeatRequest) -> Result<(), GroupError> {
    let invalid = |message: &str| Err(GroupError::new(ErrorCode::INVALID_REQUEST, message));
    let is_blank = |text: &Text| text.trim().is_empty();
    if is_blank(&request.member_id) {
        return invalid("MemberId can't be empty.");
    }
    if !is_member_id(&request.member_id) {
        return invalid("Invalid member id in the request.");
    }
    if is_blank(&request.group_id) {
        return invalid("GroupId can't be empty.");
    }
    if request.rack_id.as_ref().is_some_and(is_blank) {
        return invalid("RackId can't be empty.");
    }
    if request.group_id.len() > MAX_KEY_TEXT {
        return invalid("GroupId can't be longer than 32767 bytes.");
    }
    let names = request.subscribed_topic_names.as_ref();
    if request.member_epoch == 0 && names.is_none_or(Vec::is_empty) {
        return invalid("SubscribedTopicNames must be set in first request.");
    }
    if request.member_epoch < LEAVE_GROUP_MEMBER_EPOCH {
        return invalid("MemberEpoch is invalid.");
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
        rack_id: request.rack_id.as_ref().map(Text::detach).or_else(|| before.rack_id.clone()),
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
