//! Requests that commit, fetch and delete offsets.

use milena_cluster::client_state::ClientState;
use milena_cluster::coordinator::{
    AtomicAppend, CoordinatorOutput, CoordinatorRecord, Growth, GrowthGate, OnFailure,
    ProducerIdentity, RequestTicket,
};
use milena_cluster::time::ClockReading;
use milena_protocol::api::offset_commit::OffsetCommitRequest;
use milena_protocol::api::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
};
use milena_protocol::api::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchResponseGroup, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopics,
};
use milena_protocol::api::txn_offset_commit::TxnOffsetCommitRequest;
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::offset::OffsetCommitValue;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};

use super::classic::ClassicOffsetCommitter;
use super::coordinator::{GroupCoordinator, GroupOutputs, append};
use super::membership::OffsetCommitter;
use super::offsets::{PENDING_BYTES, StoredOffset, group_bytes, metadata_bytes, offset_bytes};
use super::overtakes::OvertakenCount;
use super::record::{self, OffsetRecordWriter};
use super::registry::HostedGroup;
use super::request::{OffsetCommitResults, Reply};
use super::request_context::GroupRequestContext;
use crate::losses::is_recent;

/// The first version of OffsetCommit with its own error for a missing group.
const NAMES_MISSING_GROUPS: i16 = 9;
/// The first version of TxnOffsetCommit with the errors of OffsetCommit (KIP-1319).
const SAME_ERRORS: i16 = 6;
/// Metadata that grows by no more than this only varies, as that of Kafka Streams does.
const METADATA_VARIATION_BYTES: usize = 256;

struct PartitionCommit {
    partition: PartitionIndex,
    offset: Offset,
    leader_epoch: LeaderEpoch,
    metadata: Text,
}

struct OffsetCommitBatch<'a> {
    group: Text,
    topics: Vec<(Text, Uuid, Vec<PartitionCommit>)>,
    expires_at: Timestamp,
    transaction: Option<ProducerIdentity>,
    /// Whether its consumer would go on after a rejection, and leave a partition without an offset.
    is_of_member: bool,
    caller: &'a GroupRequestContext,
    gate: &'a dyn GrowthGate,
}

/// What the records of one commit add to the state.
#[derive(Default)]
struct CommitGrowth {
    /// The growth and the bytes of each record that adds some, by its index.
    records: Vec<(usize, Growth, usize)>,
    has_large_metadata: bool,
}

impl CommitGrowth {
    fn note(
        &mut self,
        index: usize,
        commits: &OffsetCommitBatch<'_>,
        (topic, metadata): (&str, &str),
        before: Option<&StoredOffset>,
    ) {
        let added = before
            .map(|it| metadata_bytes(metadata).saturating_sub(metadata_bytes(&it.value.metadata)));
        let is_known = added.is_some_and(|added| added <= METADATA_VARIATION_BYTES);
        let whole = offset_bytes(&commits.group, topic, metadata);
        let bytes = if commits.transaction.is_some() {
            PENDING_BYTES + whole
        } else {
            added.unwrap_or(whole)
        };
        self.has_large_metadata |= !is_known && metadata.len() > METADATA_VARIATION_BYTES;
        if bytes > 0 {
            self.records.push((index, if is_known { Growth::Ongoing } else { Growth::New }, bytes));
        }
    }

    /// Removes the records whose growth is not admitted, and fails their partitions. Those that
    /// only replace an offset stay.
    fn limit(
        &self,
        commits: &OffsetCommitBatch<'_>,
        new_group_bytes: usize,
        records: &mut Vec<CoordinatorRecord>,
        responses: &mut OffsetCommitResults,
    ) {
        let mut rejected = Vec::new();
        for (growth, base) in [(Growth::New, new_group_bytes), (Growth::Ongoing, 0)] {
            let alike = self.records.iter().filter(|it| it.1 == growth);
            let bytes: usize = alike.clone().map(|it| it.2).sum();
            let admits = |it| commits.gate.admit(ClientState::Offsets, it, base + bytes).is_ok();
            // The budget comes first, because only it counts the growth for the client.
            let may_use_reserve = commits.is_of_member && !self.has_large_metadata;
            if bytes > 0 && !admits(growth) && !(may_use_reserve && admits(Growth::Ongoing)) {
                rejected.extend(alike.map(|it| it.0));
            }
        }
        if rejected.is_empty() {
            return;
        }
        rejected.sort_unstable();
        // The first one would be fatal for a Java producer.
        let code = match commits.transaction {
            None => ErrorCode::INVALID_COMMIT_OFFSET_SIZE,
            Some(_) => ErrorCode::THROTTLING_QUOTA_EXCEEDED,
        };
        let partitions = responses.iter_mut().flat_map(|(_, partitions)| partitions);
        let recorded = partitions.filter(|(_, code)| code.is_none());
        for (index, (record, result)) in
            std::mem::take(records).into_iter().zip(recorded).enumerate()
        {
            if rejected.binary_search(&index).is_ok() {
                result.1 = code;
            } else {
                records.push(record);
            }
        }
    }
}

impl GroupCoordinator {
    pub(super) fn commit(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        caller: &GroupRequestContext,
        request: OffsetCommitRequest,
        gate: &dyn GrowthGate,
        outputs: &mut GroupOutputs,
    ) {
        let committer = ClassicOffsetCommitter {
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_ref(),
            generation: request.generation_id_or_member_epoch,
            in_transaction: false,
        };
        let expires_at = match request.retention_time_ms {
            default if default < 0 => Timestamp::NONE,
            retention => Timestamp(now.wall.0.saturating_add(retention)),
        };
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter().map(|partition| PartitionCommit {
                partition: partition.partition_index,
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.unwrap_or_default(),
            });
            (topic.name, topic.topic_id, partitions.collect())
        });
        let commits = OffsetCommitBatch {
            group: request.group_id,
            topics: topics.collect(),
            expires_at,
            transaction: None,
            is_of_member: request.generation_id_or_member_epoch >= 0,
            caller,
            gate,
        };
        let admitted = self.admit(now, &commits, committer, caller.version);
        self.store(now, ticket, commits, admitted, outputs);
    }

    pub(super) fn commit_in_transaction(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        caller: &GroupRequestContext,
        request: TxnOffsetCommitRequest,
        gate: &dyn GrowthGate,
        outputs: &mut GroupOutputs,
    ) {
        let committer = ClassicOffsetCommitter {
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_ref(),
            generation: request.generation_id,
            in_transaction: true,
        };
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter().map(|partition| PartitionCommit {
                partition: partition.partition_index,
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.unwrap_or_default(),
            });
            (topic.name, topic.topic_id, partitions.collect())
        });
        let commits = OffsetCommitBatch {
            group: request.group_id,
            topics: topics.collect(),
            expires_at: Timestamp::NONE,
            transaction: Some(ProducerIdentity {
                id: request.producer_id,
                epoch: request.producer_epoch,
            }),
            is_of_member: false,
            caller,
            gate,
        };
        let has_same_errors = caller.version >= SAME_ERRORS;
        let version = if has_same_errors { NAMES_MISSING_GROUPS } else { 0 };
        let admitted = self.admit(now, &commits, committer, version).map_err(|code| match code {
            ErrorCode::STALE_MEMBER_EPOCH if !has_same_errors => ErrorCode::ILLEGAL_GENERATION,
            code => code,
        });
        self.store(now, ticket, commits, admitted, outputs);
    }

    /// Checks a commit. As in Apache Kafka, one partition that the member may not commit for fails
    /// the whole request.
    fn admit(
        &mut self,
        now: ClockReading,
        commits: &OffsetCommitBatch<'_>,
        committer: ClassicOffsetCommitter<'_>,
        version: i16,
    ) -> Result<(), ErrorCode> {
        self.admit_commit(now, &commits.group, committer, version)?;
        let group = self.groups.get(&commits.group);
        for (_, topic_id, partitions) in &commits.topics {
            for commit in partitions.iter().filter(|commit| !self.is_too_large(commit)) {
                self.may_commit_of(group, &committer, *topic_id, commit.partition)?;
            }
        }
        Ok(())
    }

    /// Whether a commit has more metadata than `offset.metadata.max.bytes`. Apache Kafka counts
    /// UTF-16 code units, in spite of the setting's name.
    fn is_too_large(&self, commit: &PartitionCommit) -> bool {
        let max = self.settings.offset_metadata_max_bytes;
        commit.metadata.len() > max && commit.metadata.encode_utf16().count() > max
    }

    /// Checks that the sender may commit for a partition. With an older epoch, a member of a
    /// consumer group may commit only for partitions that it has owned since that epoch.
    fn may_commit_of(
        &self,
        group: Option<&HostedGroup>,
        committer: &ClassicOffsetCommitter<'_>,
        topic_id: Uuid,
        partition: PartitionIndex,
    ) -> Result<(), ErrorCode> {
        match group {
            Some(HostedGroup::Consumer(group)) => {
                let committer = as_of_consumers(committer, i16::MAX);
                group.check_commit_of(&committer, topic_id, partition)
            }
            Some(HostedGroup::Streams(group)) => {
                let topic = self.topics.topic_by_id(topic_id).map(|topic| topic.name());
                let committer = as_of_consumers(committer, i16::MAX);
                group.check_commit_of(&committer, topic.map_or("", |name| name), partition)
            }
            _ => Ok(()),
        }
    }

    /// Checks that the sender may commit for the group. If the group does not exist, non-members
    /// may commit, as consumers with manual assignment do.
    fn admit_commit(
        &mut self,
        now: ClockReading,
        group: &Text,
        committer: ClassicOffsetCommitter<'_>,
        version: i16,
    ) -> Result<(), ErrorCode> {
        if group.is_empty() && committer.in_transaction && committer.generation >= 0 {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        match self.groups.get(group) {
            Some(HostedGroup::Consumer(group)) => {
                let committer = as_of_consumers(&committer, version);
                return group.check_commit(&committer).map_err(|rejected| rejected.code);
            }
            Some(HostedGroup::Streams(group)) => {
                return group.check_commit(&as_of_consumers(&committer, version));
            }
            Some(HostedGroup::Share(_)) => return Err(ErrorCode::GROUP_ID_NOT_FOUND),
            _ => {}
        }
        let generation = committer.generation;
        match self.with_classic(group, |group| group.admit_commit(now, committer)) {
            Some(admitted) => admitted,
            None if generation < 0 => Ok(()),
            // For clients a group with offsets exists, even without members.
            None if self.offsets.has_any(group) => Err(ErrorCode::UNKNOWN_MEMBER_ID),
            None if version >= NAMES_MISSING_GROUPS => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            None => Err(ErrorCode::ILLEGAL_GENERATION),
        }
    }

    fn store(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        commits: OffsetCommitBatch<'_>,
        admitted: Result<(), ErrorCode>,
        outputs: &mut GroupOutputs,
    ) {
        let mut records = Vec::new();
        let mut responses: OffsetCommitResults = Vec::new();
        let mut growth = CommitGrowth::default();
        for (topic, topic_id, partitions) in &commits.topics {
            let mut writer = admitted.and_then(|()| {
                records.reserve(partitions.len());
                OffsetRecordWriter::new(commits.group.clone(), topic.clone(), partitions.len())
                    .map_err(|_| ErrorCode::INVALID_REQUEST)
            });
            let decide = |commit: &PartitionCommit| {
                let record = writer.as_mut().map_err(|code| *code).and_then(|writer| {
                    let (value, before) = self.stored(now, &commits, (topic, *topic_id), commit)?;
                    // The texts came from a request with the same limits, so this does not fail.
                    let record = writer.record(commit.partition, &value);
                    let record = record.map_err(|_| ErrorCode::INVALID_REQUEST)?;
                    let texts = (topic.as_str(), commit.metadata.as_str());
                    growth.note(records.len(), &commits, texts, before);
                    Ok(record)
                });
                let code = record.map(|record| records.push(record)).err();
                (commit.partition, code.unwrap_or(ErrorCode::NONE))
            };
            responses.push((topic.clone(), partitions.iter().map(decide).collect()));
            for commit in partitions.iter().filter(|it| it.leader_epoch == LeaderEpoch::NONE) {
                let place = TopicPartition::new(topic.clone(), commit.partition);
                self.note_overwritten(&commits.group, &place);
            }
        }
        if !growth.records.is_empty() {
            let is_new = self.offsets.count(&commits.group) == 0;
            let new_group_bytes = if is_new { group_bytes(&commits.group) } else { 0 };
            growth.limit(&commits, new_group_bytes, &mut records, &mut responses);
        }
        if !records.is_empty() {
            let (transaction, on_failure) = (commits.transaction, OnFailure::Reject);
            outputs.push(CoordinatorOutput::Append(AtomicAppend {
                records,
                transaction,
                on_failure,
            }));
        }
        outputs.push(CoordinatorOutput::Reply(ticket, Reply::Commit(responses)));
    }

    /// Returns the value of a commit's record, and the offset that it replaces.
    fn stored(
        &self,
        now: ClockReading,
        commits: &OffsetCommitBatch<'_>,
        (topic, topic_id): (&Text, Uuid),
        commit: &PartitionCommit,
    ) -> Result<(OffsetCommitValue, Option<&StoredOffset>), ErrorCode> {
        if self.is_too_large(commit) {
            return Err(ErrorCode::OFFSET_METADATA_TOO_LARGE);
        }
        let key = TopicIdPartition::new(topic_id, commit.partition);
        let log_end = commits.caller.log_ends.get(&key);
        let reached = log_end.filter(|(_, end)| commit.offset <= *end);
        let place = TopicPartition::new(topic.clone(), commit.partition);
        let replaced = self.offsets.get(&commits.group, &place);
        let setback = replaced.map(|it| &it.value).filter(|it| is_recent(it.set_back_at, now.wall));
        let log_start = commits.caller.log_starts.get(&key).copied().unwrap_or(Offset::NONE);
        let (before, offsets) =
            (replaced.filter(|it| is_of(it, topic_id)), (commit.offset, log_start));
        let overtaken = self.count_at_commit((&commits.group, &place), before, offsets, now.wall);
        let has_tags = reached.is_some() || setback.is_some() || overtaken != OvertakenCount::NONE;
        let (expire_timestamp, expires_at) = match has_tags {
            true => (Timestamp::NONE, commits.expires_at),
            false => (commits.expires_at, Timestamp::NONE),
        };
        let value = OffsetCommitValue {
            overtaken_to: overtaken.to,
            overtaken_records: overtaken.records,
            overtaken_at: overtaken.at,
            set_back_at: setback.map_or(Timestamp::NONE, |it| it.set_back_at),
            set_back_to: setback.map_or(Offset::NONE, |it| it.set_back_to),
            reached_in: reached.map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch),
            offset: commit.offset,
            leader_epoch: commit.leader_epoch,
            metadata: commit.metadata.clone(),
            commit_timestamp: now.wall,
            expire_timestamp,
            expires_at,
            topic_id,
        };
        Ok((value, replaced))
    }

    pub(super) fn fetch(
        &self,
        request: OffsetFetchRequestGroup,
        waits_for_transactions: bool,
    ) -> OffsetFetchResponseGroup {
        let group = request.group_id;
        if let Some(HostedGroup::Consumer(known)) = self.groups.get(&group)
            && let Err(error_code) =
                known.check_fetch(request.member_id.as_deref(), request.member_epoch)
        {
            return OffsetFetchResponseGroup { group_id: group, error_code, ..Default::default() };
        }
        let rejected = match self.groups.get(&group) {
            Some(HostedGroup::Share(_)) => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            Some(HostedGroup::Streams(known)) => {
                known.check_fetch(request.member_id.as_deref(), request.member_epoch)
            }
            _ => Ok(()),
        };
        if let Err(error_code) = rejected {
            return OffsetFetchResponseGroup { group_id: group, error_code, ..Default::default() };
        }
        let unstable = if waits_for_transactions {
            self.offsets.undecided_places(&group)
        } else {
            Default::default()
        };
        let response = |place: &TopicPartition, committed: Option<&StoredOffset>| {
            if unstable.contains(place) {
                return partition(place.partition, None, ErrorCode::UNSTABLE_OFFSET_COMMIT);
            }
            partition(place.partition, committed, ErrorCode::NONE)
        };
        let mut topics: Vec<OffsetFetchResponseTopics> = Vec::new();
        match request.topics {
            Some(requested) => topics.extend(requested.into_iter().map(|topic| {
                let find = |index: &PartitionIndex| {
                    let place = TopicPartition::new(topic.name.clone(), *index);
                    let committed = self.offsets.get(&group, &place);
                    response(&place, committed.filter(|known| is_of(known, topic.topic_id)))
                };
                OffsetFetchResponseTopics {
                    partitions: topic.partition_indexes.iter().map(find).collect(),
                    name: topic.name.clone(),
                    topic_id: topic.topic_id,
                }
            })),
            None => {
                for (place, committed) in self.offsets.of_group(&group) {
                    let named = self.topics.topic(&place.topic);
                    if named.is_some_and(|topic| !is_of(committed, topic.id())) {
                        continue;
                    }
                    if topics.last().is_none_or(|last| last.name != place.topic) {
                        let name = place.topic.clone();
                        topics.push(OffsetFetchResponseTopics { name, ..Default::default() });
                    }
                    if let Some(last) = topics.last_mut() {
                        last.partitions.push(response(place, Some(committed)));
                    }
                }
            }
        }
        OffsetFetchResponseGroup { group_id: group, topics, error_code: ErrorCode::NONE }
    }

    pub(super) fn delete_offsets(
        &mut self,
        ticket: RequestTicket,
        request: OffsetDeleteRequest,
        outputs: &mut GroupOutputs,
    ) {
        let response = match self.check_offset_delete(&request.group_id) {
            Err(error_code) => OffsetDeleteResponse { error_code, ..Default::default() },
            Ok(()) => self.delete_each_offset(request, outputs),
        };
        outputs.push(CoordinatorOutput::Reply(ticket, Reply::DeleteOffsets(response)));
    }

    fn check_offset_delete(&self, id: &Text) -> Result<(), ErrorCode> {
        match self.groups.get(id) {
            Some(HostedGroup::Classic(group))
                if !group.is_deserted() && !group.is_of_consumers() =>
            {
                Err(ErrorCode::NON_EMPTY_GROUP)
            }
            Some(HostedGroup::Share(_)) => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            Some(_) => Ok(()),
            None if self.offsets.has_any(id) => Ok(()),
            None if id.is_empty() => Err(ErrorCode::INVALID_GROUP_ID),
            None => Err(ErrorCode::GROUP_ID_NOT_FOUND),
        }
    }

    fn delete_each_offset(
        &self,
        request: OffsetDeleteRequest,
        outputs: &mut GroupOutputs,
    ) -> OffsetDeleteResponse {
        let id = request.group_id;
        let mut records = Vec::new();
        let topics = request.topics.into_iter().map(|topic| {
            let group = self.groups.get(&id).filter(|group| !group.is_deserted());
            // Members whose subscriptions are unknown may read any topic.
            let is_read = group.is_some_and(|group| group.subscribes(&topic.name) != Some(false));
            let error_code =
                if is_read { ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC } else { ErrorCode::NONE };
            let partitions = topic.partitions.iter().map(|requested| {
                let place = TopicPartition::new(topic.name.clone(), requested.partition_index);
                if !is_read && self.offsets.at(&id, &place).next().is_some() {
                    records.extend(record::no_offset(&id, &place.topic, place.partition).ok());
                }
                OffsetDeleteResponsePartition { partition_index: place.partition, error_code }
            });
            let partitions = partitions.collect();
            OffsetDeleteResponseTopic { name: topic.name, partitions }
        });
        let topics = topics.collect();
        append(records, OnFailure::Reject, outputs);
        OffsetDeleteResponse { topics, ..Default::default() }
    }
}

fn as_of_consumers<'a>(
    committer: &ClassicOffsetCommitter<'a>,
    version: i16,
) -> OffsetCommitter<'a> {
    OffsetCommitter {
        member_id: committer.member_id,
        instance_id: committer.instance_id.map(|id| &**id),
        epoch: committer.generation,
        in_transaction: committer.in_transaction,
        version,
    }
}

/// Whether an offset was committed for this topic id, if both ids are known.
fn is_of(committed: &StoredOffset, topic_id: Uuid) -> bool {
    let known = committed.value.topic_id;
    known == topic_id || known == Uuid::ZERO || topic_id == Uuid::ZERO
}

fn partition(
    partition_index: PartitionIndex,
    committed: Option<&StoredOffset>,
    error_code: ErrorCode,
) -> OffsetFetchResponsePartitions {
    let value = committed.map(|committed| &committed.value);
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: value.map_or(Offset::NONE, |value| value.offset),
        committed_leader_epoch: value.map_or(LeaderEpoch::NONE, |value| value.leader_epoch),
        metadata: Some(value.map(|value| value.metadata.clone()).unwrap_or_default()),
        error_code,
    }
}
