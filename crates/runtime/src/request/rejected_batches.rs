//! Shares a connection's [`RejectedBatches`] between its requests.

use std::sync::{Arc, OnceLock};

use milena_cluster::replica::rejected_batches::{BatchSequences, NamedPartition, RejectedBatches};
use milena_protocol::error_code::ErrorCode;
use parking_lot::Mutex;

/// The rejections of one connection. Neither allocates nor locks until the first one.
#[derive(Clone, Debug, Default)]
pub struct SharedRejections(OnceLock<Arc<Mutex<RejectedBatches>>>);

impl SharedRejections {
    /// See [`RejectedBatches::note`].
    pub fn note(&self, partition: NamedPartition<'_>, batch: BatchSequences, code: ErrorCode) {
        self.0.get_or_init(Arc::default).lock().note(partition, batch, code);
    }

    /// See [`RejectedBatches::take_error_before`].
    #[inline]
    pub fn take_error_before(
        &self,
        partition: NamedPartition<'_>,
        batch: BatchSequences,
    ) -> Option<ErrorCode> {
        self.0.get()?.lock().take_error_before(partition, batch)
    }
}
