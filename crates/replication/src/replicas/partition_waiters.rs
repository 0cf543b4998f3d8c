//! Wakes requests that wait for a partition's progress.
//!
//! A request registers before its final check, so a wake-up between the check and the wait is not
//! lost. A fetch session stays registered between its requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering, fence};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::slot_signals::{SignalSender, SlotSignals};

/// An empty list keeps the memory of at most this many waiters.
const KEPT_WAITERS: usize = 4;

/// The requests that wait for one partition.
#[derive(Debug, Default)]
pub struct PartitionWaiters {
    /// The length of the list, so that an append takes no lock if no request waits.
    count: AtomicUsize,
    waiters: Mutex<Vec<Waiter>>,
}

#[derive(Debug)]
enum Waiter {
    Request(Arc<Notify>),
    Fetch(SignalSender),
}

impl PartitionWaiters {
    /// Adds a waiter; it stays until [`PartitionWaiters::leave`].
    pub fn join(&self, waiter: &Arc<Notify>) {
        self.add(Waiter::Request(Arc::clone(waiter)));
    }

    pub fn leave(&self, waiter: &Arc<Notify>) {
        self.remove(|other| matches!(other, Waiter::Request(it) if Arc::ptr_eq(it, waiter)));
    }

    /// Sends a signal at each wake-up, until [`Self::unwatch`] or until the sender lapses.
    pub(super) fn watch(&self, sender: SignalSender) {
        self.add(Waiter::Fetch(sender));
    }

    pub(super) fn unwatch(&self, signals: &SlotSignals, slot: u32) {
        self.remove(|other| matches!(other, Waiter::Fetch(it) if signals.is_sender_of(slot, it)));
    }

    fn add(&self, waiter: Waiter) {
        self.change(|waiters| waiters.push(waiter));
        fence(Ordering::SeqCst);
    }

    fn remove(&self, is_leaving: impl Fn(&Waiter) -> bool) {
        self.change(|waiters| {
            if let Some(index) = waiters.iter().position(is_leaving) {
                waiters.swap_remove(index);
            }
            if waiters.is_empty() {
                waiters.shrink_to(KEPT_WAITERS);
            }
        });
    }

    fn change(&self, change: impl FnOnce(&mut Vec<Waiter>)) {
        let mut waiters = self.waiters.lock();
        change(&mut waiters);
        self.count.store(waiters.len(), Ordering::Relaxed);
    }

    #[inline]
    pub(super) fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    /// Wakes all waiters. Each checks again, and keeps waiting if it must.
    #[inline]
    pub fn wake(&self) {
        Self::wake_all([self]);
    }

    #[inline]
    pub fn wake_all<const N: usize>(lists: [&Self; N]) {
        // Either a new waiter sees the progress in its final check, or we see the waiter. The
        // list's lock ensures that if we take it, and otherwise this fence and the one in `add`.
        let mut is_fenced = false;
        for list in lists {
            if list.count() == 0 {
                if !std::mem::replace(&mut is_fenced, true) {
                    fence(Ordering::SeqCst);
                }
                if list.count() == 0 {
                    continue;
                }
            }
            list.notify();
        }
    }

    #[inline(never)]
    fn notify(&self) {
        self.change(|waiters| {
            waiters.retain_mut(|waiter| match waiter {
                Waiter::Request(request) => {
                    request.notify_one();
                    true
                }
                Waiter::Fetch(sender) => sender.send(),
            });
        });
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
        assert!(progress.waiters.lock().is_empty());
    }
}
