//! The manifest of a partition: which objects hold which offsets.
//!
//! Its objects cover `log_start..end_offset` without a gap or an overlap. Its fence and generation
//! never fall, and its log start only with [`super::Change::Clear`].

use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp, Uuid};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TierPartition {
    pub topic_id: Uuid,
    pub index: PartitionIndex,
}

/// The rank of a writer. A writer stops when it finds a higher fence in the manifest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fence {
    /// How often the cluster has been restored from the bucket.
    pub incarnation: u32,
    pub leader_epoch: LeaderEpoch,
}

/// The name of an immutable object within its partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId {
    /// The manifest's generation at the upload. The object can be committed only in that one.
    pub generation: u64,
    /// Distinguishes the objects of a generation.
    pub nonce: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct TierObject {
    pub id: ObjectId,
    /// The first offset that it covers. Its first batch may start earlier or, if compacted, later.
    pub base_offset: Offset,
    /// The end of the offsets that it covers. After [`super::Change::Cut`] it can hold batches
    /// beyond that, which are never served.
    pub end_offset: Offset,
    /// The largest timestamp of its batches, or the later time from which its retention counts; −1
    /// without any batch.
    pub max_timestamp: Timestamp,
    /// The size of its batches, which come first.
    pub records_bytes: u64,
    /// The number of separately checksummed and read parts of its batches.
    pub block_count: u32,
    /// The size of its index, which follows the batches.
    pub index_bytes: u32,
    /// The size of the producer state as of `end_offset`, which comes last; 0 without one.
    pub producers_bytes: u32,
}

impl TierObject {
    /// The size of the whole object.
    pub fn total_bytes(&self) -> u64 {
        self.records_bytes + u64::from(self.index_bytes) + u64::from(self.producers_bytes)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct EpochStart {
    pub epoch: LeaderEpoch,
    pub start_offset: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AbortedRange {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    pub last_offset: Offset,
}

/// An immutable object that stores the manifest's entries for a range of offsets, so that a commit
/// need not write them again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ManifestPage {
    pub id: ObjectId,
    /// The end offset of its last entry. It starts where the previous page ends.
    pub end_offset: Offset,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Manifest {
    pub partition: TierPartition,
    /// The topic's name, for people and tools.
    pub topic: String,
    /// The number of commits so far; 0 for a manifest that is not stored.
    pub sequence: u64,
    /// The fence of the last claim.
    pub fence: Fence,
    /// The random id of the writer that made the last claim.
    pub writer_id: u64,
    /// Rises with every claim, and whenever uncommitted objects are given up.
    pub generation: u64,
    /// Records below this offset are deleted, even if an object still holds them.
    pub log_start: Offset,
    /// Where the next object starts. Equals `log_start` if there are no objects.
    pub end_offset: Offset,
    /// The end of the offsets that have been compacted in the bucket.
    pub compacted_end: Offset,
    /// The leader epochs of the objects' records, in ascending order.
    pub epochs: Vec<EpochStart>,
    /// In the order of their offsets, including those that are stored in `pages`.
    pub objects: Vec<TierObject>,
    /// In the order of their offsets.
    pub pages: Vec<ManifestPage>,
    /// Transactions that were open at `end_offset` when a leader continued from there without the
    /// records that followed. These notes override the indexes of earlier objects. One without a
    /// producer says that its transaction is [committed](AbortedRange::committed).
    pub aborted: Vec<AbortedRange>,
}

impl Manifest {
    pub fn empty(partition: TierPartition) -> Self {
        Self { partition, ..Self::default() }
    }

    /// The objects that end after `offset`, starting with the one that covers it.
    pub fn objects_from(&self, offset: Offset) -> &[TierObject] {
        &self.objects[self.objects.partition_point(|object| object.end_offset <= offset)..]
    }

    /// The objects whose entries are in no page.
    pub fn unpaged_objects(&self) -> &[TierObject] {
        self.pages.last().map_or(&self.objects, |page| self.objects_from(page.end_offset))
    }

    /// The size of all batches, as `retention.bytes` counts it.
    pub fn records_bytes(&self) -> u64 {
        self.objects.iter().map(|object| object.records_bytes).sum()
    }

    /// The leader epoch of the record at `offset`; −1 if it is unknown.
    pub fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        let entry = self.epochs.iter().rfind(|entry| entry.start_offset <= offset);
        entry.map_or(LeaderEpoch::NONE, |entry| entry.epoch)
    }

    /// The newest object that ends with a producer state. An empty replica starts at its end.
    pub fn newest_with_producers(&self) -> Option<&TierObject> {
        self.objects.iter().rfind(|object| object.producers_bytes > 0)
    }

    pub fn listed_ids(&self) -> impl Iterator<Item = ObjectId> {
        self.objects.iter().map(|object| object.id).chain(self.pages.iter().map(|page| page.id))
    }

    /// Keeps those of the `found` objects that neither this manifest nor any later one lists. This
    /// holds however old the manifest is, so a writer that has been fenced may still delete them.
    pub fn garbage(&self, mut found: Vec<ObjectId>) -> Vec<ObjectId> {
        let mut listed: Vec<ObjectId> = self.listed_ids().collect();
        listed.sort();
        found.retain(|id| id.generation < self.generation && listed.binary_search(id).is_err());
        found
    }

    /// Checks the invariants.
    ///
    /// # Errors
    /// The first one that does not hold.
    pub fn check_invariants(&self) -> Result<(), &'static str> {
        let require = |holds: bool, otherwise| if holds { Ok(()) } else { Err(otherwise) };
        require(Offset::ZERO <= self.log_start, "the log start is negative")?;
        let covers = match (self.objects.first(), self.objects.last()) {
            (Some(first), Some(last)) => {
                (first.base_offset..first.end_offset).contains(&self.log_start)
                    && last.end_offset == self.end_offset
            }
            _ => self.log_start == self.end_offset,
        };
        require(covers, "the objects do not cover the offsets from the log start to the end")?;
        require(
            self.objects.iter().all(|object| object.base_offset < object.end_offset)
                && self.objects.is_sorted_by(|left, right| left.end_offset == right.base_offset),
            "the objects have a gap or overlap",
        )?;
        require(
            self.epochs.is_sorted_by(|left, right| {
                left.epoch < right.epoch && left.start_offset < right.start_offset
            }),
            "the leader epochs are out of order",
        )?;
        let ends_with_an_object = |page: &ManifestPage| {
            let covering = self.objects_from(Offset(page.end_offset.0.saturating_sub(1))).first();
            covering.is_some_and(|object| object.end_offset == page.end_offset)
        };
        require(
            self.pages.is_sorted_by(|left, right| left.end_offset < right.end_offset)
                && self.pages.iter().all(ends_with_an_object),
            "the pages do not match the objects",
        )
    }
}
