//! Wakes requests that wait for a partition's progress.
//!
//! A fetch that found too little waits on all its partitions with one [`Notify`]. It registers
//! before its final check, so a wake-up between the check and the wait is not lost. A fetch session
//! that skips an idle partition leaves a [`ProgressWatcher`] there instead.

use std::sync::atomic::{AtomicUsize, Ordering, fence};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A receiver of one notification about a partition's progress.
pub trait ProgressWatcher: Send + Sync {
    /// Called with the list locked, so it must not block or use the list.
    fn notify(&self);
}

/// The requests that wait for one partition.
#[derive(Debug, Default)]
pub struct PartitionWaiters {
    /// The length of the lists, so that an append takes no lock if no request waits.
    count: AtomicUsize,
    lists: Mutex<WaiterLists>,
}

#[derive(Debug, Default)]
struct WaiterLists {
    waiters: Vec<Arc<Notify>>,
    watchers: Vec<Weak<dyn ProgressWatcher>>,
}

impl PartitionWaiters {
    /// Adds a waiter; it stays until [`PartitionWaiters::leave`].
    pub fn join(&self, waiter: &Arc<Notify>) {
        self.change(|lists| lists.waiters.push(waiter.clone()));
    }

    pub fn leave(&self, waiter: &Arc<Notify>) {
        self.change(|WaiterLists { waiters, .. }| {
            if let Some(index) = waiters.iter().position(|other| Arc::ptr_eq(other, waiter)) {
                waiters.swap_remove(index);
            }
            if waiters.is_empty() {
                *waiters = Vec::new();
            }
        });
    }

    /// Notifies `watcher` of the next wake-up, unless it has been dropped by then. The caller must
    /// check for earlier progress after this call.
    pub fn watch(&self, watcher: Weak<dyn ProgressWatcher>) {
        self.change(|WaiterLists { watchers, .. }| {
            if watchers.len() == watchers.capacity() {
                watchers.retain(|watcher| watcher.strong_count() > 0);
            }
            watchers.push(watcher);
        });
        fence(Ordering::SeqCst);
    }

    fn change(&self, change: impl FnOnce(&mut WaiterLists)) {
        let mut lists = self.lists.lock();
        change(&mut lists);
        self.count.store(lists.waiters.len() + lists.watchers.len(), Ordering::SeqCst);
    }

    /// Wakes all waiters. Each checks again, and keeps waiting if it must.
    pub fn wake(&self) {
        Self::wake_all([self]);
    }

    pub fn wake_all<const N: usize>(lists: [&Self; N]) {
        // Pairs with the store in join: either the waiter sees the new offsets in its final check,
        // or we see the waiter here.
        fence(Ordering::SeqCst);
        for list in lists {
            if list.count.load(Ordering::SeqCst) > 0 {
                list.change(|WaiterLists { waiters, watchers }| {
                    waiters.iter().for_each(|waiter| waiter.notify_one());
                    watchers.drain(..).filter_map(|it| it.upgrade()).for_each(|it| it.notify());
                });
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
        assert!(progress.lists.lock().waiters.is_empty());
    }

    #[test]
    fn dropped_watchers_do_not_accumulate() {
        struct Dropped;
        impl ProgressWatcher for Dropped {
            fn notify(&self) {}
        }
        let progress = PartitionWaiters::default();
        (0..100).for_each(|_| progress.watch(Weak::<Dropped>::new()));
        assert!(progress.count.load(Ordering::SeqCst) <= 4);
    }
}
