//! The rules that keep records from being lost, and from being delivered to two members at a time.
//!
//! [`KafkaShareRules`] uses them unchanged. The simulation overrides one at a time to plant a bug
//! that it must find; the released code contains no such switch.

use milena_cluster::time::MonotonicTime;
use milena_protocol::codec::Text;

use super::drops::DropReason;

pub trait ShareRules {
    fn is_holder(holder: &Text, member: &Text) -> bool {
        holder == member
    }

    /// Returns whether a record with this delivery count is not delivered again after it is
    /// released. The count saturates, and the largest limit means none.
    fn is_spent(delivery_count: i16, limit: i16) -> bool {
        delivery_count >= limit && limit < i16::MAX
    }

    /// Returns whether new records may be delivered while `unfinished` records are in flight.
    fn has_room(unfinished: i64, limit: i64) -> bool {
        unfinished < limit
    }

    fn is_over(until: MonotonicTime, now: MonotonicTime) -> bool {
        until <= now
    }

    /// Whether a write contained an acknowledgement that waits for write number `awaited`.
    fn is_written(awaited: u64, written: u64) -> bool {
        awaited == written
    }

    /// Returns whether an invalid acknowledgement fails all others for the partition in its
    /// request.
    fn is_all_or_nothing() -> bool {
        true
    }

    /// Whether the stored start may pass a record.
    fn may_pass(is_finished: bool) -> bool {
        is_finished
    }

    /// Whether a member that has left loses the records that it holds.
    fn frees_records_of_former_members() -> bool {
        true
    }

    /// Returns whether a dead letter may be written, which requires that the record is stored as no
    /// longer deliverable.
    fn may_write_dead_letter(awaited: u64, written: u64) -> bool {
        awaited == written
    }

    /// Whether a record is kept as long as its dead letter cannot be written.
    fn is_kept_without_dead_letter() -> bool {
        true
    }

    /// Whether records that are dropped for this reason are reported.
    fn reports_drop(_reason: DropReason) -> bool {
        true
    }

    /// Whether a new leader reports the records that were deleted before it loaded the state.
    fn reports_earlier_deletions() -> bool {
        true
    }

    /// Whether a record whose acknowledgement could not be stored is still the member's.
    fn is_kept_after_failed_write() -> bool {
        true
    }

    /// Whether a record that has failed under an earlier leader waits for its backoff.
    fn resumes_backoff() -> bool {
        true
    }

    /// Whether a record that was appended under an earlier leader waits for its delay.
    fn resumes_delay() -> bool {
        true
    }

    /// Whether the records of a member that closes get their attempt back, without a backoff.
    fn forgives_close() -> bool {
        true
    }

    /// Whether the records with which members keep closing return in smaller responses.
    fn isolates_after_close() -> bool {
        true
    }

    /// Whether a record in its backoff blocks its key.
    fn blocks_key_during_backoff() -> bool {
        true
    }

    /// Whether a record at its delivery limit blocks its key until that is stored.
    fn unblocks_only_when_stored() -> bool {
        true
    }

    /// Whether the stored start stops at a blocked, scheduled or unscanned record.
    fn keeps_start_at_held_records() -> bool {
        true
    }

    /// Whether a stored finished range stops at such a record.
    fn omits_held_records_from_writes() -> bool {
        true
    }

    /// Whether a new leader scans the records without a stored state before it delivers them.
    fn scans_loaded_gaps() -> bool {
        true
    }

    /// Whether only eligible records are offered for reading.
    fn offers_only_eligible() -> bool {
        true
    }

    /// Whether a record before the log start ceases to block its key.
    fn unblocks_after_retention() -> bool {
        true
    }

    /// Whether a record that a read finds absent ceases to block its key.
    fn unblocks_after_compaction() -> bool {
        true
    }

    /// Whether records that are not for consumers block nothing.
    fn ignores_aborted_keys() -> bool {
        true
    }

    /// Whether delivery times are compared with a fresh reading of the wall clock.
    fn follows_wall_clock() -> bool {
        true
    }

    /// Whether a record that becomes eligible wakes a waiting fetch.
    fn wakes_for_eligible() -> bool {
        true
    }

    /// Whether new settings apply to the records that were scanned before.
    fn rescans_after_change() -> bool {
        true
    }

    /// Whether only records that the response can contain are acquired.
    fn acquires_only_what_was_read() -> bool {
        true
    }
}

#[derive(Clone, Copy, Debug)]
pub enum KafkaShareRules {}

impl ShareRules for KafkaShareRules {}
