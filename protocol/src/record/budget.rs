//! The limits that a process puts on decompression. A node installs them, and a client has none.
//!
//! The decoder applies them by itself, so no caller can forget to. It reserves nothing for up to
//! [`LARGE_BYTES`]. A thread reserves [`MemoryUse::Window`] before [`MemoryUse::Records`], and each
//! at most once at a time, so threads cannot wait for each other in a cycle.

use std::any::Any;
use std::sync::OnceLock;

/// A decompression or a record of more than this many bytes is large.
pub const LARGE_BYTES: usize = 2 << 20;
/// The lowest value of [`max_record_bytes`] on any node.
pub const MIN_RECORD_LIMIT_BYTES: usize = 16 << 20;

static BUDGET: OnceLock<&'static dyn DecompressionBudget> = OnceLock::new();

/// What the memory of a decompression holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryUse {
    /// The codec's window or block.
    Window,
    /// Decompressed records.
    Records,
}

/// The memory and the threads that large decompressions share.
pub trait DecompressionBudget: Sync {
    /// The largest record that may be held in memory.
    fn max_record_bytes(&self) -> usize;

    /// Blocks until this much memory is free. Dropping the result releases it.
    fn reserve(&self, memory_use: MemoryUse, bytes: usize) -> Box<dyn Any + Send + Sync>;

    /// Runs a part of a large decompression on this thread, without delaying its other tasks.
    fn run_long(&self, work: &mut dyn FnMut());
}

/// Sets the budget of this process. Later calls have no effect.
pub fn install(budget: &'static dyn DecompressionBudget) {
    BUDGET.get_or_init(|| budget);
}

#[inline]
pub(super) fn installed() -> Option<&'static dyn DecompressionBudget> {
    BUDGET.get().copied()
}

/// Returns the largest record that this process holds in memory after decompression.
pub fn max_record_bytes() -> usize {
    installed().map_or(usize::MAX, DecompressionBudget::max_record_bytes)
}

/// Memory from the budget, which is released when this is dropped.
#[derive(Debug, Default)]
pub struct Reservation {
    bytes: usize,
    held: Option<Box<dyn Any + Send + Sync>>,
}

impl Reservation {
    /// Blocks until it covers a buffer of this size, unless that is small.
    #[inline]
    pub(super) fn grow(&mut self, memory_use: MemoryUse, bytes: usize) {
        if bytes > LARGE_BYTES && bytes > self.bytes {
            self.renew(memory_use, bytes);
        }
    }

    #[cold]
    fn renew(&mut self, memory_use: MemoryUse, bytes: usize) {
        // Two threads that kept their memory while they wait for more would never get it.
        drop(self.held.take());
        (self.bytes, self.held) = (bytes, installed().map(|it| it.reserve(memory_use, bytes)));
    }
}
