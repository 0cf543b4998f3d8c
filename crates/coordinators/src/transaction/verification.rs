//! Verifies that a producer may start a transaction in a partition. The coordinator is queried
//! without holding the partition's lock, and its response is valid until the producer's next marker
//! (KIP-890).
//!
//! Without this check, a batch that was delayed until after the end of its transaction would reopen
//! it, and no marker would ever end it. A marker with a bumped epoch does not invalidate responses
//! for that epoch: the coordinator may have been queried about the next transaction while the
//! marker was in flight.

use std::collections::BTreeMap;

use milena_cluster::coordinator::ProducerIdentity;
use milena_protocol::ids::{ProducerEpoch, ProducerId};

/// The maximum number of producers awaiting a coordinator's response. Beyond it, the one that has
/// waited longest must verify again.
const MAX_PRODUCERS: usize = 10_000;

/// Identifies a verification request to the coordinator. A later marker can invalidate it, and with
/// it the coordinator's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationGuard(u64);

/// The first sequence number that is accepted from a producer unknown to the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialSequence {
    /// Any sequence: the producer's state may have expired.
    Any,
    /// Sequence 0, with which each epoch of a transaction of version 2 starts. Otherwise a later
    /// batch that overtook the first would leave a gap (KIP-890).
    Zero,
}

#[derive(Debug, Default)]
pub struct VerificationGuards {
    by_producer: BTreeMap<ProducerId, (ProducerEpoch, VerificationGuard)>,
    next: u64,
}

impl VerificationGuards {
    /// Starts a verification; simultaneous requests of a producer share it.
    #[must_use]
    pub fn begin(&mut self, producer: ProducerIdentity) -> VerificationGuard {
        let known = self.by_producer.get(&producer.id).copied();
        if let Some((epoch, guard)) = known
            && epoch == producer.epoch
        {
            return guard;
        }
        let guard = VerificationGuard(self.next);
        self.next += 1;
        // A fenced producer gets a guard that never holds.
        if known.is_none_or(|(epoch, _)| epoch < producer.epoch) {
            self.make_room();
            self.by_producer.insert(producer.id, (producer.epoch, guard));
        }
        guard
    }

    fn make_room(&mut self) {
        if self.by_producer.len() < MAX_PRODUCERS {
            return;
        }
        let oldest = self.by_producer.iter().min_by_key(|(_, (_, guard))| guard.0);
        if let Some(oldest) = oldest.map(|(id, _)| *id) {
            self.by_producer.remove(&oldest);
        }
    }

    /// Returns whether the result of a verification is still valid.
    pub fn holds(&self, producer: ProducerIdentity, guard: Option<VerificationGuard>) -> bool {
        let known = self.by_producer.get(&producer.id);
        guard.is_some_and(|guard| known == Some(&(producer.epoch, guard)))
    }

    /// The coordinator has denied the transaction, so no marker will end this verification.
    pub fn denied(&mut self, producer: ProducerIdentity, guard: VerificationGuard) {
        if self.holds(producer, Some(guard)) {
            self.by_producer.remove(&producer.id);
        }
    }

    /// The producer's transaction is open in this partition, so no verification is pending.
    pub fn opened(&mut self, producer: ProducerIdentity) {
        if self.by_producer.get(&producer.id).is_some_and(|(epoch, _)| *epoch == producer.epoch) {
            self.by_producer.remove(&producer.id);
        }
    }

    /// A marker ended a transaction, which invalidates earlier verifications, except those for the
    /// epoch that the marker introduced.
    pub fn marked(&mut self, producer: ProducerIdentity, is_raised: bool) {
        let ends = |epoch| epoch < producer.epoch || (epoch == producer.epoch && !is_raised);
        if self.by_producer.get(&producer.id).is_some_and(|(epoch, _)| ends(*epoch)) {
            self.by_producer.remove(&producer.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn producer(epoch: i16) -> ProducerIdentity {
        ProducerIdentity { id: ProducerId(1), epoch: ProducerEpoch(epoch) }
    }

    /// A delayed batch must not reopen a transaction after its end.
    #[test]
    fn a_verification_before_a_marker_is_invalid_after_it() {
        let mut verifications = VerificationGuards::default();
        let guard = Some(verifications.begin(producer(3)));
        assert_eq!(Some(verifications.begin(producer(3))), guard);
        assert!(verifications.holds(producer(3), guard));
        assert!(!verifications.holds(producer(4), guard));
        assert!(!verifications.holds(producer(3), None));
        verifications.marked(producer(3), false);
        assert!(!verifications.holds(producer(3), guard));
        let next = Some(verifications.begin(producer(3)));
        assert!(verifications.holds(producer(3), next) && !verifications.holds(producer(3), guard));
        verifications.opened(producer(3));
        assert!(!verifications.holds(producer(3), next));
    }

    #[test]
    fn a_denied_verification_leaves_nothing_and_spares_a_later_one() {
        let mut verifications = VerificationGuards::default();
        let (old, new) = (verifications.begin(producer(3)), verifications.begin(producer(4)));
        verifications.denied(producer(3), old);
        assert!(verifications.holds(producer(4), Some(new)));
        verifications.denied(producer(4), new);
        assert!(verifications.by_producer.is_empty());
    }

    /// The first batch of a transaction must not be rejected because the previous one has just
    /// ended.
    #[test]
    fn a_marker_with_a_raised_epoch_keeps_the_next_verification() {
        let mut verifications = VerificationGuards::default();
        let old = Some(verifications.begin(producer(3)));
        let new = Some(verifications.begin(producer(4)));
        assert!(!verifications.holds(producer(3), old));
        verifications.marked(producer(4), true);
        assert!(verifications.holds(producer(4), new));
        let fenced = Some(verifications.begin(producer(3)));
        assert!(!verifications.holds(producer(3), fenced));
        verifications.marked(producer(5), true);
        assert!(!verifications.holds(producer(4), new));
    }
}
