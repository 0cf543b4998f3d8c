//! StreamsGroupHeartbeat, with which members join, report their tasks, and leave.

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::ClockReading;
use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    StreamsGroupHeartbeatResponseTaskIds,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::draft::{GroupContext, GroupDraft};
use super::group::StreamsGroup;
use super::member::{StreamsGroupMember, UserEndpoint};
use super::partition_counts::{InternalTopicSpec, TopologyProblem};
use super::reconcile::{owns_only, reports_others};
use super::record::{current_value, member_value, target_value};
use super::request::{check_form, reported_tasks};
use super::rules::StreamsGroupRules;
use super::settings::StreamsGroupSettings;
use super::status::{GroupStatus, statuses};
use super::task::{HeldTasks, TargetTasks, TaskRole, by_subtopology};
use super::topology;
use crate::group::decision::{GroupDecision, GroupError};
use crate::group::membership::{
    GroupProtocol, LEAVE_GROUP_MEMBER_EPOCH, LEAVE_GROUP_STATIC_MEMBER_EPOCH, to_millis,
    unknown_member, unreleased_instance, updated_text, updated_timeout,
};
use crate::group::request_context::GroupRequestContext;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsHeartbeatResult {
    pub response: StreamsGroupHeartbeatResponse,
    /// Topics that the broker has to create for the application. The members get their tasks when
    /// the topics exist.
    pub missing_topics: Vec<InternalTopicSpec>,
}

impl GroupError {
    pub fn to_streams_response(&self) -> StreamsGroupHeartbeatResponse {
        StreamsGroupHeartbeatResponse {
            error_code: self.code,
            error_message: Some(self.message.as_str().into()),
            status: Some(Vec::new()),
            ..Default::default()
        }
    }
}

impl<R: StreamsGroupRules> StreamsGroup<R> {
    /// Handles a heartbeat. Until the records are replayed, only timers change.
    ///
    /// # Errors
    /// INVALID_REQUEST (42), STREAMS_INVALID_TOPOLOGY (130), GROUP_ID_NOT_FOUND (69) if the group
    /// does not exist and the member does not join, UNKNOWN_MEMBER_ID (25), FENCED_MEMBER_EPOCH
    /// (110), FENCED_INSTANCE_ID (82), UNRELEASED_INSTANCE_ID (111), GROUP_MAX_SIZE_REACHED (81).
    pub fn heartbeat(
        &mut self,
        now: ClockReading,
        caller: &GroupRequestContext,
        request: &StreamsGroupHeartbeatRequest,
        topics: &MetadataImage,
        settings: &StreamsGroupSettings,
    ) -> GroupDecision<StreamsHeartbeatResult> {
        let context = GroupContext { now, topics, settings };
        if let Some(response) = self.unchanged_response(&context, caller, request) {
            let reply = StreamsHeartbeatResult { response, missing_topics: Vec::new() };
            return GroupDecision { records: Vec::new(), response: Ok(reply) };
        }
        let mut draft = self.draft();
        let decided = check_form(request).and_then(|()| match request.member_epoch {
            LEAVE_GROUP_MEMBER_EPOCH | LEAVE_GROUP_STATIC_MEMBER_EPOCH => {
                draft.leave(&context, request)
            }
            _ => draft.report(&context, caller, request),
        });
        GroupDecision::of(decided.map(|result| (self.conclude(draft), result)))
    }

    /// Returns the response if neither the member nor the group has changed, which is the common
    /// case.
    fn unchanged_response(
        &mut self,
        context: &GroupContext<'_>,
        caller: &GroupRequestContext,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Option<StreamsGroupHeartbeatResponse> {
        let member = self.members.get(&request.member_id)?;
        let says_nothing = request.topology.is_none()
            && request.rack_id.is_none()
            && request.process_id.is_none()
            && request.user_endpoint.is_none()
            && request.client_tags.is_none()
            && request.rebalance_timeout_ms == -1
            && !request.shutdown_application
            && (request.instance_id.is_none() || request.instance_id == member.instance_id);
        let is_same = member.client_id == caller.client_id && member.client_host == caller.host;
        let has_everything = request.member_epoch == member.epoch
            && member.epoch > 0
            && member.is_reconciled_to(self.epoch)
            && !reports_others(reported_tasks(request).as_ref(), &member.assigned);
        if !(says_nothing && is_same && has_everything)
            || self.wants_plan(context)
            || self.status(member).is_some()
        {
            return None;
        }
        let (member_id, member_epoch) = (member.id.clone(), member.epoch);
        let endpoint_information_epoch = self.endpoint_epoch();
        if request.endpoint_information_epoch != endpoint_information_epoch {
            return None;
        }
        let heartbeat_interval_ms = self.volatile_state.pace.heartbeat_interval_ms(
            context.now.instant,
            self.members.len(),
            true,
            &context.settings.membership,
        );
        self.extend_session(context.now, &member_id, context.settings);
        Some(StreamsGroupHeartbeatResponse {
            member_id,
            member_epoch,
            heartbeat_interval_ms,
            task_offset_interval_ms: to_millis(context.settings.task_offset_interval),
            acceptable_recovery_lag: context.settings.acceptable_recovery_lag,
            status: Some(Vec::new()),
            endpoint_information_epoch,
            ..Default::default()
        })
    }

    pub(super) fn check_capacity(
        &self,
        id: &Text,
        settings: &StreamsGroupSettings,
    ) -> Result<(), GroupError> {
        if self.members.contains_key(id) {
            return Ok(());
        }
        GroupProtocol::Streams.check_capacity(self.members.len(), &settings.membership)
    }

    /// Checks that the records of the members and the topology would still fit into a batch.
    fn check_bytes(
        &self,
        said: &StreamsGroupMember,
        settings: &StreamsGroupSettings,
    ) -> Result<(), GroupError> {
        let others = self.members.values().filter(|member| member.id != said.id);
        let members: usize = others.map(StreamsGroupMember::metadata_bytes).sum();
        let ids = 3 * self.id.len() * (self.members.len() + 1);
        let topology = self.topology.as_ref().map_or(0, topology::bytes);
        if members + said.metadata_bytes() + ids + topology <= settings.membership.max_bytes {
            return Ok(());
        }
        let message = format!(
            "The metadata of the streams group would exceed the limit of {} bytes.",
            settings.membership.max_bytes
        );
        Err(GroupError::new(ErrorCode::UNKNOWN_SERVER_ERROR, message))
    }

    fn member_of_instance(&self, instance_id: &str) -> Option<&StreamsGroupMember> {
        self.members.get(self.static_members.member_id(instance_id)?)
    }

    pub(super) fn known_member(
        &self,
        id: &Text,
        instance_id: Option<&Text>,
    ) -> Result<&StreamsGroupMember, GroupError> {
        self.static_members.check(id, instance_id)?;
        self.members.get(id).ok_or_else(|| unknown_member(&self.id, id))
    }
}

impl<R: StreamsGroupRules> GroupDraft<R> {
    fn report(
        &mut self,
        context: &GroupContext<'_>,
        caller: &GroupRequestContext,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<StreamsHeartbeatResult, GroupError> {
        let joins = request.member_epoch == 0;
        if !joins && !self.group.is_recorded() {
            return Err(GroupProtocol::Streams.not_found(&self.group.id));
        }
        self.group.check_capacity(&request.member_id, context.settings)?;
        let reported = reported_tasks(request);
        let before = self.find(request, reported.as_ref())?;
        let is_adopted = match &request.topology {
            Some(said) => self.adopt_topology(context, said, &before.id)?,
            None => false,
        };
        let updated = updated_member(&before, caller, request);
        let is_first = self.group.members.is_empty();
        if !joins && self.group.is_left_behind(&before) {
            return Err(self.group.unknown_topology(&before));
        }
        let is_new = !self.group.members.contains_key(&before.id);
        if is_new || !updated.has_same_metadata(&before) {
            self.group.check_bytes(&updated, context.settings)?;
            self.write(|records| records.member(&updated.id, &member_value(&updated)));
        }
        if is_new {
            self.gather(context, is_first);
        }
        let must_plan = is_new
            || is_adopted
            || !updated.has_same_assignment_inputs(&before)
            || self.group.has_unknown_tasks(&updated);
        if must_plan || self.group.wants_plan(context) {
            self.plan(context, must_plan);
        }
        if request.shutdown_application {
            let requested_by = || updated.id.clone();
            self.group.volatile_state.stopped_by.get_or_insert_with(requested_by);
        }
        let mut member = self.group.reconcile(&updated, reported.as_ref());
        // A member that has not received its current epoch may miss this response too.
        let is_behind =
            request.member_epoch == updated.previous_epoch && request.member_epoch != updated.epoch;
        if is_behind && member.epoch == updated.epoch {
            member.previous_epoch = updated.previous_epoch;
        }
        if !member.has_same_assignment(&before) {
            self.write(|records| records.current(&member.id, &current_value(&member)));
        }
        self.group.note_member(context.now, &before, &member, context.settings);
        let have_changed = joins || !before.assigned.keys().eq(member.assigned.keys());
        // A member reports its tasks when they have changed, or after a request that got no
        // response.
        let has_missed = reported.is_some() || request.member_epoch != before.epoch;
        let is_notified = R::is_notified(have_changed, has_missed);
        Ok(self.respond(context, &member, is_notified, request))
    }

    fn respond(
        &mut self,
        context: &GroupContext<'_>,
        member: &StreamsGroupMember,
        is_notified: bool,
        request: &StreamsGroupHeartbeatRequest,
    ) -> StreamsHeartbeatResult {
        let status = self.group.status(member);
        let is_settled = self.is_ready() && member.is_reconciled_to(self.group.epoch);
        let heartbeat_interval_ms = match &status {
            // A Streams application gives up if its topics are missing for two intervals.
            Some(GroupStatus { lacks_sources: true, .. }) => {
                to_millis(context.settings.membership.heartbeat_interval)
            }
            _ => self.group.volatile_state.pace.heartbeat_interval_ms(
                context.now.instant,
                self.group.members.len(),
                is_settled,
                &context.settings.membership,
            ),
        };
        let ids = |role| is_notified.then(|| task_ids(&member.assigned, role));
        let endpoint_information_epoch = self.group.endpoint_epoch();
        let wants_endpoints = request.endpoint_information_epoch != endpoint_information_epoch;
        let response = StreamsGroupHeartbeatResponse {
            member_id: member.id.clone(),
            member_epoch: member.epoch,
            heartbeat_interval_ms,
            task_offset_interval_ms: to_millis(context.settings.task_offset_interval),
            acceptable_recovery_lag: context.settings.acceptable_recovery_lag,
            // Without a list, Kafka Streams would keep the last one that it received.
            status: Some(status.map_or_else(Vec::new, |status| statuses(&status.list))),
            active_tasks: ids(TaskRole::Active),
            standby_tasks: ids(TaskRole::Standby),
            warmup_tasks: is_notified.then(Vec::new),
            endpoint_information_epoch,
            partitions_by_user_endpoint: wants_endpoints
                .then(|| self.group.endpoints(context.topics)),
            ..Default::default()
        };
        let resolved = self.group.volatile_state.resolved.as_ref();
        let missing_topics = match resolved.and_then(|resolved| resolved.problem.as_ref()) {
            Some(TopologyProblem::MissingInternalTopics(missing)) => missing.clone(),
            _ => Vec::new(),
        };
        StreamsHeartbeatResult { response, missing_topics }
    }

    /// Finds the member that sent the request, which can be known, new, or a replacement for a
    /// static one.
    fn find(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        reported: Option<&TargetTasks>,
    ) -> Result<StreamsGroupMember, GroupError> {
        let joins = request.member_epoch == 0;
        let id = request.member_id.detach();
        if let Some(instance_id) = request.instance_id.as_ref().filter(|_| joins)
            && let Some(old) = self.group.member_of_instance(instance_id).filter(|old| old.id != id)
        {
            return self.take_over(old.clone(), id, instance_id);
        }
        if joins {
            let member = self.group.members.get(&id).cloned();
            return Ok(member.unwrap_or_else(|| StreamsGroupMember::new(id)));
        }
        let member = self.group.known_member(&id, request.instance_id.as_ref())?;
        GroupProtocol::Streams.check_epoch(request.member_epoch, member.epoch, || {
            let owns_only = owns_only(reported, &member.assigned);
            R::may_catch_up(request.member_epoch, member.previous_epoch, owns_only)
        })?;
        Ok(member.clone())
    }

    /// A static member returns with a new member id and epoch 0. It inherits the target tasks, and
    /// gets those that no other member in its process has.
    fn take_over(
        &mut self,
        old: StreamsGroupMember,
        id: Text,
        instance_id: &Text,
    ) -> Result<StreamsGroupMember, GroupError> {
        if old.epoch != LEAVE_GROUP_STATIC_MEMBER_EPOCH {
            return Err(unreleased_instance(&id, instance_id, &old.id));
        }
        let target = self.group.targets.get(&old.id).cloned().unwrap_or_default();
        self.write(|records| records.delete_member(&old.id));
        let assigned = HeldTasks::new();
        let heir = StreamsGroupMember { id, epoch: 0, previous_epoch: 0, assigned, ..old };
        self.write(|records| records.member(&heir.id, &member_value(&heir)));
        self.write(|records| records.target(&heir.id, &target_value(&target)));
        self.write(|records| records.current(&heir.id, &current_value(&heir)));
        Ok(heir)
    }

    fn leave(
        &mut self,
        context: &GroupContext<'_>,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<StreamsHeartbeatResult, GroupError> {
        if !self.group.is_recorded() {
            return Err(GroupProtocol::Streams.not_found(&self.group.id));
        }
        let member =
            self.group.known_member(&request.member_id, request.instance_id.as_ref())?.clone();
        if request.shutdown_application {
            self.group.volatile_state.stopped_by.get_or_insert_with(|| member.id.clone());
        }
        if request.member_epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH {
            let epoch = LEAVE_GROUP_STATIC_MEMBER_EPOCH;
            let left = StreamsGroupMember { epoch, pending: HeldTasks::new(), ..member };
            self.write(|records| records.current(&left.id, &current_value(&left)));
        } else {
            self.remove(context, [&member.id]);
        }
        let response = StreamsGroupHeartbeatResponse {
            member_id: request.member_id.clone(),
            member_epoch: request.member_epoch,
            status: Some(Vec::new()),
            ..Default::default()
        };
        Ok(StreamsHeartbeatResult { response, missing_topics: Vec::new() })
    }
}

/// The member with the metadata of this request; omitted fields stay as they are.
fn updated_member(
    before: &StreamsGroupMember,
    caller: &GroupRequestContext,
    request: &StreamsGroupHeartbeatRequest,
) -> StreamsGroupMember {
    let endpoint = request
        .user_endpoint
        .as_ref()
        .map(|endpoint| UserEndpoint { host: endpoint.host.detach(), port: endpoint.port });
    let tags = request
        .client_tags
        .as_ref()
        .map(|tags| tags.iter().map(|tag| (tag.key.detach(), tag.value.detach())).collect());
    let process_id = request.process_id.as_ref().map(Text::detach);
    StreamsGroupMember {
        instance_id: updated_text(request.instance_id.as_ref(), before.instance_id.as_ref()),
        rack_id: updated_text(request.rack_id.as_ref(), before.rack_id.as_ref()),
        client_id: caller.client_id.detach(),
        client_host: caller.host.detach(),
        rebalance_timeout_ms: updated_timeout(
            request.rebalance_timeout_ms,
            before.rebalance_timeout_ms,
        ),
        topology_epoch: request.topology.as_ref().map_or(before.topology_epoch, |it| it.epoch),
        process_id: process_id.unwrap_or_else(|| before.process_id.clone()),
        user_endpoint: endpoint.or_else(|| before.user_endpoint.clone()),
        client_tags: tags.unwrap_or_else(|| before.client_tags.clone()),
        ..before.clone()
    }
}

fn task_ids(tasks: &HeldTasks, role: TaskRole) -> Vec<StreamsGroupHeartbeatResponseTaskIds> {
    let grouped = by_subtopology(tasks.keys(), role).into_iter();
    let each = grouped.map(|(id, partitions)| StreamsGroupHeartbeatResponseTaskIds {
        subtopology_id: id.clone(),
        partitions,
    });
    each.collect()
}
