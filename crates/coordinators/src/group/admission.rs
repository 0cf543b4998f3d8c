//! Asks for the memory that a request would add to groups and their members, before it is handled.
//!
//! A new member is rejected with GROUP_MAX_SIZE_REACHED, which clients report to the application.
//! An existing one gets a retriable error and stays in its group. Commits ask for themselves.

use milena_cluster::client_state::ClientState;
use milena_cluster::coordinator::{Growth, GrowthGate};
use milena_protocol::api::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
};
use milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_protocol::api::join_group::JoinGroupRequest;
use milena_protocol::api::share_group_heartbeat::ShareGroupHeartbeatRequest;
use milena_protocol::api::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use milena_protocol::api::streams_group_topology_description_update as description;
use milena_protocol::api::sync_group::SyncGroupResponse;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::classic::{ClassicGroup, join_error_response};
use super::coordinator::GroupCoordinator;
use super::decision::GroupError;
use super::registry::{HostedGroup, empty_group_bytes};
use super::request::{GroupRequest, Reply};
use super::request_context::GroupRequestContext;
use super::streams::{StreamsGroup, StreamsHeartbeatResult};
use crate::heap::{NAME_BYTES, names_bytes};
use crate::share::coordinator::NEW_STATE_BYTES;

/// What a member takes beside what it brings.
const MEMBER_BYTES: usize = 2048;
/// What a partition takes in the assignments of a group.
const PARTITION_BYTES: usize = 112;
/// A heartbeat of a member that brings no more than this is not looked at.
const ORDINARY_BYTES: usize = 512;
/// More growth of an existing member than this counts as new state.
const ONGOING_BYTES: usize = 64 << 10;
/// The error for an existing member, after which clients repeat the request.
const RETRY: ErrorCode = ErrorCode::COORDINATOR_LOAD_IN_PROGRESS;

/// What a request says about its member.
struct Applicant<'a> {
    group_id: &'a str,
    member_id: &'a str,
    instance_id: Option<&'a str>,
    /// Whether it becomes a member if it is none.
    joins: bool,
    /// What replaces the metadata of an existing member.
    brought_bytes: usize,
    /// What the group would hold more for it.
    shared_bytes: usize,
}

impl GroupCoordinator {
    /// Returns the response to a request whose growth is not admitted.
    pub(super) fn reject_growth(
        &self,
        request: &GroupRequest,
        gate: &dyn GrowthGate,
    ) -> Option<Reply> {
        Some(match request {
            GroupRequest::Join(caller, request) => {
                let error = self.admit_join(caller, request, gate).err()?;
                join_error_response(error.code, request.member_id.clone())
            }
            GroupRequest::Sync(_, request) if !request.assignments.is_empty() => {
                let HostedGroup::Classic(group) = self.groups.get(&request.group_id)? else {
                    return None;
                };
                admit_existing(group.assignment_growth(request), gate).err()?;
                // Clients back off after this error, and do not expect the other retriable one.
                let error_code = ErrorCode::COORDINATOR_NOT_AVAILABLE;
                Reply::Sync(SyncGroupResponse { error_code, ..Default::default() })
            }
            GroupRequest::ConsumerHeartbeat(caller, request) if request.member_epoch >= 0 => {
                Reply::ConsumerHeartbeat(
                    self.admit_consumer(caller, request, gate).err()?.to_response(),
                )
            }
            GroupRequest::ShareHeartbeat(caller, request) if request.member_epoch >= 0 => {
                Reply::ShareHeartbeat(
                    self.admit_share(caller, request, gate).err()?.to_share_response(),
                )
            }
            GroupRequest::StreamsHeartbeat(caller, request) if request.member_epoch >= 0 => {
                let response =
                    self.admit_streams(caller, request, gate).err()?.to_streams_response();
                Reply::StreamsHeartbeat(StreamsHeartbeatResult {
                    response,
                    missing_topics: Vec::new(),
                })
            }
            GroupRequest::StreamsTopology(request) => {
                let HostedGroup::Streams(group) = self.groups.get(&request.group_id)? else {
                    return None;
                };
                let bytes = group.description_growth(request);
                let message = gate.admit(ClientState::Members, Growth::New, bytes).err()?;
                Reply::StreamsTopology(description::StreamsGroupTopologyDescriptionUpdateResponse {
                    error_code: ErrorCode::STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED,
                    error_message: Some(message.into()),
                    ..Default::default()
                })
            }
            GroupRequest::AlterShareOffsets(request) => {
                let message = self.admit_share_offsets(request, gate).err()?;
                Reply::AlterShareOffsets(AlterShareGroupOffsetsResponse {
                    error_code: ErrorCode::GROUP_MAX_SIZE_REACHED,
                    error_message: Some(message.into()),
                    ..Default::default()
                })
            }
            _ => return None,
        })
    }

    fn admit_join(
        &self,
        caller: &GroupRequestContext,
        request: &JoinGroupRequest,
        gate: &dyn GrowthGate,
    ) -> Result<(), GroupError> {
        let joins = request.member_id.is_empty()
            || match self.groups.get(&request.group_id) {
                Some(HostedGroup::Classic(group)) => group.is_pending(&request.member_id),
                group => group.is_some(),
            };
        let applicant = Applicant {
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            joins,
            brought_bytes: ClassicGroup::joining_bytes(caller, request),
            shared_bytes: 0,
        };
        self.admit_member(&applicant, gate)
    }

    fn admit_consumer(
        &self,
        caller: &GroupRequestContext,
        request: &ConsumerGroupHeartbeatRequest,
        gate: &dyn GrowthGate,
    ) -> Result<(), GroupError> {
        let names = request.subscribed_topic_names.as_deref().unwrap_or_default();
        let texts = [&request.instance_id, &request.rack_id, &request.subscribed_topic_regex];
        let is_new = |name: &&Text| {
            self.groups.get(&request.group_id).is_none_or(|it| it.subscribes(name) != Some(true))
        };
        let added = names.iter().filter(is_new).filter_map(|name| self.topics.topic(name));
        let applicant = Applicant {
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: request.instance_id.as_deref(),
            joins: request.member_epoch == 0,
            brought_bytes: texts_bytes(caller, &request.member_id, &texts) + names_bytes(names),
            shared_bytes: added.map(|topic| topic.partitions().len() * PARTITION_BYTES).sum(),
        };
        self.admit_member(&applicant, gate)
    }

    fn admit_share(
        &self,
        caller: &GroupRequestContext,
        request: &ShareGroupHeartbeatRequest,
        gate: &dyn GrowthGate,
    ) -> Result<(), GroupError> {
        let names = request.subscribed_topic_names.as_deref().unwrap_or_default();
        let joins = request.member_epoch == 0;
        self.admit_share_topics(&request.group_id, names.iter(), gate).map_err(|message| {
            let code = if joins { ErrorCode::GROUP_MAX_SIZE_REACHED } else { RETRY };
            GroupError::new(code, message)
        })?;
        let texts = texts_bytes(caller, &request.member_id, &[&request.rack_id]);
        let applicant = Applicant {
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: None,
            joins,
            brought_bytes: texts + names_bytes(names),
            shared_bytes: 0,
        };
        self.admit_member(&applicant, gate)
    }

    fn admit_streams(
        &self,
        caller: &GroupRequestContext,
        request: &StreamsGroupHeartbeatRequest,
        gate: &dyn GrowthGate,
    ) -> Result<(), GroupError> {
        let texts = [&request.instance_id, &request.rack_id, &request.process_id];
        let tags = request.client_tags.iter().flatten();
        let tags: usize = tags.map(|tag| 2 * NAME_BYTES + tag.key.len() + tag.value.len()).sum();
        let host = request.user_endpoint.as_ref().map_or(0, |endpoint| endpoint.host.len());
        let shared_bytes = request.topology.as_ref().map_or(0, |topology| {
            let group: Option<&StreamsGroup> = match self.groups.get(&request.group_id) {
                Some(HostedGroup::Streams(group)) => Some(&**group),
                _ => None,
            };
            StreamsGroup::topology_growth(group, topology)
        });
        let applicant = Applicant {
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: request.instance_id.as_deref(),
            joins: request.member_epoch == 0,
            brought_bytes: texts_bytes(caller, &request.member_id, &texts) + tags + host,
            shared_bytes,
        };
        self.admit_member(&applicant, gate)
    }

    fn admit_member(
        &self,
        applicant: &Applicant<'_>,
        gate: &dyn GrowthGate,
    ) -> Result<(), GroupError> {
        let Applicant { group_id, member_id, instance_id, joins, brought_bytes, shared_bytes } =
            *applicant;
        if !joins && brought_bytes + shared_bytes <= ORDINARY_BYTES {
            return Ok(());
        }
        match self.groups.get(group_id).and_then(|it| it.brought_bytes(member_id, instance_id)) {
            Some(before) => {
                admit_existing(brought_bytes.saturating_sub(before) + shared_bytes, gate)
            }
            None if joins => gate
                .admit(
                    ClientState::Members,
                    Growth::New,
                    MEMBER_BYTES + brought_bytes + shared_bytes,
                )
                .and_then(|()| self.admit_group(group_id, gate))
                .map_err(|message| GroupError::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message)),
            None => Ok(()),
        }
    }

    fn admit_group(&self, id: &str, gate: &dyn GrowthGate) -> Result<(), String> {
        if self.groups.get(id).is_some() {
            return Ok(());
        }
        let growth = if self.offsets.count(id) > 0 { Growth::Ongoing } else { Growth::New };
        gate.admit(ClientState::Offsets, growth, empty_group_bytes(id))
    }

    fn admit_share_offsets(
        &self,
        request: &AlterShareGroupOffsetsRequest,
        gate: &dyn GrowthGate,
    ) -> Result<(), String> {
        let names = request.topics.iter().map(|topic| &topic.topic_name);
        self.admit_share_topics(&request.group_id, names, gate)?;
        self.admit_group(&request.group_id, gate)
    }

    /// The states are spread evenly over all nodes, so this node's budget stands for the others.
    /// Only here is it known which client causes them.
    fn admit_share_topics<'a>(
        &self,
        id: &str,
        names: impl Iterator<Item = &'a Text>,
        gate: &dyn GrowthGate,
    ) -> Result<(), String> {
        let is_known = |topic| match self.groups.get(id) {
            Some(HostedGroup::Share(group)) => group.has_states_of(topic),
            _ => false,
        };
        let added = names.filter_map(|name| self.topics.topic(name));
        let added = added.filter(|topic| !is_known(topic.id()));
        let count: usize = added.map(|topic| topic.partitions().len()).sum();
        gate.admit(ClientState::SharePartitions, Growth::New, count * (NEW_STATE_BYTES + id.len()))
    }
}

fn admit_existing(bytes: usize, gate: &dyn GrowthGate) -> Result<(), GroupError> {
    let growth = if bytes > ONGOING_BYTES { Growth::New } else { Growth::Ongoing };
    gate.admit(ClientState::Members, growth, bytes).map_err(|why| GroupError::new(RETRY, why))
}

/// A member's id is a key in several maps.
fn texts_bytes(caller: &GroupRequestContext, id: &str, texts: &[&Option<Text>]) -> usize {
    let texts: usize = texts.iter().copied().flatten().map(|text| text.len()).sum();
    3 * id.len() + caller.client_id.len() + texts
}
