//! The visit of one partition: its checks, a follower's progress, and the read within the limits.

use std::ops::ControlFlow;

use bytes::BytesMut;
use milena_cluster::replica::FollowerFetch;
use milena_cluster::replica::read_replica::rack_aware;
use milena_cluster::time::MonotonicTime;
use milena_replication::replicas::error_codes::read_code;
use milena_storage::{AbortedTransaction, LogOffsets, ReadError, ReadLimit, ReadSlice};

use super::throttled::{ResponseBudget, ThrottleDecision};
use super::*;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadThread {
    /// One that serves connections: it reads only what is in memory.
    Reactor,
    /// One that may wait for this data directory.
    Blocking(Uuid),
}

/// The circumstances of a visit.
pub(super) struct Visit<'a> {
    pub(super) left: &'a ResponseBudget,
    pub(super) copies: &'a mut BytesMut,
    pub(super) thread: ReadThread,
    /// The current time, if the follower's progress is to be recorded.
    pub(super) fetched_at: Option<MonotonicTime>,
    /// Whether acknowledgements wait for the follower. Recording its progress updates this.
    pub(super) is_in_sync: bool,
}

impl FetchOperation<'_> {
    #[inline(always)]
    pub(super) fn visit(
        &self,
        partition: &Partition,
        wanted: &PartitionFetchParams,
        visit: &mut Visit<'_>,
    ) -> PartitionReadResult {
        if let Err(code) = self.check(partition, wanted) {
            return PartitionReadResult::fault(code);
        }
        if let Some(rack) = &self.rack
            && let Some(found) = self.redirect(partition, wanted, rack)
        {
            return found;
        }
        let diverging = diverging(partition, wanted);
        if let Some(now) = visit.fetched_at.filter(|_| diverging.is_none()) {
            match self.record_follower_fetch(partition, wanted, now) {
                Ok(is_in_sync) => visit.is_in_sync = is_in_sync,
                Err(code) => return PartitionReadResult::fault(code),
            }
        }
        // As in Kafka, the response has the offsets from before the read.
        let offsets = partition.reader().offsets();
        let mut found = PartitionReadResult {
            has_new_high_watermark: wanted.high_watermark < offsets.high_watermark,
            is_first_of_epoch: wanted
                .followed_epoch
                .is_some_and(|epoch| epoch != wanted.current_leader_epoch),
            ..self.without_records(partition, offsets)
        };
        if self.is_position_query() {
            found.high_watermark = partition.replicated_end();
        } else if let Some(diverging) = diverging {
            match diverging {
                Ok(common_end) => found.diverging = Some(common_end),
                Err(code) => return PartitionReadResult::fault(code),
            }
        } else if self.is_caught_up(partition, offsets, wanted.fetch_offset) {
            // A follower can join the ISR only if the leader sees its fetches.
            found.may_idle = (visit.is_in_sync || !self.is_follower())
                && !found.has_new_high_watermark
                && !found.is_first_of_epoch;
        } else {
            self.read(partition, (wanted, offsets), visit, &mut found);
        }
        found
    }

    #[inline]
    fn without_records(&self, partition: &Partition, offsets: LogOffsets) -> PartitionReadResult {
        PartitionReadResult {
            high_watermark: offsets.high_watermark,
            last_stable_offset: partition.stable_offset_at(offsets.high_watermark),
            log_start_offset: offsets.log_start_offset,
            aborted: self.limits.committed_only.then(Vec::new),
            ..PartitionReadResult::default()
        }
    }

    /// The offset before which the fetcher may read.
    #[inline]
    pub(super) fn read_end(&self, partition: &Partition, offsets: LogOffsets) -> Offset {
        match self.fetcher {
            FetcherKind::Consumer if self.limits.committed_only => {
                partition.stable_offset_at(offsets.high_watermark)
            }
            FetcherKind::Consumer => offsets.high_watermark,
            FetcherKind::Follower(..) | FetcherKind::Tool => offsets.log_end_offset,
        }
    }

    /// Whether an offset is in the local log, and the fetcher has nothing to read there.
    #[inline]
    pub(super) fn is_caught_up(
        &self,
        partition: &Partition,
        offsets: LogOffsets,
        from: Offset,
    ) -> bool {
        from >= self.read_end(partition, offsets)
            && (offsets.local_start_offset..=offsets.log_end_offset).contains(&from)
    }

    /// Adds the records to `found`, or the reason why there are none.
    #[inline(always)]
    fn read(
        &self,
        partition: &Partition,
        (wanted, offsets): (&PartitionFetchParams, LogOffsets),
        visit: &mut Visit<'_>,
        found: &mut PartitionReadResult,
    ) {
        let mut limit = ReadLimit {
            upper: self.read_end(partition, offsets),
            max_bytes: visit.left.bytes.min(wanted.max_bytes.max(0) as usize),
            at_least_one_batch: visit.left.is_first,
            skips_empty: self.fetcher == FetcherKind::Consumer,
            includes_unconfirmed: self.fetcher == FetcherKind::Tool,
        };
        if self.should_skip_uploaded(partition, wanted, offsets) {
            return self.read_uploaded(partition, (wanted, limit), visit, found);
        }
        match self.throttle(partition, limit, visit.left) {
            ThrottleDecision::Unlimited => {}
            ThrottleDecision::Within(throttled) => (limit, found.is_throttled) = (throttled, true),
            // Without the records the follower has no use for the high watermark.
            ThrottleDecision::Withheld(until) => {
                (found.has_new_high_watermark, found.withheld_until) = (false, until);
                return;
            }
        }
        let may_wait =
            matches!(visit.thread, ReadThread::Blocking(it) if it == partition.directory_id());
        let mut read = match may_wait {
            false => partition.read_in_memory(wanted.fetch_offset, limit, Some(visit.copies)),
            true => partition.reader().read_blocking(wanted.fetch_offset, limit).map(Some),
        };
        if self.limits.committed_only
            && let Ok(Some(slice)) = &read
            && !slice.records.is_empty()
        {
            match aborted(partition, slice, limit.upper, may_wait) {
                Ok(None) => read = Ok(None),
                Ok(aborted) => found.aborted = aborted,
                Err(error) => read = Err(error),
            }
        }
        // Checked last, because the segment and its transaction index may have just left the disk.
        let is_in_doubt = read.is_err() || self.limits.committed_only;
        if is_in_doubt && partition.is_only_remote(wanted.fetch_offset) {
            return self.read_uploaded(partition, (wanted, limit), visit, found);
        }
        match read {
            Ok(None) => found.is_on_disk = true,
            Ok(Some(slice)) => found.records = slice.records,
            Err(error) => {
                *found = PartitionReadResult {
                    high_watermark: offsets.high_watermark,
                    log_start_offset: offsets.log_start_offset,
                    ..PartitionReadResult::fault(self.downgraded(self.read_fault(partition, error)))
                };
            }
        }
    }

    #[cold]
    #[inline(never)]
    fn read_uploaded(
        &self,
        partition: &Partition,
        (wanted, limit): (&PartitionFetchParams, ReadLimit),
        visit: &mut Visit<'_>,
        found: &mut PartitionReadResult,
    ) {
        *found = match self.read_remote(
            partition,
            (wanted.fetch_offset, limit),
            std::mem::take(found),
        ) {
            ControlFlow::Break(found) => found,
            ControlFlow::Continue(fetch_offset) => {
                self.visit(partition, &PartitionFetchParams { fetch_offset, ..*wanted }, visit)
            }
        };
    }

    /// Checks that this broker may still serve a partition.
    #[inline(always)]
    pub(super) fn check(
        &self,
        partition: &Partition,
        wanted: &PartitionFetchParams,
    ) -> Result<(), ErrorCode> {
        if partition.is_retired() {
            return Err(self.retired_code(partition));
        }
        let is_leading = partition.is_leading();
        // A log that has yet to adopt the bucket would look empty or short.
        let is_behind = self.fetcher == FetcherKind::Consumer
            && (partition.tier().awaited_epoch().is_some()
                || !is_leading && self.is_left_behind(partition));
        if is_behind || !is_leading && self.needs_leader() {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        partition.check_epoch(wanted.current_leader_epoch)
    }

    #[cold]
    fn retired_code(&self, partition: &Partition) -> ErrorCode {
        // The replicas' image is newer than the published one, which follows the logs.
        match self.broker.replicas.image().topic_by_id(partition.topic_id()) {
            Some(_) => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            None if self.by_id() => ErrorCode::UNKNOWN_TOPIC_ID,
            None => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        }
    }

    /// Whether the partition has continued without this follower, whose disk hangs. It gets no more
    /// records but accepts its old leader epoch, so its consumers would not leave.
    fn is_left_behind(&self, partition: &Partition) -> bool {
        // Before that, the leader would send the consumers of this rack back.
        let has_left_isr = || {
            let image = self.broker.metadata.image();
            let known = image.partition(partition.topic_id(), partition.index());
            known.is_some_and(|it| !it.isr.contains(&self.broker.node_id))
        };
        partition.is_fenced() || (partition.is_disk_stuck() && has_left_isr())
    }

    /// Redirects a consumer to a replica in its rack (KIP-392). The response has no records.
    fn redirect(
        &self,
        partition: &Partition,
        wanted: &PartitionFetchParams,
        rack: &str,
    ) -> Option<PartitionReadResult> {
        if !partition.is_leading() {
            return None;
        }
        let image = self.broker.metadata.image();
        let own_rack = image.broker(self.broker.node_id).and_then(|broker| broker.rack.as_deref());
        let listener = &self.context.peer.listener;
        let is_reachable = |id: NodeId| {
            let broker = image.broker(id).filter(|broker| !broker.fenced);
            broker.is_some_and(|broker| broker.endpoints.iter().any(|at| *at.name == **listener))
        };
        let preferred = partition.preferred_replica(wanted.fetch_offset, |replicas| {
            rack_aware(rack, own_rack, replicas).filter(|id| is_reachable(*id))
        })?;
        let found = self.without_records(partition, partition.reader().offsets());
        Some(PartitionReadResult { preferred_replica: Some(preferred), ..found })
    }

    /// Notes that a follower has all records before its fetch offset, if that offset is in this
    /// log. Its log must not diverge. Returns whether acknowledgements wait for it.
    fn record_follower_fetch(
        &self,
        partition: &Partition,
        wanted: &PartitionFetchParams,
        now: MonotonicTime,
    ) -> Result<bool, ErrorCode> {
        let FetcherKind::Follower(follower, broker_epoch) = self.fetcher else { return Ok(false) };
        let offsets = partition.reader().offsets();
        let range = offsets.log_start_offset..=offsets.log_end_offset;
        if !range.contains(&wanted.fetch_offset) {
            return Ok(false);
        }
        let leader_epoch = match wanted.current_leader_epoch {
            LeaderEpoch::NONE => partition.leader_epoch(),
            epoch => epoch,
        };
        let fetch = FollowerFetch {
            follower,
            broker_epoch,
            leader_epoch,
            followed_epoch: wanted.followed_epoch,
            fetch_offset: wanted.fetch_offset,
            log_start_offset: wanted.log_start_offset,
            leader_end_offset: offsets.log_end_offset,
            is_full: wanted.is_full,
        };
        partition.fetched_by(fetch, now)
    }

    #[cold]
    fn read_fault(&self, partition: &Partition, error: ReadError) -> ErrorCode {
        let code = read_code(&error);
        if let ReadError::OutOfRange { offset, log_end_offset, .. } = error
            && self.fetcher == FetcherKind::Consumer
            && (!partition.is_leading() || (partition.is_mirror() && offset > log_end_offset))
        {
            // The leader or the source may have records that this replica does not have yet.
            return ErrorCode::OFFSET_NOT_AVAILABLE;
        }
        // The repair logs damage once.
        let is_logged = error.is_offline() || matches!(error, ReadError::Corrupt { .. });
        if code == ErrorCode::KAFKA_STORAGE_ERROR && !is_logged {
            error!(%partition, %error, "cannot read the log");
        }
        code
    }

    /// Clients before version 6 do not know KAFKA_STORAGE_ERROR.
    pub(super) fn downgraded(&self, code: ErrorCode) -> ErrorCode {
        if code == ErrorCode::KAFKA_STORAGE_ERROR && self.context.version <= 5 {
            ErrorCode::NOT_LEADER_OR_FOLLOWER
        } else {
            code
        }
    }
}

/// Where the fetcher's log and this one diverge (KIP-595): the last common epoch and its end offset
/// here. None if they agree, or if the request does not name the epoch of the fetcher's last
/// record.
#[inline]
fn diverging(
    partition: &Partition,
    wanted: &PartitionFetchParams,
) -> Option<Result<(LeaderEpoch, Offset), ErrorCode>> {
    if wanted.last_fetched_epoch == LeaderEpoch::NONE {
        return None;
    }
    let known = partition.end_offset_for_epoch(wanted.last_fetched_epoch);
    let Some((epoch, end)) = known else {
        return Some(Err(ErrorCode::OFFSET_OUT_OF_RANGE));
    };
    let differs = epoch < wanted.last_fetched_epoch || end < wanted.fetch_offset;
    differs.then_some(Ok((epoch, end)))
}

/// The aborted transactions of a slice; `None` if this thread must not wait for them.
fn aborted(
    partition: &Partition,
    slice: &ReadSlice,
    upper: Offset,
    may_wait: bool,
) -> Result<Option<Vec<FetchAbortedTransaction>>, ReadError> {
    let aborted = match may_wait {
        false => partition.gate().run(|| partition.reader().aborted_in_memory(slice, upper)),
        true => Some(partition.reader().aborted_in(slice, upper)?),
    };
    let convert = |transaction: AbortedTransaction| FetchAbortedTransaction {
        producer_id: transaction.producer_id,
        first_offset: transaction.first_offset,
    };
    Ok(aborted.map(|aborted| aborted.into_iter().map(convert).collect()))
}
