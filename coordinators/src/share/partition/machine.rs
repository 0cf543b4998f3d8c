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
//! | the number of ranges is bounded | by the number of unfinished records, because finished neighbours are merged |

use std::marker::PhantomData;
use std::ops::Range;

use milena_cluster::time::MonotonicTime;
use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, Offset};

use super::input::{ShareInput, ShareOutput};
use super::letter_queue::DeadLetterQueue;
use super::letters::DeadLetterCause;
use super::progress::StoredProgress;
use super::ranges::{DeadLetterStep, Delivery, DeliveryPhase, DeliveryRanges};
use super::rules::{KafkaShareRules, ShareRules};
use super::settings::ShareSettings;
use crate::share::state::{DeliveryState, ShareState};

#[derive(Clone, Debug)]
pub struct SharePartitionStart {
    /// The state that the share coordinator has stored, read with the leader's epoch.
    pub state: ShareState,
    /// Its start offset. If there was none, it was decided and stored.
    pub start: Offset,
    /// The log, from its start offset to its end offset.
    pub log: Range<Offset>,
    pub settings: ShareSettings,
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
    rules: PhantomData<R>,
}

impl<R: ShareRules> SharePartition<R> {
    /// Starts delivering. Records that were still in flight under the previous leader are delivered
    /// again. The caller must then step with [`ShareInput::Tick`], because the previous leader may
    /// have left dead letters to write.
    pub fn begin(begin: SharePartitionStart) -> Self {
        let SharePartitionStart { state, start, log, settings } = begin;
        let mut ranges = DeliveryRanges::starting_at(start.max(log.start).min(log.end));
        let mut letters = DeadLetterQueue::default();
        for batch in &state.batches {
            let count = batch.delivery_count;
            let phase = match batch.state {
                DeliveryState::Available => DeliveryPhase::Available,
                DeliveryState::Archiving => {
                    letters.add(batch.first..batch.last.plus(1));
                    let cause = match R::is_spent(count, settings.delivery_limit) {
                        true => DeadLetterCause::DeliveredTooOften,
                        false => DeadLetterCause::Rejected,
                    };
                    DeliveryPhase::Archiving(cause, DeadLetterStep::Due)
                }
                finished => DeliveryPhase::Finished(finished),
            };
            // Nothing is stored for records that were still in flight.
            ranges.append(batch.first.min(log.end), Delivery::NEW);
            let delivery = Delivery { count, phase, returned_by: None };
            ranges.append(batch.last.plus(1).min(log.end), delivery);
        }
        let mut begun = Self {
            settings,
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            ranges,
            stored: StoredProgress::new(start),
            letters,
            rules: PhantomData,
        };
        begun.configure(settings);
        begun
    }

    pub fn step(&mut self, now: MonotonicTime, input: ShareInput, outputs: &mut Vec<ShareOutput>) {
        let (available, had_room) = (self.ranges.totals().available, self.has_room());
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
            ShareInput::LogStart(offset) => self.ranges.forget_before(offset),
            ShareInput::Configured(settings) => self.configure(settings),
            ShareInput::Tick => self.free_expired(now),
        }
        if self.ranges.totals().available > available || (!had_room && self.has_room()) {
            outputs.push(ShareOutput::Wake);
        }
        self.write(now, outputs);
        self.write_letters(now, outputs);
    }

    /// When the driver has to step with [`ShareInput::Tick`] unless another input comes first.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let lock = self.ranges.next_lock().map(|(until, _)| until);
        lock.into_iter().chain(self.stored.retry_at()).chain(self.letters.retry_at()).min()
    }

    /// The first offset that is not finished.
    pub fn start(&self) -> Offset {
        self.ranges.start()
    }

    /// The first offset that was never delivered.
    pub fn end(&self) -> Offset {
        self.ranges.end()
    }

    pub fn acquired_records(&self) -> i64 {
        self.ranges.totals().acquired
    }

    pub fn archiving_records(&self) -> i64 {
        self.ranges.totals().archiving
    }

    /// Returns whether all changes are stored.
    pub fn is_stored(&self) -> bool {
        self.stored.is_complete()
    }

    pub(super) fn free_expired(&mut self, now: MonotonicTime) {
        while let Some((until, span)) = self.ranges.next_lock()
            && R::is_over(until, now)
        {
            self.free(span);
        }
    }

    /// Releases acquired records. They can be delivered again unless they have reached the delivery
    /// limit.
    pub(super) fn free(&mut self, span: Range<Offset>) {
        let (limit, given_up) = (self.settings.delivery_limit, self.given_up());
        self.ranges.update(span.clone(), |delivery| {
            if let DeliveryPhase::Acquired(_) = delivery.phase {
                delivery.phase = match R::is_spent(delivery.count, limit) {
                    true => given_up.clone(),
                    false => DeliveryPhase::Available,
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
        let writes = || self.stored.waiting.iter().map(|(write, _)| *write);
        assert!(writes().is_sorted(), "acknowledgements would complete out of order");
        assert!(writes().all(|write| write <= self.next_write()), "a request awaits no write");
        let is_writing = self.stored.write.is_some();
        assert!(!is_writing || self.stored.retry_at.is_none(), "a write during the backoff");
    }
}
