//! Partitions of a data directory whose logs are not open: those that wait for their turn after the
//! start or the creation of a large topic, and those that are retried after a failure.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use milena_protocol::partition::TopicIdPartition;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// The logs that are not open, and the order in which they are opened.
#[derive(Debug, Default)]
pub(crate) struct OpeningQueue {
    unopened: Mutex<UnopenedLogs>,
    /// Queued partitions that clients have requested. They are opened next.
    wanted: Mutex<BTreeSet<TopicIdPartition>>,
    waiting_count: AtomicUsize,
    grew: Notify,
}

impl OpeningQueue {
    /// Locks the queue. The directory's partitions change only under this lock.
    pub(crate) fn lock(&self) -> UnopenedGuard<'_> {
        UnopenedGuard { queue: self, logs: self.unopened.lock() }
    }

    /// Requeues the deferred logs for another attempt, unless the queue is locked.
    pub(crate) fn retry_deferred(&self) {
        if let Some(logs) = self.unopened.try_lock() {
            let logs = &mut *UnopenedGuard { queue: self, logs };
            logs.waiting.append(&mut logs.deferred);
        }
    }

    /// How many logs wait for their turn.
    pub(crate) fn waiting_count(&self) -> usize {
        self.waiting_count.load(Ordering::Relaxed)
    }

    /// Records that a client has requested a partition that is not open.
    pub(crate) fn want(&self, partition: TopicIdPartition) {
        if self.waiting_count() > 0 {
            self.wanted.lock().insert(partition);
        }
    }

    /// Waits until logs are added to the queue.
    pub(crate) async fn grew(&self) {
        self.grew.notified().await;
    }
}

/// The logs that are not open.
#[derive(Debug, Default)]
pub(crate) struct UnopenedLogs {
    waiting: BTreeSet<TopicIdPartition>,
    deferred: BTreeSet<TopicIdPartition>,
    /// The waiting logs of replicas that were assigned during this process.
    new: BTreeSet<TopicIdPartition>,
}

impl UnopenedLogs {
    /// Adds logs that wait for their turn.
    pub(crate) fn wait(&mut self, partitions: impl IntoIterator<Item = TopicIdPartition>) {
        self.waiting.extend(partitions);
    }

    /// Records that waiting logs have never existed, so that they have lost nothing.
    pub(crate) fn mark_new(&mut self, partitions: impl IntoIterator<Item = TopicIdPartition>) {
        self.new.extend(partitions);
    }

    /// Whether a log was marked as new. That lasts until [`Self::remove`].
    pub(crate) fn is_new(&self, partition: &TopicIdPartition) -> bool {
        self.new.contains(partition)
    }

    /// Whether no log from before the start is left.
    pub(crate) fn are_all_new(&self) -> bool {
        self.new.len() == self.waiting.len() + self.deferred.len()
    }

    /// Adds logs that could not be opened for a reason that may pass.
    pub(crate) fn defer(&mut self, partitions: impl IntoIterator<Item = TopicIdPartition>) {
        self.deferred.extend(partitions);
    }

    /// Removes a log. Returns whether it was there.
    pub(crate) fn remove(&mut self, partition: &TopicIdPartition) -> bool {
        self.new.remove(partition);
        // Remove from both sets; a log is in at most one of them.
        self.waiting.remove(partition) | self.deferred.remove(partition)
    }

    pub(crate) fn contains(&self, partition: &TopicIdPartition) -> bool {
        self.waiting.contains(partition) || self.deferred.contains(partition)
    }

    /// Takes the next queued logs, the requested ones first.
    fn take_next(
        &mut self,
        wanted: &mut BTreeSet<TopicIdPartition>,
        count: usize,
    ) -> Vec<TopicIdPartition> {
        let mut next = Vec::new();
        while next.len() < count
            && let Some(partition) = wanted.pop_first()
        {
            next.extend(self.waiting.remove(&partition).then_some(partition));
        }
        while next.len() < count
            && let Some(partition) = self.waiting.pop_first()
        {
            next.push(partition);
        }
        next
    }
}

/// The locked queue.
pub(crate) struct UnopenedGuard<'a> {
    queue: &'a OpeningQueue,
    logs: MutexGuard<'a, UnopenedLogs>,
}

impl UnopenedGuard<'_> {
    /// Takes up to `count` logs, starting with those that clients have requested.
    pub(crate) fn take_next(&mut self, count: usize) -> Vec<TopicIdPartition> {
        self.logs.take_next(&mut self.queue.wanted.lock(), count)
    }
}

impl std::ops::Deref for UnopenedGuard<'_> {
    type Target = UnopenedLogs;

    fn deref(&self) -> &UnopenedLogs {
        &self.logs
    }
}

impl std::ops::DerefMut for UnopenedGuard<'_> {
    fn deref_mut(&mut self) -> &mut UnopenedLogs {
        &mut self.logs
    }
}

impl Drop for UnopenedGuard<'_> {
    fn drop(&mut self) {
        let before = self.queue.waiting_count.swap(self.logs.waiting.len(), Ordering::Relaxed);
        if self.logs.waiting.len() > before {
            self.queue.grew.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{PartitionIndex, Uuid};

    use super::*;

    fn partition(topic: u128, index: i32) -> TopicIdPartition {
        TopicIdPartition::new(Uuid::from_u128(topic), PartitionIndex(index))
    }

    /// A client must not wait for thousands of other logs to be opened.
    #[test]
    fn logs_that_clients_request_are_opened_first() {
        let queue = OpeningQueue::default();
        queue.want(partition(1, 9));
        queue.lock().wait((0..10).map(|index| partition(1, index)));
        assert_eq!(queue.waiting_count(), 10);
        queue.want(partition(1, 7));
        queue.want(partition(2, 0));
        let next = queue.lock().take_next(2);
        assert_eq!(next, [partition(1, 7), partition(1, 0)], "only what waits is wanted");
        assert_eq!(queue.waiting_count(), 8);
    }

    /// Creating a topic must not slow down the start.
    #[test]
    fn logs_count_as_new_only_once_the_older_ones_are_open() {
        let mut unopened = UnopenedLogs::default();
        unopened.wait([partition(1, 0), partition(2, 0)]);
        unopened.mark_new([partition(2, 0)]);
        assert!(!unopened.are_all_new());
        unopened.remove(&partition(1, 0));
        assert!(unopened.are_all_new());
    }

    /// A deleted topic's logs are not opened, while other deferred logs are retried.
    #[test]
    fn a_log_leaves_the_queue_with_its_topic() {
        let queue = OpeningQueue::default();
        let mut unopened = queue.lock();
        unopened.wait([partition(1, 0), partition(2, 0)]);
        unopened.defer([partition(1, 1), partition(3, 0)]);
        assert!(unopened.remove(&partition(1, 0)) && unopened.remove(&partition(1, 1)));
        assert!(!unopened.remove(&partition(1, 0)));
        // A runtime worker calls it, and must not wait for the lock.
        queue.retry_deferred();
        drop(unopened);
        queue.retry_deferred();
        assert_eq!(queue.lock().take_next(5), [partition(2, 0), partition(3, 0)]);
    }
}
