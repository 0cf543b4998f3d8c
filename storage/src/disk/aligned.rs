//! Memory that direct I/O accepts.

use std::fs::File;

use super::platform;

/// The alignment of the memory, position and length of a direct write, in bytes.
pub(crate) const BLOCK_BYTES: usize = 4096;
/// The largest sector that Linux supports, in bytes.
pub(crate) const MAX_SECTOR_BYTES: usize = 64 << 10;

/// One aligned block.
#[repr(align(4096))]
pub(crate) struct Block(pub(crate) [u8; BLOCK_BYTES]);

/// Copies `parts` to an aligned place in `scratch`, and pads them with zeros to whole blocks.
pub(crate) fn copy_aligned<'a>(scratch: &'a mut Vec<u8>, parts: &[&[u8]]) -> &'a [u8] {
    let len = parts.iter().map(|part| part.len()).sum::<usize>().next_multiple_of(BLOCK_BYTES);
    scratch.clear();
    scratch.reserve(len + BLOCK_BYTES);
    let address = scratch.as_ptr().addr();
    let start = address.next_multiple_of(BLOCK_BYTES) - address;
    scratch.resize(start, 0);
    parts.iter().for_each(|part| scratch.extend_from_slice(part));
    scratch.resize(start + len, 0);
    scratch.split_at(start).1
}

/// Returns at least `len` zeros in `scratch` that direct I/O accepts on any device.
pub(crate) fn sector_aligned(scratch: &mut Vec<u8>, len: usize) -> &mut [u8] {
    let len = len.next_multiple_of(MAX_SECTOR_BYTES);
    scratch.clear();
    scratch.resize(len + MAX_SECTOR_BYTES, 0);
    let skew = scratch.as_ptr().addr().wrapping_neg() % MAX_SECTOR_BYTES;
    scratch.split_at_mut(skew).1.split_at_mut(len).0
}

/// Returns whether the kernel reports that a file's direct I/O needs more than [`BLOCK_BYTES`].
pub(crate) fn needs_larger_blocks(file: &File) -> bool {
    platform::direct_alignment(file).is_some_and(|bytes| bytes > BLOCK_BYTES)
}
