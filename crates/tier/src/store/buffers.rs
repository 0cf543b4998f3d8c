//! Reuses the memory of blocks. The allocator returns buffers of this size to the kernel, and
//! faulting them in again costs more than the read that fills them.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::format::object::BLOCK_BYTES;

const POOLED_BYTES: usize = BLOCK_BYTES as usize;
const MAX_FREE: usize = 16;

type FreeList = Mutex<Vec<Vec<u8>>>;

/// The memory that a read of `length` bytes takes.
pub(crate) fn allocated_bytes(length: u64) -> u64 {
    if length > BLOCK_BYTES / 2 { length.max(BLOCK_BYTES) } else { length }
}

/// The buffers in use own the free ones, so an idle pool holds no memory.
#[derive(Debug, Default)]
pub(super) struct BufferPool(Mutex<Weak<FreeList>>);

impl BufferPool {
    /// Returns a buffer of `length` bytes with arbitrary content.
    pub(super) fn take(&self, length: usize) -> Buffer {
        if allocated_bytes(length as u64) != BLOCK_BYTES {
            return Buffer { memory: vec![0; length], length, free: None };
        }
        let mut known = self.0.lock();
        let free = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&free);
        drop(known);
        let reused = free.lock().pop();
        Buffer { memory: reused.unwrap_or_else(|| vec![0; POOLED_BYTES]), length, free: Some(free) }
    }
}

pub(super) struct Buffer {
    memory: Vec<u8>,
    length: usize,
    free: Option<Arc<FreeList>>,
}

impl Buffer {
    /// The part after the first `filled` bytes.
    pub(super) fn rest(&mut self, filled: usize) -> &mut [u8] {
        &mut self.memory[filled..self.length]
    }

    /// Returns the first `filled` bytes. The buffer is reused once they are dropped.
    pub(super) fn freeze(mut self, filled: usize) -> Bytes {
        self.length = filled;
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.memory[..self.length]
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let Some(mut free) = self.free.as_ref().map(|free| free.lock()) else { return };
        assert_eq!(self.memory.len(), POOLED_BYTES, "a buffer of another size enters the pool");
        if free.len() < MAX_FREE {
            free.push(std::mem::take(&mut self.memory));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_only_while_another_one_is_in_use() {
        let pool = BufferPool::default();
        let in_use = pool.take(POOLED_BYTES);
        pool.take(POOLED_BYTES).rest(0)[0] = 7;
        assert_eq!(pool.take(POOLED_BYTES - 1).freeze(1), [7_u8].as_slice());
        drop(in_use);
        assert_eq!(pool.take(POOLED_BYTES).freeze(1), [0_u8].as_slice());
    }
}
