//! Tracks partitions whose `read_committed` consumers are blocked by a long-running transaction.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milena_protocol::ids::Offset;
use parking_lot::Mutex;

use crate::broker::Broker;

/// Transactions that are open for less than this are normal.
const USUAL: Duration = Duration::from_secs(60);
const MAX_PARTITIONS: usize = 1_000;

/// For each blocked partition, the offset at which consumers are blocked, and since when.
#[derive(Debug, Default)]
pub struct BlockedConsumers(Mutex<BTreeMap<String, (Offset, Instant)>>);

impl BlockedConsumers {
    /// Samples the partitions that this node leads.
    pub fn sample(&self, broker: &Broker) {
        let partitions = broker.replicas.select(&|it| it.has_unstable_transaction());
        let led = partitions.iter().filter(|partition| partition.leader() == broker.node_id);
        let held = led.filter_map(|partition| {
            let stable = partition.last_stable_offset();
            let is_held = stable < partition.reader().offsets().high_watermark;
            is_held.then(|| (partition.to_string(), stable))
        });
        self.note(held.take(MAX_PARTITIONS), Instant::now());
    }

    /// Records the partitions that are blocked now, each with its offset.
    fn note(&self, found: impl Iterator<Item = (String, Offset)>, now: Instant) {
        let mut held = self.0.lock();
        let before = std::mem::take(&mut *held);
        held.extend(found.map(|(name, stable)| {
            let known = before.get(&name).filter(|(offset, _)| *offset == stable).copied();
            (name, known.unwrap_or((stable, now)))
        }));
    }

    /// Returns the partitions that have been blocked for more than a minute, with the duration.
    pub fn long(&self, now: Instant) -> Vec<(String, Duration)> {
        let held = self.0.lock();
        let waits = held.iter().map(|(name, (_, since))| (name.clone(), now - *since));
        waits.filter(|(_, wait)| *wait > USUAL).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A hanging transaction is reported, but a series of short ones is not.
    #[test]
    fn only_those_that_stand_still_are_held() {
        let readers = BlockedConsumers::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for seconds in (0..=100).step_by(10) {
            let found = [("busy".to_owned(), Offset(seconds)), ("held".to_owned(), Offset(7))];
            readers.note(found.into_iter(), at(u64::try_from(seconds).unwrap()));
        }
        assert_eq!(readers.long(at(100)), [("held".to_owned(), Duration::from_secs(100))]);
        readers.note(std::iter::empty(), at(110));
        assert_eq!(readers.long(at(110)), []);
    }
}
