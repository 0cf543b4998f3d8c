//! The follower side of a partition: plans its fetches and applies the leader's responses.

use std::sync::Arc;
use std::time::Duration;

use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::Batch;
use milena_runtime::system::blocking;
use milena_runtime::system::thread_work::Work;
use milena_runtime::system::watched_lock::WatchedGuard;
use milena_storage::{Log, NotSynced, StorageError};

use super::super::planted::DurabilityBug;
use super::super::replica_state::ReplicaState;
use super::super::role::{NextFetch, ReplicaFetch, ReplicaRole};
use super::Partition;
use crate::replicas::follower::follower_step::{
    FetchFollowUp, FetchResponseTiming, FollowerStep, records_of,
};

impl Partition {
    /// Waits for the lock in the gate, so that the directory counts as stalled if its lane does.
    fn lock_to_follow(&self) -> WatchedGuard<'_, ReplicaState> {
        let wait = || self.gate().run(|| self.state.lock(Work::Follow));
        self.state.try_lock(Work::Follow).unwrap_or_else(wait)
    }

    /// Returns what to fetch from the leader next, and when.
    pub fn plan_next_fetch(&self) -> NextFetch {
        let now = self.context.clock().now();
        let state = self.lock_to_follow();
        // The partition's previous lane may still be applying its last response.
        if state.pending_mark_syncs > 0 {
            return NextFetch::AfterSync;
        }
        let offsets = self.reader.offsets();
        let reserved_end = state.log.reserved_end().unwrap_or(Offset::NONE);
        let (next, lag) = match state.following() {
            Some(following) => (following.next(now), following.lag(offsets.log_end_offset)),
            None => (NextFetch::Never, None),
        };
        let sync_end = self.sync_end(&state, offsets.log_end_offset);
        drop(state);
        match next {
            NextFetch::Now(_) if offsets.flushed_offset < sync_end => {
                // A sync could not start, or another lane or an earlier process has not ended it.
                self.syncs.request(offsets.log_end_offset, None);
                NextFetch::AfterSync
            }
            NextFetch::Now(_) if let Some(at) = self.throttle.withheld_until(now, lag) => {
                NextFetch::Withheld { at }
            }
            // These two change outside the state machine.
            NextFetch::Now(ask) => {
                let log_start_offset = offsets.log_start_offset;
                NextFetch::Now(ReplicaFetch { log_start_offset, reserved_end, ..ask })
            }
            other => other,
        }
    }

    /// The offset up to which a log that ends at `end` must be synced before the next fetch.
    fn sync_end(&self, state: &ReplicaState, end: Offset) -> Offset {
        // One sync at the end of a copy is enough.
        let is_copying = || {
            state.replacement_from.is_some()
                && state.following().and_then(|it| it.lag(end)).is_some_and(|lag| lag > 0)
        };
        if self.is_durable() && !is_copying() { end } else { state.follower_sync.end(end) }
    }

    /// Whether the leader acknowledges one of these batches only once it is synced. They are not in
    /// the log yet.
    fn has_batch_to_sync(&self, log: &Log, mut records: &[u8]) -> bool {
        while let Ok((batch, rest)) = Batch::parse(records) {
            let keeps_epoch =
                || log.has_open_transaction(batch.producer_id(), batch.producer_epoch());
            if self.must_sync(&batch, keeps_epoch) {
                return true;
            }
            records = rest;
        }
        false
    }

    /// Backs off for at most `longest`, because the leader is unreachable.
    pub fn rest(&self, longest: Duration) {
        let now = self.context.clock().now();
        if let Some(following) = self.lock_to_follow().following_mut() {
            following.rest(now, longest);
        }
    }

    /// Ends the backoff, because the leader may be back.
    pub fn resume(&self) {
        if let Some(following) = self.lock_to_follow().following_mut() {
            following.resume();
        }
    }

    /// Announces that a response will truncate the log to `end` or below, which makes that cheaper.
    pub fn expect_truncation(&self, end: Offset) {
        let state = self.lock_to_follow();
        if state.following().is_some() {
            state.log.expect_truncation(end);
        }
    }

    /// Applies the leader's fetch response to the log. After an error the next fetch backs off for
    /// at most `longest_rest`. Returns `None`, and changes nothing, if the fetch is outdated.
    /// Call it in the directory's gate; it takes long if `is_costly` returns true.
    pub fn take(
        &self,
        fetch: &ReplicaFetch,
        responded: &FetchPartitionResponse,
        appended_at: Timestamp,
        longest_rest: Duration,
    ) -> Option<FetchFollowUp> {
        let now = self.context.clock().now();
        let time = FetchResponseTiming { appended_at, now, longest_rest };
        let mut state = self.lock_to_follow();
        let end_before = state.log.log_end_offset();
        let high_watermark_before = state.log.high_watermark();
        let has_batch_to_sync = self.has_batch_to_sync(&state.log, records_of(responded));
        let ReplicaState { log, mirror, role: ReplicaRole::Following(following), .. } = &mut *state
        else {
            return None;
        };
        let (mut follow_up, event) =
            FollowerStep::take(log, following, (fetch, responded), time, mirror)?;
        if responded.error_code.is_none() {
            state.log.release_offsets();
        } else if responded.error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER
            && responded.high_watermark > end_before
            && let Err(error) = state.log.reserve_offsets(responded.high_watermark)
        {
            error!(partition = %self, %error, "a restart may reuse lost offsets");
        }
        state.log_changed();
        state.high_watermark_moved();
        let end = state.log.log_end_offset();
        let has_moved = state.log.high_watermark() != high_watermark_before;
        let bytes = records_of(responded).len();
        if has_batch_to_sync {
            state.follower_sync.require(end);
        }
        let skips_sync = DurabilityBug::JoinsIsrUnsynced.is_planted()
            || DurabilityBug::ReplacementNotSynced.is_planted();
        if responded.error_code.is_none() && !skips_sync {
            state.follower_sync.note_fetched((end_before, end), responded.high_watermark);
        }
        let sync_end = self.sync_end(&state, end);
        follow_up.syncs_marks &= self.is_durable();
        state.pending_mark_syncs += u16::from(follow_up.syncs_marks);
        drop(state);
        if let Some(event) = event {
            self.notify(event);
        }
        self.throttle.record_received(bytes);
        let copied =
            self.throttle.record_copied(bytes, end.0 - end_before.0, responded.high_watermark);
        follow_up.copied_bytes = if end < responded.high_watermark { copied } else { 0 };
        if responded.error_code == ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE {
            self.tier.request_cut(responded.last_stable_offset);
            self.notify_tiering();
        } else if responded.error_code.is_none() {
            self.tier.note_followed();
        }
        if self.syncs.flushed_offset() < sync_end {
            follow_up.sync_to = Some(end);
        }
        if end != end_before {
            self.log_end_waiters.wake();
        }
        if has_moved {
            self.progress.wake();
        }
        Some(follow_up)
    }

    /// Starts syncing the records that the next fetch will acknowledge.
    pub fn begin_to_settle(self: &Arc<Self>, follow_up: FetchFollowUp) {
        if let Some(end) = follow_up.sync_to {
            // If this sync fails, [`Partition::settled`] starts another and reports the failure.
            self.syncs.request(end, None);
        }
    }

    /// Waits until the next fetch may acknowledge the appended records.
    pub async fn settled(self: &Arc<Self>, follow_up: FetchFollowUp) {
        if let Some(end) = follow_up.sync_to {
            self.sync_to(end).await;
        }
        if follow_up.copied_bytes > 0 {
            let (reader, began_at) = (Arc::clone(&self.reader), tokio::time::Instant::now());
            // The next append or sync meets the same failure, and reports it.
            let _ = self.gate().spawn(move || reader.write_back()).await;
            self.throttle.end_turn(follow_up.copied_bytes, began_at.elapsed());
        }
        if follow_up.syncs_marks {
            let handle = self.lock_to_follow().log.flush_handle();
            if let Ok(Err(error)) = blocking::spawn(move || handle.flush_marks()).await {
                warn!(partition = %self, %error, "a follower cannot sync its marks");
            }
            self.lock_to_follow().pending_mark_syncs -= 1;
        }
        let Some(start) = follow_up.start_at else { return };
        let handle = self.lock_to_follow().log.start_handle();
        let partition = Arc::clone(self);
        let advanced = blocking::spawn(move || {
            handle.advance(start)?;
            partition.free_space(&handle);
            Ok::<_, StorageError>(())
        });
        let advanced = advanced.await;
        if let Ok(Err(error)) = advanced {
            warn!(
                partition = %self, %error,
                "a follower cannot advance its log start offset"
            );
        }
        self.progress.wake();
    }

    /// Waits until everything below `end` is on stable storage or was truncated. If the disk is
    /// full or descriptors run out, the sync is retried before the next fetch, so that other
    /// partitions need not wait.
    async fn sync_to(self: &Arc<Self>, end: Offset) {
        match self.syncs.wait(end, None).await {
            // The log was truncated for a new leader, which is being fetched from now.
            Ok(()) | Err(NotSynced::Truncated { .. }) => {}
            Err(NotSynced::Storage(error)) if error.is_transient() => {
                warn!(
                    partition = %self, %error,
                    "a follower is waiting until it can sync"
                );
            }
            Err(NotSynced::Storage(error)) => {
                if !error.is_offline() {
                    error!(partition = %self, %error, "a follower cannot sync");
                }
                if let Some(following) = self.lock_to_follow().following_mut() {
                    following.failed = Some(ErrorCode::KAFKA_STORAGE_ERROR);
                }
            }
        }
    }

    /// Returns the lag behind the leader's acknowledged offsets, or `None` if the partition follows
    /// no leader, the leader has not reported yet, or the lock is stuck.
    pub fn fetch_lag(&self) -> Option<i64> {
        let state = self.lock_unless_stuck(Work::Follow)?;
        state.following()?.lag(state.log.log_end_offset())
    }

    /// Returns the error that keeps it from following its leader, if any.
    pub fn failure(&self) -> Option<ErrorCode> {
        self.lock_unless_stuck(Work::Follow)?.following()?.failed
    }
}
