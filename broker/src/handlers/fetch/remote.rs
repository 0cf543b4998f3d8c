//! The part of a fetch that is below the local start of a tiered partition.
//!
//! Consumers get those records from the bucket, and never OFFSET_OUT_OF_RANGE, which would reset
//! them. Followers do not copy them, but continue at the leader's local start, so that every
//! replica has the records that remain if tiering is switched off.

use std::ops::ControlFlow;

use milena_cluster::configs::{TopicTiering, broker_keys};
use milena_replication::replicas::error_codes::read_code;
use milena_storage::{LogOffsets, ReadLimit};

use super::pass::ReadPass;
use super::*;
use crate::services::tiering::{RemoteRead, TieredSlice};

impl FetchOperation<'_> {
    /// Completes `found` from the remote tier, without waiting for it. Returns the local start if
    /// the fetch continues there instead.
    pub(super) fn read_remote(
        &self,
        partition: &Partition,
        (from, limit): (Offset, ReadLimit),
        found: PartitionReadResult,
    ) -> ControlFlow<PartitionReadResult, Offset> {
        let fault = |code| PartitionReadResult {
            high_watermark: found.high_watermark,
            log_start_offset: found.log_start_offset,
            ..PartitionReadResult::fault(code)
        };
        if self.is_follower() {
            // The field is otherwise unused with this error, and saves the follower a request.
            let last_stable_offset = match self.lets_followers_skip(partition) {
                true => Offset::NONE,
                false => partition.reader().offsets().local_start_offset,
            };
            let moved = fault(ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE);
            return ControlFlow::Break(PartitionReadResult { last_stable_offset, ..moved });
        }
        ControlFlow::Break(match self.broker.tiering.poll_remote(partition, from, limit) {
            Ok(RemoteRead::OnDisk(local_start)) => return ControlFlow::Continue(local_start),
            Ok(RemoteRead::Ready(TieredSlice { slice, aborted })) => {
                let aborted = aborted.iter().flatten().map(|it| FetchAbortedTransaction {
                    producer_id: it.producer_id,
                    first_offset: it.first_offset,
                });
                PartitionReadResult {
                    aborted: self.limits.committed_only.then(|| aborted.collect()),
                    records: slice.records,
                    remote: Some(RemoteProgress::Done),
                    ..found
                }
            }
            Ok(RemoteRead::Pending { is_failing }) => {
                let progress =
                    if is_failing { RemoteProgress::Failing } else { RemoteProgress::Loading };
                PartitionReadResult { remote: Some(progress), ..found }
            }
            Err(error) => fault(self.downgraded(read_code(&error))),
        })
    }

    /// Whether the fetcher is a new replica that should skip what is uploaded. While the store is
    /// away it copies from the disk instead.
    #[inline]
    pub(super) fn should_skip_uploaded(
        &self,
        partition: &Partition,
        wanted: &PartitionFetchParams,
        offsets: LogOffsets,
    ) -> bool {
        let FetcherKind::Follower(follower, _) = self.fetcher else { return false };
        wanted.last_fetched_epoch == LeaderEpoch::NONE
            && wanted.fetch_offset >= offsets.log_start_offset
            && self.may_skip_from(partition, follower, wanted.fetch_offset)
    }

    #[cold]
    fn may_skip_from(&self, partition: &Partition, follower: NodeId, from: Offset) -> bool {
        self.broker.tiering.tiered_end(partition).is_some_and(|it| from < it.0)
            && self.lets_followers_skip(partition)
            && self.broker.tiering.is_store_reachable(partition)
            && !partition.gates_high_watermark(follower)
    }

    fn lets_followers_skip(&self, partition: &Partition) -> bool {
        let image = self.broker.metadata.image();
        let resolver = self.broker.resolver(&image);
        resolver.broker(broker_keys::FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE)
            && TopicTiering::frees_disks(&resolver, partition.topic())
    }

    /// Gives a fetch that has only pending remote reads at least `remote.fetch.max.wait.ms`.
    pub(super) fn remote_deadline(&self, results: &ReadResults, deadline: Instant) -> Instant {
        if !awaits_remote(results) {
            return deadline;
        }
        deadline.max(
            Instant::now() + self.broker.tiering.setting(broker_keys::REMOTE_FETCH_MAX_WAIT_MS),
        )
    }

    /// Reports the failing store to a fetch that has waited in vain. Clients retry this error.
    pub(super) fn report_failing_store(&self, pass: &mut ReadPass) {
        if pass.bytes > 0 {
            return;
        }
        let results = pass.results.iter_mut().map(|(_, found)| found);
        for found in results.filter(|it| it.remote == Some(RemoteProgress::Failing)) {
            found.error_code = self.downgraded(ErrorCode::KAFKA_STORAGE_ERROR);
        }
    }
}

/// Whether a remote read is pending, and there are no other records to respond with.
pub(super) fn awaits_remote(results: &ReadResults) -> bool {
    results.iter().any(|(_, found)| found.remote.is_some_and(|it| it != RemoteProgress::Done))
        && results.iter().all(|(_, found)| found.records.is_empty())
}
