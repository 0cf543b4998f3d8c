//! Divides the node's memory for blocked and scheduled records among its share partitions.

use std::sync::atomic::{AtomicUsize, Ordering};

use milena_coordinators::share::partition::{HeldRecords, MAX_LOOK_AHEAD};
use milena_runtime::limits::memory_plan::MemoryPart;

const KEYED_RECORD_BYTES: i64 = 32;
const SCHEDULED_RECORD_BYTES: i64 = 16;

/// Updates a share partition's part of the node's total, and returns its look-ahead.
pub(super) fn charge(total: &AtomicUsize, charged: &mut usize, held: HeldRecords) -> i64 {
    let bytes = held.indexed * KEYED_RECORD_BYTES + held.scheduled * SCHEDULED_RECORD_BYTES;
    let change = (bytes as usize).wrapping_sub(std::mem::replace(charged, bytes as usize));
    let total = total.fetch_add(change, Ordering::Relaxed).wrapping_add(change);
    if total < MemoryPart::QueueIndexes.bytes() { MAX_LOOK_AHEAD } else { MAX_LOOK_AHEAD / 100 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_look_ahead_is_short_while_other_partitions_use_up_the_budget() {
        let (total, mut large, mut small) = (AtomicUsize::new(0), 0, 0);
        let held = |scheduled| HeldRecords { scheduled, ..HeldRecords::default() };
        charge(&total, &mut large, held(100_000_000));
        assert_eq!(charge(&total, &mut small, held(1)), 1_000);
        charge(&total, &mut large, held(0));
        assert_eq!(charge(&total, &mut small, held(1)), MAX_LOOK_AHEAD);
    }
}
