//! Sets committed offsets back that have passed records which the log has since lost. Their groups
//! would skip the records that reuse those offsets.
//!
//! A client that commits a leader epoch detects that itself (KIP-320). Any other commit is stored
//! with the epoch in which the log had reached its offset. If a later leader ends that epoch below
//! the offset, records are lost. A commit beyond the log end has no such epoch, and always stays.

use std::collections::BTreeMap;

use milena_cluster::coordinator::OnFailure;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::mirror::ledger;
use milena_protocol::api::offset_fetch::OffsetFetchRequestGroup;
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::offset::{OffsetCommitKey, OffsetCommitValue};
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};

use super::coordinator::{GroupCoordinator, GroupOutputs, append};
use super::offsets::StoredOffset;
use super::record;
use super::registry::HostedGroup;
use super::request::{OffsetCheck, Reply, Setback, UncheckedPositions};
use crate::losses::is_recent;

impl GroupCoordinator {
    /// Responds as [`Self::fetch`] does, unless some of the offsets need a check first.
    pub(super) fn fetch_checked(&self, request: OffsetFetchRequestGroup, waits: bool) -> Reply {
        let response = self.fetch(request, waits);
        let (group, mut offsets) = (&response.group_id, Vec::new());
        for topic in &response.topics {
            offsets.extend(topic.partitions.iter().filter_map(|found| {
                let place = TopicPartition::new(topic.name.clone(), found.partition_index);
                due_check(&self.topics, group, &place, self.offsets.get(group, &place)?)
            }));
        }
        match offsets.is_empty() {
            true => Reply::Fetch(response),
            false => Reply::Unchecked(UncheckedPositions { offsets, ..Default::default() }),
        }
    }

    pub(super) fn unchecked_positions(&mut self, now: Timestamp) -> UncheckedPositions {
        let topics = &self.topics;
        self.overwritten.retain(|(_, key), check| {
            let Some(found) = topics.partition(key.topic_id, key.partition) else { return false };
            check.leader_epoch = found.leader_epoch;
            true
        });
        let mut offsets = Vec::from_iter(self.overwritten.values().cloned());
        let mut setbacks = Vec::new();
        for group in self.offsets.groups() {
            for (place, stored) in self.offsets.of_group(group) {
                offsets.extend(due_check(topics, group, place, stored));
                let (to, at) = (stored.value.set_back_to, stored.value.set_back_at);
                if is_recent(at, now) {
                    let partition = TopicPartition::new(place.topic.detach(), place.partition);
                    setbacks.push(Setback { group: group.detach(), partition, to, at });
                }
            }
        }
        let share_groups = self.groups.iter().filter_map(|(id, group)| match group {
            HostedGroup::Share(it) if !it.states()?.added(topics).is_empty() => Some(id.clone()),
            _ => None,
        });
        UncheckedPositions { offsets, share_groups: share_groups.collect(), setbacks }
    }

    /// Keeps the check of an offset that a commit replaces, so that its loss is still reported.
    pub(super) fn note_overwritten(&mut self, group: &Text, place: &TopicPartition) {
        let stored = self.offsets.get(group, place);
        if let Some(check) = stored.and_then(|it| due_check(&self.topics, group, place, it)) {
            self.overwritten.entry((check.group.clone(), check.partition)).or_insert(check);
        }
    }

    /// Takes the end of each check's epoch, which is −1 if the leader does not know it. Returns the
    /// checks that have found a loss. An offset that an open transaction may replace is not set
    /// back, and stays unchecked.
    pub(super) fn finish_checks(
        &mut self,
        now: Timestamp,
        ends: Vec<(OffsetCheck, Offset)>,
        outputs: &mut GroupOutputs,
    ) -> Vec<(OffsetCheck, Offset)> {
        let (mut losses, mut changed) = (BTreeMap::new(), BTreeMap::new());
        for (check, end) in ends {
            let TopicIdPartition { topic_id, partition } = check.partition;
            // A mirror gets the same records again.
            let is_lost = (Offset::ZERO..check.offset).contains(&end)
                && !ledger::topic(&self.topics, topic_id).is_some_and(|it| it.is_mirror());
            let key = (check.group.clone(), check.partition);
            let checked = (check.offset, check.reached_in);
            let was_overwritten =
                self.overwritten.get(&key).is_some_and(|it| (it.offset, it.reached_in) == checked);
            let place = TopicPartition::new(check.topic.clone(), partition);
            let has_pending = self.offsets.at(&check.group, &place).count() > 1;
            let stored = self.offsets.get_mut(&check.group, &place).filter(|it| {
                (it.value.offset, it.value.reached_in) == checked && it.value.topic_id == topic_id
            });
            match stored {
                // The later record wins, so a setback would discard the transaction's offset.
                Some(_) if is_lost && has_pending => continue,
                Some(stored) if is_lost => {
                    let (offset, reached_in) = (end, check.leader_epoch);
                    let value = OffsetCommitValue { offset, reached_in, ..stored.value.clone() };
                    changed.insert((check.group.clone(), place), (value, end));
                }
                Some(stored) => stored.checked_in = stored.checked_in.max(check.leader_epoch),
                // The later offset stays, and only notes the loss.
                None if was_overwritten && is_lost && !has_pending => {
                    if let Some(later) = self.offsets.get(&check.group, &place) {
                        let value = later.value.clone();
                        changed.entry((check.group.clone(), place)).or_insert((value, end));
                    }
                }
                None if was_overwritten => {}
                None => continue,
            }
            if was_overwritten {
                self.overwritten.remove(&key);
            }
            losses.extend(is_lost.then_some((key, (check, end))));
        }
        for ((group, TopicPartition { topic, partition }), (value, set_back_to)) in changed {
            let value = OffsetCommitValue { set_back_at: now, set_back_to, ..value };
            // The fields come from a record, so they are not too long.
            let record = record::offset(OffsetCommitKey { group, topic, partition }, &value);
            append(record.into_iter().collect(), OnFailure::Reject, outputs);
        }
        losses.into_values().collect()
    }
}

/// Returns the check that an offset needs, because its partition has a new leader epoch.
fn due_check(
    topics: &MetadataImage,
    group: &Text,
    place: &TopicPartition,
    stored: &StoredOffset,
) -> Option<OffsetCheck> {
    let OffsetCommitValue { offset, reached_in, topic_id, .. } = stored.value;
    if reached_in == LeaderEpoch::NONE {
        return None;
    }
    let leader_epoch = topics.partition(topic_id, place.partition)?.leader_epoch;
    (leader_epoch > reached_in.max(stored.checked_in)).then(|| OffsetCheck {
        group: group.detach(),
        topic: place.topic.detach(),
        partition: TopicIdPartition::new(topic_id, place.partition),
        offset,
        reached_in,
        leader_epoch,
    })
}
