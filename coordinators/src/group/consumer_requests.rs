//! Requests of the consumer protocol, and timeouts in consumer groups.

use std::sync::Arc;

use milena_cluster::coordinator::{CoordinatorOutput, OnFailure, RequestTicket};
use milena_cluster::time::ClockReading;
use milena_protocol::api::consumer_group_describe::ConsumerGroupDescribeGroup;
use milena_protocol::api::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::consumer;
use super::coordinator::{GroupCoordinator, GroupOutputs};
use super::registry::HostedGroup;
use super::request::{GroupRequestContext, Reply};

impl GroupCoordinator {
    pub(super) fn consumer_heartbeat(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        caller: &GroupRequestContext,
        request: &ConsumerGroupHeartbeatRequest,
        outputs: &mut GroupOutputs,
    ) {
        let response = self.try_heartbeat(now, caller, request, outputs);
        let response = response.unwrap_or_else(|rejected| rejected.to_response());
        outputs.push(CoordinatorOutput::Reply(ticket, Reply::ConsumerHeartbeat(response)));
    }

    fn try_heartbeat(
        &mut self,
        now: ClockReading,
        caller: &GroupRequestContext,
        request: &ConsumerGroupHeartbeatRequest,
        outputs: &mut GroupOutputs,
    ) -> Result<ConsumerGroupHeartbeatResponse, consumer::GroupError> {
        let id = &request.group_id;
        let settings = self.settings.of_consumer_group(id, &self.topics);
        let topics = Arc::clone(&self.topics);
        let decide = |group: &mut consumer::ConsumerGroup| {
            group.heartbeat(now, caller, request, &topics, &settings)
        };
        if let Some(decision) = self.with_consumer(id, decide) {
            self.conclude(now, id, decision.records, OnFailure::Reject, outputs);
            return decision.response;
        }
        // Run the request against the new group first, so that nothing changes if it is rejected.
        let mut beginning = self.beginning(now, request, &settings)?;
        let decision = decide(&mut beginning.group);
        if decision.response.is_ok() {
            self.begin_consumer(id, beginning, decision.records, outputs);
        }
        decision.response
    }

    pub(super) fn tick_consumer(
        &mut self,
        now: ClockReading,
        id: &Text,
        outputs: &mut GroupOutputs,
    ) {
        let settings = self.settings.of_consumer_group(id, &self.topics);
        let topics = Arc::clone(&self.topics);
        let records = self.with_consumer(id, |group| group.tick(now, &topics, &settings));
        self.conclude(now, id, records.unwrap_or_default(), OnFailure::Rebuild, outputs);
    }

    pub(super) fn describe_consumer(&self, id: Text) -> ConsumerGroupDescribeGroup {
        if let Some(HostedGroup::Consumer(group)) = self.groups.get(&id) {
            let settings = self.settings.of_consumer_group(&id, &self.topics);
            return group.describe(&self.topics, &settings);
        }
        let is_known = self.groups.get(&id).is_some() || self.offsets.has_any(&id);
        let message = if is_known {
            format!("Group {id} is not a consumer group.")
        } else {
            format!("Group {id} not found.")
        };
        let is_named = !id.is_empty();
        ConsumerGroupDescribeGroup {
            error_code: if is_named {
                ErrorCode::GROUP_ID_NOT_FOUND
            } else {
                ErrorCode::INVALID_GROUP_ID
            },
            error_message: is_named.then(|| message.into()),
            group_id: id,
            ..Default::default()
        }
    }
}
