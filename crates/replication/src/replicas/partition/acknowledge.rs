//! Decides when an append can be acknowledged with acks=all, and keeps track of the records that
//! were acknowledged with acks=1 until they are committed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_cluster::replica::LeaderInput;
use milena_cluster::replica::sync_duty::SyncReason;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use milena_protocol::record::Batch;
use milena_runtime::system::blocking_calls::check_may_block;
use milena_runtime::system::clock::WallClock;
use milena_runtime::system::tasks::rarely;
use milena_runtime::system::thread_work::Work;
use milena_storage::SyncListener;

use super::super::planted::DurabilityBug;
use super::{AckRequirement, NotAcknowledged, Partition};

impl Partition {
    /// Returns the condition for acknowledging everything now in the log.
    pub fn acknowledgement_of_all(&self) -> AckRequirement {
        let leading_since = self.leadership.own_since();
        let end = self.reader.offsets().log_end_offset;
        AckRequirement { end, must_flush: false, leading_since }
    }

    /// Whether a batch must be synced even if the topic is not durable. See [`SyncReason::of`].
    pub(super) fn must_sync(&self, batch: &Batch<'_>, keeps_epoch: impl FnOnce() -> bool) -> bool {
        // This spares other batches the cache miss of the topic's name.
        if !batch.attributes().is_transactional() {
            return false;
        }
        let has_synced_topic = || self.context.has_synced_topic.load(Ordering::Acquire);
        match SyncReason::of(self.topic(), batch, keeps_epoch, has_synced_topic) {
            None => false,
            Some(SyncReason::Offsets) => !DurabilityBug::OffsetsNotSynced.is_planted(),
            Some(SyncReason::Marker) => !DurabilityBug::MarkerNotSynced.is_planted(),
            Some(SyncReason::SentBack) => true,
        }
    }

    /// Whether an append can be acknowledged now.
    #[inline]
    pub fn counts(&self, acknowledgement: &AckRequirement) -> bool {
        // The order matters: the log accepts another leader's records only after this broker has
        // stopped leading.
        acknowledgement.is_reached(self.reader.offsets())
            && acknowledgement.leading_since == self.leadership.own_since()
    }

    /// Waits until an append can be acknowledged: it is on stable storage, if required, and the
    /// high watermark has passed it. Returns immediately, without a sync, if that is already the
    /// case.
    ///
    /// # Errors
    /// When the disk failed; NOT_LEADER_OR_FOLLOWER when this broker does not lead any more;
    /// NOT_ENOUGH_REPLICAS_AFTER_APPEND when the high watermark has passed it, but fewer replicas
    /// than `min.insync.replicas` are in sync by now.
    pub async fn acknowledged(
        self: &Arc<Self>,
        acknowledgement: AckRequirement,
    ) -> Result<(), NotAcknowledged> {
        if self.counts(&acknowledgement) {
            return Ok(());
        }
        let AckRequirement { end, must_flush, leading_since } = acknowledgement;
        if must_flush || self.is_durable() {
            rarely(|| self.await_sync(end)).await?;
        }
        if self.is_blocked() {
            let unblocked = rarely(|| self.wait_for_disk(Self::is_blocked, || Duration::MAX)).await;
            unblocked.map_err(NotAcknowledged::Rejected)?;
        }
        let verdict = {
            let mut state = self.state.lock(Work::Acknowledge);
            let leader = state.leader().map_err(NotAcknowledged::Rejected)?;
            if leading_since != self.leadership.own_since() {
                return Err(NotAcknowledged::Rejected(ErrorCode::NOT_LEADER_OR_FOLLOWER));
            }
            match leader.acknowledgement(end) {
                Some(verdict) => return verdict.map_err(NotAcknowledged::Rejected),
                None => state.acks.join(end),
            }
        };
        let verdict = tokio::select! {
            biased;
            verdict = verdict => verdict.unwrap_or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)),
            code = self.leadership.fenced() => Err(code),
        };
        verdict.map_err(NotAcknowledged::Rejected)
    }

    async fn await_sync(self: &Arc<Self>, end: Offset) -> Result<(), NotAcknowledged> {
        tokio::select! {
            biased;
            synced = self.syncs.wait(end, Some(Arc::<Self>::clone(self))) => synced?,
            code = self.leadership.fenced() => return Err(NotAcknowledged::Rejected(code)),
        }
        // The background thread may have synced the log. It does not call `synced`, so that is
        // done here.
        if self.reader.offsets().high_watermark < end {
            self.synced();
        }
        Ok(())
    }

    /// Starts a sync of everything below `end`, so that it is committed even if no request waits
    /// for it.
    pub fn begin_sync(self: &Arc<Self>, end: Offset) {
        // If this sync fails, a waiting request starts another and reports the failure.
        self.syncs.request(end, Some(Arc::<Self>::clone(self)));
    }

    /// Forgets the records of acks=1 once they are committed and no more arrive. Blocks.
    pub(crate) fn expire_leader_acks(&self) {
        if let Some(mut state) = self.lock_unless_stuck(Work::Acknowledge) {
            state.log.expire_leader_acks();
        }
    }

    /// Forgets them if they are committed. Returns false while a follower that could take over may
    /// lack some. Blocks.
    pub(crate) fn settle_leader_acks(&self) -> bool {
        let Some(mut state) = self.lock_unless_stuck(Work::Acknowledge) else { return true };
        let has_successor = state.leader().is_ok_and(|it| it.standing().isr.len() > 1);
        state.log.settle_leader_acks() || !has_successor
    }

    /// Keeps those of a retired replica, which cannot compare its log with the next leader's.
    /// Returns false if the log must not be deleted, because that fails or it has a report of lost
    /// records. Blocks.
    pub(crate) fn prepare_removal(&self) -> bool {
        check_may_block("read a state file");
        let mut state = self.state.lock(Work::Delete);
        if state.log.loss_report_path().exists() {
            warn!(partition = %self, "the log reports lost records, so it is kept as a stray log");
            return false;
        }
        let kept = state.log.quarantine_before_removal(WallClock.now());
        drop(state);
        match &kept {
            Ok(None) => {}
            Ok(Some(kept)) => warn!(
                partition = %self, files = ?kept.files,
                "the new leader may lack acks=1 offsets {} to {}, which are quarantined",
                kept.from, kept.end.plus(-1)
            ),
            Err(error) => error!(
                partition = %self, %error,
                "cannot quarantine acks=1 records that the new leader may lack, so the whole log \
                 is kept as a stray log"
            ),
        }
        kept.is_ok()
    }
}

impl SyncListener for Partition {
    /// Notifies the leader's state machine of the synced offset.
    fn synced(&self) {
        let flushed = self.syncs.flushed_offset();
        let mut state = self.state.lock(Work::Acknowledge);
        let end = flushed.min(state.log.log_end_offset());
        let has_moved = state.step(&self.context, LeaderInput::Appended(end));
        drop(state);
        if has_moved {
            self.progress.wake();
        }
    }
}
