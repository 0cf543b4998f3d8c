//! The logs of a directory in which damage was found or is suspected.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::OnceLock;

use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use parking_lot::Mutex;

/// A set of logs, and a callback for additions to it.
#[derive(Default)]
pub(crate) struct SuspectedLogs {
    logs: Mutex<BTreeSet<TopicIdPartition>>,
    callback: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl SuspectedLogs {
    pub(crate) fn report(&self, topic_id: Uuid, partition: PartitionIndex) {
        self.logs.lock().insert(TopicIdPartition::new(topic_id, partition));
        if let Some(callback) = self.callback.get() {
            callback();
        }
    }

    pub(crate) fn take(&self) -> BTreeSet<TopicIdPartition> {
        std::mem::take(&mut *self.logs.lock())
    }

    /// Sets the callback. Only the first call has an effect.
    pub(crate) fn subscribe(&self, callback: Box<dyn Fn() + Send + Sync>) {
        let _ = self.callback.set(callback);
    }
}

impl fmt::Debug for SuspectedLogs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SuspectedLogs").field("logs", &self.logs).finish_non_exhaustive()
    }
}
