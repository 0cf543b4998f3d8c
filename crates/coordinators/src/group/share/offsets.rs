//! Administrative operations on empty share groups: altering offsets, deleting offsets, and
//! deleting the group.
//!
//! The offsets are part of the partition states, which the share coordinators store. Each operation
//! therefore first records the intended change, then requests the state change, and responds
//! afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_cluster::configs::queues::SCHEDULE_GROUP;
use milena_cluster::coordinator::RequestTicket;
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::ClockReading;
use milena_protocol::api::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
    AlterShareGroupOffsetsResponse, AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
};
use milena_protocol::api::delete_groups::DeleteGroupsResult;
use milena_protocol::api::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequestTopic, DeleteShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponseTopic,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::partition::TopicIdPartition;

use super::group::ShareGroup;
use super::pending::StatesPurpose;
use super::plan::{GroupContext, MembershipChange};
use super::record::{STATES, record_builder};
use super::settings::ShareGroupSettings;
use super::states::{PartitionStates, StatesByTopic, TopicStates};
use super::step::ShareGroupStep;
use crate::group::decision::GroupError;
use crate::group::request::Reply;
use crate::group::states_change::{ShareStatesChange, ShareStatesReport};

impl ShareGroup {
    /// Sets the start offsets of partitions. The group epoch increases, which fences leaders that
    /// still use the old states.
    ///
    /// The response can contain NON_EMPTY_GROUP (68), COORDINATOR_LOAD_IN_PROGRESS (14) while
    /// another change is in progress, and, per partition, UNKNOWN_TOPIC_OR_PARTITION (3) or
    /// INVALID_REQUEST (42).
    pub fn alter_offsets(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        requested: Vec<AlterShareGroupOffsetsRequestTopic>,
        topics: &MetadataImage,
        settings: &ShareGroupSettings,
    ) -> ShareGroupStep {
        if let Err(GroupError { code, message }) = self.check_idle() {
            let response = AlterShareGroupOffsetsResponse {
                error_code: code,
                error_message: Some(message.into()),
                ..Default::default()
            };
            return ShareGroupStep::respond(ticket, Reply::AlterShareOffsets(response));
        }
        let (mut starts, mut finished) = (BTreeMap::new(), BTreeMap::new());
        let mut altered = StatesByTopic::new();
        let mut responses = Vec::with_capacity(requested.len());
        for topic in requested {
            let found = topics.topic(&topic.topic_name);
            let topic_id = found.map_or(Uuid::ZERO, |found| found.id());
            let mut admit = |requested: &AlterShareGroupOffsetsRequestPartition| {
                let exists =
                    found.is_some_and(|it| it.partition(requested.partition_index).is_some());
                let code = match requested.start_offset {
                    _ if !exists => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                    // −1 leaves the start to the partition's leader, as for a new group.
                    Offset(..-1) => ErrorCode::INVALID_REQUEST,
                    offset => {
                        let start = Some(offset).filter(|offset| *offset != Offset::NONE);
                        let partition = TopicIdPartition::new(topic_id, requested.partition_index);
                        let ranges = FinishedRanges::from_packed(requested.finished_ranges.clone());
                        starts.insert(partition, start);
                        finished.insert(partition, ranges);
                        let states = altered.entry(topic_id).or_default();
                        states.name.clone_from(&topic.topic_name);
                        states.partitions.insert(requested.partition_index);
                        ErrorCode::NONE
                    }
                };
                AlterShareGroupOffsetsResponsePartition {
                    partition_index: requested.partition_index,
                    error_code: code,
                    error_message: code.text().map(Text::from_static),
                }
            };
            let partitions = topic.partitions.iter().map(&mut admit).collect();
            let topic_name = topic.topic_name;
            responses.push(AlterShareGroupOffsetsResponseTopic {
                topic_name,
                topic_id,
                partitions,
            });
        }
        let response = AlterShareGroupOffsetsResponse { responses, ..Default::default() };
        if starts.is_empty() {
            return ShareGroupStep::respond(ticket, Reply::AlterShareOffsets(response));
        }
        self.add_other_partitions(&mut altered, &mut starts, topics);
        let context = GroupContext { now, topics, settings };
        let mut records = record_builder(&self.id);
        let change = MembershipChange { must_grow: true, ..MembershipChange::default() };
        let plan = self.plan(&context, &change, &mut records);
        self.note(&context, &plan);
        let mut states = self.states.clone().unwrap_or_default();
        // A partition that has a state keeps it if it cannot be reset.
        let mut new = altered.clone();
        for (topic, new) in &mut new {
            let known = states.initialized.get(topic);
            let has = |index: &PartitionIndex| {
                known.is_some_and(|known| known.partitions.contains(index))
            };
            new.partitions.retain(|index| !has(index));
        }
        new.retain(|_, new| !new.partitions.is_empty());
        states.begin(&new);
        records.put(STATES, None, &states.to_value());
        let mut step = ShareGroupStep { records: records.list, ..ShareGroupStep::default() };
        let change = ShareStatesChange::Create { state_epoch: plan.epoch, starts, finished };
        let purpose = StatesPurpose::OffsetAlteration(ticket, altered, response);
        self.begin_change(purpose, change, &mut step);
        step
    }

    /// Adds the partitions of the altered topics that have no state. Those of a new topic would
    /// otherwise look as if they had been added later, and be read from their first record.
    fn add_other_partitions(
        &self,
        altered: &mut StatesByTopic,
        starts: &mut BTreeMap<TopicIdPartition, Option<Offset>>,
        topics: &MetadataImage,
    ) {
        let nothing = PartitionStates::default();
        let states = self.states.as_ref().unwrap_or(&nothing);
        let names: Vec<Text> = altered.values().map(|topic| topic.name.clone()).collect();
        for (topic, missing) in states.missing(names.iter(), topics) {
            let start = states.default_start(topic);
            for index in missing.partitions {
                starts.entry(TopicIdPartition::new(topic, index)).or_insert(start);
                altered.entry(topic).or_default().partitions.insert(index);
            }
        }
    }

    pub(super) fn finish_alteration(
        &mut self,
        ticket: RequestTicket,
        mut altered: StatesByTopic,
        mut response: AlterShareGroupOffsetsResponse,
        report: &ShareStatesReport,
    ) -> ShareGroupStep {
        for topic in &mut response.responses {
            for partition in &mut topic.partitions {
                let place = TopicIdPartition::new(topic.topic_id, partition.partition_index);
                let Some(code) = report.failed.get(&place).copied() else { continue };
                partition.error_code = code;
                partition.error_message = code.text().map(Text::from_static);
            }
        }
        for (topic, states) in &mut altered {
            states.partitions.retain(|index| {
                !report.failed.contains_key(&TopicIdPartition::new(*topic, *index))
            });
        }
        altered.retain(|_, states| !states.partitions.is_empty());
        let mut step = ShareGroupStep::respond(ticket, Reply::AlterShareOffsets(response));
        let mut states = self.states.clone().unwrap_or_default();
        states.complete(&altered);
        step.records = self.states_record(&states);
        step
    }

    /// Deletes the offsets of topics, so that the group treats them as new.
    ///
    /// The response can contain NON_EMPTY_GROUP (68), COORDINATOR_LOAD_IN_PROGRESS (14) while
    /// another change is in progress, and UNKNOWN_TOPIC_OR_PARTITION (3) for topics without
    /// offsets.
    pub fn delete_offsets(
        &mut self,
        ticket: RequestTicket,
        requested: Vec<DeleteShareGroupOffsetsRequestTopic>,
        topics: &MetadataImage,
    ) -> ShareGroupStep {
        if let Err(GroupError { code, message }) = self.check_idle() {
            let response = DeleteShareGroupOffsetsResponse {
                error_code: code,
                error_message: Some(message.into()),
                ..Default::default()
            };
            return ShareGroupStep::respond(ticket, Reply::DeleteShareOffsets(response));
        }
        let mut states = self.states.clone().unwrap_or_default();
        let mut deleted = Vec::new();
        let mut named = BTreeSet::new();
        let mut responses = Vec::with_capacity(requested.len());
        for topic in requested {
            if !named.insert(topic.topic_name.clone()) {
                continue;
            }
            let topic_id = topics.topic(&topic.topic_name).map_or(Uuid::ZERO, |found| found.id());
            let partitions = states.begin_deletion(topic_id, topics);
            let has_none = partitions.is_empty();
            deleted
                .extend(partitions.into_iter().map(|index| TopicIdPartition::new(topic_id, index)));
            let none = "There is no offset information to delete.";
            responses.push(DeleteShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name,
                topic_id,
                error_code: match has_none {
                    true => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                    false => ErrorCode::NONE,
                },
                error_message: has_none.then(|| Text::from_static(none)),
            });
        }
        let response = DeleteShareGroupOffsetsResponse { responses, ..Default::default() };
        if deleted.is_empty() {
            return ShareGroupStep::respond(ticket, Reply::DeleteShareOffsets(response));
        }
        let records = self.states_record(&states);
        let mut step = ShareGroupStep { records, ..ShareGroupStep::default() };
        let purpose = StatesPurpose::OffsetDeletion(ticket, response);
        self.begin_change(purpose, ShareStatesChange::Delete(deleted), &mut step);
        step
    }

    pub(super) fn finish_offset_deletion(
        &mut self,
        ticket: RequestTicket,
        mut response: DeleteShareGroupOffsetsResponse,
        report: &ShareStatesReport,
    ) -> ShareGroupStep {
        let mut states = self.states.clone().unwrap_or_default();
        for topic in response.responses.iter_mut().filter(|topic| topic.error_code.is_none()) {
            let failed = report.failed.iter().find(|(key, _)| key.topic_id == topic.topic_id);
            match failed {
                None => {
                    states.deleting.remove(&topic.topic_id);
                }
                // The topic stays marked as deleting, so that the deletion can be retried.
                Some((_, code)) => {
                    topic.error_code = *code;
                    topic.error_message = code.text().map(Text::from_static);
                }
            }
        }
        let mut step = ShareGroupStep::respond(ticket, Reply::DeleteShareOffsets(response));
        step.records = self.states_record(&states);
        step
    }

    /// Returns whether the group has been empty for longer than its retention.
    pub fn is_expired(&self, now: Timestamp, settings: &ShareGroupSettings) -> bool {
        // The brokers use their group without being members.
        let is_unused = self.is_deserted() && self.id != SCHEDULE_GROUP;
        let Some(retention) = settings.retention.filter(|_| is_unused) else {
            return false;
        };
        // If the group never had members, its offsets were set for future ones.
        let idle_ms = u64::try_from(now.0.saturating_sub(self.assigned_at.0)).unwrap_or(0);
        self.assigned_at != Timestamp::NONE && Duration::from_millis(idle_ms) >= retention
    }

    /// Deletes the states of the group's partitions, and then the group.
    ///
    /// The response can contain NON_EMPTY_GROUP (68), COORDINATOR_LOAD_IN_PROGRESS (14) while
    /// another change is in progress, or the error from deleting a state. In these cases the group
    /// is kept.
    pub fn delete(
        &mut self,
        ticket: Option<RequestTicket>,
        topics: &MetadataImage,
    ) -> ShareGroupStep {
        if let Err(error) = self.check_idle() {
            return self.deleted(ticket, error.code, Some(error.message));
        }
        let mut states = self.states.clone().unwrap_or_default();
        let mut deleted: Vec<TopicIdPartition> = Vec::new();
        for topic in states.topics() {
            let partitions = states.begin_deletion(topic, topics);
            deleted.extend(partitions.into_iter().map(|index| TopicIdPartition::new(topic, index)));
        }
        if deleted.is_empty() {
            let mut step = self.deleted(ticket, ErrorCode::NONE, None);
            step.records = self.tombstones();
            return step;
        }
        let records = self.states_record(&states);
        let mut step = ShareGroupStep { records, ..ShareGroupStep::default() };
        let purpose = StatesPurpose::GroupDeletion(ticket);
        self.begin_change(purpose, ShareStatesChange::Delete(deleted), &mut step);
        step
    }

    pub(super) fn finish_deletion(
        &mut self,
        ticket: Option<RequestTicket>,
        report: &ShareStatesReport,
    ) -> ShareGroupStep {
        if let Some(code) = report.failed.values().next() {
            return self.deleted(ticket, *code, code.text().map(str::to_owned));
        }
        let mut step = self.deleted(ticket, ErrorCode::NONE, None);
        step.records = self.tombstones();
        step
    }

    fn deleted(
        &self,
        ticket: Option<RequestTicket>,
        error_code: ErrorCode,
        message: Option<String>,
    ) -> ShareGroupStep {
        let result = DeleteGroupsResult {
            group_id: self.id.clone(),
            error_code,
            error_message: message.map(Text::from),
        };
        let response = |ticket| ShareGroupStep::respond(ticket, Reply::Delete(result));
        ticket.map(response).unwrap_or_default()
    }

    pub fn partitions_with_offsets(&self) -> impl Iterator<Item = (&Uuid, &TopicStates)> {
        self.states.iter().flat_map(|states| &states.initialized)
    }

    /// Checks that the group has no members and no change in progress.
    fn check_idle(&mut self) -> Result<(), GroupError> {
        self.discard_unrecorded_change();
        if !self.is_deserted() {
            return Err(GroupError::new(ErrorCode::NON_EMPTY_GROUP, "The group is not empty."));
        }
        if self.volatile_state.pending.is_some() { Err(self.is_busy()) } else { Ok(()) }
    }
}
