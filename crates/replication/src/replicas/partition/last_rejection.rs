//! Passes the errors of rejected writes to the health check, without a lock.

use std::sync::atomic::{AtomicI16, Ordering};

use milena_cluster::replica::rejected_batches::is_cluster_fault;
use milena_protocol::error_code::ErrorCode;

/// The error of the last batch that a partition has rejected through no fault of its producer.
#[derive(Debug, Default)]
pub struct LastRejection(AtomicI16);

impl LastRejection {
    /// Records the error of a rejected batch, unless it is the producer's fault.
    pub fn note(&self, code: ErrorCode) {
        if is_cluster_fault(code) {
            self.0.store(code.0, Ordering::Relaxed);
        }
    }

    /// Returns the last error since the previous call.
    pub(crate) fn take(&self) -> Option<ErrorCode> {
        let code = ErrorCode(self.0.swap(0, Ordering::Relaxed));
        (!code.is_none()).then_some(code)
    }
}
