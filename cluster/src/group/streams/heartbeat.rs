//! StreamsGroupHeartbeat, with which members join, report their tasks, and leave.

use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    StreamsGroupHeartbeatResponseTaskIds,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::draft::{GroupContext, GroupDraft};
use super::group::StreamsGroup;
use super::member::{
    LEAVE_GROUP_MEMBER_EPOCH, LEAVE_GROUP_STATIC_MEMBER_EPOCH, StreamsGroupMember, UserEndpoint,
};
use super::partition_counts::{InternalTopicSpec, TopologyProblem};
use super::reconcile::{owns_only, reports_others};
use super::request::{check_form, reported_tasks};
use super::rules::StreamsGroupRules;
use super::settings::StreamsGroupSettings;
use super::status::{GroupStatus, statuses};
use super::task::{HeldTasks, TargetTasks, TaskRole, by_subtopology};
use super::topology;
use crate::group::decision::{GroupDecision, GroupError};
use crate::group::request::GroupRequestContext;
use crate::metadata::image::MetadataImage;
use crate::time::ClockReading;

/// The result of a heartbeat.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsHeartbeatResult {
    pub response: StreamsGroupHeartbeatResponse,
    /// Topics that the broker has to create for the application. The members get their tasks when
    /// the topics exist.
    pub missing_topics: Vec<InternalTopicSpec>,
}

impl GroupError {
    /// The heartbeat response of a streams group for this error.
    #[must_use]
    pub fn to_streams_response(&self) -> StreamsGroupHeartbeatResponse {
        StreamsGroupHeartbeatResponse {
            error_code: self.code,
            error_message: Some(self.message.as_str().into()),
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
        let scene = GroupContext { now, topics, settings };
        if let Some(response) = self.unchanged_response(&scene, caller, request) {
            let answer = StreamsHeartbeatResult { response, missing_topics: Vec::new() };
            return GroupDecision { records: Vec::new(), answer: Ok(answer) };
        }
        let mut draft = self.draft();
        let decided = check_form(request).and_then(|()| match request.member_epoch {
            LEAVE_GROUP_MEMBER_EPOCH | LEAVE_GROUP_STATIC_MEMBER_EPOCH => {
                draft.leave(&scene, request)
            }
            _ => draft.report(&scene, caller, request),
        });
        match decided {
            Ok(answer) => GroupDecision { records: self.conclude(draft), answer: Ok(answer) },
            Err(refused) => GroupDecision { records: Vec::new(), answer: Err(refused) },
        }
    }

    /// Returns the response if neither the member nor the group has changed, which is the common
    /// case.
    fn unchanged_response(
        &mut self,
        scene: &GroupContext<'_>,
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
            || self.wants_plan(scene)
            || self.status(member).is_some()
        {
            return None;
        }
        let (member_id, member_epoch) = (member.id.clone(), member.epoch);
        let endpoint_information_epoch = self.endpoint_epoch();
        if request.endpoint_information_epoch != endpoint_information_epoch {
            return None;
        }
        let interval = self.volatile_state.pace.heartbeat_interval(
            scene.now.instant,
            self.members.len(),
            true,
            &scene.settings.pace(),
        );
        self.extend_session(scene.now, &member_id, scene.settings);
        Some(StreamsGroupHeartbeatResponse {
            member_id,
            member_epoch,
            heartbeat_interval_ms: i32::try_from(interval.as_millis()).unwrap_or(i32::MAX),
            status: Some(Vec::new()),
            endpoint_information_epoch,
            ..Default::default()
        })
    }

    fn check_room(&self, id: &Text, settings: &StreamsGroupSettings) -> Result<(), GroupError> {
        if self.members.len() < settings.max_size || self.members.contains_key(id) {
            return Ok(());
        }
        let message = format!(
            "The streams group has reached its maximum capacity of {} members.",
            settings.max_size
        );
        Err(GroupError::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message))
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
        if members + said.metadata_bytes() + ids + topology <= settings.max_bytes {
            return Ok(());
        }
        let message = format!(
            "The metadata of the streams group would exceed the limit of {} bytes.",
            settings.max_bytes
        );
        Err(GroupError::new(ErrorCode::UNKNOWN_SERVER_ERROR, message))
    }

    fn not_found(&self) -> GroupError {
        let message = format!("Streams group {} not found.", self.id);
        GroupError::new(ErrorCode::GROUP_ID_NOT_FOUND, message)
    }

    pub(super) fn unknown_member(&self, id: &Text) -> GroupError {
        let message = format!("Member {id} is not a member of group {}.", self.id);
        GroupError::new(ErrorCode::UNKNOWN_MEMBER_ID, message)
    }

    fn member_of_instance(&self, instance_id: &str) -> Option<&StreamsGroupMember> {
        self.members.get(self.instances.get(instance_id)?)
    }

    /// The static member with this instance id.
    fn static_member(
        &self,
        instance_id: &Text,
        member_id: &Text,
    ) -> Result<&StreamsGroupMember, GroupError> {
        let Some(member) = self.member_of_instance(instance_id) else {
            let message = format!("Instance id {instance_id} is unknown.");
            return Err(GroupError::new(ErrorCode::UNKNOWN_MEMBER_ID, message));
        };
        if member.id != *member_id {
            let message = format!(
                "Static member {member_id} with instance id {instance_id} was fenced by member {}.",
                member.id
            );
            return Err(GroupError::new(ErrorCode::FENCED_INSTANCE_ID, message));
        }
        Ok(member)
    }
}

impl<R: StreamsGroupRules> GroupDraft<R> {
    fn report(
        &mut self,
        scene: &GroupContext<'_>,
        caller: &GroupRequestContext,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<StreamsHeartbeatResult, GroupError> {
        let joins = request.member_epoch == 0;
        if !joins && !self.group.is_recorded() {
            return Err(self.group.not_found());
        }
        self.group.check_room(&request.member_id, scene.settings)?;
        let reported = reported_tasks(request);
        let before = self.find(request, reported.as_ref())?;
        let is_adopted = match &request.topology {
            Some(said) => self.adopt_topology(scene, said, &before.id)?,
            None => false,
        };
        let updated = updated_member(&before, caller, request);
        let is_first = self.group.members.is_empty();
        if !joins && self.group.is_left_behind(&before) {
            return Err(self.group.unknown_topology(&before));
        }
        let is_new = !self.group.members.contains_key(&before.id);
        if is_new || !updated.has_same_metadata(&before) {
            self.group.check_bytes(&updated, scene.settings)?;
            self.write(self.build.member(&updated));
        }
        if is_new {
            self.gather(scene, is_first);
        }
        let must_plan = is_new
            || is_adopted
            || !updated.has_same_assignment_inputs(&before)
            || self.group.has_unknown_tasks(&updated);
        if must_plan || self.group.wants_plan(scene) {
            self.plan(scene, must_plan);
        }
        if request.shutdown_application {
            let asked_by = || updated.id.clone();
            self.group.volatile_state.stopped_by.get_or_insert_with(asked_by);
        }
        let mut member = self.group.reconcile(&updated, reported.as_ref());
        // A member that has not received its current epoch may miss this response too.
        let is_behind =
            request.member_epoch == updated.previous_epoch && request.member_epoch != updated.epoch;
        if is_behind && member.epoch == updated.epoch {
            member.previous_epoch = updated.previous_epoch;
        }
        if !member.has_same_assignment(&before) {
            self.write(self.build.current(&member));
        }
        self.group.note_member(scene.now, &before, &member, scene.settings);
        let have_changed = joins || !before.assigned.keys().eq(member.assigned.keys());
        // A member reports its tasks when they have changed, or after a request that got no
        // response.
        let has_missed = reported.is_some() || request.member_epoch != before.epoch;
        let is_told = R::is_told(have_changed, has_missed);
        Ok(self.answer(scene, &member, is_told, request))
    }

    fn answer(
        &mut self,
        scene: &GroupContext<'_>,
        member: &StreamsGroupMember,
        is_told: bool,
        request: &StreamsGroupHeartbeatRequest,
    ) -> StreamsHeartbeatResult {
        let status = self.group.status(member);
        let is_settled = self.is_ready() && member.is_reconciled_to(self.group.epoch);
        let interval = match &status {
            // A Streams application gives up if its topics are missing for two intervals.
            Some(GroupStatus { lacks_sources: true, .. }) => scene.settings.heartbeat_interval,
            _ => self.group.volatile_state.pace.heartbeat_interval(
                scene.now.instant,
                self.group.members.len(),
                is_settled,
                &scene.settings.pace(),
            ),
        };
        let ids = |role| is_told.then(|| task_ids(&member.assigned, role));
        let endpoint_information_epoch = self.group.endpoint_epoch();
        let wants_endpoints = request.endpoint_information_epoch != endpoint_information_epoch;
        let response = StreamsGroupHeartbeatResponse {
            member_id: member.id.clone(),
            member_epoch: member.epoch,
            heartbeat_interval_ms: i32::try_from(interval.as_millis()).unwrap_or(i32::MAX),
            // Without a list, Kafka Streams would keep the last one that it received.
            status: Some(status.map_or_else(Vec::new, |status| statuses(&status.list))),
            active_tasks: ids(TaskRole::Active),
            standby_tasks: ids(TaskRole::Standby),
            warmup_tasks: is_told.then(Vec::new),
            endpoint_information_epoch,
            partitions_by_user_endpoint: wants_endpoints
                .then(|| self.group.endpoints(scene.topics)),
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
        let known = match &request.instance_id {
            Some(instance_id) if joins => match self.group.member_of_instance(instance_id) {
                Some(old) if old.id != id => return self.take_over(old.clone(), id, instance_id),
                _ => self.group.members.get(&id),
            },
            Some(instance_id) => Some(self.group.static_member(instance_id, &id)?),
            None => self.group.members.get(&id),
        };
        match known {
            Some(member) => {
                check_epoch::<R>(member, request, reported)?;
                Ok(member.clone())
            }
            None if joins => Ok(StreamsGroupMember::new(id)),
            None => Err(self.group.unknown_member(&id)),
        }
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
            let message = format!(
                "Static member {id} with instance id {instance_id} cannot join the group because \
                 the instance id is owned by {} member.",
                old.id
            );
            return Err(GroupError::new(ErrorCode::UNRELEASED_INSTANCE_ID, message));
        }
        let target = self.group.targets.get(&old.id).cloned().unwrap_or_default();
        self.build.without_member(&old.id).into_iter().for_each(|record| self.write(record));
        let assigned = HeldTasks::new();
        let heir = StreamsGroupMember { id, epoch: 0, previous_epoch: 0, assigned, ..old };
        self.write(self.build.member(&heir));
        self.write(self.build.target(&heir.id, Some(&target)));
        self.write(self.build.current(&heir));
        Ok(heir)
    }

    fn leave(
        &mut self,
        scene: &GroupContext<'_>,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<StreamsHeartbeatResult, GroupError> {
        if !self.group.is_recorded() {
            return Err(self.group.not_found());
        }
        let member = match &request.instance_id {
            None => self.group.members.get(&request.member_id),
            Some(instance_id) => Some(self.group.static_member(instance_id, &request.member_id)?),
        };
        let member =
            member.cloned().ok_or_else(|| self.group.unknown_member(&request.member_id))?;
        if request.shutdown_application {
            self.group.volatile_state.stopped_by.get_or_insert_with(|| member.id.clone());
        }
        if request.member_epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH {
            let epoch = LEAVE_GROUP_STATIC_MEMBER_EPOCH;
            let left = StreamsGroupMember { epoch, pending: HeldTasks::new(), ..member };
            self.write(self.build.current(&left));
        } else {
            self.remove(scene, [&member.id]);
        }
        let response = StreamsGroupHeartbeatResponse {
            member_id: request.member_id.clone(),
            member_epoch: request.member_epoch,
            ..Default::default()
        };
        Ok(StreamsHeartbeatResult { response, missing_topics: Vec::new() })
    }
}

fn check_epoch<R: StreamsGroupRules>(
    member: &StreamsGroupMember,
    request: &StreamsGroupHeartbeatRequest,
    reported: Option<&TargetTasks>,
) -> Result<(), GroupError> {
    let received = request.member_epoch;
    // A joining member has no tasks, whatever its epoch was before.
    if received == 0 || received == member.epoch {
        return Ok(());
    }
    let compared = if received > member.epoch {
        "greater"
    } else if R::may_catch_up(
        received,
        member.previous_epoch,
        owns_only(reported, &member.assigned),
    ) {
        return Ok(());
    } else {
        "smaller"
    };
    let message = format!(
        "The streams group member has a {compared} member epoch ({received}) than the one known by \
         the group coordinator ({}). The member must abandon all its tasks and rejoin.",
        member.epoch
    );
    Err(GroupError::new(ErrorCode::FENCED_MEMBER_EPOCH, message))
}

/// The member with the metadata of this request; omitted fields stay as they are.
fn updated_member(
    before: &StreamsGroupMember,
    caller: &GroupRequestContext,
    request: &StreamsGroupHeartbeatRequest,
) -> StreamsGroupMember {
    let or_before = |said: &Option<Text>, before: &Option<Text>| {
        said.as_ref().map(Text::detach).or_else(|| before.clone())
    };
    let endpoint = request
        .user_endpoint
        .as_ref()
        .map(|endpoint| UserEndpoint { host: endpoint.host.detach(), port: endpoint.port });
    let tags = request
        .client_tags
        .as_ref()
        .map(|tags| tags.iter().map(|tag| (tag.key.detach(), tag.value.detach())).collect());
    let rebalance_timeout_ms = match request.rebalance_timeout_ms {
        -1 => before.rebalance_timeout_ms,
        said => said,
    };
    let process_id = request.process_id.as_ref().map(Text::detach);
    StreamsGroupMember {
        instance_id: or_before(&request.instance_id, &before.instance_id),
        rack_id: or_before(&request.rack_id, &before.rack_id),
        client_id: caller.client_id.detach(),
        client_host: caller.host.detach(),
        rebalance_timeout_ms,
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
