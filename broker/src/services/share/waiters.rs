//! The fetches that wait for records of one share partition.
//!
//! Each record goes to one member, so a notification wakes one fetch. That fetch wakes the next
//! when it leaves, if there are more records, or immediately if it cannot use them. The fetches
//! take turns, and each is woken once per notification.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(super) struct ShareWaiters(Mutex<ShareWaiterQueue>);

#[derive(Debug, Default)]
struct ShareWaiterQueue {
    waiters: VecDeque<ShareWaiter>,
    /// The number of the latest notification.
    news: u64,
}

#[derive(Debug)]
struct ShareWaiter {
    waiter: Arc<Notify>,
    /// The latest notification that it was woken for.
    reported: u64,
}

impl ShareWaiters {
    /// Adds a fetch until [`ShareWaiters::leave`]. It must check for records once more before it
    /// waits.
    pub(super) fn join(&self, waiter: &Arc<Notify>) {
        let mut queue = self.0.lock();
        let reported = queue.news;
        queue.waiters.push_back(ShareWaiter { waiter: Arc::clone(waiter), reported });
    }

    pub(super) fn leave(&self, waiter: &Arc<Notify>) {
        let mut queue = self.0.lock();
        queue.waiters.retain(|other| !Arc::ptr_eq(&other.waiter, waiter));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().waiters.is_empty()
    }

    /// Wakes the first fetch, because records are new or available again.
    pub(super) fn wake_for_news(&self) {
        self.0.lock().news += 1;
        self.wake_next();
    }

    /// Wakes the next fetch that has not been woken for the latest notification.
    pub(super) fn wake_next(&self) {
        let mut queue = self.0.lock();
        let news = queue.news;
        if let Some(next) = queue.waiters.iter_mut().find(|waiter| waiter.reported < news) {
            next.reported = news;
            next.waiter.notify_one();
        }
    }

    /// Wakes all of them: the share partition has moved or ended.
    pub(super) fn wake_all(&self) {
        self.0.lock().waiters.iter().for_each(|waiter| waiter.waiter.notify_one());
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn is_woken(waiter: &Notify) -> bool {
        waiter.notified().now_or_never().is_some()
    }

    /// One record wakes exactly one consumer of a group.
    #[test]
    fn news_wake_one_waiter_and_each_once() {
        let waiters = ShareWaiters::default();
        let fetches = [(); 3].map(|()| Arc::new(Notify::new()));
        fetches.iter().for_each(|fetch| waiters.join(fetch));
        waiters.wake_for_news();
        assert_eq!(fetches.each_ref().map(|it| is_woken(it)), [true, false, false]);
        waiters.wake_next();
        waiters.leave(&fetches[1]);
        assert_eq!(fetches.each_ref().map(|it| is_woken(it)), [false, true, false]);
        waiters.wake_next();
        waiters.wake_next();
        assert_eq!(fetches.each_ref().map(|it| is_woken(it)), [false, false, true]);
        waiters.wake_for_news();
        assert_eq!(fetches.each_ref().map(|it| is_woken(it)), [true, false, false]);
    }
}
