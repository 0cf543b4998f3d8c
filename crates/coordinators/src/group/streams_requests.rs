//! Requests of streams groups, and timeouts in them.

use std::sync::Arc;

use milena_cluster::coordinator::OnFailure;
use milena_cluster::time::ClockReading;
use milena_protocol::api::streams_group_describe::StreamsGroupDescribeGroup;
use milena_protocol::api::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use milena_protocol::api::streams_group_topology_description_update::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::coordinator::{GroupCoordinator, GroupOutputs, append};
use super::decision::GroupError;
use super::membership::{GroupProtocol, check_not_blank};
use super::record;
use super::registry::HostedGroup;
use super::request_context::GroupRequestContext;
use super::streams::{self, StreamsGroup, StreamsHeartbeatResult};

impl GroupCoordinator {
    pub(super) fn streams_heartbeat(
        &mut self,
        now: ClockReading,
        caller: &GroupRequestContext,
        request: &StreamsGroupHeartbeatRequest,
        outputs: &mut GroupOutputs,
    ) -> Result<StreamsHeartbeatResult, GroupError> {
        streams::check_form(request)?;
        let id = &request.group_id;
        let settings = self.settings.of_streams_group(id, &self.topics);
        let topics = Arc::clone(&self.topics);
        let decide = |group: &mut StreamsGroup| {
            let mut decision = group.heartbeat(now, caller, request, &topics, &settings);
            if let Ok(StreamsHeartbeatResult { response, .. }) = &mut decision.response {
                response.topology_description_required =
                    group.requests_description(now.instant, caller.version, request.member_epoch);
            }
            decision
        };
        if let Some(decision) = self.with_streams(id, decide) {
            append(decision.records, OnFailure::Reject, outputs);
            return decision.response;
        }
        // An empty classic group can change its protocol. The same batch deletes the old group, so
        // the coordinator must reload if the append fails.
        let (mut records, on_failure) = match self.groups.get(id) {
            None => (Vec::new(), OnFailure::Reject),
            Some(HostedGroup::Classic(group)) if group.is_deserted() => {
                let tombstone = group.is_recorded().then(|| record::group(id, None).ok());
                (tombstone.flatten().into_iter().collect(), OnFailure::Rebuild)
            }
            Some(_) => return Err(self.not_found(id, GroupProtocol::Streams)),
        };
        let mut group = StreamsGroup::new(id.detach());
        let decision = decide(&mut group);
        if decision.response.is_ok() {
            records.extend(decision.records);
            append(records, on_failure, outputs);
            self.groups.insert(id.detach(), HostedGroup::Streams(Box::new(group)));
        }
        decision.response
    }

    pub(super) fn tick_streams(
        &mut self,
        now: ClockReading,
        id: &Text,
        outputs: &mut GroupOutputs,
    ) {
        let settings = self.settings.of_streams_group(id, &self.topics);
        let topics = Arc::clone(&self.topics);
        let records = self.with_streams(id, |group| group.tick(now, &topics, &settings));
        append(records.unwrap_or_default(), OnFailure::Reject, outputs);
    }

    pub(super) fn describe_topology(
        &mut self,
        request: &StreamsGroupTopologyDescriptionUpdateRequest,
    ) -> StreamsGroupTopologyDescriptionUpdateResponse {
        let id = &request.group_id;
        let reported = check_not_blank("GroupId", Some(id))
            .and_then(|()| check_not_blank("MemberId", Some(&request.member_id)))
            .and_then(|()| {
                self.with_streams(id, |group| group.describe_topology(request))
                    .unwrap_or_else(|| Err(self.not_found(id, GroupProtocol::Streams)))
            });
        let rejected = reported.err();
        StreamsGroupTopologyDescriptionUpdateResponse {
            error_code: rejected.as_ref().map_or(ErrorCode::NONE, |rejected| rejected.code),
            error_message: rejected.map(|rejected| rejected.message.into()),
            ..Default::default()
        }
    }

    pub(super) fn describe_streams(&self, id: Text) -> StreamsGroupDescribeGroup {
        if let Some(HostedGroup::Streams(group)) = self.groups.get(&id) {
            return group.describe(&self.topics);
        }
        let (error_code, error_message) = self.not_described(&id, GroupProtocol::Streams);
        StreamsGroupDescribeGroup { error_code, error_message, group_id: id, ..Default::default() }
    }

    pub(super) fn replay_streams(
        &mut self,
        content: &streams::StreamsGroupRecord,
        is_tombstone: bool,
    ) {
        let new = |id| HostedGroup::Streams(Box::new(StreamsGroup::new(id)));
        self.groups.replay(content.group_id(), is_tombstone, new, |group| {
            let HostedGroup::Streams(group) = group else { return None };
            group.replay(content);
            Some(group.is_recorded())
        });
    }

    /// Applies a function to a streams group; none if there is no such group.
    fn with_streams<T>(
        &mut self,
        id: &str,
        change: impl FnOnce(&mut StreamsGroup) -> T,
    ) -> Option<T> {
        self.groups.change(id, |group| match group {
            HostedGroup::Streams(group) => Some(change(group)),
            _ => None,
        })?
    }
}
