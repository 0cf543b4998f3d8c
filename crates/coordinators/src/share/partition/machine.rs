//! A share partition as a stepped machine: it decides which member gets which records, and when a
//! record is finished. One instance serves one group on one leader of the topic partition.
//!
//! | Invariant | Detail |
//! | --- | --- |
//! | a record is held by one member at a time | until the member acknowledges it or leaves, or its lock expires |
//! | an acknowledged record stays acknowledged | it takes effect, and the response is sent, once it is stored |
//! | no record is skipped | the stored start is the first offset that is not finished |
//! | no record ends unnoticed | it is accepted, gets a dead letter, or is reported as dropped |
//! | an undeliverable record is not lost | it is archived once its dead letter is written, if the group has dead letters |
//! | a record fails a limited number of times | an orderly close is no failure; the last attempt delivers it alone, so that it cannot cause others to fail |
//! | a record that makes members close holds up no other | the records of repeated closes return in ever smaller responses, and at last after a pause |
//! | no record is early | a backoff or a delay runs from a time by which the failure or the append had happened, and a delivery time is compared with a fresh reading of the clock |
//! | a key's records are delivered in order | with key order, each waits until the one before it is deleted or stored as not deliverable |
//! | the number of ranges is bounded | by the lock limit, because finished and waiting neighbours are merged |

use std::marker::PhantomData;
use std::ops::Range;

use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, Offset};

use super::delay::{AppendTimes, DeliveryDelay};
use super::drops::{DropReason, DroppedRecords};
use super::input::{ShareInput, ShareOutput};
use super::isolation::{ClosedRecords, is_pause};
use super::key_index::KeyIndex;
use super::letter_queue::DeadLetterQueue;
use super::letters::DeadLetterCause;
use super::offset_spans::OffsetSpans;
use super::progress::StoredProgress;
use super::ranges::{DeadLetterStep, Delivery, DeliveryPhase, DeliveryRanges, count, overlap};
use super::rules::{KafkaShareRules, ShareRules};
use super::scan_progress::{MAX_LOOK_AHEAD, ScanProgress};
use super::settings::ShareSettings;
use super::waiting_lists::WaitingLists;
use crate::share::backoff::RetryBackoff;
use crate::share::state::{DeliveryState, ShareState, StateBatch};

/// A state with more batches has had a backoff. Its failed records are too many to be available at
/// once, even if the backoff is disabled now.
const MAX_PLAIN_BATCHES: usize = 50_000;
/// A state with more undelivered records has had key order or delivery times. The same applies.
const MAX_PLAIN_RECORDS: i64 = 50_000;
/// The number of loaded batches that are packed at a time.
pub(super) const LOAD_STEP: usize = 4_096;

#[derive(Clone, Debug)]
pub struct SharePartitionStart {
    /// The state that the share coordinator has stored, read with the leader's epoch.
    pub state: ShareState,
    /// Its start offset. If there was none, it was decided and stored.
    pub start: Offset,
    /// The log, from its start offset to its end offset.
    pub log: Range<Offset>,
    pub settings: ShareSettings,
    /// A time after `state` and `log` were read.
    pub now: ClockReading,
    /// From [`SharePartition::append_times`] in the same leader epoch, or else the default.
    pub append_times: AppendTimes,
}

/// The records of a topic partition as one share group sees them.
#[derive(Clone, Debug)]
pub struct SharePartition<R = KafkaShareRules> {
    pub(super) settings: ShareSettings,
    pub(super) state_epoch: i32,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) ranges: DeliveryRanges,
    pub(super) stored: StoredProgress,
    pub(super) letters: DeadLetterQueue,
    pub(super) waiting: WaitingLists,
    pub(super) scan: ScanProgress,
    /// Empty without key order.
    pub(super) keys: KeyIndex,
    /// The records that an operator has dropped while members held them.
    pub(super) revoked: OffsetSpans,
    pub(super) closed: ClosedRecords,
    /// Whether the current step must wake a fetch.
    pub(super) has_news: bool,
    /// What the current step must report.
    drops: Vec<DroppedRecords>,
    pub(super) delay: DeliveryDelay,
    /// Relates timestamps to the monotonic clock, so that setting the wall clock changes no wait.
    pub(super) origin: ClockReading,
    rules: PhantomData<R>,
}

impl<R: ShareRules> SharePartition<R> {
    /// Starts delivering. Records that were still in flight under the previous leader are delivered
    /// again. The caller must then step with [`ShareInput::Tick`], because the previous leader may
    /// have left dead letters to write, and records may have been deleted since.
    pub fn begin(begin: SharePartitionStart) -> Self {
        let SharePartitionStart { state, start, log, settings, now, append_times } = begin;
        let mut begun = Self {
            settings,
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            ranges: DeliveryRanges::starting_at(start.max(log.start).min(log.end)),
            stored: StoredProgress::new(start),
            letters: DeadLetterQueue::default(),
            waiting: WaitingLists::default(),
            scan: ScanProgress { look_ahead: MAX_LOOK_AHEAD, clock: now, ..Default::default() },
            keys: KeyIndex::default(),
            revoked: OffsetSpans::default(),
            closed: ClosedRecords::default(),
            has_news: false,
            drops: Vec::new(),
            delay: DeliveryDelay::new(append_times),
            origin: now,
            rules: PhantomData,
        };
        let deleted = start..begun.start();
        if !deleted.is_empty() && R::reports_earlier_deletions() {
            let over = state.batches.iter().filter(|batch| batch.state.is_over());
            let over: i64 = over.map(|batch| count(&overlap(&batch.span(), &deleted)).max(0)).sum();
            begun.note_drop(DropReason::Deleted, deleted.clone(), count(&deleted) - over);
        }
        let is_large = state.batches.len() > MAX_PLAIN_BATCHES;
        let do_failures_wait = (settings.backoff.is_enabled() || is_large) && R::resumes_backoff();
        begun.waiting.scheduled.schedule(RetryBackoff::default());
        begun.ranges.keep_from(Some(begun.start()));
        for batches in state.batches.chunks(LOAD_STEP) {
            begun.load(batches, log.end, do_failures_wait);
        }
        begun.ranges.keep_from(begun.waiting.first());
        begun.scan.end = begun.start();
        begun.configure(now.instant, settings);
        let seen_at = if R::resumes_delay() { now.instant } else { MonotonicTime::default() };
        begun.delay.appended(seen_at, log.end);
        begun
    }

    /// Appends stored batches, as far as they are in the log.
    fn load(&mut self, batches: &[StateBatch], log_end: Offset, do_failures_wait: bool) {
        let (mut waiting, mut unscanned) = (Vec::new(), Vec::new());
        for batch in batches {
            // Nothing is stored for records that were still in flight, blocked or scheduled.
            unscanned.extend(self.load_available(batch.first.min(log_end), 0));
            let (first, last) = (self.ranges.end(), batch.last.min(log_end.plus(-1)));
            if last < first {
                continue;
            }
            let count = batch.delivery_count;
            let phase = match batch.state {
                DeliveryState::Available if do_failures_wait && batch.has_failed() => {
                    let now = self.origin.wall;
                    let failed_at = Some(batch.failed_at.map_or(now, |at| at.min(now)));
                    waiting.push(StateBatch { first, last, failed_at, ..*batch });
                    self.ranges.append(last.plus(1), Delivery::WAITING);
                    continue;
                }
                DeliveryState::Available | DeliveryState::Due => {
                    unscanned.extend(self.load_available(last.plus(1), count));
                    continue;
                }
                DeliveryState::Archiving => {
                    self.letters.add(first..last.plus(1));
                    let cause = match R::is_spent(count, self.settings.delivery_limit) {
                        true => DeadLetterCause::DeliveredTooOften,
                        false => DeadLetterCause::Rejected,
                    };
                    DeliveryPhase::Archiving(cause, DeadLetterStep::Due)
                }
                finished => DeliveryPhase::Finished(finished),
            };
            self.ranges.append(last.plus(1), Delivery { count, phase, returned_by: None });
        }
        self.waiting.retries.merge(&waiting);
        self.waiting.unscanned.merge(&unscanned);
    }

    /// Appends deliverable records up to `end`. Returns them if they must wait as unscanned.
    fn load_available(&mut self, end: Offset, count: i16) -> Option<StateBatch> {
        let first = self.ranges.end();
        let are_many = end.0 - first.0 > MAX_PLAIN_RECORDS - self.ranges.totals().available;
        let must_wait = are_many || (self.settings.scans() && R::scans_loaded_gaps());
        let available = Delivery { count, ..Delivery::NEW };
        self.ranges.append(end, if must_wait { Delivery::WAITING } else { available });
        (must_wait && first < end).then(|| StateBatch::available(first..end, count))
    }

    pub fn step(&mut self, now: MonotonicTime, input: ShareInput, outputs: &mut Vec<ShareOutput>) {
        let (available, were_open) = (self.ranges.totals().available, self.open_limits());
        self.delay.release_if_due(now);
        match input {
            ShareInput::Acquire(wanted) if !self.settings.scans() => {
                outputs.push(ShareOutput::Acquired(self.acquire(now, &wanted)));
            }
            ShareInput::AcquireEligible(wanted) if self.settings.scans() => {
                outputs.push(ShareOutput::Acquired(self.acquire_eligible(now, &wanted)));
            }
            // The settings have changed since the read.
            ShareInput::Acquire(_) | ShareInput::AcquireEligible(_) => {
                outputs.push(ShareOutput::Acquired(Vec::new()));
            }
            ShareInput::Scanned(scan) => self.scanned(now, &scan),
            ShareInput::WallClock(wall) => self.set_wall_clock(now, wall),
            ShareInput::LookAhead(limit) => self.scan.look_ahead = limit.clamp(1, MAX_LOOK_AHEAD),
            ShareInput::Acknowledge { id, member, acknowledgements } => {
                self.acknowledge(now, (id, &member), &acknowledgements, outputs);
            }
            ShareInput::Intervene { id, intervention } => self.intervene(id, intervention, outputs),
            ShareInput::Written(result) => self.written(now, result, outputs),
            ShareInput::LettersWritten(end) => self.dead_letters_written(now, end),
            ShareInput::MemberLeft(member) => self.free_records_of(now, &member, true),
            ShareInput::MemberClosed(member) => {
                self.free_records_of(now, &member, !R::forgives_close())
            }
            ShareInput::LogStart(offset) => self.forget_before(offset),
            ShareInput::LogEnd(offset) => self.delay.appended(now, offset),
            ShareInput::Configured(settings) => self.configure(now, settings),
            ShareInput::Tick => self.free_expired(now),
        }
        // A write without changes completes at once, and can end waits.
        let wake_index = outputs.len();
        self.write(now, outputs);
        self.end_waits(now);
        let has_more = std::mem::take(&mut self.has_news)
            || self.ranges.totals().available > available
            || self.open_limits().into_iter().zip(were_open).any(|(is, was)| is && !was);
        if has_more && (R::wakes_for_eligible() || !self.settings.scans()) {
            outputs.insert(wake_index, ShareOutput::Wake);
        }
        if !self.drops.is_empty() {
            outputs.splice(wake_index..wake_index, self.drops.drain(..).map(ShareOutput::Dropped));
        }
        self.write_letters(now, outputs);
    }

    /// Reports that this many unfinished records of a span end without a dead letter.
    pub(super) fn note_drop(&mut self, reason: DropReason, span: Range<Offset>, records: i64) {
        if records <= 0 || !R::reports_drop(reason) {
            return;
        }
        match self.drops.last_mut() {
            Some(last) if last.reason == reason && last.span.end == span.start => {
                (last.span.end, last.records) = (span.end, last.records + records);
            }
            _ => self.drops.push(DroppedRecords { reason, span, records }),
        }
    }

    /// Reports the records of a span whose state is selected, before the caller finishes them.
    pub(super) fn note_drops_in(
        &mut self,
        reason: DropReason,
        span: Range<Offset>,
        selects: &dyn Fn(&Delivery) -> bool,
    ) {
        let found = self.ranges.within(span).filter(|(_, delivery)| selects(delivery));
        for span in found.map(|(span, _)| span).collect::<Vec<_>>() {
            self.note_drop(reason, span.clone(), count(&span));
        }
    }

    /// Whether each of the limits that can make a fetch wait allows progress.
    fn open_limits(&self) -> [bool; 3] {
        [self.has_room(), self.may_acquire(), self.may_scan()]
    }

    /// When the driver has to step with [`ShareInput::Tick`] unless another input comes first.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let lock = self.ranges.next_lock().map(|(until, _)| until);
        let (retry, delay) = (self.next_retry_at(), self.delay.held_until());
        let writes = self.stored.retry_at().into_iter().chain(self.letters.retry_at());
        writes.chain(lock).chain(retry).chain(delay).chain(self.next_scheduled_at()).min()
    }

    pub fn settings(&self) -> ShareSettings {
        self.settings
    }

    /// The state epoch with which the state was read.
    pub fn state_epoch(&self) -> i32 {
        self.state_epoch
    }

    /// When the log has grown; none if the group has no delivery delay.
    pub fn append_times(&self) -> Option<&AppendTimes> {
        self.delay.times()
    }

    /// The first offset that is not finished.
    pub fn start(&self) -> Offset {
        self.ranges.start()
    }

    /// The first offset that was never delivered or scanned.
    pub fn end(&self) -> Offset {
        self.ranges.end()
    }

    pub fn archiving_records(&self) -> i64 {
        self.ranges.totals().archiving
    }

    /// Returns whether all changes are stored.
    pub fn is_stored(&self) -> bool {
        self.stored.is_complete()
    }

    fn configure(&mut self, now: MonotonicTime, settings: ShareSettings) {
        let before = std::mem::replace(&mut self.settings, settings);
        let view = |it: ShareSettings| {
            it.scans().then_some((it.is_ordered, it.has_delivery_times, it.is_committed_only))
        };
        if view(before) != view(settings) && R::rescans_after_change() {
            self.restart_scan();
        }
        self.waiting.retries.schedule(settings.backoff);
        self.delay.configure(now, settings.delay);
        self.configure_dead_letters();
    }

    fn forget_before(&mut self, offset: Offset) {
        let open = self.open_records() + (offset.0 - self.ranges.end().0).max(0);
        let deleted = self.ranges.start()..offset;
        self.waiting.forget_before(offset);
        if R::unblocks_after_retention() {
            self.keys.finish(Offset::ZERO..offset);
        }
        self.ranges.keep_from(self.waiting.first());
        self.ranges.forget_before(offset);
        self.note_drop(DropReason::Deleted, deleted, open - self.open_records());
    }

    /// Counts the unfinished records below the end of the ranges.
    pub(super) fn open_records(&self) -> i64 {
        let totals = self.ranges.totals();
        let waiting = totals.failed + self.waiting.records();
        totals.available + totals.acquired + totals.archiving + waiting
    }

    pub(super) fn free_expired(&mut self, now: MonotonicTime) {
        while let Some((until, span)) = self.ranges.next_lock()
            && R::is_over(until, now)
        {
            let has_failed = !self.ranges.around(span.start).is_some_and(|it| is_pause(it.1));
            self.free(span, has_failed);
        }
    }

    /// Releases acquired records. After a failure, they are given up or wait for the retry backoff.
    /// Otherwise the delivery does not count, which is safe because its count was never stored.
    pub(super) fn free(&mut self, span: Range<Offset>, has_failed: bool) {
        let (limit, given_up) = (self.settings.delivery_limit, self.given_up());
        let retried = match self.settings.backoff.is_enabled() {
            true => DeliveryPhase::Failed(self.next_write()),
            false => DeliveryPhase::Available,
        };
        // Their delivery counts isolate them from now on.
        if has_failed && !self.closed.is_empty() {
            self.closed.remove(span.clone());
        }
        if has_failed && !self.settings.has_dead_letters {
            self.note_drops_in(DropReason::DeliveryLimit, span.clone(), &|it| {
                matches!(it.phase, DeliveryPhase::Acquired(_)) && R::is_spent(it.count, limit)
            });
        }
        self.ranges.update(span.clone(), |delivery| {
            if let DeliveryPhase::Acquired(_) = delivery.phase {
                delivery.count -= i16::from(!has_failed);
                delivery.phase = match R::is_spent(delivery.count, limit) {
                    _ if !has_failed => DeliveryPhase::Available,
                    true => given_up.clone(),
                    false => retried.clone(),
                };
            }
        });
        self.store(span.clone());
        if !R::unblocks_only_when_stored()
            && self.ranges.within(span.clone()).all(|(_, it)| !it.phase.holds_key())
        {
            self.keys.finish(span.clone());
        }
        // They may have been acquired before the scan started again.
        if self.settings.scans()
            && (span.end > self.scan.end || self.keys.blocked(span.clone()).next().is_some())
        {
            self.readmit(span);
        }
    }

    fn free_records_of(&mut self, now: MonotonicTime, member: &Text, has_failed: bool) {
        if !R::frees_records_of_former_members() {
            return;
        }
        let all = self.ranges.start()..self.ranges.end();
        let mut held = Vec::new();
        for (span, delivery) in self.ranges.within(all) {
            match &delivery.phase {
                DeliveryPhase::Acquired(lock) if lock.member == *member => held.push((span, true)),
                DeliveryPhase::Finishing { lock, .. } if lock.member == *member => {
                    held.push((span, false));
                }
                _ => {}
            }
        }
        if !has_failed {
            let acquired: Vec<_> = held.iter().filter(|it| it.1).map(|it| it.0.clone()).collect();
            self.isolate(&acquired);
        }
        for (span, is_acquired) in held {
            if is_acquired {
                self.free(span, has_failed);
                continue;
            }
            // Records that the member has finished become available immediately if that cannot be
            // stored.
            self.ranges.update(span, |delivery| {
                if let DeliveryPhase::Finishing { lock, .. } = &mut delivery.phase {
                    lock.until = now;
                }
            });
        }
    }

    /// Checks the invariants, at a cost that grows with the number of ranges.
    pub fn check_invariants(&self) {
        self.ranges.check_invariants();
        self.waiting.all().into_iter().for_each(|list| list.check_invariants());
        let writes = || self.stored.waiting.iter().map(|(write, _)| *write);
        assert!(writes().is_sorted(), "acknowledgements would complete out of order");
        assert!(writes().all(|write| write <= self.next_write()), "a request awaits no write");
        let is_writing = self.stored.write.is_some();
        assert!(!is_writing || self.stored.retry_at.is_none(), "a write during the backoff");
    }
}
