//! Decides when a fetch completes: immediately, or after its partitions' offsets have advanced.

use std::future::poll_fn;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

use milena_protocol::record::run::Batches;
use milena_runtime::system::task_timer;

use super::pass::ReadPass;
use super::remote::awaits_remote;
use super::tally::SizeTally;
use super::*;

#[derive(PartialEq, Eq)]
enum WakeUp {
    Progress,
    Interruption,
}

impl FetchOperation<'_> {
    /// Reads the partitions and, while that yields too little, waits for more and reads again.
    /// Returns the last pass, or `None` if the broker is shutting down.
    pub(super) async fn read_or_wait(
        &self,
        mut session: Box<FetchSession>,
        period: Range<Instant>,
        times: &mut Option<FetchTimes>,
    ) -> Option<ReadPass> {
        let (mut now, mut deadline, mut is_first) = (period.start, period.end, true);
        loop {
            let mut pass = self.begin_pass(session, is_first);
            if !pass.is_complete() {
                pass = Box::pin(self.complete_pass(pass)).await?;
            }
            pass.session.remove_idle();
            if std::mem::take(&mut is_first) {
                deadline = self.remote_deadline(&pass.results, deadline);
            }
            if self.is_enough(&pass) || now >= deadline || has_backlog(&pass) {
                self.report_failing_store(&mut pass);
                return Some(pass);
            }
            let withheld = pass.results.iter().filter_map(|(_, found)| found.withheld_until);
            let until = withheld.fold(deadline, Instant::min);
            let mut tally = self.begin_tally(&pass);
            session = pass.discard();
            times.iter_mut().for_each(FetchTimes::waits);
            // Progress since the pass was not signalled for partitions that were not watched.
            if !(session.watch_active() && self.has_news(&session)) {
                let wake_up =
                    poll_fn(|context| self.poll_wake_up(&mut session, &mut tally, context));
                if task_timer::timeout_at(until, wake_up).await == Some(WakeUp::Interruption) {
                    deadline = now;
                }
            }
            now = Instant::now();
            times.iter_mut().for_each(FetchTimes::resumes);
            session.resume(now >= deadline, now.into_std());
        }
    }

    fn poll_wake_up(
        &self,
        session: &mut FetchSession,
        tally: &mut Option<SizeTally>,
        context: &Context<'_>,
    ) -> Poll<WakeUp> {
        // A follower with a new partition to fetch ends the wait by sending another request. This
        // needs no waker, because the connection polls its handler when one arrives.
        if self.is_follower() && self.context.peer.has_next_request.load(Ordering::Relaxed) {
            return Poll::Ready(WakeUp::Interruption);
        }
        ready!(session.poll_progress(context));
        if !tally.as_mut().is_some_and(|tally| self.keeps_waiting(tally, session)) {
            return Poll::Ready(WakeUp::Progress);
        }
        // Further signals get another poll, or they could hold up the deadline and other tasks.
        if session.poll_progress(context).is_ready() {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// Whether another pass may find something. This is cheaper than the pass.
    #[inline(never)]
    fn has_news(&self, session: &FetchSession) -> bool {
        session.active().iter().any(|id| {
            let FetchSlot { partition: Ok(partition), params, .. } = session.slot(*id) else {
                return true;
            };
            let offsets = partition.reader().offsets();
            !self.is_caught_up(partition, offsets, params.fetch_offset)
                || self.check(partition, params).is_err()
                || params.high_watermark < offsets.high_watermark
        })
    }

    /// Whether the results are enough to respond with, or the fetch keeps waiting.
    fn is_enough(&self, ReadPass { session, results, bytes, .. }: &ReadPass) -> bool {
        *bytes >= self.limits.min_bytes.max(1)
            || (self.limits.min_bytes == 0 && !awaits_remote(results))
            // Waiting would not add to a full read, or to a remote one, which its block bounds.
            || (*bytes > 0 && results.iter().any(|(_, it)| it.is_at_limit || it.remote.is_some()))
            || results.iter().any(|(_, found)| found.must_include() || found.has_new_high_watermark)
            || session.partition_count() == 0
    }
}

/// Whether there are records to respond with, and a read has left others behind: at the end of a
/// segment, or before a batch that does not fit. Only the next fetch can return those.
fn has_backlog(pass: &ReadPass) -> bool {
    pass.bytes > 0
        && pass.results.iter().any(|(_, found)| {
            let end = Batches::new(&found.records).last().map(|batch| batch.next_offset());
            end < found.readable_end
        })
}
