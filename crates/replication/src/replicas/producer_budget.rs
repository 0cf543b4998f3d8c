//! The node's budget for producer state, which the logs of leaders and followers fill alike.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use milena_protocol::ids::Timestamp;
use milena_runtime::limits::state_budget::StateBudget;
use milena_runtime::system::trusted_clock::TrustedClock;
use milena_storage::ProducerBudget;

#[derive(Debug)]
pub(super) struct ProducerMemory {
    pub(super) budget: Arc<StateBudget>,
    used_bytes: Arc<AtomicUsize>,
    clock: Arc<TrustedClock>,
}

impl ProducerMemory {
    pub(super) fn new(budget: Arc<StateBudget>, clock: Arc<TrustedClock>) -> Self {
        Self { used_bytes: budget.counter(), budget, clock }
    }

    /// Whether the state has reached twice its limit, by growth that needs no admission.
    pub(super) fn is_overdrawn(&self) -> bool {
        let level = self.budget.level();
        level.used_bytes / 2 >= level.limit_bytes
    }
}

impl ProducerBudget for ProducerMemory {
    fn used_bytes(&self) -> &AtomicUsize {
        &self.used_bytes
    }

    /// Early enough that expired producers cause neither a warning nor a rejection.
    fn is_scarce(&self) -> bool {
        let level = self.budget.level();
        level.used_bytes >= level.limit_bytes / 2
    }

    fn expiry_time(&self) -> Timestamp {
        self.clock.presumed_time()
    }
}
