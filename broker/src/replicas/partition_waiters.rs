//! Wakes requests that wait for a partition's progress.
//!
//! A fetch that found too little waits on all its partitions with one [`Notify`]. It registers
//! before its final check, so a wake-up between the check and the wait is not lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The requests that wait for one partition.
#[derive(Debug, Default)]
pub struct PartitionWaiters {
    /// The length of the list, so that an append takes no lock if no request waits.
    count: AtomicUsize,
    waiters: Mutex<Vec<Arc<Notify>>>,
}

impl PartitionWaiters {
    /// Adds a waiter; it stays until [`PartitionWaiters::leave`].
    pub fn join(&self, waiter: &Arc<Notify>) {
        let mut waiters = self.waiters.lock();
        waiters.push(waiter.clone());
        self.count.store(waiters.len(), Ordering::SeqCst);
    }

    /// Removes a waiter.
    pub fn leave(&self, waiter: &Arc<Notify>) {
        let mut waiters = self.waiters.lock();
        if let Some(index) = waiters.iter().position(|other| Arc::ptr_eq(other, waiter)) {
            waiters.swap_remove(index);
        }
        if waiters.is_empty() {
            *waiters = Vec::new();
        }
        self.count.store(waiters.len(), Ordering::SeqCst);
    }

    /// Wakes all waiters. Each checks again, and keeps waiting if it must.
    pub fn wake(&self) {
        Self::wake_all([self]);
    }

    /// Wakes the waiters of all these lists.
    pub fn wake_all<const N: usize>(lists: [&Self; N]) {
        // Pairs with the store in join: either the waiter sees the new offsets in its final check,
        // or we see the waiter here.
        std::sync::atomic::fence(Ordering::SeqCst);
        for list in lists {
            if list.count.load(Ordering::SeqCst) > 0 {
                list.waiters.lock().iter().for_each(|waiter| waiter.notify_one());
            }
        }
    }
}

/// Keeps a waiter joined to several partitions until it is dropped.
#[derive(Debug)]
pub struct WaiterRegistration<'a> {
    waiter: Arc<Notify>,
    joined: Vec<&'a PartitionWaiters>,
}

impl<'a> WaiterRegistration<'a> {
    /// Registers a waiter with all these partitions.
    #[must_use]
    pub fn on(progresses: impl Iterator<Item = &'a PartitionWaiters>) -> Self {
        let waiter = Arc::new(Notify::new());
        let joined: Vec<_> = progresses.collect();
        joined.iter().for_each(|progress| progress.join(&waiter));
        Self { waiter, joined }
    }

    /// Waits until one of the partitions makes progress.
    pub async fn moved(&self) {
        self.waiter.notified().await;
    }
}

impl Drop for WaiterRegistration<'_> {
    fn drop(&mut self) {
        self.joined.iter().for_each(|progress| progress.leave(&self.waiter));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A consumer must not miss an append between its check and its wait.
    #[tokio::test]
    async fn a_wake_before_the_wait_counts() {
        let progress = PartitionWaiters::default();
        let waiting = WaiterRegistration::on(std::iter::once(&progress));
        progress.wake();
        waiting.moved().await;
    }

    /// Finished fetches must not pile up in the list.
    #[test]
    fn dropping_leaves() {
        let progress = PartitionWaiters::default();
        drop(WaiterRegistration::on(std::iter::once(&progress)));
        assert_eq!(progress.count.load(Ordering::SeqCst), 0);
        assert!(progress.waiters.lock().is_empty());
    }
}
