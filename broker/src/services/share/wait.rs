//! A fetch that waits for records of several share partitions.

use std::sync::Arc;

use tokio::sync::Notify;

use super::partition::LiveSharePartition;

/// Keeps a fetch joined to share partitions until it is dropped.
#[derive(Debug, Default)]
pub struct ShareWaiterRegistration {
    waiter: Arc<Notify>,
    joined: Vec<Arc<LiveSharePartition>>,
}

impl ShareWaiterRegistration {
    /// Joins these share partitions and leaves the others. Returns whether any was newly joined, in
    /// which case the fetch must check for records once more before it waits.
    pub fn join(&mut self, wanted: &[Arc<LiveSharePartition>]) -> bool {
        let is_same = |(one, other): (&Arc<_>, &Arc<_>)| Arc::ptr_eq(one, other);
        if self.joined.len() == wanted.len() && self.joined.iter().zip(wanted).all(is_same) {
            return false;
        }
        self.leave_all();
        wanted.iter().for_each(|live| live.join(&self.waiter));
        self.joined = wanted.to_vec();
        true
    }

    /// Waits until there may be records.
    pub async fn moved(&self) {
        self.waiter.notified().await;
    }

    /// Wakes other fetches for the records that this one does not take yet.
    pub fn pass_on(&self) {
        self.joined.iter().for_each(|live| live.pass_on());
    }

    fn leave_all(&mut self) {
        std::mem::take(&mut self.joined).iter().for_each(|live| live.leave(&self.waiter));
    }
}

impl Drop for ShareWaiterRegistration {
    fn drop(&mut self) {
        self.leave_all();
    }
}
