//! Counts the memory of producer state against a budget of the whole node.
//!
//! A log rejects nothing for this budget, because it must follow its leader and open what it has
//! stored. But a history can hold many more producers than were ever active together. So while
//! memory is scarce, the state drops its expired producers as it grows.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use milena_protocol::ids::Timestamp;

/// The least growth between two searches for expired producers.
const MIN_SWEEP_STEP_BYTES: usize = 4096;

/// The node's memory for the producers of all its logs.
pub trait ProducerBudget: Debug + Send + Sync {
    /// The bytes in use, which the logs keep up to date.
    fn used_bytes(&self) -> &AtomicUsize;

    /// Whether expired producers must not wait for the next run of retention.
    fn is_scarce(&self) -> bool;

    /// The time against which to test their age.
    fn expiry_time(&self) -> Timestamp;
}

/// The part of the budget that one copy of a log's producer state holds. The default has no budget.
#[derive(Debug, Default)]
pub(crate) struct ProducerAccount {
    budget: Option<Arc<dyn ProducerBudget>>,
    /// `producer.id.expiration.ms`.
    pub(crate) expiration_ms: i64,
    bytes: usize,
    /// A sweep visits all producers, so the next one waits until they have grown by a quarter.
    next_sweep_bytes: usize,
}

impl ProducerAccount {
    pub(crate) fn new(budget: Option<Arc<dyn ProducerBudget>>, expiration_ms: i64) -> Self {
        Self { budget, expiration_ms, bytes: 0, next_sweep_bytes: 0 }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    #[cold]
    pub(crate) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        if let Some(budget) = &self.budget {
            budget.used_bytes().fetch_add(bytes, Ordering::Relaxed);
        }
    }

    pub(crate) fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
        if let Some(budget) = &self.budget {
            budget.used_bytes().fetch_sub(bytes, Ordering::Relaxed);
        }
    }

    pub(crate) fn is_scarce(&self) -> bool {
        self.budget.as_ref().is_some_and(|budget| budget.is_scarce())
    }

    pub(crate) fn expiry_time(&self) -> Option<Timestamp> {
        self.budget.as_ref().map(|budget| budget.expiry_time())
    }

    pub(crate) fn is_sweep_due(&self) -> bool {
        self.bytes >= self.next_sweep_bytes && self.is_scarce()
    }

    pub(crate) fn note_sweep(&mut self) {
        self.next_sweep_bytes = self.bytes + (self.bytes / 4).max(MIN_SWEEP_STEP_BYTES);
    }
}

impl Clone for ProducerAccount {
    fn clone(&self) -> Self {
        let mut copy = Self::new(self.budget.clone(), self.expiration_ms);
        copy.add(self.bytes);
        copy
    }
}

impl Drop for ProducerAccount {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}
