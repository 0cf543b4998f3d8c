//! The manifest and the objects. Each object holds one offset.

use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Object {
    pub(super) id: u8,
    pub(super) generation: u8,
    pub(super) offset: usize,
    /// The leader epoch of its record, which identifies the record.
    pub(super) epoch: u8,
    /// Whether compaction has removed the record.
    pub(super) is_empty: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Manifest {
    pub(super) sequence: u8,
    /// The leader epoch of the last claim.
    pub(super) fence: u8,
    pub(super) generation: u8,
    pub(super) log_start: usize,
    /// By offset. Those below `log_start` are kept only for their epochs.
    pub(super) objects: Vec<Object>,
}

impl Manifest {
    pub(super) fn listed(&self) -> &[Object] {
        &self.objects[self.log_start..]
    }

    /// `cluster::tier::uploaded_end`.
    pub(super) fn common_end(&self, log: &[u8]) -> usize {
        self.objects.iter().zip(log).take_while(|(object, epoch)| object.epoch == **epoch).count()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Bucket {
    pub(super) manifest: Manifest,
    pub(super) objects: BTreeSet<Object>,
    /// Commits that are under way. Their writers learn the result only by reading the manifest.
    pub(super) commits: BTreeSet<Manifest>,
}
