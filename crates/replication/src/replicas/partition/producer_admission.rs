//! Admits the producers that a partition does not know yet to the node's budget.
//!
//! Only a leader asks, before it appends. A known producer is never rejected, so neither is a retry
//! of a stored batch.

use milena_protocol::ids::{ProducerId, Sequence};
use milena_protocol::record::Batch;
use milena_runtime::limits::state_budget::{Origin, StateRefusal};
use milena_runtime::system::thread_work::Work;
use milena_storage::PRODUCER_ENTRY_BYTES;

use super::Partition;

impl Partition {
    /// Whether a batch's producer must pass [`Self::admit_producers`]. Takes no lock. Until memory
    /// is tight, admission only finds out who causes the growth, and first sequences show that.
    #[inline]
    pub fn needs_admission(&self, batch: &Batch<'_>) -> bool {
        let is_tight = || self.context.producers.get().is_some_and(|it| it.budget.is_tight());
        batch.producer_id().0 >= 0 && (batch.base_sequence() <= Sequence(0) || is_tight())
    }

    /// Admits those of the distinct producers that the log does not know.
    ///
    /// # Errors
    /// When `origin` may not add that many.
    #[cold]
    pub fn admit_producers(
        &self,
        origin: &Origin<'_>,
        producers: &[ProducerId],
    ) -> Result<(), StateRefusal> {
        let Some(memory) = self.context.producers.get() else { return Ok(()) };
        match self.count_unknown(producers) {
            0 => Ok(()),
            unknown => memory.budget.admit(origin, unknown * PRODUCER_ENTRY_BYTES),
        }
    }

    /// Whether a marker must wait for memory. One that ends no records here still stores its
    /// producer's epoch. It passes for longer than a batch, so that a rejected producer can abort.
    pub(super) fn lacks_memory_for_marker(&self, producer: ProducerId) -> bool {
        self.context.producers.get().is_some_and(|memory| memory.is_overdrawn())
            && self.count_unknown(&[producer]) > 0
    }

    fn count_unknown(&self, producers: &[ProducerId]) -> usize {
        self.gate().run(|| {
            let state = self.state.lock(Work::Append);
            producers.iter().filter(|id| !state.log.knows_producer(**id)).count()
        })
    }
}
