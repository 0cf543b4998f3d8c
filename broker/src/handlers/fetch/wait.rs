//! Decides when a fetch completes: immediately, or after its partitions' offsets have advanced.

use std::future::poll_fn;
use std::sync::atomic::Ordering;
use std::task::Poll;

use milena_cluster::replica::quota::QuotaAllowance;
use milena_replication::replicas::fetch_session::{FetchSession, SentOffsets, WatchedLists};
use milena_replication::replicas::partition_waiters::{PartitionWaiters, WaiterRegistration};
use milena_runtime::system::task_timer;
use milena_storage::LogOffsets;

use super::read::ReadAttempt;
use super::remote::awaits_remote;
use super::*;

enum WaitEnd {
    Enough(Vec<PartitionReadResult>),
    /// These idle partitions have made progress.
    Changed(Vec<WantedPartition>),
    Timeout,
}

impl FetchOperation {
    /// Reads the partitions and, if that yields too little, waits for more and reads again.
    /// Partitions of a session leave `targets` when they become idle, and return with progress.
    pub(super) async fn read_or_wait(
        &self,
        targets: &mut Vec<FetchTarget>,
        idle: Option<IdlePartitions>,
        deadline: Instant,
        times: &mut Option<FetchTimes>,
    ) -> Vec<PartitionReadResult> {
        let results = self.read(targets, ReadAttempt::First).await;
        let deadline = self.remote_deadline(&results, deadline);
        if (targets.is_empty() && idle.is_none()) || self.is_enough(&results, deadline) {
            return results;
        }
        // They are read again, and would hold memory outside every budget until then.
        drop(results);
        times.iter_mut().for_each(FetchTimes::waits);
        loop {
            if let Some(idle) = &idle {
                let mut session = idle.session.lock();
                targets.retain(|target| !self.mark_idle(&mut session, target));
            }
            match self.wait(targets, idle.as_ref(), deadline, times).await {
                WaitEnd::Enough(results) => return results,
                WaitEnd::Changed(changed) => self.add_targets(targets, changed),
                WaitEnd::Timeout => break,
            }
        }
        times.iter_mut().for_each(FetchTimes::resumes);
        if let Some(idle) = &idle {
            self.add_targets(targets, idle.take_all_changed());
        }
        self.read(targets, ReadAttempt::Later).await
    }

    /// Lets fetches skip a partition until it makes progress. Returns false if it has something to
    /// report.
    pub(super) fn mark_idle(&self, session: &mut FetchSession, target: &FetchTarget) -> bool {
        let Ok(partition) = &target.partition else { return false };
        if self.has_news(target) {
            return false;
        }
        let (progress, log_end) = (partition.progress(), partition.log_end_waiters());
        let both = [progress, log_end];
        let (urgent, deferred) = match self.fetcher {
            // A consumer reads only up to the high watermark.
            FetcherKind::Consumer => (&both[..1], None),
            FetcherKind::Follower(..) if !self.broker.config.is_read_by_rack => {
                (&both[1..], Some(progress))
            }
            FetcherKind::Follower(..) | FetcherKind::Tool => (&both[..], None),
        };
        session.mark_idle(&target.wanted, WatchedLists { urgent, deferred }, || {
            let LogOffsets { high_watermark, log_start_offset, .. } = partition.reader().offsets();
            let is_idle = !self.has_news(target)
                && match self.fetcher {
                    // It can join the ISR only if the leader sees its fetches.
                    FetcherKind::Follower(follower, _) => partition.gates_high_watermark(follower),
                    FetcherKind::Consumer | FetcherKind::Tool => true,
                };
            is_idle.then_some(SentOffsets { high_watermark, log_start_offset })
        })
    }

    /// Waits until the fetch is complete, or must continue with more partitions.
    async fn wait(
        &self,
        targets: &[FetchTarget],
        idle: Option<&IdlePartitions>,
        deadline: Instant,
        times: &mut Option<FetchTimes>,
    ) -> WaitEnd {
        let register = || WaiterRegistration::on(targets.iter().flat_map(|it| self.waiters(it)));
        // If any record is enough, the first check usually ends the fetch.
        let mut waiting = (self.limits.min_bytes > 1).then(register);
        loop {
            let (has_news, mut resumes_at) = self.check_progress(targets);
            if has_news {
                times.iter_mut().for_each(FetchTimes::resumes);
                let results = self.read(targets, ReadAttempt::Later).await;
                if self.is_enough(&results, deadline) {
                    return WaitEnd::Enough(results);
                }
                // Other followers may have used up the quota since.
                let withheld = results.iter().filter_map(|found| found.withheld_until).min();
                resumes_at = withheld.or(resumes_at);
            }
            let Some(waiting) = &waiting else {
                waiting = Some(register());
                continue;
            };
            let until = resumes_at.map_or(deadline, |at| at.min(deadline));
            let idle_changed = async {
                match idle {
                    Some(idle) => idle.changed().await,
                    None => std::future::pending().await,
                }
            };
            let has_moved = tokio::select! {
                biased;
                () = poll_fn(|_| self.poll_interruption()) => return WaitEnd::Timeout,
                changed = idle_changed => return WaitEnd::Changed(changed),
                moved = task_timer::timeout_at(until, waiting.moved()) => moved.is_some(),
            };
            if !has_moved && until == deadline {
                return WaitEnd::Timeout;
            }
        }
    }

    /// A follower with a new partition to fetch ends the wait by sending another request. This
    /// needs no waker, because the connection polls its handler when one arrives.
    fn poll_interruption(&self) -> Poll<()> {
        let is_interrupted = matches!(self.fetcher, FetcherKind::Follower(..))
            && self.context.peer.has_next_request.load(Ordering::Relaxed);
        if is_interrupted { Poll::Ready(()) } else { Poll::Pending }
    }

    fn has_records(&self, partition: &Partition, wanted: PartitionFetchParams) -> bool {
        wanted.fetch_offset < self.read_end(partition, partition.reader().offsets())
    }

    /// Whether it makes sense to read a partition again. This is cheaper than reading all of them
    /// when one has moved.
    pub(super) fn has_news(&self, target: &FetchTarget) -> bool {
        let Ok(partition) = &target.partition else { return true };
        let (offsets, wanted) = (partition.reader().offsets(), target.wanted.params);
        wanted.fetch_offset < self.read_end(partition, offsets)
            || wanted.fetch_offset > offsets.log_end_offset
            || wanted.fetch_offset < offsets.log_start_offset
            || self.check(partition, wanted).is_err()
            || self.has_new_high_watermark(offsets, wanted)
    }

    /// Whether a follower needs a new high watermark at once, for the consumers that read from it.
    pub(super) fn has_new_high_watermark(
        &self,
        offsets: LogOffsets,
        wanted: PartitionFetchParams,
    ) -> bool {
        self.broker.config.is_read_by_rack && wanted.high_watermark < offsets.high_watermark
    }

    /// The offsets whose progress the fetch waits for.
    fn waiters<'a>(
        &self,
        target: &'a FetchTarget,
    ) -> impl Iterator<Item = &'a PartitionWaiters> + use<'a> {
        let (visible_end, log_end) = match self.fetcher {
            FetcherKind::Consumer => (true, false),
            FetcherKind::Follower(..) => (self.broker.config.is_read_by_rack, true),
            FetcherKind::Tool => (true, true),
        };
        let partition = target.partition.as_ref().ok();
        let progress = partition.filter(|_| visible_end).map(|it| it.progress());
        progress.into_iter().chain(partition.filter(|_| log_end).map(|it| it.log_end_waiters()))
    }

    /// Whether the results are enough to respond with, or the fetch keeps waiting.
    fn is_enough(&self, results: &[PartitionReadResult], deadline: Instant) -> bool {
        let bytes: usize = results.iter().map(|found| found.records.len()).sum();
        bytes >= self.limits.min_bytes.max(1)
            || (self.limits.min_bytes == 0 && !awaits_remote(results))
            // A remote read is bounded by its block, so waiting would not add to it.
            || (bytes > 0 && results.iter().any(|found| found.remote.is_some()))
            || results.iter().any(|found| found.must_include() || found.has_new_high_watermark)
            || Instant::now() >= deadline
    }

    /// Returns whether reading again is worthwhile, and when the replication quota will allow the
    /// withheld partitions.
    fn check_progress(&self, targets: &[FetchTarget]) -> (bool, Option<Instant>) {
        let QuotaAllowance::NothingUntil(at) = self.throttle_allowance(targets) else {
            return (targets.iter().any(|target| self.has_news(target)), None);
        };
        let at = self.broker.replicas.shared().clock().at(at);
        let (mut has_news, mut resumes_at) = (false, None);
        for target in targets {
            match &target.partition {
                Ok(partition) if self.is_withheld(partition) => {
                    has_news |= self.check(partition, target.wanted.params).is_err();
                    resumes_at = resumes_at
                        .or(self.has_records(partition, target.wanted.params).then_some(at));
                }
                _ => has_news |= self.has_news(target),
            }
        }
        (has_news, resumes_at)
    }
}
