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
use crate::tier::{SavedMetadata, SavedOffset};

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

/// What a restore does with offsets that have no time, and so can be ahead of their output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UndatedOffsets {
    /// Their groups may skip input whose output is lost.
    Keep,
    /// Their groups return to the last offsets that skip nothing, or else to the first record.
    Rewind,
}

/// The intact objects of one coordinator among which a restore chooses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CoordinatorOffsets {
    /// The newest version that is restorable.
    pub restorable: Option<Vec<SavedOffset>>,
    /// The newest version, if it is not restorable.
    pub pending: Option<Vec<SavedOffset>>,
    /// The object that the previous release knows, if [`Self::needs_unversioned`].
    pub unversioned: Option<Vec<SavedOffset>>,
    /// Whether that has the notes of dead letters, which are saved after their records.
    pub are_notes: bool,
}

impl CoordinatorOffsets {
    /// Until the upgrade is finished, the unversioned object is written before each version.
    pub fn needs_unversioned(&self, metadata: &SavedMetadata) -> bool {
        self.restorable.is_none() || !metadata.is_upgrade_finished()
    }

    /// Whether the unversioned object has [`UndatedOffsets`].
    pub fn is_undated(&self) -> bool {
        self.unversioned.as_ref().is_some_and(|last| match &self.restorable {
            None => !last.is_empty() && !self.are_notes,
            // The previous release has taken over, and writes no versions.
            Some(restorable) => self.pending.is_none() && last != restorable,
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
    /// Chooses among the saved offsets of one kind of group. The `inherited` ones are those that an
    /// earlier restore has taken over.
    pub fn choose(
        inherited: Vec<SavedOffset>,
        coordinators: Vec<CoordinatorOffsets>,
        choice: Option<UndatedOffsets>,
    ) -> Self {
        let (mut restorable, mut newest) = (inherited, Vec::new());
        for own in coordinators {
            let is_kept = own.is_undated() && choice != Some(UndatedOffsets::Rewind);
            restorable.extend(own.restorable.into_iter().flatten());
            newest.extend(own.pending.into_iter().flatten());
            match own.are_notes || is_kept {
                true => restorable.extend(own.unversioned.into_iter().flatten()),
                false => newest.extend(own.unversioned.into_iter().flatten()),
            }
        }
        Self::of(restorable, newest)
    }

    /// Combines the offsets of the newest restorable versions with those of the newest versions. In
    /// each list, a later entry replaces an earlier one.
    ///
    /// Without an offset, a consumer would start at the end by default, and skip records.
    fn of(restorable: Vec<SavedOffset>, newest: Vec<SavedOffset>) -> Self {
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
