//! Reading the partitions of a fetch, within its limits.

use std::ops::ControlFlow;

use milena_cluster::replica::FollowerFetch;
use milena_cluster::replica::read_replica::rack_aware;
use milena_replication::replicas::error_codes::read_code;
use milena_storage::{AbortedTransaction, LogOffsets, ReadError, ReadLimit, ReadSlice};

use super::throttled::{ResponseBudget, ThrottleDecision};
use super::*;

/// Whether a fetch reads for the first time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadAttempt {
    /// The first read, at which the leader records its follower's progress.
    First,
    /// A read after waiting for more records.
    Later,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadThread {
    /// One that serves connections: it reads only what is in memory.
    Reactor,
    /// One that may wait for this data directory.
    Blocking(Uuid),
}

/// The results for the first partitions of a fetch.
struct ReadProgress {
    results: Vec<PartitionReadResult>,
    left: ResponseBudget,
}

impl FetchOperation {
    /// Reads all partitions in order. Those that are not in memory use a thread of their data
    /// directory, so that a disk that hangs holds no other threads.
    pub(super) async fn read(
        &self,
        targets: &[FetchTarget],
        attempt: ReadAttempt,
    ) -> Vec<PartitionReadResult> {
        let left = ResponseBudget::new(self.limits.max_bytes, self.throttle_allowance(targets));
        let mut progress = ReadProgress { results: Vec::with_capacity(targets.len()), left };
        self.read_on(targets, &mut progress, (attempt, ReadThread::Reactor));
        let mut shared: Option<Arc<[FetchTarget]>> = None;
        while let Some(FetchTarget { partition: Ok(cold), .. }) =
            targets.get(progress.results.len())
        {
            let wanted = Arc::clone(shared.get_or_insert_with(|| targets.into()));
            let (operation, thread) = (self.clone(), ReadThread::Blocking(cold.directory_id()));
            let read = cold.gate().spawn(move || {
                operation.read_on(&wanted, &mut progress, (attempt, thread));
                progress
            });
            let Ok(advanced) = Box::pin(read).await else {
                // The broker is shutting down.
                let code = self.downgraded(ErrorCode::KAFKA_STORAGE_ERROR);
                return targets.iter().map(|_| PartitionReadResult::fault(code)).collect();
            };
            progress = advanced;
        }
        progress.results
    }

    /// How much may be read of a partition.
    fn limit(
        &self,
        partition: &Partition,
        offsets: LogOffsets,
        wanted: PartitionFetchParams,
        left: ResponseBudget,
    ) -> ReadLimit {
        ReadLimit {
            upper: self.read_end(partition, offsets),
            max_bytes: left.bytes.min(wanted.max_bytes.max(0) as usize),
            at_least_one_batch: left.is_first,
            skips_empty: self.fetcher == FetcherKind::Consumer,
            includes_unconfirmed: self.fetcher == FetcherKind::Tool,
        }
    }

    /// The offset before which the fetcher may read.
    pub(super) fn read_end(&self, partition: &Partition, offsets: LogOffsets) -> Offset {
        if self.fetcher != FetcherKind::Consumer {
            offsets.log_end_offset
        } else if self.limits.committed_only {
            partition.last_stable_offset()
        } else {
            offsets.high_watermark
        }
    }

    /// Continues up to the first partition for whose disk this thread may not wait.
    fn read_on(
        &self,
        targets: &[FetchTarget],
        ReadProgress { results, left }: &mut ReadProgress,
        how: (ReadAttempt, ReadThread),
    ) {
        for target in targets.iter().skip(results.len()) {
            let found = match &target.partition {
                Ok(partition) => self.read_one(partition, target.wanted.params, *left, how),
                Err(code) => PartitionReadResult::fault(self.downgraded(*code)),
            };
            if found.is_on_disk {
                return;
            }
            let aborted_bytes = found.aborted.as_ref().map_or(0, |it| size_of_val(it.as_slice()));
            left.bytes = left.bytes.saturating_sub(found.records.len() + aborted_bytes);
            left.is_first &= found.records.is_empty();
            if found.is_throttled {
                left.throttled_bytes += found.records.len() as u64;
            }
            results.push(found);
        }
    }

    fn read_one(
        &self,
        partition: &Partition,
        wanted: PartitionFetchParams,
        left: ResponseBudget,
        (attempt, thread): (ReadAttempt, ReadThread),
    ) -> PartitionReadResult {
        if let Err(code) = self.check(partition, wanted) {
            return PartitionReadResult::fault(code);
        }
        if let Some(found) = self.redirect(partition, wanted) {
            return found;
        }
        let diverging = diverging(partition, wanted);
        if attempt == ReadAttempt::First
            && diverging.is_none()
            && let Err(code) = self.record_follower_fetch(partition, wanted)
        {
            return PartitionReadResult::fault(code);
        }
        let reader = partition.reader();
        // As in Kafka, the response has the offsets from before the read.
        let offsets = reader.offsets();
        let mut found = PartitionReadResult {
            high_watermark: offsets.high_watermark,
            last_stable_offset: partition.last_stable_offset(),
            log_start_offset: offsets.log_start_offset,
            aborted: self.limits.committed_only.then(Vec::new),
            has_new_high_watermark: self.has_new_high_watermark(offsets, wanted),
            is_first_of_epoch: wanted
                .followed_epoch
                .is_some_and(|epoch| epoch != wanted.current_leader_epoch),
            ..PartitionReadResult::default()
        };
        if self.is_position_query() {
            return PartitionReadResult { high_watermark: partition.replicated_end(), ..found };
        }
        if let Some(diverging) = diverging {
            match diverging {
                Ok(common_end) => found.diverging = Some(common_end),
                Err(code) => return PartitionReadResult::fault(code),
            }
            return found;
        }
        let read_remote = |limit: ReadLimit, found: PartitionReadResult| match self.read_remote(
            partition,
            (wanted.fetch_offset, limit),
            found,
        ) {
            ControlFlow::Break(found) => found,
            ControlFlow::Continue(fetch_offset) => {
                let wanted = PartitionFetchParams { fetch_offset, ..wanted };
                self.read_one(partition, wanted, left, (attempt, thread))
            }
        };
        let mut limit = self.limit(partition, offsets, wanted, left);
        if self.should_skip_uploaded(partition, wanted, offsets) {
            return read_remote(limit, found);
        }
        match self.throttle(partition, limit, left) {
            ThrottleDecision::Unlimited => {}
            ThrottleDecision::Within(throttled) => {
                limit = throttled;
                found.is_throttled = true;
            }
            // Without the records the follower has no use for the high watermark.
            ThrottleDecision::Withheld(withheld_until) => {
                return PartitionReadResult {
                    has_new_high_watermark: false,
                    withheld_until,
                    ..found
                };
            }
        }
        let may_wait = matches!(thread, ReadThread::Blocking(it) if it == partition.directory_id());
        let read = match may_wait {
            _ if wanted.fetch_offset == offsets.log_end_offset => {
                Ok(Some(ReadSlice { records: Bytes::new(), first_offset: wanted.fetch_offset }))
            }
            false => partition.read_in_memory(wanted.fetch_offset, limit),
            true => reader.read_blocking(wanted.fetch_offset, limit).map(Some),
        };
        let read = read.and_then(|slice| match slice {
            Some(slice) if self.limits.committed_only && !slice.records.is_empty() => {
                found.aborted = aborted(partition, &slice, limit.upper, may_wait)?;
                Ok(found.aborted.is_some().then_some(slice))
            }
            slice => Ok(slice),
        });
        // Checked last, because the segment and its transaction index may have just left the disk.
        let is_in_doubt = read.is_err() || self.limits.committed_only;
        if is_in_doubt && partition.is_only_remote(wanted.fetch_offset) {
            return read_remote(limit, found);
        }
        match read {
            Ok(None) => PartitionReadResult { is_on_disk: true, ..found },
            Ok(Some(slice)) => PartitionReadResult { records: slice.records, ..found },
            Err(error) => PartitionReadResult {
                high_watermark: offsets.high_watermark,
                log_start_offset: offsets.log_start_offset,
                ..PartitionReadResult::fault(self.downgraded(self.read_fault(partition, error)))
            },
        }
    }

    /// Checks that this broker may still serve a partition.
    pub(super) fn check(
        &self,
        partition: &Partition,
        wanted: PartitionFetchParams,
    ) -> Result<(), ErrorCode> {
        if partition.is_retired() {
            // The replicas' image is newer than the published one, which follows the logs.
            let is_gone = self.broker.replicas.image().topic_by_id(partition.topic_id()).is_none();
            return Err(match is_gone {
                true => self.no_such_topic(),
                false => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            });
        }
        // A log that has yet to adopt the bucket would look empty or short.
        let is_behind = self.fetcher == FetcherKind::Consumer
            && (partition.tier().awaited_epoch().is_some() || self.is_left_behind(partition));
        if is_behind || self.needs_leader() && !partition.is_leading() {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        partition.check_epoch(wanted.current_leader_epoch)
    }

    /// Whether the partition has continued without this replica, whose disk hangs. It gets no more
    /// records but accepts its old leader epoch, so its consumers would not leave.
    fn is_left_behind(&self, partition: &Partition) -> bool {
        // Before that, the leader would send the consumers of this rack back.
        let has_left_isr = || {
            let image = self.broker.metadata.image();
            let known = image.partition(partition.topic_id(), partition.index());
            known.is_some_and(|it| !it.isr.contains(&self.broker.node_id))
        };
        !partition.is_leading()
            && (partition.is_fenced() || (partition.is_disk_stuck() && has_left_isr()))
    }

    /// Redirects a consumer to a replica in its rack (KIP-392). The response has no records.
    fn redirect(
        &self,
        partition: &Partition,
        wanted: PartitionFetchParams,
    ) -> Option<PartitionReadResult> {
        let may_redirect = self.fetcher == FetcherKind::Consumer
            && self.broker.config.is_read_by_rack
            && !self.rack.is_empty()
            && partition.is_leading();
        if !may_redirect {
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
            rack_aware(&self.rack, own_rack, replicas).filter(|id| is_reachable(*id))
        })?;
        let offsets = partition.reader().offsets();
        Some(PartitionReadResult {
            high_watermark: offsets.high_watermark,
            last_stable_offset: partition.last_stable_offset(),
            log_start_offset: offsets.log_start_offset,
            aborted: self.limits.committed_only.then(Vec::new),
            preferred_replica: Some(preferred),
            ..PartitionReadResult::default()
        })
    }

    /// Notes that a follower has all records before its fetch offset, if that offset is in this
    /// log. Its log must not diverge.
    fn record_follower_fetch(
        &self,
        partition: &Partition,
        wanted: PartitionFetchParams,
    ) -> Result<(), ErrorCode> {
        let FetcherKind::Follower(follower, broker_epoch) = self.fetcher else { return Ok(()) };
        let offsets = partition.reader().offsets();
        let range = offsets.log_start_offset..=offsets.log_end_offset;
        if !range.contains(&wanted.fetch_offset) {
            return Ok(());
        }
        let leader_epoch = match wanted.current_leader_epoch {
            LeaderEpoch::NONE => partition.leader_epoch(),
            epoch => epoch,
        };
        partition
            .fetched_by(
                FollowerFetch {
                    follower,
                    broker_epoch,
                    leader_epoch,
                    followed_epoch: wanted.followed_epoch,
                    fetch_offset: wanted.fetch_offset,
                    log_start_offset: wanted.log_start_offset,
                    leader_end_offset: offsets.log_end_offset,
                    is_full: wanted.is_full,
                },
                partition.now(),
            )
            .map(drop)
    }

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

    /// The code for a missing topic, which depends on how the request names it.
    fn no_such_topic(&self) -> ErrorCode {
        if self.by_id { ErrorCode::UNKNOWN_TOPIC_ID } else { ErrorCode::UNKNOWN_TOPIC_OR_PARTITION }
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
fn diverging(
    partition: &Partition,
    wanted: PartitionFetchParams,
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
