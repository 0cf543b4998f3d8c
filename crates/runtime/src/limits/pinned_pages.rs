//! One bound for the page cache that responses keep from being reclaimed.
//!
//! `sendfile` queues references to a file's folios, and a few unread bytes pin all 2 MiB of one.
//! On one machine the references move on to the client's socket, so an empty send queue does not
//! prove that they are gone. A connection counts them until its client shows that it has read the
//! response. Records that do not fit the budget are copied, so no client waits or is disconnected.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The page cache that all connections may pin together.
#[derive(Debug)]
pub struct PinBudget {
    limit_bytes: usize,
    held_bytes: AtomicUsize,
}

impl PinBudget {
    pub fn new(limit_bytes: usize) -> Self {
        Self { limit_bytes, held_bytes: AtomicUsize::new(0) }
    }

    pub fn limit_bytes(&self) -> usize {
        self.limit_bytes
    }

    pub fn held_bytes(&self) -> usize {
        self.held_bytes.load(Ordering::Relaxed)
    }
}

/// The page cache that one connection may have pinned. It counts until it is released or dropped.
#[derive(Debug)]
pub struct PinnedPages {
    bytes: usize,
    budget: Arc<PinBudget>,
}

impl PinnedPages {
    pub fn new(budget: &Arc<PinBudget>) -> Self {
        Self { bytes: 0, budget: Arc::clone(budget) }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Counts `bytes` more, if they fit the budget.
    #[must_use]
    pub fn try_add(&mut self, bytes: usize) -> bool {
        let PinBudget { limit_bytes, held_bytes } = &*self.budget;
        let add = |held: usize| held.checked_add(bytes).filter(|sum| sum <= limit_bytes);
        let fits = held_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok();
        if fits {
            self.bytes += bytes;
        }
        fits
    }

    pub fn release(&mut self) {
        self.budget.held_bytes.fetch_sub(std::mem::take(&mut self.bytes), Ordering::Relaxed);
    }
}

impl Drop for PinnedPages {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_pin_up_to_the_limit_together() {
        let budget = Arc::new(PinBudget::new(100));
        let [mut first, mut second] = [&budget; 2].map(PinnedPages::new);
        assert!(first.try_add(60) && !second.try_add(41) && second.is_empty());
        assert!(second.try_add(40));
        first.release();
        assert_eq!(budget.held_bytes(), 40);
        drop((first, second));
        assert_eq!(budget.held_bytes(), 0);
    }
}
