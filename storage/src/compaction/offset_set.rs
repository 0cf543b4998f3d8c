//! A set of offsets that takes one bit for each where they are dense, and two bytes elsewhere.

use std::collections::BTreeMap;

use milena_protocol::ids::Offset;

/// The size of a bitmap for all offsets of a block.
const BITMAP_BYTES: usize = (1 << u16::BITS) / 8;
/// What a block takes of the tree, whose nodes may be half empty, and of the allocator.
const BLOCK_OVERHEAD_BYTES: usize = 128;

/// The low 16 bits of the offsets that share the other bits.
#[derive(Debug)]
enum Block {
    Sorted(Vec<u16>),
    Bitmap(Vec<u8>),
}

#[derive(Debug, Default)]
pub(super) struct OffsetSet {
    blocks: BTreeMap<i64, Block>,
    heap_bytes: usize,
}

impl OffsetSet {
    pub(super) fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }

    pub(super) fn contains(&self, offset: Offset) -> bool {
        let (high, low) = split(offset);
        match self.blocks.get(&high) {
            None => false,
            Some(Block::Sorted(lows)) => lows.binary_search(&low).is_ok(),
            Some(Block::Bitmap(bits)) => {
                bits.get(usize::from(low / 8)).is_some_and(|byte| byte & (1 << (low % 8)) != 0)
            }
        }
    }

    pub(super) fn insert(&mut self, offset: Offset) {
        let (high, low) = split(offset);
        let block = self.blocks.entry(high).or_insert_with(|| {
            self.heap_bytes += BLOCK_OVERHEAD_BYTES;
            Block::Sorted(Vec::new())
        });
        self.heap_bytes -= block.heap_bytes();
        block.insert(low);
        self.heap_bytes += block.heap_bytes();
    }
}

impl Block {
    fn heap_bytes(&self) -> usize {
        match self {
            Self::Sorted(lows) => lows.capacity() * size_of::<u16>(),
            Self::Bitmap(bits) => bits.capacity(),
        }
    }

    fn insert(&mut self, low: u16) {
        match self {
            Self::Sorted(lows) if size_of_val(lows.as_slice()) < BITMAP_BYTES => {
                if let Err(index) = lows.binary_search(&low) {
                    lows.insert(index, low);
                }
            }
            Self::Sorted(lows) => {
                let mut bitmap = Self::Bitmap(vec![0; BITMAP_BYTES]);
                for low in lows.iter().copied().chain([low]) {
                    bitmap.insert(low);
                }
                *self = bitmap;
            }
            Self::Bitmap(bits) => {
                if let Some(byte) = bits.get_mut(usize::from(low / 8)) {
                    *byte |= 1 << (low % 8);
                }
            }
        }
    }
}

fn split(offset: Offset) -> (i64, u16) {
    (offset.0 >> u16::BITS, offset.0 as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dense_and_sparse_offsets_are_found_and_take_little_memory() {
        let is_member = |it: i64| if it < 1 << 16 { it % 3 == 0 } else { it % 1000 == 0 };
        let mut set = OffsetSet::default();
        for offset in (0..1 << 17).rev().chain(0..100).filter(|it| is_member(*it)) {
            set.insert(Offset(offset));
        }
        assert!((0..1 << 17).all(|it| set.contains(Offset(it)) == is_member(it)));
        assert!(!set.contains(Offset(1 << 40)));
        assert!(set.heap_bytes() <= BITMAP_BYTES + 512, "{}", set.heap_bytes());
    }
}
