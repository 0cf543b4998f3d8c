//! Counts the records that are deleted before a group has consumed them.
//!
//! The count is stored with the offset. It is recent for a day after the group is first overtaken,
//! and again after the group's next commit. So an abandoned group is reported only once.

use milena_cluster::coordinator::OnFailure;
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::offset::{OffsetCommitKey, OffsetCommitValue};
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::partition::TopicPartition;

use super::coordinator::{GroupCoordinator, GroupOutputs, append};
use super::offsets::StoredOffset;
use super::record;
use super::request::{LogSighting, Overtake};
use crate::losses::is_recent;

/// The fields `overtaken_*` of a stored offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OvertakenCount {
    pub(super) to: Offset,
    pub(super) records: i64,
    pub(super) at: Timestamp,
}

impl OvertakenCount {
    pub(super) const NONE: Self = Self { to: Offset::NONE, records: 0, at: Timestamp::NONE };

    /// Returns the stored count, unless the group has long moved on.
    fn of(value: &OffsetCommitValue, now: Timestamp) -> Self {
        let (to, records, at) = (value.overtaken_to, value.overtaken_records, value.overtaken_at);
        if to > value.offset || is_recent(at, now) { Self { to, records, at } } else { Self::NONE }
    }
}

impl GroupCoordinator {
    /// Returns the count to store with a commit of `offset` that replaces `before`.
    pub(super) fn count_at_commit(
        &self,
        (group, place): (&Text, &TopicPartition),
        before: Option<&StoredOffset>,
        (offset, log_start): (Offset, Offset),
        now: Timestamp,
    ) -> OvertakenCount {
        let mut count = OvertakenCount::NONE;
        if let Some(before) = before {
            count = self.count_up_to((group, place), before, log_start, now);
            if count.records > 0 && count.to > before.value.offset {
                count.at = now;
            }
        }
        // A seek to records that are gone already loses none.
        if (Offset::ZERO..log_start).contains(&offset) {
            count.to = count.to.max(log_start);
        }
        count
    }

    /// Stores what the logs have deleted since the last check, and returns the counts.
    pub(super) fn note_log_starts(
        &mut self,
        now: Timestamp,
        sightings: Vec<LogSighting>,
        outputs: &mut GroupOutputs,
    ) -> Vec<Overtake> {
        let (mut overtakes, mut changes) = (Vec::new(), Vec::new());
        for LogSighting { group, partition, log_start, markers } in sightings {
            if let Some(stored) = self.offsets.get_mut(&group, &partition)
                && markers.contains(&stored.value.offset)
            {
                stored.markers_end = markers.end;
            }
            let Some(stored) = self.offsets.get(&group, &partition) else { continue };
            let count = self.count_up_to((&group, &partition), stored, log_start, now);
            let OvertakenCount { to, records, at } = count;
            if count != OvertakenCount::of(&stored.value, now) {
                let value = OffsetCommitValue {
                    overtaken_to: to,
                    overtaken_records: records,
                    overtaken_at: at,
                    expire_timestamp: Timestamp::NONE,
                    expires_at: stored.value.expires_at.max(stored.value.expire_timestamp),
                    ..stored.value.clone()
                };
                let (group, topic) = (group.clone(), partition.topic.clone());
                let key = OffsetCommitKey { group, topic, partition: partition.partition };
                // The fields come from a record, so they are not too long.
                changes.extend(record::offset(key, &value).ok());
            }
            if records > 0 {
                let is_recent = is_recent(at, now);
                overtakes.push(Overtake { group, partition, to, records, is_recent });
            }
        }
        append(changes, OnFailure::Reject, outputs);
        overtakes
    }

    /// Whether an idle offset stays, because its group could still continue from it, or learn that
    /// it cannot. With `offsets.retention.minutes`, or a retention in its commit, none does.
    pub(super) fn keeps_idle(&self, group: &Text, place: &TopicPartition, now: Timestamp) -> bool {
        let Some(StoredOffset { value, .. }) = self.offsets.get(group, place) else { return false };
        let overtaken_ms = now.0.saturating_sub(value.overtaken_at.0);
        self.settings.offsets_retention.is_none()
            && value.expire_timestamp.max(value.expires_at) == Timestamp::NONE
            && value.offset >= Offset::ZERO
            && self.topics.topic(&place.topic).is_some()
            && (value.overtaken_to <= value.offset || overtaken_ms < self.settings.idle_ms())
    }

    fn count_up_to(
        &self,
        (group, place): (&Text, &TopicPartition),
        stored: &StoredOffset,
        log_start: Offset,
        now: Timestamp,
    ) -> OvertakenCount {
        let (offset, known) = (stored.value.offset, OvertakenCount::of(&stored.value, now));
        let from = offset.max(known.to);
        // An open transaction may have consumed the records, and a later record would replace its
        // offset.
        if log_start <= from || offset < Offset::ZERO || self.offsets.at(group, place).count() > 1 {
            return known;
        }
        let deleted = (log_start.0 - from.max(stored.markers_end).0).max(0);
        let is_reading = self.groups.get(group).is_some_and(|hosted| {
            !hosted.is_deserted() && hosted.subscribes(&place.topic) == Some(true)
        });
        let is_news = deleted > 0 && (known.records == 0 || known.to <= offset || is_reading);
        let at = if is_news { now } else { known.at };
        OvertakenCount { to: log_start, records: known.records.saturating_add(deleted), at }
    }
}
