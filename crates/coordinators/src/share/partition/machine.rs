//! A share partition as a stepped machine: it decides which member gets which records, and when a
//! record is finished. One instance serves one group on one leader of the topic partition.
//!
//! | Invariant | Detail |
//! | --- | --- |
//! | a record is held by one member at a time | until the member acknowledges it or leaves, or its lock expires |
//! | an acknowledged record stays acknowledged | it takes effect, and the response is sent, once it is stored |
//! | no record is skipped | the stored start is the first offset that is not finished |
//! | an undeliverable record is not lost | it is archived once its dead letter is written, if the group has dead letters |
//! | a record is redelivered a limited number of times | the last attempt delivers it alone, so that it cannot cause others to fail |
//! | no record is early | a backoff or a delay runs from a time by which the failure or the append had happened |
//! | the number of ranges is bounded | by the lock limit, because finished and waiting neighbours are merged |

use std::marker::PhantomData;
use std::ops::Range;

use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, Offset};

use super::delay::{AppendTimes, DeliveryDelay};
use super::input::{ShareInput, ShareOutput};
use super::letter_queue::DeadLetterQueue;
use super::letters::DeadLetterCause;
use super::progress::StoredProgress;
use super::ranges::{DeadLetterStep, Delivery, DeliveryPhase, DeliveryRanges};
use super::rules::{KafkaShareRules, ShareRules};
use super::settings::ShareSettings;
use crate::share::batch_list::BatchList;
use crate::share::state::{DeliveryState, ShareState, StateBatch};

/// A state with more batches has had a backoff. Its failed records are too many to be available at
/// once, even if the backoff is disabled now.
const MAX_PLAIN_BATCHES: usize = 50_000;
/// The number of loaded batches that are packed at a time.
const LOAD_STEP: usize = 4_096;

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
    /// The records in their retry backoff.
    pub(super) waiting: BatchList,
    pub(super) delay: DeliveryDelay,
    /// Relates timestamps to the monotonic clock, so that setting the wall clock changes no wait.
    pub(super) origin: ClockReading,
    rules: PhantomData<R>,
}

impl<R: ShareRules> SharePartition<R> {
    /// Starts delivering. Records that were still in flight under the previous leader are delivered
    /// again. The caller must then step with [`ShareInput::Tick`], because the previous leader may
    /// have left dead letters to write.
    pub fn begin(begin: SharePartitionStart) -> Self {
        let SharePartitionStart { state, start, log, settings, now, append_times } = begin;
        let mut begun = Self {
            settings,
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            ranges: DeliveryRanges::starting_at(start.max(log.start).min(log.end)),
            stored: StoredProgress::new(start),
            letters: DeadLetterQueue::default(),
            waiting: BatchList::default(),
            delay: DeliveryDelay::new(append_times),
            origin: now,
            rules: PhantomData,
        };
        let is_large = state.batches.len() > MAX_PLAIN_BATCHES;
        let do_failures_wait = (settings.backoff.is_enabled() || is_large) && R::resumes_backoff();
        for batches in state.batches.chunks(LOAD_STEP) {
            begun.load(batches, log.end, do_failures_wait);
        }
        begun.configure(now.instant, settings);
        let seen_at = if R::resumes_delay() { now.instant } else { MonotonicTime::default() };
        begun.delay.appended(seen_at, log.end);
        begun
    }

    /// Appends stored batches, as far as they are in the log.
    fn load(&mut self, batches: &[StateBatch], log_end: Offset, do_failures_wait: bool) {
        let mut waiting = Vec::new();
        for batch in batches {
            // Nothing is stored for records that were still in flight.
            self.ranges.append(batch.first.min(log_end), Delivery::NEW);
            let (first, last) = (self.ranges.end(), batch.last.min(log_end.plus(-1)));
            if last < first {
                continue;
            }
            let count = batch.delivery_count;
            let phase = match batch.state {
                DeliveryState::Available if do_failures_wait && batch.has_failed() => {
                    let now = self.origin.wall;
                    let failed_at = Some(batch.failed_at.map_or(now, |at| at.min(now)));
                    if waiting.is_empty() {
                        self.ranges.keep_from(self.waiting.first().or(Some(first)));
                    }
                    waiting.push(StateBatch { first, last, failed_at, ..*batch });
                    self.ranges.append(last.plus(1), Delivery::WAITING);
                    continue;
                }
                DeliveryState::Available => DeliveryPhase::Available,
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
        self.waiting.merge(&waiting);
    }

    pub fn step(&mut self, now: MonotonicTime, input: ShareInput, outputs: &mut Vec<ShareOutput>) {
        let (available, had_room) = (self.ranges.totals().available, self.has_room());
        self.delay.release_if_due(now);
        match input {
            ShareInput::Acquire(wanted) => {
                let acquired = self.acquire(now, &wanted);
                outputs.push(ShareOutput::Acquired(acquired));
            }
            ShareInput::Acknowledge { id, member, acknowledgements } => {
                self.acknowledge(now, (id, &member), &acknowledgements, outputs);
            }
            ShareInput::Written(result) => self.written(now, result, outputs),
            ShareInput::LettersWritten(end) => self.dead_letters_written(now, end),
            ShareInput::MemberLeft(member) => self.free_records_of(now, &member),
            ShareInput::LogStart(offset) => self.forget_before(offset),
            ShareInput::LogEnd(offset) => self.delay.appended(now, offset),
            ShareInput::Configured(settings) => self.configure(now, settings),
            ShareInput::Tick => self.free_expired(now),
        }
        let has_more = self.start_retries(now) || self.ranges.totals().available > available;
        if has_more || (!had_room && self.has_room()) {
            outputs.push(ShareOutput::Wake);
        }
        self.write(now, outputs);
        self.write_letters(now, outputs);
    }

    /// When the driver has to step with [`ShareInput::Tick`] unless another input comes first.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let lock = self.ranges.next_lock().map(|(until, _)| until);
        let (retry, delay) = (self.next_retry_at(), self.delay.held_until());
        let writes = self.stored.retry_at().into_iter().chain(self.letters.retry_at());
        writes.chain(lock).chain(retry).chain(delay).min()
    }

    pub fn settings(&self) -> ShareSettings {
        self.settings
    }

    /// Whether records wait for their retry backoff or their delivery delay.
    pub fn has_waiting_records(&self) -> bool {
        self.waiting.len() > 0 || self.delay.held_until().is_some()
    }

    /// When the log has grown; none if the group has no delivery delay.
    pub fn append_times(&self) -> Option<&AppendTimes> {
        self.delay.times()
    }

    /// The first offset that is not finished.
    pub fn start(&self) -> Offset {
        self.ranges.start()
    }

    /// The first offset that was never delivered.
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
        self.settings = settings;
        self.waiting.schedule(settings.backoff);
        self.delay.configure(now, settings.delay);
        self.configure_dead_letters();
    }

    fn forget_before(&mut self, offset: Offset) {
        self.waiting.forget_before(offset);
        self.ranges.keep_from(self.waiting.first());
        self.ranges.forget_before(offset);
    }

    pub(super) fn free_expired(&mut self, now: MonotonicTime) {
        while let Some((until, span)) = self.ranges.next_lock()
            && R::is_over(until, now)
        {
            self.free(span);
        }
    }

    /// Releases acquired records. They can be delivered again after the retry backoff, unless they
    /// have reached the delivery limit.
    pub(super) fn free(&mut self, span: Range<Offset>) {
        let (limit, given_up) = (self.settings.delivery_limit, self.given_up());
        let retried = match self.settings.backoff.is_enabled() {
            true => DeliveryPhase::Failed(self.next_write()),
            false => DeliveryPhase::Available,
        };
        self.ranges.update(span.clone(), |delivery| {
            if let DeliveryPhase::Acquired(_) = delivery.phase {
                delivery.phase = match R::is_spent(delivery.count, limit) {
                    true => given_up.clone(),
                    false => retried.clone(),
                };
            }
        });
        self.store(span);
    }

    fn free_records_of(&mut self, now: MonotonicTime, member: &Text) {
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
        for (span, is_acquired) in held {
            if is_acquired {
                self.free(span);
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
        self.waiting.check_invariants();
        let writes = || self.stored.waiting.iter().map(|(write, _)| *write);
        assert!(writes().is_sorted(), "acknowledgements would complete out of order");
        assert!(writes().all(|write| write <= self.next_write()), "a request awaits no write");
        let is_writing = self.stored.write.is_some();
        assert!(!is_writing || self.stored.retry_at.is_none(), "a write during the backoff");
    }
}
