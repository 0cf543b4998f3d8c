//! The slots that are ready for a span.

use crate::disk::map::buffer::FreeSlot;

/// In the order of the file. The first ones are used first, so that few pages of the buffer are
/// dirty and the others stay adjacent.
#[derive(Debug, Default)]
pub(super) struct FreeSlots(Vec<FreeSlot>);

impl FreeSlots {
    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &FreeSlot> {
        self.0.iter()
    }

    pub(super) fn insert(&mut self, slot: FreeSlot) {
        let index = self.0.partition_point(|other| other.range().start < slot.range().start);
        self.0.insert(index, slot);
    }

    pub(super) fn take_nth(&mut self, index: usize) -> Option<FreeSlot> {
        (index < self.0.len()).then(|| self.0.remove(index))
    }

    /// Takes the first `count` slots that are adjacent, or else as many as are.
    pub(super) fn take_adjacent(&mut self, count: usize) -> Vec<FreeSlot> {
        let (mut best, mut start) = (0..0, 0);
        for adjacent in self.0.chunk_by(|one, next| one.range().end == next.range().start) {
            if adjacent.len().min(count) > best.len() {
                best = start..start + adjacent.len().min(count);
            }
            start += adjacent.len();
        }
        self.0.drain(best).collect()
    }
}
