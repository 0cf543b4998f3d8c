//! Requests of the classic protocol to consumer groups.

use std::sync::Arc;

use milena_cluster::coordinator::{CoordinatorOutput, OnFailure, RequestTicket};
use milena_cluster::time::ClockReading;
use milena_protocol::api::heartbeat::HeartbeatRequest;
use milena_protocol::api::join_group::JoinGroupRequest;
use milena_protocol::api::leave_group::{LeaveGroupMember, LeaveGroupMemberResponse};
use milena_protocol::api::sync_group::{SyncGroupRequest, SyncGroupResponse};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::coordinator::{GroupCoordinator, GroupOutputs};
use super::request::{GroupRequestContext, Reply};
use super::{classic, consumer};

impl GroupCoordinator {
    /// Handles JoinGroup for a consumer group, responding immediately.
    pub(super) fn join_consumers(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        caller: &GroupRequestContext,
        request: &JoinGroupRequest,
        outputs: &mut GroupOutputs,
    ) {
        let id = &request.group_id;
        let settings = self.settings.of_consumer_group(id, &self.topics);
        let topics = Arc::clone(&self.topics);
        let decide = |group: &mut consumer::ConsumerGroup| {
            group.join_classic(now, caller, request, &topics, &settings)
        };
        let Some(decision) = self.with_consumer(id, decide) else { return };
        // It may replace the last member that used the consumer protocol.
        self.conclude(now, id, decision.records, OnFailure::Reject, outputs);
        let response = match decision.response {
            Ok(response) => Reply::Join(response),
            Err(error) => classic::join_error_response(error.code, request.member_id.clone()),
        };
        outputs.push(CoordinatorOutput::Reply(ticket, response));
    }

    /// Handles SyncGroup for a consumer group; none if this is not one.
    pub(super) fn sync_with_consumers(
        &mut self,
        now: ClockReading,
        request: &SyncGroupRequest,
    ) -> Option<SyncGroupResponse> {
        let id = &request.group_id;
        let settings = self.settings.of_consumer_group(id, &self.topics);
        let topics = Arc::clone(&self.topics);
        let sync =
            self.with_consumer(id, |group| group.sync_classic(now, request, &topics, &settings))?;
        let rejected = |error_code| SyncGroupResponse { error_code, ..Default::default() };
        Some(sync.unwrap_or_else(rejected))
    }

    /// Handles a classic Heartbeat for a consumer group; none if this is not one.
    pub(super) fn heartbeat_among_consumers(
        &mut self,
        now: ClockReading,
        request: &HeartbeatRequest,
    ) -> Option<ErrorCode> {
        let id = &request.group_id;
        let settings = self.settings.of_consumer_group(id, &self.topics);
        self.with_consumer(id, |group| group.heartbeat_classic(now, request, &settings))
    }

    /// Handles LeaveGroup for a consumer group; none if this is not one.
    pub(super) fn leave_consumers(
        &mut self,
        now: ClockReading,
        id: &Text,
        leaving: &[LeaveGroupMember],
        outputs: &mut GroupOutputs,
    ) -> Option<Vec<LeaveGroupMemberResponse>> {
        let settings = self.settings.of_consumer_group(id, &self.topics);
        let topics = Arc::clone(&self.topics);
        let leave = |group: &mut consumer::ConsumerGroup| {
            group.leave_classic(now, leaving, &topics, &settings)
        };
        let (records, responses) = self.with_consumer(id, leave)?;
        self.conclude(now, id, records, OnFailure::Reject, outputs);
        Some(responses)
    }
}
