//! Applies a leader's fetch response to a follower's log by executing the outputs of the follower's
//! state machine.

use std::cell::RefCell;
use std::time::Duration;

use milena_cluster::mirror::role::MirrorRole;
use milena_cluster::replica::follower::{
    EpochEnd, FollowerInput, FollowerOutput, LeaderDamage, ReplicaFetchResult,
};
use milena_cluster::time::MonotonicTime;
use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Timestamp};
use milena_protocol::record::Batch;
use milena_runtime::system::blocking::run_blocking_in_place;
use milena_runtime::telemetry::names::PartitionName;
use milena_storage::{AppendError, Log, StorageError};

use super::event_digest::PartitionEvent;
use super::leader::stable_offset::StableOffsetTracker;
use super::role::{FollowerState, ReplicaFetch, position};

thread_local! {
    /// The list for the outputs of a step, which all partitions reuse.
    static OUTPUTS: RefCell<Vec<FollowerOutput>> = const { RefCell::new(Vec::new()) };
}

/// The work that remains after a response is applied, to be done without the partition lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FetchFollowUp {
    /// Sync up to here before the next fetch, because its offset tells the leader what this replica
    /// keeps.
    pub sync_to: Option<Offset>,
    /// Sync the followed epoch too, because the next fetch reports it.
    pub syncs_marks: bool,
    /// Records below this offset must be deleted.
    pub start_at: Option<Offset>,
    /// The backlog that a copy has appended. If there is any, it yields before its next fetch.
    pub copied_bytes: usize,
    /// Why the follower cannot continue in this leader epoch.
    pub failed: Option<ErrorCode>,
}

/// Whether applying a response may take long: truncating a log rewrites files.
pub fn is_costly(responded: &FetchPartitionResponse) -> bool {
    match responded.error_code {
        ErrorCode::NONE => responded.diverging_epoch.end_offset != Offset::NONE,
        // These only cause a backoff, and come for all partitions of a new or deleted topic.
        ErrorCode::UNKNOWN_TOPIC_ID
        | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::UNKNOWN_LEADER_EPOCH
        | ErrorCode::FENCED_LEADER_EPOCH => false,
        // With a high watermark, the follower reserves offsets in a file.
        ErrorCode::NOT_LEADER_OR_FOLLOWER => responded.high_watermark > Offset::ZERO,
        _ => true,
    }
}

/// Returns the bytes of a response's batches.
pub(crate) fn records_of(responded: &FetchPartitionResponse) -> &[u8] {
    responded.records.as_ref().map(|records| &records.0[..]).unwrap_or_default()
}

/// Converts a response to the input of the follower's state machine, and passes its batches to
/// `inspect`.
#[inline]
pub(crate) fn fetch_result(
    responded: &FetchPartitionResponse,
    requested: &ReplicaFetch,
    mut inspect: impl FnMut(&Batch<'_>),
) -> ReplicaFetchResult {
    if !responded.error_code.is_none() {
        let (code, log_start_offset) = (responded.error_code, responded.log_start_offset);
        return ReplicaFetchResult::Error { code, log_start_offset };
    }
    let diverging = &responded.diverging_epoch;
    if diverging.end_offset != Offset::NONE {
        let (epoch, end_offset) = (diverging.epoch, diverging.end_offset);
        return ReplicaFetchResult::Diverging(EpochEnd { epoch, end_offset });
    }
    // The checksum covers neither offsets nor epochs. A partial batch at the end is ignored.
    let (mut base_offset, mut end_offset) = (None, requested.fetch_offset);
    let (mut last_epoch, mut records) = (requested.last_epoch, records_of(responded));
    while !records.is_empty()
        && let Ok((batch, rest)) = Batch::parse(records)
    {
        inspect(&batch);
        let overlaps = base_offset.is_some() && batch.base_offset() < end_offset;
        if overlaps || batch.leader_epoch() < last_epoch {
            return ReplicaFetchResult::Disordered;
        }
        base_offset.get_or_insert(batch.base_offset());
        (end_offset, last_epoch, records) = (batch.next_offset(), batch.leader_epoch(), rest);
    }
    ReplicaFetchResult::Records {
        base_offset: base_offset.unwrap_or(end_offset),
        end_offset,
        last_epoch,
        high_watermark: responded.high_watermark,
        log_start_offset: responded.log_start_offset,
    }
}

/// The timing parameters for applying a response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchResponseTiming {
    pub(crate) appended_at: Timestamp,
    /// The monotonic time, for the follower's backoff.
    pub(crate) now: MonotonicTime,
    /// The follower's maximum backoff after an error.
    pub(crate) longest_rest: Duration,
}

/// Why a step ends before all outputs are executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StepEnd {
    /// The follower retries later.
    Retry,
    /// The follower cannot continue in this leader epoch.
    Failed(ErrorCode),
}

/// The processing of one fetch response on a follower's log.
pub(crate) struct FollowerStep<'a> {
    log: &'a mut Log,
    stable: &'a mut StableOffsetTracker,
    following: &'a mut FollowerState,
    records: &'a [u8],
    time: &'a FetchResponseTiming,
    /// A cut may have removed committed records of a partition that is or was a mirror.
    mirror: &'a MirrorRole,
    follow_up: FetchFollowUp,
    event: Option<PartitionEvent>,
}

impl<'a> FollowerStep<'a> {
    /// Applies the leader's response to a fetch. Returns the remaining work and the events to log.
    /// A response to an outdated fetch is ignored: another fetcher may have taken over the
    /// partition.
    pub(in crate::replicas) fn take(
        log: &'a mut Log,
        stable: &'a mut StableOffsetTracker,
        following: &'a mut FollowerState,
        fetch: &ReplicaFetch,
        (response, records): (ReplicaFetchResult, &'a [u8]),
        time: &'a FetchResponseTiming,
        mirror: &'a MirrorRole,
    ) -> Option<(FetchFollowUp, Option<PartitionEvent>)> {
        let requested = following.ask.as_ref().filter(|_| following.machine.is_some())?;
        let question = |ask: &ReplicaFetch| (ask.leadership, ask.fetch_offset, ask.last_epoch);
        if question(requested) != question(fetch) {
            return None;
        }
        if let ReplicaFetchResult::Records { high_watermark, log_start_offset, .. } = response {
            following.leader_log_start = Some(log_start_offset);
            following.leader_high_watermark = Some(high_watermark);
        }
        let follow_up = FetchFollowUp::default();
        let mut step =
            Self { log, stable, following, records, time, mirror, follow_up, event: None };
        let input = FollowerInput::Fetched { epoch: fetch.leadership.epoch, response };
        OUTPUTS.with_borrow_mut(|outputs| step.run(input, outputs));
        let Self { following, follow_up, event, .. } = step;
        following.failed = follow_up.failed.or(following.failed);
        Some((follow_up, event))
    }

    /// Steps the state machine, including any follow-up steps.
    fn run(&mut self, input: FollowerInput, outputs: &mut Vec<FollowerOutput>) {
        let mut next = Some(input);
        while let Some(input) = next.take() {
            let Some(machine) = &mut self.following.machine else { return };
            outputs.clear();
            machine.step(input, outputs);
            for output in &*outputs {
                match self.execute(output, &mut next) {
                    Ok(()) => {}
                    Err(StepEnd::Retry) => return,
                    Err(StepEnd::Failed(code)) => {
                        self.follow_up.failed = Some(code);
                        return;
                    }
                }
            }
        }
    }

    /// Executes an output, and sets `report` to the input with its result, if it has one.
    fn execute(
        &mut self,
        output: &FollowerOutput,
        report: &mut Option<FollowerInput>,
    ) -> Result<(), StepEnd> {
        match output {
            FollowerOutput::RecordFollowedEpoch(epoch) => {
                self.log.set_followed_epoch(*epoch);
                self.follow_up.syncs_marks = true;
            }
            FollowerOutput::Append => self.append()?,
            FollowerOutput::FindEpoch(leader) => {
                let own = self.end_of(leader.epoch);
                *report = Some(FollowerInput::FoundEpoch { leader: *leader, own });
            }
            FollowerOutput::Truncate(end) => {
                self.event = Some(PartitionEvent::Truncated);
                self.quarantine_from(*end)?;
                self.truncate_to(*end)?;
                *report = Some(FollowerInput::Truncated(position(self.log)));
            }
            FollowerOutput::StartAt(start) => {
                self.event = Some(PartitionEvent::Reset);
                self.quarantine_from(*start)?;
                self.restart_log_at(*start)?;
                *report = Some(FollowerInput::Truncated(position(self.log)));
            }
            FollowerOutput::AdvanceHighWatermark(offset) => {
                // Consumers take no lock, and must not see a transaction that has just opened.
                self.stable.update(self.log);
                self.log.update_high_watermark(*offset);
            }
            FollowerOutput::AdvanceLogStart(offset) => self.follow_up.start_at = Some(*offset),
            FollowerOutput::BackOff => self.rest(),
            FollowerOutput::Reject(damage) => self.reject(*damage),
            FollowerOutput::Fail(code) => {
                self.log_failure(code);
                return Err(StepEnd::Failed(*code));
            }
            FollowerOutput::Fetch { .. } => self.following.record_next_fetch(output, self.log),
        }
        Ok(())
    }

    /// Leaves the log as it is, and fetches again: the leader may repair itself, or be replaced.
    #[cold]
    fn reject(&mut self, damage: LeaderDamage) {
        if self.following.rejected.replace(damage) != Some(damage) {
            let why = match damage {
                LeaderDamage::InvalidBatches => "its batches have invalid offsets or epochs".into(),
                LeaderDamage::LacksCommitted(offset) => {
                    format!("it lacks the committed records from offset {offset} on")
                }
            };
            error!(
                partition = %self.partition(), why,
                "the leader's log is damaged, and this follower keeps its own. If that lasts, stop \
                 the leader's broker so that another replica leads"
            );
        }
        self.rest();
    }

    /// The highest epoch of this log that is not above `epoch`, and where it ends.
    #[cold]
    fn end_of(&self, epoch: LeaderEpoch) -> EpochEnd {
        let known = self.log.reader().end_offset_for_epoch(epoch);
        let newest = || {
            let newest = self.log.latest_epoch().unwrap_or(LeaderEpoch::NONE);
            (newest, self.log.log_end_offset())
        };
        let (epoch, end_offset) = known.unwrap_or_else(newest);
        EpochEnd { epoch, end_offset }
    }

    /// Empties a compacted log that cannot continue with this leader's records, and fetches again.
    fn check_initial_copy(&mut self) -> Result<(), StepEnd> {
        let FollowerState { ask, leader_high_watermark, initial_copy, .. } = &mut *self.following;
        let (Some(ask), Some(high_watermark)) = (&*ask, *leader_high_watermark) else {
            return Ok(());
        };
        let leader = ask.leadership.leader;
        let admitted = initial_copy.admit(self.log, leader, high_watermark, self.records);
        if admitted.map_err(|error| self.storage_failed(&error))? {
            return Ok(());
        }
        self.copy_again(leader)
    }

    #[cold]
    fn copy_again(&mut self, leader: NodeId) -> Result<(), StepEnd> {
        warn!(
            partition = %self.partition(),
            leader = leader.0,
            "the leader may have removed tombstones that this replica lacks; copying the log again"
        );
        let start = self.log.log_start_offset();
        run_blocking_in_place(|| self.restart_log_at(start))?;
        self.schedule_refetch();
        Err(StepEnd::Retry)
    }

    fn append(&mut self) -> Result<(), StepEnd> {
        self.check_initial_copy()?;
        let (start, end) = (self.log.log_start_offset(), self.log.log_end_offset());
        if start == end
            && let Ok((first, _)) = Batch::parse(self.records)
            && first.base_offset() < end
        {
            // The leader's log starts within this batch.
            self.restart_log_at(first.base_offset())?;
        }
        let appended = self.log.append_as_follower(self.records, self.time.appended_at);
        appended.map(drop).map_err(|error| self.append_failed(error))
    }

    #[cold]
    fn append_failed(&mut self, error: AppendError) -> StepEnd {
        match error {
            // The bytes were damaged in transit; the batches before them are in the log.
            AppendError::Corrupt { reason } => {
                let partition = self.partition();
                warn!(
                    %partition, reason,
                    "a leader's fetch response is corrupt; retrying"
                );
                self.schedule_refetch();
                StepEnd::Retry
            }
            AppendError::Storage(error) => self.storage_failed(&error),
            error => self.failed(&error),
        }
    }

    /// Keeps the records that a truncation removes, unless they are known to be unacknowledged.
    #[cold]
    fn quarantine_from(&mut self, offset: Offset) -> Result<(), StepEnd> {
        let high_watermark = self.log.high_watermark();
        let has_missed_cut = self.mirror.is_linked && offset < high_watermark;
        let first = if has_missed_cut { self.log.first_affected_by_cut(offset) } else { offset };
        // A leader that has failed leaves the ISR.
        let is_handover = offset >= high_watermark
            && self.following.machine.as_ref().is_some_and(|it| it.was_in_sync());
        let kept = match is_handover {
            true => self.log.quarantine_after_handover(first, self.time.appended_at),
            false => self.log.quarantine_from(first, self.time.appended_at),
        };
        let Some(kept) = kept.map_err(|error| self.storage_failed(&error))? else { return Ok(()) };
        let (partition, directory) = (self.partition(), self.log.path().display());
        let (from, last) = (kept.from.max(offset), kept.end.plus(-1));
        if self.following.machine.as_ref().is_some_and(|it| it.has_invalid_epoch()) {
            warn!(
                %partition, %directory,
                "the leader epoch at offset {from} is damaged: offsets {from} to {last} are \
                 quarantined, and fetched again"
            );
            return Ok(());
        }
        if !kept.is_committed {
            warn!(
                %partition, %directory,
                "the leader does not have offsets {from} to {last}, which were not known to be \
                 committed: they are truncated, and quarantined for at least a day"
            );
            return Ok(());
        }
        let acknowledged_end = self.log.acknowledged_end();
        if self.mirror.was_cut(acknowledged_end, position(self.log).last_epoch) {
            warn!(
                %partition, %directory,
                "offsets {from} to {last} were cut from the mirror, and are quarantined"
            );
            return Ok(());
        }
        let kind = if from < high_watermark { "committed" } else { "acks=1" };
        let loss = format!(
            "{kind} offsets {from} to {} were truncated because the leader does not have them, \
             and are quarantined",
            acknowledged_end.plus(-1)
        );
        warn!(%partition, %directory, "{loss}");
        // Health warns of the files of a handover, but must not stop a rolling restart.
        if !is_handover && let Err(error) = self.log.report_loss(&loss) {
            error!(%partition, %error, "cannot write the report of lost records");
        }
        Ok(())
    }

    /// A replica that has missed a cut may have compacted earlier records away, and copies all.
    #[cold]
    fn truncate_to(&mut self, end: Offset) -> Result<(), StepEnd> {
        if self.mirror.is_linked && end < self.log.high_watermark() && self.log.depends_on_tail(end)
        {
            return self.restart_log_at(Offset::ZERO);
        }
        let cut = self.log.truncate_to(end, self.time.appended_at);
        cut.map_err(|error| self.storage_failed(&error))
    }

    #[cold]
    fn restart_log_at(&mut self, start: Offset) -> Result<(), StepEnd> {
        let begun = self.log.reset_as_follower(start, self.time.appended_at);
        begun.map_err(|error| self.storage_failed(&error))
    }

    /// Fetches again from the log end offset, after a backoff.
    fn schedule_refetch(&mut self) {
        let troubles = self.following.troubles;
        self.following.begin_again(self.log);
        self.following.troubles = troubles;
        self.rest();
    }

    #[cold]
    fn rest(&mut self) {
        self.following.rest(self.time.now, self.time.longest_rest);
    }

    /// Handles a disk error. A full disk is retried, since space may be freed and nothing was
    /// changed.
    #[cold]
    fn storage_failed(&mut self, error: &StorageError) -> StepEnd {
        if error.is_offline() || *error == StorageError::Stopping {
            return StepEnd::Failed(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        if !error.is_transient() {
            return self.failed(error);
        }
        if self.following.troubles == 0 {
            let partition = self.partition();
            warn!(%partition, %error, "a follower is waiting for disk space");
        }
        self.schedule_refetch();
        StepEnd::Retry
    }

    fn failed(&self, error: &dyn std::fmt::Display) -> StepEnd {
        self.log_failure(error);
        StepEnd::Failed(ErrorCode::KAFKA_STORAGE_ERROR)
    }

    #[cold]
    fn log_failure(&self, why: &dyn std::fmt::Display) {
        error!(
            partition = %self.partition(), %why,
            "a follower cannot continue replicating"
        );
    }

    fn partition(&self) -> PartitionName<'_> {
        PartitionName(self.log.topic(), self.log.partition())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use milena_cluster::replica::follower::LeaderAndEpoch;
    use milena_protocol::codec::Records;
    use milena_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence, Uuid};
    use milena_protocol::record::batch::patch;
    use milena_protocol::record::{BatchBuilder, BatchOptions};
    use milena_storage::{DirectoryOptions, LogConfig, LogDirectory, RealDisk};

    use super::*;

    #[test]
    fn the_step_that_commits_an_open_transaction_also_keeps_it_unstable() {
        let root = tempfile::tempdir().unwrap();
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        let directory = LogDirectory::open(root.path(), options, Arc::new(RealDisk)).unwrap();
        let (id, epoch) = (Uuid::from_u128(9 << 64), LeaderEpoch(1));
        let mut log = directory.open_log("t", id, PartitionIndex(0), LogConfig::default()).unwrap();
        let mut following = FollowerState::begin(&log, LeaderAndEpoch { leader: NodeId(2), epoch });
        let mut batch = BatchBuilder::new(BatchOptions {
            producer_id: ProducerId(4),
            producer_epoch: ProducerEpoch(0),
            base_sequence: Sequence(0),
            is_transactional: true,
            ..Default::default()
        });
        batch.append(Timestamp(1), None, Some(b"v"), &[]);
        let mut batch = batch.build().unwrap().to_vec();
        patch::place(&mut batch, Offset(0), epoch);
        let responded = FetchPartitionResponse {
            high_watermark: Offset(1),
            log_start_offset: Offset(0),
            records: Some(Records(batch.into())),
            ..Default::default()
        };

        let (fetch, mut stable) = (following.ask.unwrap(), StableOffsetTracker::new(None));
        let response = (fetch_result(&responded, &fetch, |_| {}), records_of(&responded));
        let (now, longest_rest, mirror) = <(_, _, MirrorRole)>::default();
        let time = FetchResponseTiming { appended_at: Timestamp(1), now, longest_rest };
        FollowerStep::take(&mut log, &mut stable, &mut following, &fetch, response, &time, &mirror);
        assert_eq!(log.high_watermark(), Offset(1));
        assert_eq!(stable.published().last_stable_offset(Offset(1)), Offset(0));
    }
}
