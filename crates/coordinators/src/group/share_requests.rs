//! Requests of share groups, and timeouts in them.

use milena_cluster::coordinator::{CoordinatorOutput, OnFailure, RequestTicket};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::ClockReading;
use milena_protocol::api::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
};
use milena_protocol::api::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};
use milena_protocol::api::share_group_describe::ShareGroupDescribeGroup;
use milena_protocol::api::share_group_heartbeat::ShareGroupHeartbeatRequest;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::coordinator::{GroupCoordinator, GroupOutputs, append};
use super::decision::GroupError;
use super::membership::GroupProtocol;
use super::registry::HostedGroup;
use super::request::{Reply, SharePartitions};
use super::request_context::GroupRequestContext;
use super::share::{self, ShareGroup, ShareGroupSettings, ShareGroupStep};
use super::states_change::{GroupEffect, ShareStatesReport};

impl GroupCoordinator {
    pub(super) fn share_heartbeat(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        caller: GroupRequestContext,
        request: ShareGroupHeartbeatRequest,
        outputs: &mut GroupOutputs,
    ) {
        let id = request.group_id.clone();
        let joins = request.member_epoch == 0;
        let admitted =
            share::check_form(&request).and_then(|()| self.admit_to_share_group(&id, joins));
        if let Err(error) = admitted {
            let response = Reply::ShareHeartbeat(error.to_share_response());
            outputs.push(CoordinatorOutput::Reply(ticket, response));
            return;
        }
        self.step_share(&id, outputs, |group, topics, settings| {
            group.heartbeat(now, ticket, caller, request, topics, settings)
        });
    }

    pub(super) fn share_states_changed(
        &mut self,
        now: ClockReading,
        report: &ShareStatesReport,
        outputs: &mut GroupOutputs,
    ) {
        self.step_share(&report.group, outputs, |group, topics, settings| {
            group.states_changed(now, report, topics, settings)
        });
    }

    pub(super) fn alter_share_offsets(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        request: AlterShareGroupOffsetsRequest,
        outputs: &mut GroupOutputs,
    ) {
        let id = request.group_id;
        if let Err(error) = self.admit_to_share_group(&id, true) {
            let response = AlterShareGroupOffsetsResponse {
                error_code: error.code,
                error_message: Some(error.message.into()),
                ..Default::default()
            };
            outputs.push(CoordinatorOutput::Reply(ticket, Reply::AlterShareOffsets(response)));
            return;
        }
        self.step_share(&id, outputs, |group, topics, settings| {
            group.alter_offsets(now, ticket, request.topics, topics, settings)
        });
    }

    pub(super) fn delete_share_offsets(
        &mut self,
        ticket: RequestTicket,
        request: DeleteShareGroupOffsetsRequest,
        outputs: &mut GroupOutputs,
    ) {
        let id = request.group_id;
        if let Err(error) = self.admit_to_share_group(&id, false) {
            let response = DeleteShareGroupOffsetsResponse {
                error_code: error.code,
                error_message: Some(error.message.into()),
                ..Default::default()
            };
            outputs.push(CoordinatorOutput::Reply(ticket, Reply::DeleteShareOffsets(response)));
            return;
        }
        self.step_share(&id, outputs, |group, topics, _| {
            group.delete_offsets(ticket, request.topics, topics)
        });
    }

    /// Deletes a share group; false if this is not one.
    pub(super) fn delete_share(
        &mut self,
        ticket: RequestTicket,
        id: &Text,
        outputs: &mut GroupOutputs,
    ) -> bool {
        let is_share = matches!(self.groups.get(id), Some(HostedGroup::Share(_)));
        if is_share {
            self.step_share(id, outputs, |group, topics, _| group.delete(Some(ticket), topics));
        }
        is_share
    }

    /// Deletes share groups that have been empty for the configured retention time.
    pub(super) fn expire_share_groups(&mut self, now: ClockReading, outputs: &mut GroupOutputs) {
        let settings = &self.settings.share;
        let expired = |(id, group): (&Text, &HostedGroup)| match group {
            HostedGroup::Share(group) if group.is_expired(now.wall, settings) => Some(id.clone()),
            _ => None,
        };
        let ids: Vec<Text> = self.groups.iter().filter_map(expired).collect();
        for id in ids {
            self.step_share(&id, outputs, |group, topics, _| group.delete(None, topics));
        }
    }

    pub(super) fn tick_share(&mut self, now: ClockReading, id: &Text, outputs: &mut GroupOutputs) {
        self.step_share(id, outputs, |group, topics, settings| group.tick(now, topics, settings));
    }

    pub(super) fn describe_share(&self, id: Text) -> ShareGroupDescribeGroup {
        if let Some(HostedGroup::Share(group)) = self.groups.get(&id) {
            return group.describe(&self.topics);
        }
        let (error_code, error_message) = self.not_described(&id, GroupProtocol::Share);
        ShareGroupDescribeGroup { error_code, error_message, group_id: id, ..Default::default() }
    }

    /// The partitions of a share group that have an offset; none if there is no such group.
    pub(super) fn share_partitions(&self, id: &Text) -> SharePartitions {
        let Some(HostedGroup::Share(group)) = self.groups.get(id) else {
            return SharePartitions::default();
        };
        let each = group.partitions_with_offsets();
        let each =
            each.map(|(topic, states)| (*topic, states.partitions.iter().copied().collect()));
        SharePartitions(each.collect())
    }

    /// Removes deleted topics from share groups. The share coordinators delete their states.
    pub(super) fn forget_topics_of_share_groups(&mut self, outputs: &mut GroupOutputs) {
        let forget = |(_, group): (_, &HostedGroup)| match group {
            HostedGroup::Share(group) => group.forget_gone_topics(&self.topics),
            _ => Vec::new(),
        };
        let records = self.groups.iter().flat_map(forget).collect();
        append(records, OnFailure::Reject, outputs);
    }

    /// Finds or creates a share group. A group of another type is never converted, even if it is
    /// empty.
    fn admit_to_share_group(&mut self, id: &Text, begins: bool) -> Result<(), GroupError> {
        match self.groups.get(id) {
            Some(HostedGroup::Share(_)) => Ok(()),
            None if id.is_empty() => {
                let message = "The group id is missing.".to_owned();
                Err(GroupError::new(ErrorCode::INVALID_GROUP_ID, message))
            }
            None if begins && !self.offsets.has_any(id) => {
                let id = id.detach();
                self.groups.insert(id.clone(), HostedGroup::Share(ShareGroup::new(id)));
                Ok(())
            }
            _ => Err(self.not_found(id, GroupProtocol::Share)),
        }
    }

    pub(super) fn step_share(
        &mut self,
        id: &Text,
        outputs: &mut GroupOutputs,
        step: impl FnOnce(&mut ShareGroup, &MetadataImage, &ShareGroupSettings) -> ShareGroupStep,
    ) {
        let settings = self.settings.of_share_group(id, &self.topics);
        let taken = self.groups.change(id, |group| match group {
            HostedGroup::Share(group) => Some(step(group, &self.topics, &settings)),
            _ => None,
        });
        let Some(Some(ShareGroupStep { records, responses, effect })) = taken else { return };
        let is_idle = records.is_empty();
        append(records, OnFailure::Reject, outputs);
        let responses = responses.into_iter();
        outputs
            .extend(responses.map(|(ticket, response)| CoordinatorOutput::Reply(ticket, response)));
        let effect = effect.map(GroupEffect::ChangeShareStates);
        outputs.extend(effect.map(CoordinatorOutput::Effect));
        if is_idle {
            // The group may have been created for a request that it rejected.
            self.settle(id);
        }
    }
}
