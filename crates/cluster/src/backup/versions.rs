//! The versions of a coordinator's offsets, and which offsets a restore takes from them.
//!
//! An application commits an offset after it has written the output for it. The offsets of a
//! version therefore skip nothing once the bucket has every record that was committed when they
//! were read: once the version is older than the horizon.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp};

use crate::finished_ranges::FinishedRanges;
use crate::tier::SavedOffset;

/// How far ahead the clock of a broker that cannot be queried may be. Beyond it, nodes doubt their
/// clocks.
const MAX_SKEW: Duration = Duration::from_secs(30);

/// All offsets of one kind of group that a coordinator had at some moment.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct OffsetReading {
    pub coordinator: PartitionIndex,
    pub epoch: LeaderEpoch,
    pub offsets: Vec<SavedOffset>,
}

/// Names one saved [`OffsetReading`]. The later ones of a coordinator are greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetVersion {
    pub coordinator: PartitionIndex,
    pub epoch: LeaderEpoch,
    /// 0 for offsets that need no horizon, because they have come from the bucket.
    pub sequence: u64,
    pub read_at: Timestamp,
}

/// When offsets were read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadingTime {
    /// No broker's clock showed a later time before the reading had ended.
    pub at: Timestamp,
    /// Whether a restore has just committed the offsets.
    pub is_restored: bool,
}

/// What is known about another broker's clock after a reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerClock {
    Shows(Timestamp),
    /// It has not responded, and may have noted times until this long ago.
    Silent(Duration),
}

impl ReadingTime {
    /// The horizon comes from the clocks of the leaders, so the latest clock counts.
    pub fn after(own: Timestamp, peers: impl IntoIterator<Item = PeerClock>) -> Self {
        let latest = |peer| match peer {
            PeerClock::Shows(time) => time,
            PeerClock::Silent(ago) => {
                Timestamp(own.0 + MAX_SKEW.saturating_sub(ago).as_millis() as i64)
            }
        };
        Self { at: peers.into_iter().map(latest).fold(own, Timestamp::max), is_restored: false }
    }
}

impl OffsetVersion {
    /// Stands for the one object that the previous release knows. A coordinator overwrites it until
    /// the upgrade is finished.
    pub fn unversioned(coordinator: PartitionIndex) -> Self {
        Self { coordinator, epoch: LeaderEpoch::NONE, sequence: 0, read_at: Timestamp::NONE }
    }

    pub fn is_unversioned(&self) -> bool {
        *self == Self::unversioned(self.coordinator)
    }

    /// Whether a restore may take it.
    pub fn is_restorable(&self, horizon: Option<Timestamp>) -> bool {
        self.sequence == 0 || Some(self.read_at) < horizon
    }

    /// Returns the version to write for a reading, if any. `newest` is that in the bucket, with
    /// whether it has the same offsets.
    pub fn plan(
        reading: &OffsetReading,
        time: ReadingTime,
        newest: Option<(Self, bool)>,
    ) -> Option<Self> {
        let last_sequence = match newest {
            None if reading.offsets.is_empty() => return None,
            None => 0,
            // This coordinator has been replaced.
            Some((newest, _)) if newest.epoch > reading.epoch => return None,
            // A version with a time in the future is repeated, to become restorable sooner.
            Some((newest, true)) if newest.read_at <= time.at => return None,
            Some((newest, _)) => newest.sequence,
        };
        Some(Self {
            coordinator: reading.coordinator,
            epoch: reading.epoch,
            sequence: if time.is_restored { 0 } else { last_sequence.saturating_add(1) },
            read_at: time.at,
        })
    }
}

/// The offsets with which a restored cluster starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoredOffsets {
    /// Ordered by group, topic and partition.
    pub offsets: Vec<SavedOffset>,
    /// The groups that start at the beginning of a partition, because all their saved offsets for
    /// it could be ahead of their output.
    pub restarted_groups: BTreeSet<Text>,
}

impl RestoredOffsets {
    /// Combines the offsets of the newest restorable versions with those of the newest versions. In
    /// each list, a later entry replaces an earlier one.
    ///
    /// Without an offset, a consumer would start at the end by default, and skip records.
    pub fn of(restorable: Vec<SavedOffset>, newest: Vec<SavedOffset>) -> Self {
        let by_key = |offsets: Vec<SavedOffset>| -> BTreeMap<_, _> {
            let entry = |it: SavedOffset| ((it.group.clone(), it.topic_id, it.partition), it);
            offsets.into_iter().map(entry).collect()
        };
        let (mut all, mut restarted_groups) = (by_key(restorable), BTreeSet::new());
        for (key, newest) in by_key(newest) {
            let offset = match all.get(&key) {
                Some(restorable) if restorable.offset <= newest.offset => continue,
                // The group has been moved back since.
                Some(_) => newest.offset,
                None => {
                    restarted_groups.insert(newest.group.clone());
                    Offset::ZERO
                }
            };
            let metadata = if offset == newest.offset { newest.metadata } else { Text::default() };
            let finished = FinishedRanges::default();
            all.insert(key, SavedOffset { offset, metadata, finished, ..newest });
        }
        Self { offsets: all.into_values().collect(), restarted_groups }
    }
}
