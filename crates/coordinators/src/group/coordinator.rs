//! The coordinator of the groups in one partition of `__consumer_offsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milena_cluster::client_state::ClientState;
use milena_cluster::coordinator::{
    AtomicAppend, CoordinatorMachine, CoordinatorOutput, CoordinatorRecord, GrowthGate, OnFailure,
    ProducerIdentity, ReplayedRecord, RequestTicket, Unlimited,
};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::api::heartbeat::HeartbeatResponse;
use milena_protocol::api::join_group::JoinGroupRequest;
use milena_protocol::api::leave_group::{
    LeaveGroupMember, LeaveGroupMemberResponse, LeaveGroupRequest, LeaveGroupResponse,
};
use milena_protocol::api::sync_group::{SyncGroupRequest, SyncGroupResponse};
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::offset::GroupMetadataValue;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::partition::TopicIdPartition;

use super::consumer::{ConsumerGroup, ConsumerGroupSettings};
use super::decision::GroupError;
use super::membership::GroupProtocol;
use super::offsets::GroupOffsets;
use super::record::{self, ClassicGroupRecord, ClassicRecordReader};
use super::registry::{GroupRegistry, HostedGroup};
use super::request::{GroupRequest, OffsetCheck, Reply};
use super::request_context::GroupRequestContext;
use super::settings::GroupSettings;
use super::states_change::GroupEffect;
use super::{classic, consumer, share, streams};

/// Upper bound on the protocols that a member may name; clients use a few.
const MAX_PROTOCOLS: usize = 1_000;

/// The first version of SyncGroup that names the protocol of its generation (KIP-559).
const NAMES_PROTOCOL: i16 = 5;

pub(super) type GroupOutputs = Vec<CoordinatorOutput<Reply, GroupEffect>>;

#[derive(Debug)]
pub struct GroupCoordinator {
    pub(super) settings: Arc<GroupSettings>,
    pub(super) groups: GroupRegistry,
    pub(super) offsets: GroupOffsets,
    /// The checks of offsets that a commit has replaced meanwhile, by group and partition.
    pub(super) overwritten: BTreeMap<(Text, TopicIdPartition), OffsetCheck>,
    pub(super) topics: Arc<MetadataImage>,
    record_reader: ClassicRecordReader,
    /// When offsets are checked for expiry next; none until everything is loaded.
    expires_at: Option<MonotonicTime>,
    /// See [`CoordinatorMachine::limit_expiry`].
    pub(super) expiry_limit: Timestamp,
}

impl GroupCoordinator {
    pub fn new(settings: Arc<GroupSettings>) -> Self {
        Self {
            groups: GroupRegistry::new(settings.heartbeat_budget.clone()),
            settings,
            offsets: GroupOffsets::default(),
            overwritten: BTreeMap::new(),
            topics: Arc::default(),
            record_reader: ClassicRecordReader::default(),
            expires_at: None,
            expiry_limit: Timestamp(i64::MAX),
        }
    }

    /// Applies a function to a classic group; none if there is no such group.
    pub(super) fn with_classic<T>(
        &mut self,
        id: &str,
        change: impl FnOnce(&mut classic::ClassicGroup) -> T,
    ) -> Option<T> {
        self.groups.change(id, |group| match group {
            HostedGroup::Classic(group) => Some(change(group)),
            _ => None,
        })?
    }

    /// Applies a function to a consumer group; none if there is no such group.
    pub(super) fn with_consumer<T>(
        &mut self,
        id: &str,
        change: impl FnOnce(&mut ConsumerGroup, &MetadataImage, &ConsumerGroupSettings) -> T,
    ) -> Option<T> {
        self.groups.change(id, |group| {
            let HostedGroup::Consumer(group) = group else { return None };
            Some(change(group, &self.topics, &self.settings.of_consumer_group(id, &self.topics)))
        })?
    }

    /// The error for a request of `protocol` that names no group of that protocol.
    pub(super) fn not_found(&self, id: &Text, protocol: GroupProtocol) -> GroupError {
        let message = if self.groups.get(id).is_some() || self.offsets.has_any(id) {
            format!("Group {id} is not a {} group.", protocol.name())
        } else {
            format!("Group {id} not found.")
        };
        GroupError::new(ErrorCode::GROUP_ID_NOT_FOUND, message)
    }

    /// The error code and message in the description of such a group.
    pub(super) fn not_described(
        &self,
        id: &Text,
        protocol: GroupProtocol,
    ) -> (ErrorCode, Option<Text>) {
        if id.is_empty() {
            return (ErrorCode::INVALID_GROUP_ID, None);
        }
        let GroupError { code, message } = self.not_found(id, protocol);
        (code, Some(message.into()))
    }

    fn join(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        caller: &GroupRequestContext,
        mut request: JoinGroupRequest,
        outputs: &mut GroupOutputs,
    ) {
        let settings = Arc::clone(&self.settings);
        let group_id = request.group_id.clone();
        if let Err(why) = self.check_join(&request) {
            let rejected = classic::join_error_response(why, request.member_id);
            outputs.push(CoordinatorOutput::Reply(ticket, rejected));
            return;
        }
        let mut named = BTreeSet::new();
        request.protocols.retain(|protocol| named.insert(protocol.name.clone()));
        // An empty group can change its protocol, whatever the migration policy is.
        match self.groups.get(&group_id) {
            Some(HostedGroup::Classic(_) | HostedGroup::Share(_)) => {}
            Some(HostedGroup::Consumer(group)) if !group.is_deserted() => {
                return self.join_consumers(now, ticket, caller, &request, outputs);
            }
            Some(HostedGroup::Consumer(group)) => {
                self.replace_empty(now, &group_id, group.tombstones(), outputs);
            }
            Some(HostedGroup::Streams(group)) => {
                self.replace_empty(now, &group_id, group.tombstones(), outputs);
            }
            None => {
                let group = classic::ClassicGroup::new(group_id.detach(), now.wall);
                self.groups.insert(group_id.detach(), HostedGroup::Classic(group));
            }
        }
        self.with_classic(&group_id, |group| {
            group.join(now, ticket, caller, request, &settings, outputs);
        });
    }

    /// Replaces an empty group, which `records` delete, by a classic one. That is recorded at once:
    /// if its member never joined, its offsets would otherwise expire by their last commit.
    fn replace_empty(
        &mut self,
        now: ClockReading,
        id: &Text,
        mut records: Vec<CoordinatorRecord>,
        outputs: &mut GroupOutputs,
    ) {
        let stored = GroupMetadataValue {
            protocol_type: Text::from_static("consumer"),
            protocol: None,
            leader: None,
            current_state_timestamp: now.wall,
            ..Default::default()
        };
        // The id was short enough for the records of the other group.
        records.extend(record::group(id, Some(&stored)).ok());
        let group = classic::ClassicGroup::restore(id.detach(), stored);
        self.groups.insert(id.detach(), HostedGroup::Classic(group));
        append(records, OnFailure::Rebuild, outputs);
    }

    fn check_join(&self, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
        if request.group_id.is_empty() {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        let session_timeout = u128::try_from(request.session_timeout_ms).unwrap_or(0);
        let (min, max) = (self.settings.min_session_timeout, self.settings.max_session_timeout);
        if session_timeout < min.as_millis() || session_timeout > max.as_millis() {
            return Err(ErrorCode::INVALID_SESSION_TIMEOUT);
        }
        if request.protocols.len() > MAX_PROTOCOLS {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        match self.groups.get(&request.group_id) {
            // The consumer group checks its new members itself.
            Some(HostedGroup::Consumer(group)) if !group.is_deserted() => Ok(()),
            Some(HostedGroup::Classic(_)) => Ok(()),
            Some(HostedGroup::Share(_)) => Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL),
            Some(HostedGroup::Streams(group)) if !group.is_deserted() => {
                Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL)
            }
            _ if !request.member_id.is_empty() => Err(ErrorCode::UNKNOWN_MEMBER_ID),
            _ => Ok(()),
        }
    }

    fn sync(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        caller: &GroupRequestContext,
        request: SyncGroupRequest,
        outputs: &mut GroupOutputs,
    ) {
        let group_id = request.group_id.clone();
        let names_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
        let rejected = |error_code| SyncGroupResponse { error_code, ..Default::default() };
        let response = if caller.version >= NAMES_PROTOCOL && !names_protocol {
            rejected(ErrorCode::INCONSISTENT_GROUP_PROTOCOL)
        } else if group_id.is_empty() {
            rejected(ErrorCode::INVALID_GROUP_ID)
        } else if let Some(response) = self.with_consumer(&group_id, |group, topics, settings| {
            group.sync_classic(now, &request, topics, settings)
        }) {
            response.unwrap_or_else(rejected)
        } else {
            let settings = Arc::clone(&self.settings);
            let done = self.with_classic(&group_id, |group| {
                group.sync(now, ticket, request, &settings, outputs);
            });
            if done.is_some() {
                return;
            }
            rejected(ErrorCode::UNKNOWN_MEMBER_ID)
        };
        outputs.push(CoordinatorOutput::Reply(ticket, Reply::Sync(response)));
    }

    fn leave(
        &mut self,
        now: ClockReading,
        request: &LeaveGroupRequest,
        outputs: &mut GroupOutputs,
    ) -> Reply {
        if request.group_id.is_empty() {
            let error_code = ErrorCode::INVALID_GROUP_ID;
            return Reply::Leave(LeaveGroupResponse { error_code, ..Default::default() });
        }
        let leaving = &request.members;
        let settings = Arc::clone(&self.settings);
        let id = &request.group_id;
        let left = self.with_classic(id, |group| group.leave(now, leaving, &settings, outputs));
        let left = left.or_else(|| self.leave_consumers(now, id, leaving, outputs));
        let unknown = |leaving: &LeaveGroupMember| LeaveGroupMemberResponse {
            member_id: leaving.member_id.clone(),
            group_instance_id: leaving.group_instance_id.clone(),
            error_code: ErrorCode::UNKNOWN_MEMBER_ID,
        };
        let members = left.unwrap_or_else(|| leaving.iter().map(unknown).collect());
        Reply::Leave(LeaveGroupResponse { members, ..Default::default() })
    }

    /// Drops a group that was created for a request that was then rejected.
    pub(super) fn settle(&mut self, id: &Text) {
        let is_idle = self.groups.get(id).is_some_and(|group| match group {
            HostedGroup::Classic(classic) => {
                group.is_deserted() && !group.is_recorded() && classic.next_due_at().is_none()
            }
            HostedGroup::Consumer(_) | HostedGroup::Streams(_) => !group.is_recorded(),
            HostedGroup::Share(_) => !group.is_recorded() && group.next_due_at().is_none(),
        });
        if is_idle {
            self.groups.remove(id);
        }
    }

    fn replay_classic(&mut self, id: Text, value: Option<GroupMetadataValue>) {
        let is_classic = matches!(self.groups.get(&id), Some(HostedGroup::Classic(_)));
        match value {
            // The coordinator's own records contain nothing new, and lack its pending requests.
            Some(_) if self.expires_at.is_some() => {}
            Some(value) => {
                let group = classic::ClassicGroup::restore(id.clone(), value);
                self.groups.insert(id, HostedGroup::Classic(group));
            }
            // The group may have been converted to the other protocol.
            None if is_classic => self.groups.remove(&id),
            None => {}
        }
    }

    fn replay_consumer(&mut self, content: &consumer::ConsumerGroupRecord, is_tombstone: bool) {
        let new = |id| HostedGroup::Consumer(ConsumerGroup::new(id));
        self.groups.replay(content.group_id(), is_tombstone, new, |group| {
            let HostedGroup::Consumer(group) = group else { return None };
            group.replay(content);
            Some(group.is_recorded())
        });
    }

    fn replay_share(&mut self, content: &share::ShareGroupRecord, is_tombstone: bool) {
        let new = |id| HostedGroup::Share(share::ShareGroup::new(id));
        self.groups.replay(content.group_id(), is_tombstone, new, |group| {
            let HostedGroup::Share(group) = group else { return None };
            group.replay(content);
            Some(group.is_recorded())
        });
    }
}

impl CoordinatorMachine for GroupCoordinator {
    type Request = GroupRequest;
    type Reply = Reply;
    type Effect = GroupEffect;

    const STATES: &'static [ClientState] = &[ClientState::Offsets, ClientState::Members];

    fn held_bytes(&self, state: ClientState) -> usize {
        match state {
            ClientState::Members => self.groups.member_bytes(),
            _ => self.offsets.held_bytes() + self.groups.group_bytes(),
        }
    }

    fn limit_expiry(&mut self, limit: Timestamp) {
        self.expiry_limit = limit;
    }

    fn on_metadata_update(&mut self, metadata: &Arc<MetadataImage>) {
        if metadata.offset() > self.topics.offset() {
            self.topics = Arc::clone(metadata);
        }
    }

    fn may_take_long(&self, now: ClockReading, request: Option<&GroupRequest>) -> bool {
        match request {
            Some(request) => self.is_costly_request(request),
            None => self.groups.due(now.instant).iter().any(|id| self.is_costly_group(id)),
        }
    }

    fn handle(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        request: GroupRequest,
        outputs: &mut GroupOutputs,
    ) {
        let response = match request {
            GroupRequest::Join(caller, request) => {
                let id = request.group_id.clone();
                self.join(now, ticket, &caller, request, outputs);
                return self.settle(&id);
            }
            GroupRequest::Sync(caller, request) => {
                return self.sync(now, ticket, &caller, request, outputs);
            }
            GroupRequest::Heartbeat(request) => {
                let id = &request.group_id;
                let received = self.with_classic(id, |group| group.heartbeat(now, &request));
                let received = received.or_else(|| {
                    self.with_consumer(id, |group, _, settings| {
                        group.heartbeat_classic(now, &request, settings)
                    })
                });
                let unknown = if id.is_empty() {
                    ErrorCode::INVALID_GROUP_ID
                } else {
                    ErrorCode::UNKNOWN_MEMBER_ID
                };
                let error_code = received.unwrap_or(unknown);
                Reply::Heartbeat(HeartbeatResponse { error_code, ..Default::default() })
            }
            GroupRequest::Leave(request) => self.leave(now, &request, outputs),
            GroupRequest::ConsumerHeartbeat(caller, request) => {
                let response = self.consumer_heartbeat(now, &caller, &request, outputs);
                Reply::ConsumerHeartbeat(response.unwrap_or_else(|rejected| rejected.to_response()))
            }
            GroupRequest::ConsumerDescribe(id) => {
                Reply::ConsumerDescribe(self.describe_consumer(id))
            }
            GroupRequest::Commit(caller, request) => {
                return self.commit(now, ticket, &caller, request, &Unlimited, outputs);
            }
            GroupRequest::CommitInTransaction(caller, request) => {
                let gate = &Unlimited;
                return self.commit_in_transaction(now, ticket, &caller, request, gate, outputs);
            }
            GroupRequest::Fetch(request, waits) => Reply::Fetch(self.fetch(request, waits)),
            GroupRequest::FetchChecked(request, waits) => self.fetch_checked(request, waits),
            GroupRequest::ListUnchecked => Reply::Unchecked(self.unchecked_positions(now.wall)),
            GroupRequest::FinishChecks(ends) => {
                Reply::Lost(self.finish_checks(now.wall, ends, outputs))
            }
            GroupRequest::NoteLogStarts(sightings) => {
                Reply::Overtaken(self.note_log_starts(now.wall, sightings, outputs))
            }
            GroupRequest::StartAddedPartitions(id) => {
                self.step_share(&id, outputs, |it, topics, _| {
                    it.start_added_partitions(now, topics)
                });
                Reply::AddedPartitionsStarted
            }
            GroupRequest::DeleteOffsets(request) => {
                return self.delete_offsets(ticket, request, outputs);
            }
            GroupRequest::Describe(caller, id) => Reply::Describe(self.describe(&caller, id)),
            GroupRequest::List { states, types } => Reply::List(self.list(&states, &types)),
            GroupRequest::Progress { behind, max_rows } => {
                Reply::Progress(self.progress(behind.as_ref(), max_rows))
            }
            GroupRequest::Delete(id) => return self.delete(ticket, id, outputs),
            GroupRequest::TopicsDeleted(topics) => {
                self.forget_topics(&topics, outputs);
                self.forget_topics_of_share_groups(outputs);
                Reply::TopicsDeleted
            }
            GroupRequest::ShareHeartbeat(caller, request) => {
                return self.share_heartbeat(now, ticket, caller, request, outputs);
            }
            GroupRequest::StreamsHeartbeat(caller, request) => {
                let response = self.streams_heartbeat(now, &caller, &request, outputs);
                Reply::StreamsHeartbeat(response.unwrap_or_else(|rejected| {
                    streams::StreamsHeartbeatResult {
                        response: rejected.to_streams_response(),
                        missing_topics: Vec::new(),
                    }
                }))
            }
            GroupRequest::StreamsDescribe(id) => Reply::StreamsDescribe(self.describe_streams(id)),
            GroupRequest::StreamsTopology(request) => {
                Reply::StreamsTopology(self.describe_topology(&request))
            }
            GroupRequest::ShareDescribe(id) => Reply::ShareDescribe(self.describe_share(id)),
            GroupRequest::SharePartitions(id) => Reply::SharePartitions(self.share_partitions(&id)),
            GroupRequest::AlterShareOffsets(request) => {
                return self.alter_share_offsets(now, ticket, request, outputs);
            }
            GroupRequest::DeleteShareOffsets(request) => {
                return self.delete_share_offsets(ticket, request, outputs);
            }
            GroupRequest::ShareStatesChanged(report) => {
                self.share_states_changed(now, &report, outputs);
                Reply::ShareStatesChanged
            }
        };
        outputs.push(CoordinatorOutput::Reply(ticket, response));
    }

    fn handle_within(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        request: GroupRequest,
        gate: &dyn GrowthGate,
        outputs: &mut GroupOutputs,
    ) {
        match request {
            GroupRequest::Commit(caller, request) => {
                self.commit(now, ticket, &caller, request, gate, outputs);
            }
            GroupRequest::CommitInTransaction(caller, request) => {
                self.commit_in_transaction(now, ticket, &caller, request, gate, outputs);
            }
            request => match self.reject_growth(&request, gate) {
                Some(response) => outputs.push(CoordinatorOutput::Reply(ticket, response)),
                None => self.handle(now, ticket, request, outputs),
            },
        }
    }

    fn tick(&mut self, now: ClockReading, outputs: &mut GroupOutputs) {
        let settings = Arc::clone(&self.settings);
        // Each group once: further consequences depend on records that are not replayed yet.
        for id in self.groups.due(now.instant) {
            self.with_classic(&id, |group| group.tick(now, &settings, outputs));
            self.tick_consumer(now, &id, outputs);
            self.tick_share(now, &id, outputs);
            self.tick_streams(now, &id, outputs);
            self.settle(&id);
        }
        if self.expires_at.is_some_and(|at| at <= now.instant) {
            let interval = self.settings.offsets_retention_check_interval;
            self.expires_at = Some(now.instant.plus(interval));
            self.expire(now, outputs);
        }
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        let due = self.groups.next_due_at();
        due.into_iter().chain(self.expires_at).min()
    }

    fn replay(&mut self, record: ReplayedRecord<'_>) {
        match self.record_reader.read(record.key, record.value) {
            Some(ClassicGroupRecord::Offset(key, value)) => {
                self.offsets.replay(&record, key, value)
            }
            Some(ClassicGroupRecord::Group(key, value)) => self.replay_classic(key.group, value),
            None => {
                let (key, value) = (record.key, record.value);
                if let Some(content) = consumer::ConsumerGroupRecord::read(key, value) {
                    self.replay_consumer(&content, value.is_none());
                } else if let Some(content) = share::ShareGroupRecord::read(key, value) {
                    self.replay_share(&content, value.is_none());
                } else if let Some(content) = streams::StreamsGroupRecord::read(key, value) {
                    self.replay_streams(&content, value.is_none());
                }
            }
        }
    }

    fn replay_marker(&mut self, producer: ProducerIdentity, is_commit: bool) {
        self.offsets.complete_transaction(producer, is_commit);
    }

    fn on_loaded(&mut self, now: ClockReading, outputs: &mut GroupOutputs) {
        self.expires_at = Some(now.instant.plus(self.settings.offsets_retention_check_interval));
        let ids: Vec<Text> = self.groups.iter().map(|(id, _)| id.clone()).collect();
        for id in ids {
            let (settings, topics) = (&self.settings, &self.topics);
            self.groups.change(&id, |group| match group {
                HostedGroup::Classic(group) => group.loaded(now),
                HostedGroup::Consumer(group) => {
                    group.loaded(now, &settings.of_consumer_group(&id, topics));
                }
                HostedGroup::Share(group) => {
                    group.loaded(now, &settings.of_share_group(&id, topics));
                }
                HostedGroup::Streams(group) => {
                    group.loaded(now, &settings.of_streams_group(&id, topics));
                }
            });
            self.downgrade_if_wanted(now, &id, outputs);
        }
        self.forget_gone_topics(outputs);
        if self.topics.offset() != Offset::NONE {
            self.forget_topics_of_share_groups(outputs);
        }
    }

    fn check_invariants(&self) {
        self.groups.check_invariants();
        self.offsets.check_invariants();
    }
}

/// Appends records outside of a transaction, unless there are none.
pub(super) fn append(
    records: Vec<CoordinatorRecord>,
    on_failure: OnFailure,
    outputs: &mut GroupOutputs,
) {
    if !records.is_empty() {
        let append = AtomicAppend { records, transaction: None, on_failure };
        outputs.push(CoordinatorOutput::Append(append));
    }
}
