//! Applies a leader's response to the partitions of a lane, in short bounded sections of their data
//! directory.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use milena_protocol::api::fetch::{FetchPartitionResponse, FetchResponse};
use milena_protocol::ids::Offset;
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::system::blocking::run_in_place_if;
use milena_runtime::system::clock::WallClock;
use milena_runtime::system::disk_gate::DiskGate;
use milena_runtime::system::simulated_waits::{self, DiskWork};
use milena_runtime::system::tasks;
use milena_runtime::telemetry::otlp::stages;
use tokio::time::{Instant, timeout};

use super::super::partition::Partition;
use super::super::partition::follow::AfterResponse;
use super::super::role::ReplicaFetch;
use super::plan::FetchPlan;
use super::settlements::QUICK;
use crate::replicas::follower_step::{FetchFollowUp, FetchResponseTiming, is_costly, records_of};

/// Appending this many bytes of one partition takes a millisecond or more, which is worth handing
/// the thread's other tasks to another one.
const COSTLY_FROM_BYTES: usize = 2 << 20;
/// The same for a replica that catches up. Its file grows in bursts, so an append often allocates
/// space, which waits for the file's direct writes.
const COSTLY_BACKLOG_BYTES: usize = 128 << 10;
/// This many truncations share one write of the checkpoint files. More would gain little, because
/// the periodic checkpoint undoes the announcements.
const TRUNCATED_TOGETHER: usize = 128;
/// How long a response with many partitions may delay the thread's other tasks.
const LONGEST_TURN: Duration = Duration::from_millis(1);
/// A turn reads the clock after this many bytes, and counts [`PART_BYTES`] more for each partition.
const UNTIMED_BYTES: usize = 64 << 10;
const PART_BYTES: usize = 8 << 10;

/// Applies a response, and starts the syncs without which a fetch must not acknowledge it. After an
/// error, a partition backs off for at most `backoff`.
pub(super) async fn apply(
    plan: &mut FetchPlan,
    response: &FetchResponse,
    gate: &DiskGate,
    backoff: Duration,
) {
    let appending = stages::begin("append");
    let mut parts = Vec::new();
    for topic in &response.responses {
        parts.extend(topic.partitions.iter().map(|responded| {
            let key = TopicIdPartition::new(topic.topic_id, responded.partition_index);
            ResponsePart { key, index: plan.index_of(&key), responded }
        }));
    }
    if !parts.is_empty() {
        simulated_waits::wait(DiskWork::Append).await;
    }
    let is_quick = plan.settlements().is_quick();
    let (settling, copies, next, announced_end) = Default::default();
    let mut walk =
        ResponseWalk { plan, gate, parts: &parts, backoff, next, announced_end, settling, copies };
    while !parts.is_empty() && gate.run(|| walk.take_turn()) {
        walk.begin_settlements();
        tasks::yield_now().await;
    }
    walk.begin_settlements();
    drop(appending);
    if !walk.copies.is_empty() || !walk.plan.settlements().is_empty() {
        tasks::rarely(|| finish(walk.plan, walk.copies, is_quick)).await;
    }
}

/// Waits for the work that the next fetch should not overtake.
async fn finish(
    plan: &mut FetchPlan,
    copies: Vec<(Arc<Partition>, FetchFollowUp)>,
    is_quick: bool,
) {
    let _stage = (is_quick || !copies.is_empty()).then(|| stages::begin("sync"));
    // Paced copies leave the disk to other work by writing one at a time.
    for (partition, follow_up) in copies {
        partition.settled(follow_up).await;
    }
    let all_settled = poll_fn(|context| {
        let _ = plan.poll_settled(context);
        if is_quick && !plan.settlements().is_empty() { Poll::Pending } else { Poll::Ready(()) }
    });
    let _ = timeout(QUICK, all_settled).await;
}

struct ResponsePart<'a> {
    key: TopicIdPartition,
    /// Its index in the plan.
    index: Option<usize>,
    responded: &'a FetchPartitionResponse,
}

impl ResponsePart<'_> {
    /// The offset at which the log must end, if it diverges.
    fn truncation(&self) -> Option<Offset> {
        let end = self.responded.diverging_epoch.end_offset;
        (self.responded.error_code.is_none() && end != Offset::NONE).then_some(end)
    }
}

/// The progress through a response.
struct ResponseWalk<'a> {
    plan: &'a mut FetchPlan,
    gate: &'a DiskGate,
    parts: &'a [ResponsePart<'a>],
    backoff: Duration,
    next: usize,
    /// The truncations of the parts before this one have been announced to their logs.
    announced_end: usize,
    /// The work that this turn has left.
    settling: Vec<(Arc<Partition>, FetchFollowUp)>,
    /// The same for the paced copies of all turns.
    copies: Vec<(Arc<Partition>, FetchFollowUp)>,
}

impl ResponseWalk<'_> {
    /// Syncs that begin together can share one write of the journal.
    fn begin_settlements(&mut self) {
        for (partition, follow_up) in self.settling.drain(..) {
            self.plan.settle(partition, follow_up);
        }
    }

    /// Applies parts for about [`LONGEST_TURN`]. Returns whether any are left.
    fn take_turn(&mut self) -> bool {
        let (parts, began_at, appended_at) = (self.parts, Instant::now(), WallClock.now());
        let now = self.plan.clock().now();
        let time = FetchResponseTiming { appended_at, now, longest_rest: self.backoff };
        let mut untimed_bytes = 0;
        while let Some(part) = parts.get(self.next) {
            if self.next >= self.announced_end && part.truncation().is_some() {
                self.announce_truncations();
            }
            self.take(part, &time);
            self.next += 1;
            untimed_bytes += PART_BYTES + records_of(part.responded).len();
            let is_timed = untimed_bytes >= UNTIMED_BYTES || is_costly(part.responded);
            if is_timed && self.next < parts.len() {
                if began_at.elapsed() >= LONGEST_TURN {
                    return true;
                }
                untimed_bytes = 0;
            }
        }
        false
    }

    #[cold]
    fn announce_truncations(&mut self) {
        let ahead = self.parts.iter().enumerate().skip(self.next);
        let truncations =
            ahead.filter_map(|(at, part)| Some((at, part.index?, part.truncation()?)));
        self.announced_end = self.parts.len();
        for (at, index, end) in truncations.take(TRUNCATED_TOGETHER) {
            self.announced_end = at + 1;
            if let Some((partition, _)) = self.plan.requested(index) {
                partition.expect_truncation(end);
            }
        }
    }

    fn take(&mut self, part: &ResponsePart<'_>, time: &FetchResponseTiming) {
        let Some(index) = part.index else { return };
        let Some((partition, requested)) = self.plan.requested(index) else { return };
        // The nested section releases the tasks that the previous part has woken.
        let take = || {
            self.gate.run(|| match partition.throttle().copy_pause.is_copy() {
                true => take_as_copy(partition, requested, part.responded, time),
                false => partition.take(requested, part.responded, time),
            })
        };
        match run_in_place_if(may_block(requested.fetch_offset, part.responded), take) {
            Some(AfterResponse::Fetch(next)) => self.plan.advance(index, next),
            Some(AfterResponse::Settle(after)) if after == FetchFollowUp::default() => {
                self.plan.mark_stale(index);
            }
            Some(AfterResponse::Settle(after)) if after.copied_bytes > 0 => {
                partition.begin_to_settle(after);
                self.copies.push((Arc::clone(partition), after));
                self.plan.mark_stale(index);
            }
            Some(AfterResponse::Settle(after)) => {
                self.settling.push((Arc::clone(partition), after))
            }
            None => self.plan.restart(part.key),
        }
    }
}

/// As [`Partition::take`], for a bulk copy. Without space, it takes only the leader's offsets.
#[cold]
fn take_as_copy(
    partition: &Partition,
    requested: &ReplicaFetch,
    responded: &FetchPartitionResponse,
    time: &FetchResponseTiming,
) -> Option<AfterResponse> {
    let pause = &partition.throttle().copy_pause;
    // Once it has caught up, the leader's acknowledgements may wait for it.
    if requested.fetch_offset >= responded.high_watermark || !responded.error_code.is_none() {
        pause.resume();
    } else if !pause.admit(partition.reader(), time.now) {
        let offsets = FetchPartitionResponse { records: None, ..responded.clone() };
        return partition.take(requested, &offsets, time).map(|after| match after {
            AfterResponse::Fetch(_) => AfterResponse::Settle(FetchFollowUp::default()),
            AfterResponse::Settle(_) => after,
        });
    }
    partition.take(requested, responded, time)
}

/// Whether applying a response would hold up the thread's other tasks.
fn may_block(fetch_offset: Offset, responded: &FetchPartitionResponse) -> bool {
    let is_behind = fetch_offset < responded.high_watermark;
    let costly_bytes = if is_behind { COSTLY_BACKLOG_BYTES } else { COSTLY_FROM_BYTES };
    is_costly(responded) || records_of(responded).len() >= costly_bytes
}

#[cfg(test)]
mod tests {
    use milena_protocol::codec::Records;

    use super::*;

    #[test]
    fn only_a_replica_that_catches_up_hands_off_its_thread_for_a_default_sized_response() {
        let responded = FetchPartitionResponse {
            high_watermark: Offset(100),
            records: Some(Records(vec![0; 1 << 20].into())),
            ..Default::default()
        };
        assert!(may_block(Offset(99), &responded));
        assert!(!may_block(Offset(100), &responded));
    }
}
