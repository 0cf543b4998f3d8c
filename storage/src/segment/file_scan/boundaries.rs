//! The positions between batches that are recorded outside a segment, where no record's value can
//! imitate them.

use std::collections::BTreeMap;

use milena_protocol::ids::Offset;

use crate::index::OffsetIndex;

/// Positions at which a batch begins or the log ended, each with an offset that no batch before it
/// reaches. The offset exposes a record that is outdated or damaged.
#[derive(Debug, Default)]
pub(crate) struct Boundaries(BTreeMap<u64, Offset>);

impl Boundaries {
    pub(crate) fn add(&mut self, position: u64, offset: Offset) {
        self.0.entry(position).and_modify(|it| *it = offset.max(*it)).or_insert(offset);
    }

    /// Adds the encoded entries of the offset index of the segment at `segment`.
    pub(crate) fn add_index(&mut self, segment: Offset, index: &[u8]) {
        for entry in OffsetIndex::entries(index) {
            self.add(entry.position.into(), segment.plus(entry.relative_offset.into()));
        }
    }

    /// The first recorded position that is not before `position`.
    pub(crate) fn first_from(&self, position: u64) -> Option<u64> {
        self.0.range(position..).next().map(|(position, _)| *position)
    }

    /// Whether batches that end at `end_offset` may be those before a recorded `position`.
    pub(super) fn confirm(&self, position: u64, end_offset: Offset) -> bool {
        self.0.get(&position).is_some_and(|recorded| end_offset <= *recorded)
    }
}
