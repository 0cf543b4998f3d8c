//! What the workers and the reader of the target topic have seen, compared with the final log.
//!
//! A former leader may deliver a finished record again, so the order is that of first deliveries.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::consumer::ConsumedRecord;
use milena_protocol::ids::Offset;

#[derive(Default)]
pub(super) struct Ledger {
    /// All deliveries to workers, in order.
    pub(super) deliveries: Vec<ConsumedRecord>,
    /// The number of deliveries before a worker first accepted or rejected each record.
    finished: BTreeMap<Offset, usize>,
    /// The records of the target topic.
    pub(super) copies: Vec<ConsumedRecord>,
    /// The offsets that producers know to be committed.
    pub(super) committed: BTreeSet<Offset>,
}

impl Ledger {
    pub(super) fn finish(&mut self, offset: Offset) {
        self.finished.entry(offset).or_insert(self.deliveries.len());
    }

    /// Checks that all records are finished and copied.
    pub(super) fn check_complete(&self, log: &[ConsumedRecord]) -> Result<(), String> {
        let offsets: BTreeSet<Offset> = log.iter().map(|record| record.offset).collect();
        if let Some(lost) = self.committed.difference(&offsets).next() {
            return Err(format!("loss: {lost} is not in the log"));
        }
        if let Some(lost) = offsets.iter().find(|offset| !self.finished.contains_key(offset)) {
            return Err(format!("loss: no worker has finished {lost}"));
        }
        let copied: BTreeSet<_> = self.copies.iter().map(|copy| copy.value.as_deref()).collect();
        match log.iter().find(|record| !copied.contains(&record.value.as_deref())) {
            Some(lost) => Err(format!("loss: {} is not in the target topic", lost.offset)),
            None => Ok(()),
        }
    }

    /// Checks that only committed records arrived, unchanged, and each after its predecessor.
    pub(super) fn check_deliveries(&self, log: &[ConsumedRecord]) -> Result<(), String> {
        for (index, delivery) in self.deliveries.iter().enumerate() {
            let (before, rest) =
                log.split_at(log.partition_point(|it| it.offset < delivery.offset));
            if rest.first() != Some(delivery) {
                return Err(format!("content: {delivery:?} is not in the log"));
            }
            let previous = before.iter().rfind(|it| it.key.is_some() && it.key == delivery.key);
            if let Some(previous) = previous.map(|record| record.offset)
                && self.finished.get(&previous).is_none_or(|at| *at > index)
            {
                return Err(format!("order: {} overtakes {previous}", delivery.offset));
            }
        }
        for copy in &self.copies {
            let is_intact = log.iter().find(|it| it.value == copy.value).is_some_and(|original| {
                let mut own = original.headers.iter().filter(|it| !it.0.starts_with("milena."));
                original.key == copy.key && own.all(|header| copy.headers.contains(header))
            });
            if !is_intact {
                return Err(format!("content: {copy:?} is no copy of a committed record"));
            }
        }
        Ok(())
    }
}
