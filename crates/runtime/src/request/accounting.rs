//! What a handler reports about the memory of its response.

use milena_protocol::codec::SPLICE_MIN_BYTES;

/// How a response counts towards the budgets. By default all of it counts towards that of clients.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResponseAccounting {
    /// The bytes that are views of mapped segments.
    pub mapped_bytes: usize,
    /// Whether it is for another node.
    pub is_for_node: bool,
}

impl ResponseAccounting {
    /// Describes a response with views of these sizes. Encoding copies the small ones.
    pub fn of_views(sizes: impl Iterator<Item = usize>, is_for_node: bool) -> Self {
        Self { mapped_bytes: sizes.filter(|bytes| *bytes >= SPLICE_MIN_BYTES).sum(), is_for_node }
    }
}
