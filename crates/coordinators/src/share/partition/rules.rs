//! The rules that keep records from being lost, and from being delivered to two members at a time.
//!
//! [`KafkaShareRules`] uses them unchanged. The simulation overrides one at a time to plant a bug
//! that it must find; the released code contains no such switch.

use milena_cluster::time::MonotonicTime;
use milena_protocol::codec::Text;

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
}

#[derive(Clone, Copy, Debug)]
pub enum KafkaShareRules {}

impl ShareRules for KafkaShareRules {}
