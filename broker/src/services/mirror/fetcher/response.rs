//! Applies the source's response for one partition.

use std::net::Ipv4Addr;
use std::time::Duration;

use milena_cluster::mirror::partition::{BatchHeader, CopyAction, SourceResponse};
use milena_cluster::mirror::progress::StopReason;
use milena_cluster::replica::bulk_copy::is_mirror_backlog;
use milena_cluster::replica::follower::EpochEnd;
use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::Batch;
use milena_protocol::record::batch::BatchError;
use milena_protocol::record::run::Batches;
use milena_replication::replicas::partition::ProduceError;
use milena_replication::replicas::partition::mirror::MirrorAppend;
use milena_replication::replicas::throttle::copy_pause::space_for_copies;
use milena_runtime::limits::state_budget::{Origin, StateRefusal};
use milena_runtime::security::{Principal, Requester};
use milena_runtime::system::blocking::run_in_place_if;
use milena_storage::{AppendError, StorageError};
use tokio::time::Instant;

use super::super::source::sentence;
use super::copy::{CopyState, PartitionCopy, Route, STOPPED_PAUSE};
use super::link::LinkFetcher;

/// The pause after an error that newer metadata of either cluster resolves.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Apache Kafka returns UNKNOWN_SERVER_ERROR while its remote tier is overloaded. After this long
/// the partition counts as stopped, so that it does not hold back the offsets of all groups.
const OVERLOAD_GRACE: Duration = Duration::from_secs(60);

/// The whole, intact batches at the start of a partition's records. Its lists are reused.
#[derive(Debug, Default)]
pub(super) struct ParsedBatches {
    headers: Vec<BatchHeader>,
    /// For each batch: the position after it, the records up to there, and its timestamp.
    ends: Vec<(usize, u64, Timestamp)>,
}

impl ParsedBatches {
    /// Fails if not even the first batch is usable. A later one is first in the next response.
    fn parse(&mut self, records: &[u8]) -> Result<(), BatchError> {
        self.headers.clear();
        self.ends.clear();
        let (mut rest, mut count) = (records, 0);
        while !rest.is_empty() {
            let parsed = Batch::parse(rest).and_then(|it| it.0.verify_crc().map(|()| it));
            let (batch, behind) = match parsed {
                Ok(parsed) => parsed,
                Err(_) if !self.headers.is_empty() => break,
                Err(error) => return Err(error),
            };
            (rest, count) = (behind, count + u64::from(batch.record_count().max(0).unsigned_abs()));
            self.headers.push(BatchHeader::of(&batch));
            self.ends.push((records.len() - rest.len(), count, batch.max_timestamp()));
        }
        Ok(())
    }
}

/// How a partition was requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FetchMode {
    /// With others, which may have filled the response.
    Shared,
    Alone,
    /// Alone, from a source that then returns a batch if the partition has one.
    Exhaustive,
}

/// The response for one partition, with its state locked.
pub(super) struct ResponseStep<'a> {
    pub(super) link: &'a LinkFetcher,
    pub(super) copy: &'a PartitionCopy,
    pub(super) state: &'a mut CopyState,
    pub(super) route: Route,
    pub(super) now: Timestamp,
}

impl ResponseStep<'_> {
    pub(super) fn take_fetch(
        &mut self,
        response: &FetchPartitionResponse,
        mode: FetchMode,
        parsed: &mut ParsedBatches,
    ) {
        let (diverging, high_watermark) = (&response.diverging_epoch, response.high_watermark);
        if response.error_code == ErrorCode::OFFSET_OUT_OF_RANGE {
            return self.step(SourceResponse::OutOfRange, &[], parsed);
        }
        if !response.error_code.is_none() {
            return self.take_error(response.error_code);
        }
        if diverging.end_offset != Offset::NONE {
            let source = EpochEnd { epoch: diverging.epoch, end_offset: diverging.end_offset };
            let own = self.copy.partition.own_end_of(source.epoch);
            return self.step(SourceResponse::Diverging { source, own }, &[], parsed);
        }
        if high_watermark < Offset::ZERO {
            return self.take_error(ErrorCode::OFFSET_NOT_AVAILABLE);
        }
        let records = response.records.as_ref().map(|records| &records.0[..]).unwrap_or_default();
        match parsed.parse(records) {
            Ok(()) => {}
            // Only the first partition of a response gets a whole batch at any size.
            Err(BatchError::Truncated { .. }) if mode == FetchMode::Shared => {
                self.state.is_isolated = true;
                return;
            }
            Err(BatchError::BadMagic(0 | 1)) => {
                let offset = records.first_chunk().map_or(-1, |field| i64::from_be_bytes(*field));
                return self.stop(StopReason::OldFormat { offset });
            }
            Err(error) => {
                return self.stop(StopReason::InvalidResponse { detail: sentence(error) });
            }
        }
        self.state.source_end = Some(high_watermark);
        let is_exhaustive = mode == FetchMode::Exhaustive;
        let batches =
            SourceResponse::Batches { batches: &parsed.headers, high_watermark, is_exhaustive };
        self.step(batches, records, parsed);
        if self.state.is_confirmed() {
            let start = response.log_start_offset;
            self.state.observe(&self.copy.partition, start, high_watermark, self.now);
        }
    }

    pub(super) fn take_range(&mut self, start: Offset, end: Offset) {
        self.state.source_end = Some(end);
        self.step(SourceResponse::Range { start, end }, &[], &ParsedBatches::default());
    }

    pub(super) fn take_error(&mut self, code: ErrorCode) {
        match code {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => self.stop(StopReason::Denied),
            ErrorCode::CORRUPT_MESSAGE | ErrorCode::KAFKA_STORAGE_ERROR => {
                self.stop(StopReason::InvalidResponse { detail: code.to_string() });
            }
            ErrorCode::UNKNOWN_SERVER_ERROR => {
                match self.state.failing_since.get_or_insert_with(Instant::now).elapsed() {
                    failing_for if failing_for < OVERLOAD_GRACE => self.back_off(failing_for),
                    _ => self.stop(StopReason::InvalidResponse { detail: code.to_string() }),
                }
            }
            _ if code.is_retriable() => {
                let since = *self.state.leaderless_since.get_or_insert_with(Instant::now);
                self.back_off(since.elapsed());
            }
            _ => self.stop(StopReason::InvalidResponse { detail: code.to_string() }),
        }
    }

    fn back_off(&mut self, failing_for: Duration) {
        let pause = (failing_for / 4).clamp(RETRY_PAUSE, STOPPED_PAUSE);
        self.state.release(&self.copy.partition, pause);
    }

    pub(super) fn stop(&mut self, reason: StopReason) {
        self.state.stop(&self.copy.partition, reason);
    }

    fn step(&mut self, response: SourceResponse<'_>, records: &[u8], parsed: &ParsedBatches) {
        self.state.leaderless_since = None;
        let conditions = self.state.conditions(&self.copy.partition, self.route, self.now);
        let Some(machine) = &mut self.state.machine else { return };
        let log_end_offset = machine.tip().end_offset;
        match machine.step(response, &conditions) {
            CopyAction::Continue => {}
            CopyAction::AwaitEpoch => self.state.release(&self.copy.partition, RETRY_PAUSE),
            CopyAction::Stop(reason) => self.stop(reason),
            CopyAction::Append { batches, restart_at } => {
                let at = MirrorAppend {
                    leader_epoch: self.state.plan.leader_epoch,
                    log_end_offset,
                    restart_at,
                };
                let before =
                    |index: usize| index.checked_sub(1).and_then(|last| parsed.ends.get(last));
                let (from, skipped, _) = before(batches.start).copied().unwrap_or_default();
                let (to, count, timestamp) = before(batches.end).copied().unwrap_or_default();
                let last = batches.end.checked_sub(1).and_then(|last| parsed.headers.get(last));
                let records = records.get(from..to).unwrap_or_default();
                if self.append(records, at, last.copied()) && last.is_some() {
                    self.link.count_copied(records.len(), count - skipped);
                    self.state.last_timestamp = Some(timestamp).filter(|at| at.0 >= 0);
                }
            }
        }
    }

    /// Admits the new producers among the batches. They count as the growth of this link.
    fn admit_producers(&self, records: &[u8]) -> Result<(), StateRefusal> {
        let partition = &self.copy.partition;
        let batches = Batches::new(records).filter(|batch| partition.needs_admission(batch));
        let mut producers: Vec<_> = batches.map(|batch| batch.producer_id()).collect();
        if producers.is_empty() {
            return Ok(());
        }
        producers.sort_unstable();
        producers.dedup();
        let principal = Principal::new("Mirror", &self.link.name);
        let requester = Requester { principal, address: Ipv4Addr::UNSPECIFIED.into() };
        let origin = Origin { requester: &requester, client_id: "" };
        partition.admit_producers(&origin, &producers)
    }

    /// Returns whether all batches were appended.
    fn append(&mut self, records: &[u8], at: MirrorAppend, last: Option<BatchHeader>) -> bool {
        let partition = &self.copy.partition;
        let end = last.map(|last| last.end_offset);
        let is_backlog = is_mirror_backlog(records.len(), end, self.state.source_end);
        let fits = || space_for_copies(partition.reader()) > records.len() as u64;
        // A log that starts again frees its space.
        if is_backlog && at.restart_at.is_none() && !partition.gate().run(fits) {
            let detail = "the disk has too little free space for the backlog".to_owned();
            self.stop(StopReason::Storage { detail });
            self.state.machine = None;
            return false;
        }
        if at.restart_at.is_none()
            && let Err(refusal) = self.admit_producers(records)
        {
            self.stop(StopReason::Storage { detail: refusal.to_string() });
            self.state.machine = None;
            return false;
        }
        let append = || partition.gate().run(|| partition.append_mirrored(records, at, self.now));
        let appended = run_in_place_if(at.restart_at.is_some(), append);
        if partition.is_durable() {
            partition.begin_sync(partition.reader().offsets().log_end_offset);
        }
        match appended {
            Ok((end, last_epoch)) => {
                self.state.machine.iter_mut().for_each(|it| it.advance(end, last_epoch, last));
                self.state.note_appended(partition, end, records.len());
                let from = at.log_end_offset.0;
                if let Some(start) = at.restart_at.filter(|start| (1..start.0).contains(&from)) {
                    let last = start.0 - 1;
                    warn!(%partition, from, last, "the source has deleted uncopied offsets");
                    self.state.missed = Some(((from, last), Instant::now()));
                }
                return true;
            }
            Err(
                ProduceError::Rejected(_)
                | ProduceError::Append(AppendError::Storage(
                    StorageError::Stopping | StorageError::Deleted,
                )),
            ) => self.state.release(partition, RETRY_PAUSE),
            Err(ProduceError::Append(error)) => {
                self.stop(StopReason::Storage { detail: sentence(error) })
            }
        }
        self.state.machine = None;
        false
    }
}
