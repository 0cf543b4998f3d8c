//! How a share group handles heartbeats and completed changes of partition states.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::coordinator::{CoordinatorRecord, RequestTicket};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::api::share_group_heartbeat::ShareGroupHeartbeatRequest;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Uuid};
use milena_protocol::partition::TopicIdPartition;

use super::group::ShareGroup;
use super::pending::{MAX_WAIT, PendingStates, RetryPause, StatesPurpose, WaitingMember};
use super::plan::{GroupContext, MembershipChange};
use super::record::{STATES, record_builder};
use super::settings::ShareGroupSettings;
use super::states::{PartitionStates, StatesByTopic};
use super::step::ShareGroupStep;
use crate::group::decision::GroupError;
use crate::group::membership::{LEAVE_GROUP_MEMBER_EPOCH, UNUSED_EPOCH};
use crate::group::request::Reply;
use crate::group::request_context::GroupRequestContext;
use crate::group::states_change::{ShareStatesChange, ShareStatesEffect, ShareStatesReport};

impl ShareGroup {
    /// Handles a well-formed heartbeat. If the member subscribes to topics whose partitions have no
    /// state yet, the response is delayed until they do.
    pub fn heartbeat(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        caller: GroupRequestContext,
        request: ShareGroupHeartbeatRequest,
        topics: &MetadataImage,
        settings: &ShareGroupSettings,
    ) -> ShareGroupStep {
        let context = GroupContext { now, topics, settings };
        self.discard_unrecorded_change();
        let rejected = self.check(&request, settings).err().or_else(|| self.is_administered());
        if let Some(rejected) = rejected {
            let response = Reply::ShareHeartbeat(rejected.to_share_response());
            return ShareGroupStep::respond(ticket, response);
        }
        let leaves = request.member_epoch == LEAVE_GROUP_MEMBER_EPOCH;
        let names = request.subscribed_topic_names.as_deref().filter(|_| !leaves);
        let missing = self.missing_states(names, topics);
        let may_create = !missing.is_empty() && !self.is_pausing(now.instant);
        let named: BTreeSet<&Text> = names.into_iter().flatten().collect();
        let waits = may_create && missing.values().any(|states| named.contains(&states.name));
        let mut step = ShareGroupStep::default();
        if leaves || names.is_some() {
            self.reject_superseded(&request.member_id, &mut step);
        }
        if waits {
            let until = now.instant.plus(MAX_WAIT);
            self.volatile_state.waiting.push(WaitingMember { ticket, caller, request, until });
        } else {
            let decision = self.decide(&context, &caller, &request);
            let response =
                decision.response.unwrap_or_else(|rejected| rejected.to_share_response());
            step.records = decision.records;
            step.responses.push((ticket, Reply::ShareHeartbeat(response)));
        }
        if may_create && !leaves {
            self.create_states(missing, &mut step);
        }
        step
    }

    /// Rejects the delayed heartbeats of a member, which would later undo its newer one.
    fn reject_superseded(&mut self, member_id: &Text, step: &mut ShareGroupStep) {
        let is_superseded = |member: &mut WaitingMember| member.request.member_id == *member_id;
        for member in self.volatile_state.waiting.extract_if(.., is_superseded) {
            let message = "The member has sent a newer heartbeat.".to_owned();
            let error = GroupError::new(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, message);
            step.responses.push((member.ticket, Reply::ShareHeartbeat(error.to_share_response())));
        }
    }

    /// Continues after the share coordinators have changed states.
    pub fn states_changed(
        &mut self,
        now: ClockReading,
        report: &ShareStatesReport,
        topics: &MetadataImage,
        settings: &ShareGroupSettings,
    ) -> ShareGroupStep {
        let context = GroupContext { now, topics, settings };
        let Some(pending) = self.volatile_state.pending.take() else {
            return ShareGroupStep::default();
        };
        match pending.purpose {
            StatesPurpose::Membership(created) => self.admit_waiting(&context, created, report),
            StatesPurpose::GroupDeletion(ticket) => self.finish_deletion(ticket, report),
            StatesPurpose::OffsetAlteration(ticket, created, response) => {
                self.finish_alteration(ticket, created, response, report)
            }
            StatesPurpose::OffsetDeletion(ticket, response) => {
                self.finish_offset_deletion(ticket, response, report)
            }
        }
    }

    /// Records the new states and responds to the waiting members. The decisions depend on each
    /// other, so they are made on a copy of the group and all records form one batch.
    fn admit_waiting(
        &mut self,
        context: &GroupContext<'_>,
        mut created: StatesByTopic,
        report: &ShareStatesReport,
    ) -> ShareGroupStep {
        let mut next = self.clone();
        let mut step = ShareGroupStep::default();
        // A topic is complete only when all its partitions are, so that its initial partitions are
        // not mistaken for ones added later.
        let has_failed =
            |topic: &Uuid| report.failed.keys().any(|failed| failed.topic_id == *topic);
        created
            .retain(|topic, _| !has_failed(topic) && context.topics.topic_by_id(*topic).is_some());
        next.volatile_state.pause = (!report.failed.is_empty()).then(|| {
            RetryPause::after(self.volatile_state.pause, context.now.instant, context.settings)
        });
        if !created.is_empty() {
            let mut states = next.states.clone().unwrap_or_default();
            states.complete(&created);
            next.decided(next.states_record(&states), &mut step);
        }
        let waiting = std::mem::take(&mut next.volatile_state.waiting);
        let mut missing = StatesByTopic::new();
        for member in waiting {
            let names = member.request.subscribed_topic_names.as_deref();
            let lacking = next.missing_states(names, context.topics);
            if lacking.is_empty() || !report.failed.is_empty() {
                next.respond_to_waiting(context, member, &mut step);
            } else {
                // It subscribes to different topics than the members that waited before it.
                missing.extend(lacking);
                next.volatile_state.waiting.push(member);
            }
        }
        let others = next.metadata_changed(context.now, context.topics, context.settings);
        next.decided(others, &mut step);
        if !missing.is_empty() {
            next.create_states(missing, &mut step);
        }
        self.conclude(next, &step);
        step
    }

    /// Keeps the volatile state of the copy on which a step was decided.
    pub(super) fn conclude(&mut self, copy: Self, step: &ShareGroupStep) {
        self.volatile_state = copy.volatile_state;
        if !step.records.is_empty() {
            // The copy has applied records that the group lacks if the append fails.
            self.volatile_state.compared_with = None;
            self.volatile_state.complete_at = None;
        }
    }

    /// Responds to members that have waited too long, without the partitions that they were waiting
    /// for.
    pub(super) fn admit_late(&mut self, context: &GroupContext<'_>, step: &mut ShareGroupStep) {
        let is_late = |member: &mut WaitingMember| member.until <= context.now.instant;
        let late: Vec<WaitingMember> =
            self.volatile_state.waiting.extract_if(.., is_late).collect();
        for member in late {
            self.respond_to_waiting(context, member, step);
        }
    }

    fn respond_to_waiting(
        &mut self,
        context: &GroupContext<'_>,
        member: WaitingMember,
        step: &mut ShareGroupStep,
    ) {
        let decision = self.decide(context, &member.caller, &member.request);
        self.decided(decision.records, step);
        let response = decision.response.unwrap_or_else(|rejected| rejected.to_share_response());
        step.responses.push((member.ticket, Reply::ShareHeartbeat(response)));
    }

    /// Applies records to this copy of the group, and adds them to the step.
    pub(super) fn decided(&mut self, records: Vec<CoordinatorRecord>, step: &mut ShareGroupStep) {
        self.apply(&records);
        step.records.extend(records);
    }

    /// Requests states for added partitions, so that their records count as lag without members.
    pub fn start_added_partitions(
        &mut self,
        now: ClockReading,
        topics: &MetadataImage,
    ) -> ShareGroupStep {
        self.discard_unrecorded_change();
        let mut step = ShareGroupStep::default();
        let added = self.states.as_ref().map(|states| states.added(topics)).unwrap_or_default();
        if !added.is_empty() && !self.is_pausing(now.instant) {
            self.create_states(added, &mut step);
        }
        step
    }

    /// Requests the creation of partition states, unless another change is in progress.
    fn create_states(&mut self, missing: StatesByTopic, step: &mut ShareGroupStep) {
        if self.volatile_state.pending.is_some() {
            return;
        }
        let mut states = self.states.clone().unwrap_or_default();
        let mut starts: BTreeMap<TopicIdPartition, Option<Offset>> = BTreeMap::new();
        for (topic, new) in &missing {
            let start = states.default_start(*topic);
            let each = new.partitions.iter();
            starts.extend(each.map(|index| (TopicIdPartition::new(*topic, *index), start)));
        }
        states.begin(&missing);
        step.records.extend(self.states_record(&states));
        let (state_epoch, finished) = (self.epoch.max(UNUSED_EPOCH), BTreeMap::new());
        let change = ShareStatesChange::Create { state_epoch, starts, finished };
        self.begin_change(StatesPurpose::Membership(missing), change, step);
    }

    /// Tracks and requests a change whose record is in the step.
    pub(super) fn begin_change(
        &mut self,
        purpose: StatesPurpose,
        change: ShareStatesChange,
        step: &mut ShareGroupStep,
    ) {
        self.volatile_state.pending = Some(PendingStates { purpose, is_recorded: false });
        step.effect = Some(ShareStatesEffect { group: self.id.clone(), change });
    }

    pub(super) fn states_record(&self, states: &PartitionStates) -> Vec<CoordinatorRecord> {
        let mut records = record_builder(&self.id);
        records.put(STATES, None, &states.to_value());
        records.list
    }

    /// The partitions without a state, of topics that members subscribe to or this request names.
    fn missing_states(&mut self, names: Option<&[Text]>, topics: &MetadataImage) -> StatesByTopic {
        let version = Some(topics.offset());
        if names.is_none() && self.volatile_state.complete_at == version {
            return StatesByTopic::new();
        }
        let nothing = PartitionStates::default();
        let states = self.states.as_ref().unwrap_or(&nothing);
        let subscribed = self.members.values().flat_map(|member| &member.topics);
        let missing = states.missing(subscribed.chain(names.into_iter().flatten()), topics);
        if missing.is_empty() {
            self.volatile_state.complete_at = version;
        }
        missing
    }

    fn is_pausing(&self, now: MonotonicTime) -> bool {
        self.volatile_state.pause.is_some_and(|pause| pause.until > now)
    }

    /// Discards a change whose record could not be written, and which was therefore never
    /// requested.
    pub(super) fn discard_unrecorded_change(&mut self) {
        let pending = self.volatile_state.pending.take();
        self.volatile_state.pending = pending.filter(|pending| pending.is_recorded);
    }

    /// Returns the error for requests that arrive while an administrative change is in progress.
    pub(super) fn is_administered(&self) -> Option<GroupError> {
        match self.volatile_state.pending.as_ref().map(|pending| &pending.purpose) {
            None | Some(StatesPurpose::Membership(_)) => None,
            Some(_) => Some(self.is_busy()),
        }
    }

    /// Returns the error for requests that need a state change while another is in progress.
    pub(super) fn is_busy(&self) -> GroupError {
        let message = format!("The offsets of share group {} are being changed.", self.id);
        GroupError::new(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, message)
    }

    /// Compares the topics, and computes an assignment if one is due. Heartbeats do the same;
    /// calling this when something has changed makes it happen sooner.
    pub(super) fn metadata_changed(
        &mut self,
        now: ClockReading,
        topics: &MetadataImage,
        settings: &ShareGroupSettings,
    ) -> Vec<CoordinatorRecord> {
        let context = GroupContext { now, topics, settings };
        if self.members.is_empty() || !self.wants_plan(&context) {
            return Vec::new();
        }
        let mut records = record_builder(&self.id);
        let plan = self.plan(&context, &MembershipChange::default(), &mut records);
        self.note(&context, &plan);
        records.list
    }
}
