//! The follower side of a partition: plans its fetches and applies the leader's responses.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::time::MonotonicTime;
use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use milena_runtime::system::blocking;
use milena_runtime::system::thread_work::Work;
use milena_runtime::system::watched_lock::WatchedGuard;
use milena_storage::{NotSynced, StorageError};

use super::super::partition_waiters::PartitionWaiters;
use super::super::planted::DurabilityBug;
use super::super::replica_state::ReplicaState;
use super::super::role::{NextFetch, ReplicaFetch, ReplicaRole};
use super::Partition;
use crate::replicas::follower_step::{
    FetchFollowUp, FetchResponseTiming, FollowerStep, fetch_result, records_of,
};

/// How a follower continues after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AfterResponse {
    /// With this fetch, which waits for nothing.
    Fetch(ReplicaFetch),
    /// With this work, if any, and then [`Partition::plan_next_fetch`].
    Settle(FetchFollowUp),
}

impl Partition {
    /// Waits for the lock in the gate, so that the directory counts as stalled if its lane does.
    fn lock_to_follow(&self) -> WatchedGuard<'_, ReplicaState> {
        let wait = || self.gate().run(|| self.state.lock(Work::Follow));
        self.state.try_lock(Work::Follow).unwrap_or_else(wait)
    }

    /// Returns what to fetch from the leader next, and when.
    pub fn plan_next_fetch(&self, now: MonotonicTime) -> NextFetch {
        let state = self.lock_to_follow();
        // The partition's previous lane may still be applying its last response.
        if state.barrier.awaits_marks() {
            return NextFetch::AfterSync;
        }
        let (next, end) = (state.next_fetch(now), state.log.log_end_offset());
        let lag = state.following().and_then(|following| following.lag(end));
        let is_unsynced = state.log.flushed_offset() < self.sync_end(&state, end);
        drop(state);
        match next {
            NextFetch::Now(_) if is_unsynced => {
                // A sync could not start, or another lane or an earlier process has not ended it.
                self.syncs.request(end, None);
                NextFetch::AfterSync
            }
            NextFetch::Now(_) if let Some(at) = self.throttle.withheld_until(now, lag) => {
                NextFetch::Withheld { at }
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
        if self.is_durable() && !is_copying() { end } else { state.barrier.records.end(end) }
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

    /// Applies the leader's fetch response to the log. Returns `None`, and changes nothing, if the
    /// fetch is outdated. Call it in the directory's gate; it takes long if `is_costly`.
    pub(crate) fn take(
        &self,
        fetch: &ReplicaFetch,
        responded: &FetchPartitionResponse,
        time: &FetchResponseTiming,
    ) -> Option<AfterResponse> {
        // Before the lock, so that their cache misses overlap.
        let is_throttled = self.throttle.is_follower_throttled();
        let mut state = self.lock_to_follow();
        let end_before = state.log.log_end_offset();
        let high_watermark_before = state.log.high_watermark();
        // The leader acknowledges some batches only once they are synced.
        let mut has_batch_to_sync = false;
        let response = fetch_result(responded, fetch, |batch| {
            let keeps_epoch =
                || state.log.has_open_transaction(batch.producer_id(), batch.producer_epoch());
            has_batch_to_sync |= self.must_sync(batch, keeps_epoch);
        });
        let records = records_of(responded);
        let ReplicaState { log, stable, mirror, role: ReplicaRole::Following(following), .. } =
            &mut *state
        else {
            return None;
        };
        let (mut follow_up, event) =
            FollowerStep::take(log, stable, following, fetch, (response, records), time, mirror)?;
        if responded.error_code.is_none() {
            state.log.release_offsets();
        } else if responded.error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER
            && responded.high_watermark > end_before
        {
            self.reserve_lost_offsets(&mut state, responded.high_watermark);
        }
        state.log_changed();
        let end = state.log.log_end_offset();
        let has_moved = state.log.high_watermark() != high_watermark_before;
        if has_batch_to_sync {
            state.barrier.records.require(end);
        }
        let skips_sync = DurabilityBug::JoinsIsrUnsynced.is_planted()
            || DurabilityBug::ReplacementNotSynced.is_planted();
        if responded.error_code.is_none() && !skips_sync {
            state.barrier.records.note_fetched((end_before, end), responded.high_watermark);
        }
        if state.log.flushed_offset() < self.sync_end(&state, end) {
            follow_up.sync_to = Some(end);
        }
        follow_up.syncs_marks &= self.is_durable();
        if follow_up.syncs_marks {
            state.barrier.begin_mark_sync();
        }
        let (next, syncs_marks) = (state.next_fetch(time.now), state.barrier.awaits_marks());
        drop(state);
        if let Some(event) = event {
            self.notify(event);
        }
        if is_throttled {
            let (bytes, high_watermark) = (records.len(), responded.high_watermark);
            self.throttle.record_received(bytes);
            let copied = self.throttle.record_copied(bytes, end.0 - end_before.0, high_watermark);
            follow_up.copied_bytes = if end < high_watermark { copied } else { 0 };
            if end >= high_watermark && responded.error_code.is_none() {
                self.throttle.note_reached_end();
            }
        }
        if responded.error_code == ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE {
            self.tier.request_cut(responded.last_stable_offset);
            self.notify_tiering();
        } else if responded.error_code.is_none() {
            self.tier.note_followed();
        }
        match (end != end_before, has_moved) {
            (true, true) => PartitionWaiters::wake_all([&self.log_end_waiters, &self.progress]),
            (true, false) => self.log_end_waiters.wake(),
            (false, true) => self.progress.wake(),
            (false, false) => {}
        }
        let must_wait = syncs_marks || is_throttled || follow_up != FetchFollowUp::default();
        Some(match next {
            NextFetch::Now(fetch) if !must_wait => AfterResponse::Fetch(fetch),
            _ => AfterResponse::Settle(follow_up),
        })
    }

    #[cold]
    fn reserve_lost_offsets(&self, state: &mut ReplicaState, end: Offset) {
        if let Err(error) = state.log.reserve_offsets(end) {
            error!(partition = %self, %error, "a restart may reuse lost offsets");
        }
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
            let (reader, began_at) = (self.reader.clone(), tokio::time::Instant::now());
            // The next append or sync meets the same failure, and reports it.
            let _ = self.gate().spawn(move || reader.write_back()).await;
            self.throttle.end_turn(follow_up.copied_bytes, began_at.elapsed());
        }
        if follow_up.syncs_marks {
            let handle = self.lock_to_follow().log.flush_handle();
            if let Ok(Err(error)) = blocking::spawn(move || handle.flush_marks()).await {
                warn!(partition = %self, %error, "a follower cannot sync its marks");
            }
            self.lock_to_follow().barrier.end_mark_sync();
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
