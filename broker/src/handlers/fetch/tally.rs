//! Adds up the bytes that a fetch could return, while it waits for its `min_bytes`.
//!
//! A pass costs time for each partition with records, and its results are dropped if they are too
//! few. The tally visits only the partitions that have signalled. It decides only that the wait
//! continues: whatever else it finds is left to a pass.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use milena_protocol::record::run::Batches;

use super::pass::ReadPass;
use super::*;

/// The sizes that a pass would find.
pub(super) struct SizeTally {
    slots: BTreeMap<SlotId, CountedRead>,
    bytes: usize,
    /// Only kept for its memory.
    signalled: Vec<SlotId>,
}

#[derive(Clone, Copy, Default)]
struct CountedRead {
    bytes: usize,
    /// The offset before which the records were read.
    end: Option<Offset>,
}

impl FetchOperation<'_> {
    /// Starts from a pass that has found too little. Returns `None` if any progress is worth
    /// another pass, or if the pass depends on more than the local logs.
    pub(super) fn begin_tally(&self, pass: &ReadPass) -> Option<SizeTally> {
        let is_local = |found: &PartitionReadResult| {
            found.remote.is_none() && found.withheld_until.is_none() && !found.is_throttled
        };
        if self.limits.min_bytes <= 1 || !pass.results.iter().all(|(_, found)| is_local(found)) {
            return None;
        }
        let mut slots = BTreeMap::new();
        for (id, found) in pass.results.iter().filter(|(_, found)| !found.records.is_empty()) {
            slots.insert(*id, CountedRead { bytes: found.records.len(), end: found.readable_end });
        }
        Some(SizeTally { slots, bytes: pass.bytes, signalled: Vec::new() })
    }

    /// Counts the partitions that have signalled. Returns whether the fetch still has too little,
    /// and no other reason to respond. If not, the tally is incomplete.
    pub(super) fn keeps_waiting(&self, tally: &mut SizeTally, session: &mut FetchSession) -> bool {
        session.take_signalled(&mut tally.signalled);
        for id in &tally.signalled {
            let counted = tally.slots.entry(*id).or_default();
            let Some(recounted) = self.recount(session.slot(*id), *counted) else { return false };
            tally.bytes += recounted.bytes - counted.bytes;
            *counted = recounted;
        }
        tally.bytes < self.limits.min_bytes
    }

    /// Returns the size of a partition's records. Returns `None` if it has changed in another way
    /// than by records that one read returns in full, from memory and with space to spare.
    fn recount(&self, slot: &FetchSlot, counted: CountedRead) -> Option<CountedRead> {
        let ControlFlow::Continue(inspected) = self.inspect(slot, None) else { return None };
        let (partition, wanted) = (slot.partition.as_deref().ok()?, &slot.params);
        if wanted.high_watermark < inspected.offsets.high_watermark {
            return None;
        }
        if inspected.is_caught_up {
            return (counted.bytes == 0).then_some(counted);
        }
        let limit =
            self.read_limit(partition, (wanted, inspected.offsets), self.limits.max_bytes, true);
        // A view of the log, of which only the headers of the new batches are touched.
        let records = partition.read_in_memory(wanted.fetch_offset, limit, None).ok()??.records;
        let added = Batches::new(records.get(counted.bytes..)?);
        let end = added.last().map(|batch| batch.next_offset()).or(counted.end);
        (end >= Some(limit.upper) && records.len() < limit.max_bytes)
            .then_some(CountedRead { bytes: records.len(), end })
    }
}
