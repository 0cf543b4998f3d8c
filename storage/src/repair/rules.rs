//! The rules that make a repair safe.
//!
//! [`SafeRepairRules`] uses them unchanged. The simulation overrides one at a time to plant a bug
//! that it must find; the released code contains no such switch.

/// Which batches a repair accepts, and in which order it swaps segments in.
pub trait RepairRules {
    /// Whether another replica's batch holds the same records as the damaged one: only if it has
    /// the leader epoch that this log has for its offset.
    #[must_use]
    fn is_copy(has_expected_epoch: bool) -> bool {
        has_expected_epoch
    }

    /// Whether a batch may be put between this log's own. Replicas compact independently, so it
    /// must match what remains of the damaged batch, or neither side may have compacted it.
    #[must_use]
    fn may_patch(
        matches_remains: bool,
        is_complete_there: bool,
        is_uncompacted_here: bool,
    ) -> bool {
        matches_remains || is_complete_there && is_uncompacted_here
    }

    /// Whether a base offset with so many wrong bits may be recomputed. Batches that were copied
    /// from other offsets have valid checksums too.
    #[must_use]
    fn may_restore_base_offset(wrong_bits: u32, has_neighbour: bool) -> bool {
        wrong_bits <= u32::from(has_neighbour)
    }

    /// Whether a rebuild swaps a segment in after the others. The damaged ones come last, so that
    /// neither a reader nor a crash gets past the damage into a mix of two replicas.
    #[must_use]
    fn is_swapped_last(is_damaged: bool) -> bool {
        is_damaged
    }
}

/// The rules, unchanged.
#[derive(Clone, Copy, Debug)]
pub enum SafeRepairRules {}

impl RepairRules for SafeRepairRules {}
