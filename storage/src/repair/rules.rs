//! The rules that make a repair safe.
//!
//! [`SafeRepairRules`] uses them unchanged. The simulation overrides one at a time to plant a bug
//! that it must find; the released code contains no such switch.

/// Which batches a repair accepts, and in which order it swaps segments in.
pub trait RepairRules {
    /// Whether another replica's batch holds the same records as the damaged one: only if it has
    /// the leader epoch that this log has for its offset.
    fn is_copy(has_expected_epoch: bool) -> bool {
        has_expected_epoch
    }

    /// Whether a batch may be put between this log's own. Replicas compact independently, so it
    /// must match what remains of the damaged batch, or neither side may have compacted it.
    fn may_patch(
        matches_remains: bool,
        is_complete_there: bool,
        is_uncompacted_here: bool,
    ) -> bool {
        matches_remains || is_complete_there && is_uncompacted_here
    }

    /// Whether a tombstone after a damaged range may have been removed before this replica copied
    /// the log: if any later offset has no record here, or cannot be read.
    fn may_lack_tombstones(has_sealed_gap: bool, has_active_gap: bool, has_damage: bool) -> bool {
        has_sealed_gap || has_active_gap || has_damage
    }

    /// Whether a rebuild replaces the active segment too. A gap there may stand for a tombstone
    /// whose value the other replica still has.
    fn rebuilds_active_segment(has_gap: bool) -> bool {
        has_gap
    }

    /// Whether the log may get records that it did not have. Not during its first copy of a
    /// compacted log, whose rest may lack their tombstones.
    fn may_add_records(is_being_copied: bool) -> bool {
        !is_being_copied
    }

    /// Whether a merge keeps a record. A replica that lacks it may also lack its tombstone.
    fn keeps_record(is_on_all_readable_replicas: bool) -> bool {
        is_on_all_readable_replicas
    }

    /// Whether a merge keeps a tombstone or marker. A replica that lacks it may be unreadable at
    /// the records that it deletes.
    fn keeps_deletion(_is_on_all_readable_replicas: bool) -> bool {
        true
    }

    /// Whether a merge may leave an offset without a record: only if a replica that was read there
    /// confirms that no kept record needs a tombstone or marker at that offset.
    fn may_leave_gap(is_confirmed: bool) -> bool {
        is_confirmed
    }

    /// Whether an unwitnessed base offset with so many wrong bits may be recomputed. Batches that
    /// were copied from other offsets have valid checksums too.
    fn may_restore_base_offset(wrong_bits: u32, has_neighbour: bool) -> bool {
        wrong_bits <= u32::from(has_neighbour)
    }

    /// Whether a rebuild swaps a segment in after the others. The damaged ones come last, so that
    /// neither a reader nor a crash gets past the damage into a mix of two replicas.
    fn is_swapped_last(is_damaged: bool) -> bool {
        is_damaged
    }
}

/// The rules, unchanged.
#[derive(Clone, Copy, Debug)]
pub enum SafeRepairRules {}

impl RepairRules for SafeRepairRules {}
