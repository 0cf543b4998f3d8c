//! Estimates of the heap that state takes, with the overhead of its maps and of the allocator.

/// What a string takes beside its bytes: its reference count, and the allocator's headers.
pub const TEXT_BYTES: usize = 56;
/// A name in a set, beside its bytes.
pub const NAME_BYTES: usize = TEXT_BYTES + 68;
/// The first node of a B-tree is allocated whole, and is as large as this many entries.
const FIRST_NODE_ENTRIES: usize = 6;

/// An entry of a B-tree, whose nodes are half full if the keys come in order.
pub const fn entry_bytes<K, V>() -> usize {
    2 * (size_of::<K>() + size_of::<V>()) + 4
}

/// What a B-tree with one entry takes beside that entry.
pub const fn spare_bytes<K, V>() -> usize {
    (FIRST_NODE_ENTRIES - 1) * entry_bytes::<K, V>()
}

/// A B-tree with `len` entries, without what they point to.
pub fn map_bytes<K, V>(len: usize) -> usize {
    if len == 0 { 0 } else { len.max(FIRST_NODE_ENTRIES) * entry_bytes::<K, V>() }
}

pub fn text_bytes(text: &str) -> usize {
    if text.is_empty() { 0 } else { TEXT_BYTES + text.len() }
}

/// The names in a set.
pub fn names_bytes<'a, T: std::ops::Deref<Target = str> + 'a>(
    names: impl IntoIterator<Item = &'a T>,
) -> usize {
    names.into_iter().map(|name| NAME_BYTES + name.len()).sum()
}
