//! Planted bugs, which show that the checks work.

use milena_cluster::time::MonotonicTime;
use milena_coordinators::share::partition::{DropReason, ShareRules};
use milena_protocol::codec::Text;

/// A member may acknowledge records of another one.
pub enum AnyoneAcknowledges {}

impl ShareRules for AnyoneAcknowledges {
    fn is_holder(_: &Text, _: &Text) -> bool {
        true
    }
}

/// A record is delivered once more than the limit allows.
pub enum OneDeliveryMore {}

impl ShareRules for OneDeliveryMore {
    fn is_spent(delivery_count: i16, limit: i16) -> bool {
        delivery_count > limit
    }
}

/// New records are delivered however many are unfinished.
pub enum EndlessWindow {}

impl ShareRules for EndlessWindow {
    fn has_room(_: i64, _: i64) -> bool {
        true
    }
}

/// A member may keep records for ever.
pub enum EndlessLocks {}

impl ShareRules for EndlessLocks {
    fn is_over(_: MonotonicTime, _: MonotonicTime) -> bool {
        false
    }
}

/// A lock expires when any other one does.
pub enum ShortLocks {}

impl ShareRules for ShortLocks {
    fn is_over(_: MonotonicTime, _: MonotonicTime) -> bool {
        true
    }
}

/// An acknowledgement is confirmed by a write that started before it.
pub enum EarlierWriteCounts {}

impl ShareRules for EarlierWriteCounts {
    fn is_written(_: u64, _: u64) -> bool {
        true
    }
}

/// The valid acknowledgements in a rejected request take effect.
pub enum HalfARequest {}

impl ShareRules for HalfARequest {
    fn is_all_or_nothing() -> bool {
        false
    }
}

/// The stored start offset advances past all delivered records.
pub enum StartPassesAll {}

impl ShareRules for StartPassesAll {
    fn may_pass(_: bool) -> bool {
        true
    }
}

/// The records of a member that has left stay locked.
pub enum FormerMembersKeep {}

impl ShareRules for FormerMembersKeep {
    fn frees_records_of_former_members() -> bool {
        false
    }
}

/// A record counts as finished although its state could not be stored.
pub enum FailedWriteCounts {}

impl ShareRules for FailedWriteCounts {
    fn is_kept_after_failed_write() -> bool {
        false
    }
}

/// A dead letter is written although the record may still be redelivered.
pub enum EarlyDeadLetters {}

impl ShareRules for EarlyDeadLetters {
    fn may_write_dead_letter(_: u64, _: u64) -> bool {
        true
    }
}

/// A record is archived although its dead letter could not be written.
pub enum LostDeadLetters {}

impl ShareRules for LostDeadLetters {
    fn is_kept_without_dead_letter() -> bool {
        false
    }
}

/// A record at the delivery limit is not counted.
pub enum SilentDeliveryLimit {}

impl ShareRules for SilentDeliveryLimit {
    fn reports_drop(reason: DropReason) -> bool {
        reason != DropReason::DeliveryLimit
    }
}

/// A compacted record is not counted.
pub enum SilentCompaction {}

impl ShareRules for SilentCompaction {
    fn reports_drop(reason: DropReason) -> bool {
        reason != DropReason::Compacted
    }
}

/// Records that were deleted while no leader had the state are not counted.
pub enum SilentDeletion {}

impl ShareRules for SilentDeletion {
    fn reports_earlier_deletions() -> bool {
        false
    }
}

/// A new leader delivers failed records at once.
pub enum ForgottenBackoff {}

impl ShareRules for ForgottenBackoff {
    fn resumes_backoff() -> bool {
        false
    }
}

/// A new leader takes the records in its log for old.
pub enum ForgottenDelay {}

impl ShareRules for ForgottenDelay {
    fn resumes_delay() -> bool {
        false
    }
}

/// An orderly close counts as a failed delivery.
pub enum CloseFails {}

impl ShareRules for CloseFails {
    fn forgives_close() -> bool {
        false
    }
}

/// The records of a close return together.
pub enum CloseRepeats {}

impl ShareRules for CloseRepeats {
    fn isolates_after_close() -> bool {
        false
    }
}

/// A record in its backoff unblocks its key.
pub enum BackoffUnblocks {}

impl ShareRules for BackoffUnblocks {
    fn blocks_key_during_backoff() -> bool {
        false
    }
}

/// A key advances before that is stored.
pub enum UnstoredEndUnblocks {}

impl ShareRules for UnstoredEndUnblocks {
    fn unblocks_only_when_stored() -> bool {
        false
    }
}

/// The stored start passes held records.
pub enum StartPassesHeld {}

impl ShareRules for StartPassesHeld {
    fn keeps_start_at_held_records() -> bool {
        false
    }
}

/// A finished range covers held records.
pub enum HeldStoredAsFinished {}

impl ShareRules for HeldStoredAsFinished {
    fn omits_held_records_from_writes() -> bool {
        false
    }
}

/// A new leader delivers before it scans.
pub enum UnscannedGaps {}

impl ShareRules for UnscannedGaps {
    fn scans_loaded_gaps() -> bool {
        false
    }
}

/// Blocked records are offered for reading.
pub enum BlockedOffered {}

impl ShareRules for BlockedOffered {
    fn offers_only_eligible() -> bool {
        false
    }
}

/// A deleted record blocks its key.
pub enum DeletedBlocks {}

impl ShareRules for DeletedBlocks {
    fn unblocks_after_retention() -> bool {
        false
    }
}

/// A compacted record blocks its key.
pub enum CompactedBlocks {}

impl ShareRules for CompactedBlocks {
    fn unblocks_after_compaction() -> bool {
        false
    }
}

/// Markers and aborted records block keys.
pub enum AbortedBlocks {}

impl ShareRules for AbortedBlocks {
    fn ignores_aborted_keys() -> bool {
        false
    }
}

/// The wall clock is read once.
pub enum StaleWallClock {}

impl ShareRules for StaleWallClock {
    fn follows_wall_clock() -> bool {
        false
    }
}

/// An eligible record wakes no fetch.
pub enum LostWakeUp {}

impl ShareRules for LostWakeUp {
    fn wakes_for_eligible() -> bool {
        false
    }
}

/// New settings skip the scanned records.
pub enum NoRescan {}

impl ShareRules for NoRescan {
    fn rescans_after_change() -> bool {
        false
    }
}

/// A response lacks acquired records.
pub enum UnreadAcquired {}

impl ShareRules for UnreadAcquired {
    fn acquires_only_what_was_read() -> bool {
        false
    }
}
