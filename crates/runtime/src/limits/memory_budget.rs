//! One bound for the request bytes that all connections hold at once.
//!
//! Memory grows with the bytes received, not with the lengths announced: a connection reserves the
//! bytes by which its buffer grows, and releases them with the buffer.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

/// How long a connection waits for memory before it is closed.
pub const MEMORY_WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The bytes that all buffers may hold together.
#[derive(Debug)]
pub struct MemoryBudget {
    limit_bytes: usize,
    held_bytes: AtomicUsize,
    freed: Notify,
}

impl MemoryBudget {
    pub fn new(limit_bytes: usize) -> Self {
        Self { limit_bytes, held_bytes: AtomicUsize::new(0), freed: Notify::new() }
    }

    #[inline]
    pub fn held_bytes(&self) -> usize {
        self.held_bytes.load(Ordering::Relaxed)
    }

    /// Whether more than half is held, so that connections should not keep buffers for later.
    #[inline]
    pub fn is_scarce(&self) -> bool {
        self.held_bytes() > self.limit_bytes / 2
    }

    /// Takes `bytes` if they fit.
    fn try_take(&self, bytes: usize) -> bool {
        self.held_bytes
            .fetch_update(Ordering::AcqRel, Ordering::Relaxed, |held| {
                let after = held.checked_add(bytes)?;
                (after <= self.limit_bytes).then_some(after)
            })
            .is_ok()
    }

    fn give_back(&self, bytes: usize) {
        if bytes > 0 {
            let held_bytes = self.held_bytes.fetch_sub(bytes, Ordering::AcqRel);
            assert!(bytes <= held_bytes, "more memory is released than was reserved");
            self.freed.notify_waiters();
        }
    }
}

/// The bytes that one connection has reserved.
#[derive(Debug)]
pub struct MemoryReservation<'a> {
    budget: &'a MemoryBudget,
    bytes: usize,
}

impl<'a> MemoryReservation<'a> {
    pub fn new(budget: &'a MemoryBudget) -> Self {
        Self { budget, bytes: 0 }
    }

    /// Resizes the reservation to `bytes`, waiting for memory if it grows.
    ///
    /// Returns false if the memory is not available within [`MEMORY_WAIT_TIMEOUT`].
    pub async fn resize(&mut self, bytes: usize) -> bool {
        if self.try_resize(bytes) {
            return true;
        }
        let budget = self.budget;
        let resized = async {
            loop {
                let freed = budget.freed.notified();
                if self.try_resize(bytes) {
                    return;
                }
                freed.await;
            }
        };
        tokio::time::timeout(MEMORY_WAIT_TIMEOUT, resized).await.is_ok()
    }

    /// As [`Self::resize`], but returns false instead of waiting.
    #[inline]
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        if bytes < self.bytes {
            self.budget.give_back(self.bytes - bytes);
        } else if bytes > self.bytes && !self.budget.try_take(bytes - self.bytes) {
            return false;
        }
        self.bytes = bytes;
        true
    }
}

impl Drop for MemoryReservation<'_> {
    fn drop(&mut self) {
        self.budget.give_back(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn released_bytes_can_be_reserved_again() {
        let budget = MemoryBudget::new(100);
        let mut one = MemoryReservation::new(&budget);
        assert!(one.resize(60).await);
        assert!(!budget.try_take(41));
        assert!(one.resize(10).await);
        assert_eq!(budget.held_bytes(), 10);
        drop(one);
        assert_eq!(budget.held_bytes(), 0);
    }

    /// Buffers never exceed the budget, and a connection does not wait for ever.
    #[tokio::test(start_paused = true)]
    async fn growth_waits_and_gives_up() {
        let budget = MemoryBudget::new(100);
        let mut one = MemoryReservation::new(&budget);
        assert!(one.resize(90).await);
        let mut two = MemoryReservation::new(&budget);
        assert!(!two.resize(20).await);
        assert_eq!(budget.held_bytes(), 90);
    }
}
