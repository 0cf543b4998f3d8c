//! Converts groups between the classic and the consumer protocol.
//!
//! The tombstones of the old group and the records of the new one are in one batch, so that there
//! is always exactly one of them. The coordinator uses the new group before the batch is replayed;
//! if it cannot be appended, everything is rebuilt.

use std::sync::Arc;

use milena_cluster::coordinator::{CoordinatorRecord, OnFailure};
use milena_cluster::time::ClockReading;
use milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::consumer::{GroupError, NeutralGroup};
use super::coordinator::{GroupCoordinator, GroupOutputs, append};
use super::membership::GroupProtocol;
use super::registry::HostedGroup;
use super::{classic, consumer, record};

/// The epoch of a joining member.
const JOIN_GROUP_MEMBER_EPOCH: i32 = 0;

pub(super) struct PendingConsumerGroup {
    pub group: consumer::ConsumerGroup,
    /// The records that delete the classic group, if there was one, and create this group.
    records: Vec<CoordinatorRecord>,
}

impl GroupCoordinator {
    /// The consumer group that a member would join if there is none: a new one, or the converted
    /// classic group.
    ///
    /// # Errors
    /// GROUP_ID_NOT_FOUND if the classic group cannot or must not be converted.
    pub(super) fn beginning(
        &self,
        now: ClockReading,
        request: &ConsumerGroupHeartbeatRequest,
        settings: &consumer::ConsumerGroupSettings,
    ) -> Result<PendingConsumerGroup, GroupError> {
        let id = &request.group_id;
        if let Some(HostedGroup::Share(_) | HostedGroup::Streams(_)) = self.groups.get(id) {
            return Err(self.not_found(id, GroupProtocol::Consumer));
        }
        let mut group = consumer::ConsumerGroup::new(id.detach());
        let Some(HostedGroup::Classic(classic)) = self.groups.get(id) else {
            return Ok(PendingConsumerGroup { group, records: Vec::new() });
        };
        let tombstone = classic.is_recorded().then(|| record::group(id, None).ok());
        let mut records: Vec<CoordinatorRecord> = tombstone.flatten().into_iter().collect();
        // Only joining members convert a group, and an empty group has no members to convert.
        if request.member_epoch == JOIN_GROUP_MEMBER_EPOCH && classic.has_members() {
            let neutral = classic.to_neutral().ok_or_else(|| GroupError {
                code: ErrorCode::GROUP_ID_NOT_FOUND,
                message: format!(
                    "Group {id} is not a consumer group: its members are not consumers."
                ),
            })?;
            let topics = &self.topics;
            let made =
                <consumer::ConsumerGroup>::from_classic(id, &neutral, now, topics, settings)?;
            group.apply(&made);
            group.loaded(now, settings);
            records.extend(made);
        }
        Ok(PendingConsumerGroup { group, records })
    }

    pub(super) fn begin_consumer(
        &mut self,
        id: &Text,
        beginning: PendingConsumerGroup,
        decided: Vec<CoordinatorRecord>,
        outputs: &mut GroupOutputs,
    ) {
        let PendingConsumerGroup { group, mut records } = beginning;
        records.extend(decided);
        let was_there = self.groups.get(id).is_some();
        append(records, if was_there { OnFailure::Rebuild } else { OnFailure::Reject }, outputs);
        if let Some(HostedGroup::Classic(classic)) = self.groups.get(id) {
            classic.request_rejoin(outputs);
        }
        self.groups.insert(id.detach(), HostedGroup::Consumer(group));
    }

    /// Appends the records of a consumer group. If they leave only members of the classic protocol,
    /// converts it to a classic group instead.
    pub(super) fn conclude(
        &mut self,
        now: ClockReading,
        id: &Text,
        records: Vec<CoordinatorRecord>,
        on_failure: OnFailure,
        outputs: &mut GroupOutputs,
    ) {
        let settings = self.settings.of_consumer_group(id, &self.topics);
        let classic = match self.groups.get(id) {
            Some(HostedGroup::Consumer(group)) => {
                group.to_classic_after(&records, &self.topics, &settings)
            }
            _ => None,
        };
        let is_done = classic.is_some_and(|it| self.downgrade(now, id, it, outputs).is_ok());
        if !is_done {
            append(records, on_failure, outputs);
        }
    }

    /// Converts a consumer group that has only members of the classic protocol. The migration
    /// policy may have changed while this partition had no coordinator.
    pub(super) fn downgrade_if_wanted(
        &mut self,
        now: ClockReading,
        id: &Text,
        outputs: &mut GroupOutputs,
    ) {
        let settings = self.settings.of_consumer_group(id, &self.topics);
        let classic = match self.groups.get(id) {
            Some(HostedGroup::Consumer(group)) if group.wants_downgrade(&settings) => {
                group.to_classic(&self.topics)
            }
            _ => return,
        };
        // A group that cannot be converted stays as it is.
        let _ = self.downgrade(now, id, classic, outputs);
    }

    /// Converts a consumer group to a classic group.
    ///
    /// # Errors
    /// If the record of the classic group would be too large. The group is unchanged then.
    fn downgrade(
        &mut self,
        now: ClockReading,
        id: &Text,
        classic: NeutralGroup,
        outputs: &mut GroupOutputs,
    ) -> Result<(), TooLarge> {
        let Some(HostedGroup::Consumer(group)) = self.groups.get(id) else { return Ok(()) };
        // Other pending records of the consumer group are obsolete with its tombstones.
        let mut records = group.tombstones();
        let mut group = classic::ClassicGroup::of_neutral(id.detach(), classic, now);
        let made = record::group(id, Some(&group.stored_without_leader())).map_err(|_| TooLarge)?;
        if made.value.as_ref().map_or(0, |value| value.len()) > self.settings.max_group_bytes {
            return Err(TooLarge);
        }
        records.push(made);
        append(records, OnFailure::Rebuild, outputs);
        let settings = Arc::clone(&self.settings);
        group.restart_rebalance(now, &settings, outputs);
        self.groups.insert(id.detach(), HostedGroup::Classic(group));
        Ok(())
    }
}

#[derive(Debug)]
struct TooLarge;
