//! The unfinished records of each key, as chains in the order of the log.
//!
//! A hash table names the last entry of each key. Finishing a record only marks its entry, and the
//! index is rebuilt without those entries when it is full. So no record causes an allocation.

use std::iter::successors;
use std::ops::Range;

use milena_protocol::ids::Offset;

const FINISHED: u32 = 1 << 31;
/// An earlier record of the key is not finished.
const BLOCKED: u32 = 1 << 30;
const EMPTY_SLOT: u32 = u32::MAX;
/// Up to this many spare entries, speed matters more than memory.
const SPARE_ENTRIES: usize = 16_384;

#[derive(Clone, Debug, Default)]
pub(super) struct KeyIndex {
    /// Ordered by offset.
    entries: Vec<KeyEntry>,
    /// Indexes of entries, with linear probing. At least a third is empty.
    slots: Vec<u32>,
    /// The number of entries at which it is rebuilt.
    capacity: usize,
    /// All entries before this index are finished.
    first: usize,
    unfinished: usize,
    /// Records that have become the oldest of their keys, for the caller to take.
    pub(super) unblocked: Vec<Offset>,
}

#[derive(Clone, Copy, Debug)]
#[repr(C, packed(4))]
struct KeyEntry {
    offset: Offset,
    key: u64,
    /// The flags, and the index of the key's next entry or else zero.
    link: u32,
}

impl KeyEntry {
    fn offset(self) -> Offset {
        self.offset
    }

    fn flags(self) -> u32 {
        self.link & (FINISHED | BLOCKED)
    }

    fn next(self) -> Option<usize> {
        Some((self.link - self.flags()) as usize).filter(|next| *next > 0)
    }
}

impl KeyIndex {
    pub(super) fn len(&self) -> usize {
        self.unfinished
    }

    /// Adds a record, which must follow all others in the log.
    pub(super) fn push(&mut self, offset: Offset, key: u64) {
        if self.entries.len() == self.capacity {
            self.rebuild();
        }
        assert!(self.entries.last().is_none_or(|it| it.offset() < offset), "a scan went back");
        self.entries.push(KeyEntry { offset, key, link: 0 });
        self.unfinished += 1;
        self.link(self.entries.len() - 1);
    }

    fn link(&mut self, index: usize) {
        let key = self.entries[index].key;
        let mut slot = ((u128::from(key) * self.slots.len() as u128) >> 64) as usize;
        while self.entries.get(self.slots[slot] as usize).is_some_and(|it| { it.key } != key) {
            slot = if slot + 1 == self.slots.len() { 0 } else { slot + 1 };
        }
        let last = std::mem::replace(&mut self.slots[slot], index as u32);
        self.entries[index].link = match self.entries.get_mut(last as usize) {
            Some(last) if last.flags() != FINISHED => {
                last.link |= index as u32;
                BLOCKED
            }
            _ => 0,
        };
    }

    fn rebuild(&mut self) {
        self.entries.retain(|entry| entry.link & FINISHED == 0);
        let count = self.entries.len();
        let spare = (count * 8).clamp(64, SPARE_ENTRIES).max(count / 4);
        (self.capacity, self.first) = (count + spare, 0);
        self.entries.shrink_to(self.capacity);
        self.entries.reserve_exact(spare);
        // The old table is freed first.
        self.slots = Vec::new();
        self.slots = vec![EMPTY_SLOT; self.capacity * 3 / 2 + spare.min(SPARE_ENTRIES) * 2];
        (0..count).for_each(|index| self.link(index));
    }

    fn indexes(&self, span: Range<Offset>) -> Range<usize> {
        let open = &self.entries[self.first..];
        let index = |offset| self.first + open.partition_point(|it| it.offset() < offset);
        index(span.start)..index(span.end)
    }

    /// Lets the keys of these records advance.
    pub(super) fn finish(&mut self, span: Range<Offset>) {
        for index in self.indexes(span) {
            if self.entries[index].link & FINISHED != 0 {
                continue;
            }
            self.entries[index].link |= FINISHED;
            self.unfinished -= 1;
            // Later records can be finished, if they were acquired before the order took effect.
            let mut entry = self.entries[index];
            while let (FINISHED, Some(next)) = (entry.flags(), entry.next()) {
                self.entries[next].link &= !BLOCKED;
                entry = self.entries[next];
            }
            if entry.flags() == 0 {
                self.unblocked.push(entry.offset);
            }
        }
        let open = self.entries[self.first..].iter();
        self.first += open.take_while(|entry| entry.link & FINISHED != 0).count();
        if self.capacity > (self.unfinished + SPARE_ENTRIES) * 2 {
            self.rebuild();
        }
    }

    pub(super) fn blocked(&self, span: Range<Offset>) -> impl Iterator<Item = Offset> + '_ {
        let entries = self.entries[self.indexes(span)].iter();
        entries.filter(|entry| entry.flags() == BLOCKED).map(|entry| entry.offset)
    }

    /// Returns the records that block others, and how many. It examines at most `limit` entries,
    /// and follows as many links.
    pub(super) fn blockers(&self, mut limit: usize) -> Vec<(Offset, i64)> {
        let oldest = self.entries[self.first..].iter().take(limit).filter(|it| it.flags() == 0);
        let counted = oldest.filter_map(|oldest| {
            let chain = successors(Some(oldest), |entry| self.entries.get(entry.next()?));
            let blocked = chain.filter(|entry| entry.flags() == BLOCKED).take(limit).count();
            limit -= blocked;
            (blocked > 0).then_some((oldest.offset, blocked as i64))
        });
        counted.collect()
    }
}
