//! ConsumerGroupHeartbeat, with which members join, report their partitions, and leave.

use milena_protocol::api::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatAssignment, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, ConsumerGroupHeartbeatResponseTopicPartitions,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Uuid};

use super::group::ConsumerGroup;
use super::member::{
    ConsumerGroupMember, LEAVE_GROUP_MEMBER_EPOCH, LEAVE_GROUP_STATIC_MEMBER_EPOCH, MemberState,
    OwnedPartitions,
};
use super::plan::{GroupContext, MembershipChange, RebalancePlan};
use super::reconcile::{ReconciliationTarget, ReportedPartitions, owns_only};
use super::record::GroupRecordBuilder;
use super::rules::ConsumerGroupRules;
use super::settings::ConsumerGroupSettings;
use super::topics;
use crate::coordinator::CoordinatorRecord;
use crate::group::assignor::{AssignorKind, PartitionsByTopic};
use crate::group::decision::{GroupDecision, GroupError, MAX_KEY_TEXT};
use crate::group::request::GroupRequestContext;
use crate::metadata::image::MetadataImage;
use crate::pattern::PatternError;
use crate::request_limits::MAX_GROUP_EXPRESSIONS;
use crate::time::ClockReading;

/// The first version in which members generate their own id.
const MEMBERS_NAME_THEMSELVES: i16 = 1;

impl GroupError {
    /// The heartbeat response for this error.
    #[must_use]
    pub fn to_response(&self) -> ConsumerGroupHeartbeatResponse {
        ConsumerGroupHeartbeatResponse {
            error_code: self.code,
            error_message: Some(self.message.as_str().into()),
            ..Default::default()
        }
    }
}

impl<R: ConsumerGroupRules> ConsumerGroup<R> {
    /// Handles a heartbeat. Until the records are replayed, only timers change.
    ///
    /// # Errors
    /// INVALID_REQUEST (42), UNSUPPORTED_ASSIGNOR (112), INVALID_REGULAR_EXPRESSION (128),
    /// GROUP_ID_NOT_FOUND (69) if the group does not exist and the member does not join,
    /// UNKNOWN_MEMBER_ID (25), FENCED_MEMBER_EPOCH (110), FENCED_INSTANCE_ID (82),
    /// UNRELEASED_INSTANCE_ID (111), GROUP_MAX_SIZE_REACHED (81).
    pub fn heartbeat(
        &mut self,
        now: ClockReading,
        caller: &GroupRequestContext,
        request: &ConsumerGroupHeartbeatRequest,
        topics: &MetadataImage,
        settings: &ConsumerGroupSettings,
    ) -> GroupDecision<ConsumerGroupHeartbeatResponse> {
        let scene = GroupContext { now, topics, settings };
        let decided = check(caller, request, settings).and_then(|()| match request.member_epoch {
            LEAVE_GROUP_MEMBER_EPOCH | LEAVE_GROUP_STATIC_MEMBER_EPOCH => {
                self.leave(&scene, request)
            }
            _ => self.report(&scene, caller, request),
        });
        match decided {
            Ok((records, answer)) => GroupDecision { records, answer: Ok(answer) },
            Err(refused) => GroupDecision { records: Vec::new(), answer: Err(refused) },
        }
    }

    fn report(
        &mut self,
        scene: &GroupContext<'_>,
        caller: &GroupRequestContext,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(Vec<CoordinatorRecord>, ConsumerGroupHeartbeatResponse), GroupError> {
        let joins = request.member_epoch == 0;
        if !joins && !self.is_recorded() {
            return Err(self.not_found());
        }
        self.restore_visible_topics(caller, request);
        self.check_not_rejected(request)?;
        if let Some(answer) = self.unchanged_response(scene, caller, request) {
            return Ok((Vec::new(), answer));
        }
        self.check_room(&request.member_id, scene.settings)?;
        let found = self.find(caller, request)?;
        let updated = updated_member(&found.before, caller, request);
        self.check_expression(scene, caller, &found.before, &updated)?;
        if let (Some(_), Some(expression)) = (&request.subscribed_topic_regex, &updated.expression)
        {
            let visible = caller.visible_topics.clone();
            self.volatile_state.visible_topics.insert(expression.clone(), visible);
        }
        let asked = MemberReport {
            epoch: Some(request.member_epoch),
            reported: request.topic_partitions.as_deref(),
        };
        let admitted = self.admit(scene, &found, &updated, &asked)?;
        let answer = self.answer(scene, &found.before, &admitted, request);
        Ok((admitted.records, answer))
    }

    /// After a restart, records which topics the member's expression may match and triggers
    /// resolving it again.
    fn restore_visible_topics(
        &mut self,
        caller: &GroupRequestContext,
        request: &ConsumerGroupHeartbeatRequest,
    ) {
        let member = self.members.get(&request.member_id);
        let Some(expression) = member.and_then(|member| member.expression.as_ref()) else { return };
        if !self.volatile_state.visible_topics.contains_key(expression) {
            let visible = caller.visible_topics.clone();
            self.volatile_state.visible_topics.insert(expression.clone(), visible);
            self.volatile_state.compared_with = None;
        }
    }

    /// Returns the response if neither the member nor the group has changed. This is the common
    /// case, so it avoids allocating the assignment.
    fn unchanged_response(
        &mut self,
        scene: &GroupContext<'_>,
        caller: &GroupRequestContext,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Option<ConsumerGroupHeartbeatResponse> {
        let member = self.members.get(&request.member_id)?;
        let says_nothing = request.subscribed_topic_names.is_none()
            && request.subscribed_topic_regex.is_none()
            && request.rack_id.is_none()
            && request.server_assignor.is_none()
            && request.rebalance_timeout_ms == -1
            && (request.instance_id.is_none() || request.instance_id == member.instance_id);
        let is_same = member.classic.is_none()
            && member.client_id == caller.client_id
            && member.client_host == caller.host;
        let has_everything =
            request.member_epoch == member.epoch && member.is_reconciled_to(self.assignment_epoch);
        if !(says_nothing && is_same && has_everything) || self.wants_plan(scene) {
            return None;
        }
        let is_settled = member.epoch == self.epoch;
        let member_id = member.id.clone();
        let (now, count) = (scene.now, self.members.len());
        let interval = self.volatile_state.pace.heartbeat_interval(
            now.instant,
            count,
            is_settled,
            &scene.settings.pace(),
        );
        self.extend_session_of(now, &member_id, scene.settings.session_timeout);
        Some(ConsumerGroupHeartbeatResponse {
            member_id: Some(member_id),
            member_epoch: request.member_epoch,
            heartbeat_interval_ms: i32::try_from(interval.as_millis()).unwrap_or(i32::MAX),
            ..Default::default()
        })
    }

    /// Adds or updates a member, and moves it one step towards its target assignment.
    pub(super) fn admit(
        &mut self,
        scene: &GroupContext<'_>,
        found: &RequestingMember,
        updated: &ConsumerGroupMember,
        asked: &MemberReport<'_>,
    ) -> Result<MemberAdmission, GroupError> {
        let RequestingMember { before, replaced } = found;
        let group_id = self.id.clone();
        if !updated.has_same_metadata(before) || !self.members.contains_key(&before.id) {
            self.check_bytes(updated, replaced.as_ref().unwrap_or(&before.id), scene.settings)?;
        }
        let mut records = GroupRecordBuilder::new(&group_id);
        if let Some(old) = replaced {
            let target = self.targets.get(old).cloned().unwrap_or_default();
            records.without_member(old);
            records.member(before);
            records.target(&before.id, Some(&target));
            records.current(before);
        }
        let is_new = replaced.is_none() && !self.members.contains_key(&before.id);
        if is_new || !updated.has_same_metadata(before) {
            records.member(updated);
        }
        let has_new_subscription = !updated.has_same_subscription(before);
        let change = MembershipChange {
            updated: Some(updated),
            replaced: replaced.as_ref(),
            must_grow: has_new_subscription,
            ..MembershipChange::default()
        };
        let plan = if has_new_subscription || self.epoch == 0 || self.wants_plan(scene) {
            self.plan(scene, &change, &mut records)
        } else {
            self.unchanged()
        };
        let member = self.step(scene, &plan, &change, asked, has_new_subscription)?;
        if !member.has_same_assignment(before) {
            records.current(&member);
        }
        self.note(scene, &plan);
        self.note_member(scene.now, before, &member, scene.settings);
        Ok(MemberAdmission { records: records.list, plan, member })
    }

    /// Moves the member one step towards its target assignment.
    fn step(
        &self,
        scene: &GroupContext<'_>,
        plan: &RebalancePlan,
        change: &MembershipChange<'_>,
        asked: &MemberReport<'_>,
        has_new_subscription: bool,
    ) -> Result<ConsumerGroupMember, GroupError> {
        let updated = change.updated.expect("the change contains the member that asks");
        let reported = asked.reported;
        if matches!(updated.state, MemberState::Unknown(_))
            && reported.is_none_or(|it| !it.is_empty())
        {
            let message = "the member is in a state that this release does not know";
            return Err(GroupError::new(ErrorCode::FENCED_MEMBER_EPOCH, message));
        }
        let nothing = PartitionsByTopic::new();
        let planned = plan.assignment.as_ref().and_then(|it| it.get(&updated.id));
        let target = planned.or_else(|| self.target_after(&updated.id, change)).unwrap_or(&nothing);
        if updated.is_reconciled_to(plan.assignment_epoch) && !has_new_subscription {
            return Ok(updated.clone());
        }
        let subscribed = topics::subscribed(updated, &plan.expressions, scene.topics);
        let aim = ReconciliationTarget {
            epoch: plan.assignment_epoch,
            target,
            subscribed: &subscribed,
            has_new_subscription,
            reported,
        };
        let is_own = |topic: Uuid, partition: PartitionIndex| {
            change.replaced.is_some() && self.owner(topic, partition) == change.replaced
        };
        let mut member = self.reconcile(updated, &aim, is_own);
        // A member that has not received its current epoch may miss this response too.
        let is_behind =
            asked.epoch == Some(updated.previous_epoch) && asked.epoch != Some(updated.epoch);
        if is_behind && member.epoch == updated.epoch {
            member.previous_epoch = updated.previous_epoch;
        }
        Ok(member)
    }

    fn answer(
        &self,
        scene: &GroupContext<'_>,
        before: &ConsumerGroupMember,
        admitted: &MemberAdmission,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        let MemberAdmission { plan, member, .. } = admitted;
        let says_all = request.rebalance_timeout_ms != -1
            && request.topic_partitions.is_some()
            && (request.subscribed_topic_names.is_some()
                || request.subscribed_topic_regex.is_some());
        let has_changed = !same_partitions(&before.assigned, &member.assigned);
        let is_told = request.member_epoch == 0 || says_all || has_changed;
        let is_settled = member.is_reconciled_to(plan.epoch);
        let interval = self.volatile_state.pace.heartbeat_interval(
            scene.now.instant,
            plan.member_count,
            is_settled,
            &scene.settings.pace(),
        );
        ConsumerGroupHeartbeatResponse {
            member_id: Some(member.id.clone()),
            member_epoch: member.epoch,
            heartbeat_interval_ms: i32::try_from(interval.as_millis()).unwrap_or(i32::MAX),
            assignment: is_told.then(|| assignment(&member.assigned)),
            ..Default::default()
        }
    }

    /// Checks that the group has capacity for a new member.
    pub(super) fn check_room(
        &self,
        id: &Text,
        settings: &ConsumerGroupSettings,
    ) -> Result<(), GroupError> {
        if self.members.len() < settings.max_size || self.members.contains_key(id) {
            return Ok(());
        }
        let message = format!(
            "The consumer group has reached its maximum capacity of {} members.",
            settings.max_size
        );
        Err(GroupError::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message))
    }

    /// Checks that the members' records would still fit with the new metadata of one member.
    /// Metadata that does not grow is always accepted, because the limit may have been higher
    /// before.
    fn check_bytes(
        &self,
        said: &ConsumerGroupMember,
        place: &Text,
        settings: &ConsumerGroupSettings,
    ) -> Result<(), GroupError> {
        let before = self.members.get(place).map_or(0, ConsumerGroupMember::metadata_bytes);
        // Each member has three records, and their keys contain the group id.
        let ids = 3 * self.id.len() * (self.members.len() + 1);
        let after = self.subscription_counts.bytes() - before + said.metadata_bytes() + ids;
        if said.metadata_bytes() <= before || after <= settings.max_bytes {
            return Ok(());
        }
        let message = format!(
            "The metadata of the consumer group's members would exceed the limit of {} bytes.",
            settings.max_bytes
        );
        Err(GroupError::new(ErrorCode::UNKNOWN_SERVER_ERROR, message))
    }

    fn not_found(&self) -> GroupError {
        GroupError::new(
            ErrorCode::GROUP_ID_NOT_FOUND,
            format!("Consumer group {} not found.", self.id),
        )
    }

    pub(super) fn unknown_member(&self, id: &Text) -> GroupError {
        let message = format!("Member {id} is not a member of group {}.", self.id);
        GroupError::new(ErrorCode::UNKNOWN_MEMBER_ID, message)
    }

    fn leave(
        &mut self,
        scene: &GroupContext<'_>,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(Vec<CoordinatorRecord>, ConsumerGroupHeartbeatResponse), GroupError> {
        if !self.is_recorded() {
            return Err(self.not_found());
        }
        let member = match &request.instance_id {
            None => self.members.get(&request.member_id),
            Some(instance_id) => Some(self.static_member(instance_id, &request.member_id)?),
        };
        let member = member.ok_or_else(|| self.unknown_member(&request.member_id))?;
        let answer = ConsumerGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: request.member_epoch,
            ..Default::default()
        };
        if request.member_epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH {
            let group_id = self.id.clone();
            let mut records = GroupRecordBuilder::new(&group_id);
            let pending = OwnedPartitions::new();
            records.current(&ConsumerGroupMember {
                epoch: LEAVE_GROUP_STATIC_MEMBER_EPOCH,
                pending,
                ..member.clone()
            });
            return Ok((records.list, answer));
        }
        let id = member.id.clone();
        Ok((self.remove_members(scene, [&id].into_iter().collect()), answer))
    }

    /// Removes members, and reassigns their partitions if an assignment is due.
    pub(super) fn remove_members(
        &mut self,
        scene: &GroupContext<'_>,
        gone: std::collections::BTreeSet<&Text>,
    ) -> Vec<CoordinatorRecord> {
        let group_id = self.id.clone();
        let mut records = GroupRecordBuilder::new(&group_id);
        gone.iter().for_each(|id| records.without_member(id));
        let change = MembershipChange { gone, must_grow: true, ..MembershipChange::default() };
        let plan = self.plan(scene, &change, &mut records);
        self.note(scene, &plan);
        records.list
    }

    /// The static member with this instance id.
    pub(super) fn static_member(
        &self,
        instance_id: &Text,
        member_id: &Text,
    ) -> Result<&ConsumerGroupMember, GroupError> {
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

    pub(super) fn member_of_instance(&self, instance_id: &str) -> Option<&ConsumerGroupMember> {
        self.members.get(self.instances.get(instance_id)?)
    }

    /// Finds the member that sent the request, which can be known, new, or a replacement for a
    /// static one.
    fn find(
        &self,
        caller: &GroupRequestContext,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<RequestingMember, GroupError> {
        let joins = request.member_epoch == 0;
        let id = if request.member_id.is_empty() {
            caller.fresh_id.to_string().into()
        } else {
            request.member_id.detach()
        };
        let known = match &request.instance_id {
            Some(instance_id) if joins => match self.member_of_instance(instance_id) {
                Some(old) if old.id != id => return Self::take_over(old, id, instance_id),
                _ => self.members.get(&id),
            },
            Some(instance_id) => Some(self.static_member(instance_id, &id)?),
            None => self.members.get(&id),
        };
        match known {
            Some(member) => {
                check_epoch::<R>(member, request)?;
                Ok(RequestingMember { before: member.clone(), replaced: None })
            }
            None if joins => {
                Ok(RequestingMember { before: ConsumerGroupMember::new(id), replaced: None })
            }
            None => Err(self.unknown_member(&id)),
        }
    }

    /// A static member returns with a new member id and inherits the assignment, starting from
    /// epoch 0.
    fn take_over(
        old: &ConsumerGroupMember,
        id: Text,
        instance_id: &Text,
    ) -> Result<RequestingMember, GroupError> {
        // Members of the classic protocol do not leave before a restart.
        if old.epoch != LEAVE_GROUP_STATIC_MEMBER_EPOCH && old.classic.is_none() {
            let message = format!(
                "Static member {id} with instance id {instance_id} cannot join the group because \
                 the instance id is owned by {} member.",
                old.id
            );
            return Err(GroupError::new(ErrorCode::UNRELEASED_INSTANCE_ID, message));
        }
        let before = ConsumerGroupMember { id, epoch: 0, previous_epoch: 0, ..old.clone() };
        Ok(RequestingMember { before, replaced: Some(old.id.clone()) })
    }

    /// Checks an expression that no other member uses yet.
    fn check_expression(
        &self,
        scene: &GroupContext<'_>,
        caller: &GroupRequestContext,
        before: &ConsumerGroupMember,
        member: &ConsumerGroupMember,
    ) -> Result<(), GroupError> {
        let Some(expression) = &member.expression else { return Ok(()) };
        if self.expressions.contains_key(expression) {
            return Ok(());
        }
        let invalid =
            |why: String| Err(invalid_expression(expression, &PatternError::Invalid(why)));
        if expression.len() > MAX_KEY_TEXT {
            return invalid("it is too long".to_owned());
        }
        if self.expressions.len() >= MAX_GROUP_EXPRESSIONS
            && self.subscription_counts.after(&[before], None).1.len() >= MAX_GROUP_EXPRESSIONS
        {
            return invalid(format!(
                "the members of a group may use {MAX_GROUP_EXPRESSIONS} different ones"
            ));
        }
        let matching = topics::matching(expression, scene.topics, &caller.visible_topics);
        matching.map(drop).map_err(|error| invalid_expression(expression, &error))
    }

    /// Fails a member whose expression can no longer be evaluated.
    fn check_not_rejected(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(), GroupError> {
        let own = || self.members.get(&request.member_id)?.expression.as_ref();
        let expression = request.subscribed_topic_regex.as_ref().or_else(own);
        match expression.and_then(|it| self.volatile_state.rejected.get_key_value(it)) {
            Some((expression, error)) => Err(invalid_expression(expression, error)),
            None => Ok(()),
        }
    }

    /// Stores the parts of a plan that are not written to the log.
    pub(super) fn note(&mut self, scene: &GroupContext<'_>, plan: &RebalancePlan) {
        if plan.hashed.is_some() {
            self.volatile_state.hashed.clone_from(&plan.hashed);
        }
        self.volatile_state.visible_topics.retain(|it, _| plan.expressions.contains_key(it));
        self.volatile_state.rejected.extend(plan.rejected.clone());
        self.volatile_state.rejected.retain(|it, _| plan.expressions.contains_key(it));
        if !plan.has_news {
            self.volatile_state.compared_with = Some(scene.topics.offset());
        }
        if plan.epoch != self.epoch {
            self.volatile_state.pace.changed(scene.now.instant);
        }
        if plan.assignment.is_some() {
            self.volatile_state.pace.assigned(
                scene.now.instant,
                plan.item_count,
                &scene.settings.pace(),
            );
        }
    }
}

/// The member that sent the request, in its previous state.
#[derive(Debug)]
pub(super) struct RequestingMember {
    pub before: ConsumerGroupMember,
    /// The static member that it replaces.
    pub replaced: Option<Text>,
}

/// What a member reports about its own state.
#[derive(Clone, Copy, Debug)]
pub(super) struct MemberReport<'a> {
    /// The epoch that it knows; none if its protocol has none in the request.
    pub epoch: Option<i32>,
    /// The partitions that it owns.
    pub reported: ReportedPartitions<'a>,
}

/// The result of a member's request.
#[derive(Debug)]
pub(super) struct MemberAdmission {
    pub records: Vec<CoordinatorRecord>,
    pub plan: RebalancePlan,
    pub member: ConsumerGroupMember,
}

fn check(
    caller: &GroupRequestContext,
    request: &ConsumerGroupHeartbeatRequest,
    settings: &ConsumerGroupSettings,
) -> Result<(), GroupError> {
    let invalid = |message: &str| Err(GroupError::new(ErrorCode::INVALID_REQUEST, message));
    let is_blank = |text: &Text| text.trim().is_empty();
    let epoch = request.member_epoch;
    let needs_id =
        caller.version >= MEMBERS_NAME_THEMSELVES || epoch > 0 || epoch == LEAVE_GROUP_MEMBER_EPOCH;
    if needs_id && is_blank(&request.member_id) {
        return invalid("MemberId can't be empty.");
    }
    if is_blank(&request.group_id) {
        return invalid("GroupId can't be empty.");
    }
    if request.instance_id.as_ref().is_some_and(is_blank) {
        return invalid("InstanceId can't be empty.");
    }
    if request.rack_id.as_ref().is_some_and(is_blank) {
        return invalid("RackId can't be empty.");
    }
    if request.group_id.len().max(request.member_id.len()) > MAX_KEY_TEXT {
        return invalid("GroupId and MemberId can't be longer than 32767 bytes.");
    }
    if epoch == 0 {
        if request.rebalance_timeout_ms == -1 {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        if request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        }
        let regex = &request.subscribed_topic_regex;
        if request.subscribed_topic_names.is_none() && regex.is_none() {
            return invalid(
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when \
                 (re-)joining.",
            );
        }
    } else if epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH && request.instance_id.is_none() {
        return invalid("InstanceId can't be null.");
    } else if epoch < LEAVE_GROUP_STATIC_MEMBER_EPOCH {
        return invalid("MemberEpoch is invalid.");
    }
    match &request.server_assignor {
        Some(name) if !is_supported(name, settings) => {
            let names: Vec<&str> = settings.assignors.iter().map(|kind| kind.name()).collect();
            let message = format!(
                "ServerAssignor {name} is not supported. Supported assignors: {}.",
                names.join(", ")
            );
            Err(GroupError::new(ErrorCode::UNSUPPORTED_ASSIGNOR, message))
        }
        _ => Ok(()),
    }
}

fn invalid_expression(expression: &str, error: &PatternError) -> GroupError {
    // The message must fit in a protocol string.
    let message = format!(
        "SubscribedTopicRegex `{expression:.1000}` is not a valid regular expression: {error}."
    );
    GroupError::new(ErrorCode::INVALID_REGULAR_EXPRESSION, message)
}

fn is_supported(name: &str, settings: &ConsumerGroupSettings) -> bool {
    AssignorKind::of_name(name).is_some_and(|kind| settings.assignors.contains(&kind))
}

fn check_epoch<R: ConsumerGroupRules>(
    member: &ConsumerGroupMember,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), GroupError> {
    let received = request.member_epoch;
    let fenced = |compared: &str| {
        let message = format!(
            "The consumer group member has a {compared} member epoch ({received}) than the one \
             known by the group coordinator ({}). The member must abandon all its partitions and \
             rejoin.",
            member.epoch
        );
        Err(GroupError::new(ErrorCode::FENCED_MEMBER_EPOCH, message))
    };
    // A joining member owns no partitions, whatever its epoch was before.
    if received == 0 || received == member.epoch {
        return Ok(());
    }
    if received > member.epoch {
        return fenced("greater");
    }
    let owns_only = owns_only(request.topic_partitions.as_deref(), &member.assigned);
    if R::may_catch_up(received, member.previous_epoch, owns_only) {
        Ok(())
    } else {
        fenced("smaller")
    }
}

/// The member with the metadata of this request; omitted fields stay as they are.
fn updated_member(
    before: &ConsumerGroupMember,
    caller: &GroupRequestContext,
    request: &ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupMember {
    let or_before = |said: &Option<Text>, before: &Option<Text>| {
        said.as_ref().map(Text::detach).or_else(|| before.clone())
    };
    let names = request.subscribed_topic_names.as_ref();
    let topics = match names {
        Some(names) => names.iter().map(Text::detach).collect(),
        None => before.topics.clone(),
    };
    let rebalance_timeout_ms = match request.rebalance_timeout_ms {
        -1 => before.rebalance_timeout_ms,
        said => said,
    };
    ConsumerGroupMember {
        instance_id: or_before(&request.instance_id, &before.instance_id),
        rack_id: or_before(&request.rack_id, &before.rack_id),
        client_id: caller.client_id.detach(),
        client_host: caller.host.detach(),
        topics,
        expression: or_before(&request.subscribed_topic_regex, &before.expression)
            .filter(|expression| !expression.is_empty()),
        rebalance_timeout_ms,
        assignor: or_before(&request.server_assignor, &before.assignor),
        classic: None,
        ..before.clone()
    }
}

fn same_partitions(one: &OwnedPartitions, other: &OwnedPartitions) -> bool {
    one.len() == other.len()
        && one.iter().zip(other).all(|((topic, partitions), (other_topic, others))| {
            topic == other_topic && partitions.keys().eq(others.keys())
        })
}

fn assignment(owned: &OwnedPartitions) -> ConsumerGroupHeartbeatAssignment {
    let topic_partitions = owned
        .iter()
        .map(|(topic_id, partitions)| ConsumerGroupHeartbeatResponseTopicPartitions {
            topic_id: *topic_id,
            partitions: partitions.keys().copied().collect(),
        })
        .collect();
    ConsumerGroupHeartbeatAssignment { topic_partitions }
}
