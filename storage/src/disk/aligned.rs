//! Memory that direct I/O accepts.

/// The alignment of the memory, position and length of a direct write, in bytes.
pub(crate) const BLOCK_BYTES: usize = 4096;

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
