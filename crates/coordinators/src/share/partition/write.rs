//! Stores changes, one write at a time. Changes that arrive during a write are batched into the
//! next one.
//!
//! Acquisitions are not stored, nor are offsets that turn out to have no record. After a leader
//! change, the records that members hold are delivered again.

use std::ops::Range;
use std::time::Duration;

use milena_cluster::time::MonotonicTime;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;

use super::input::{AcknowledgeId, ShareOutput};
use super::letters::DeadLetterCause;
use super::machine::SharePartition;
use super::offset_spans::OffsetSpans;
use super::progress::StateWrite;
use super::ranges::{DeadLetterStep, Delivery, DeliveryPhase, count};
use super::rules::ShareRules;
use super::waiting_lists::visit_gaps;
use crate::share::batches::{merge, split};
use crate::share::state::{DeliveryState, ShareStateChange, StateBatch};

const RETRY_AFTER: Duration = Duration::from_secs(1);

impl<R: ShareRules> SharePartition<R> {
    /// Marks the state of these offsets for the next write.
    pub(super) fn store(&mut self, span: Range<Offset>) {
        self.stored.unsaved.add(span.start.max(self.ranges.start())..span.end);
    }

    /// Returns the number of the write that will store changes made now.
    pub(super) fn next_write(&self) -> u64 {
        self.stored.writes + 1
    }

    /// Responds to a request once the current changes are stored.
    pub(super) fn respond_when_written(&mut self, id: AcknowledgeId) {
        self.stored.waiting.push_back((self.next_write(), id));
    }

    pub(super) fn write(&mut self, now: MonotonicTime, outputs: &mut Vec<ShareOutput>) {
        if self.stored.write.is_some() || self.stored.retry_at.is_some_and(|at| now < at) {
            return;
        }
        self.stored.retry_at = None;
        // The start also passes records that are skipped. It is stored with other changes, or when
        // the members are done. With key order, a key may be waiting for it.
        let is_behind = self.stored.start != self.ranges.start();
        let is_at_rest = self.ranges.totals().acquired == 0;
        let is_needed = !self.stored.unsaved.is_empty()
            || !self.stored.waiting.is_empty()
            || self.scan.awaited_write.is_some()
            || is_behind && (is_at_rest || self.settings.is_ordered);
        if !is_needed {
            return;
        }
        let spans = std::mem::take(&mut self.stored.unsaved);
        let start = self.start_to_store();
        let batches = self.batches_to_store(&spans, start);
        assert!(batches.is_sorted_by(|a, b| a.last < b.first), "a record is stored twice");
        let has_changes = start != self.stored.start || !batches.is_empty();
        self.stored.writes += 1;
        let mut ended = Vec::new();
        if self.settings.is_ordered {
            (ended, _) = split(batches.clone(), &spans.iter().collect::<Vec<_>>());
            ended.retain(|batch| !batch.state.is_deliverable());
        }
        self.stored.write = Some(StateWrite { start, spans, ended });
        if !has_changes {
            self.written(now, Ok(()), outputs);
            return;
        }
        let finished = count(&(start..self.ranges.end())) - self.open_records();
        outputs.push(ShareOutput::Write(ShareStateChange {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start: Some(start),
            delivery_complete_count: i32::try_from(finished).ok(),
            batches,
            losses: Vec::new(),
            removals: None,
        }));
    }

    /// The first offset that is neither finished nor will be with the next write.
    fn start_to_store(&self) -> Offset {
        let mut all = self.ranges.within(self.ranges.start()..self.ranges.end());
        let open = all.find(|(_, delivery)| !R::may_pass(delivery.phase.is_over()));
        let start = open.map_or(self.ranges.end(), |(span, _)| span.start);
        let waiting = match R::keeps_start_at_held_records() {
            true => self.waiting.first(),
            false => self.waiting.retries.first(),
        };
        waiting.map_or(start, |waiting| waiting.min(start))
    }

    /// The states to store. Finished neighbours are stored as one batch, so that the coordinator
    /// has no more batches than there are ranges here.
    fn batches_to_store(&self, spans: &OffsetSpans, start: Offset) -> Vec<StateBatch> {
        let mut batches: Vec<StateBatch> = Vec::new();
        let mut end = start;
        let available = self.available_state();
        let mut add = |span: Range<Offset>| {
            for (found, delivery) in self.ranges.within(span.start.max(end)..span.end) {
                end = found.end;
                let Some((state, delivery_count)) = state_to_store(delivery, available) else {
                    continue;
                };
                let last = found.end.plus(-1);
                let batch =
                    StateBatch { first: found.start, last, state, delivery_count, failed_at: None };
                match batches.last_mut().and_then(|before| joined(before, &batch).zip(Some(before)))
                {
                    Some((both, before)) => *before = both,
                    None => batches.push(batch),
                }
            }
        };
        // Waiting records look finished.
        let lists = self.waiting.all();
        let lists = if R::omits_held_records_from_writes() { &lists[..] } else { &lists[..1] };
        for span in spans.iter() {
            visit_gaps(lists, &span, self.with_finished_neighbours(&span), &mut add);
        }
        // A released record may have been taken back before its delivery count was stored.
        if self.scan.awaited_write.is_some() {
            for list in [&self.waiting.unscanned, &self.waiting.blocked] {
                let held = spans.iter().flat_map(|span| list.within(span));
                let held = held.filter(StateBatch::has_failed);
                let held: Vec<_> = held.map(|it| StateBatch { state: available, ..it }).collect();
                batches = merge(&batches, &held, None);
            }
        }
        batches
    }

    /// The state to store for records that need no backoff.
    fn available_state(&self) -> DeliveryState {
        match self.settings.backoff.is_enabled() && self.settings.may_store_due {
            true => DeliveryState::Due,
            false => DeliveryState::Available,
        }
    }

    /// A range with the finished ranges on both sides, if its own records there are finished too.
    /// Failed records take them along as well, or each transaction marker between two of them would
    /// be a range for the next leader to rediscover.
    fn with_finished_neighbours(&self, span: &Range<Offset>) -> Range<Offset> {
        let whole = |at: Offset| {
            let (range, delivery) = self.ranges.around(at)?;
            delivery.phase.is_over().then_some(range)
        };
        let own = |at: Offset| {
            let (range, delivery) = self.ranges.around(at)?;
            let has_failed = matches!(delivery.phase, DeliveryPhase::Failed(_));
            (has_failed || delivery.phase.is_over()).then_some(range)
        };
        let (first, last) = (span.start, span.end.plus(-1));
        let before = own(first).and_then(|own| whole(own.start.plus(-1)).or(Some(own)));
        let after = own(last).and_then(|own| whole(own.end).or(Some(own)));
        before.map_or(first, |range| range.start.min(first))
            ..after.map_or(span.end, |range| range.end.max(span.end))
    }

    /// Completes the write in progress. Records that members have finished now take effect. After
    /// an error they return to their members, unless the locks have expired.
    pub(super) fn written(
        &mut self,
        now: MonotonicTime,
        result: Result<(), ErrorCode>,
        outputs: &mut Vec<ShareOutput>,
    ) {
        let Some(StateWrite { start, spans, ended }) = self.stored.write.take() else { return };
        let (number, passed_from) = (self.stored.writes, self.ranges.start());
        for span in spans.iter() {
            match result {
                Ok(()) => self.finish(span, number),
                Err(_) => self.take_back(now, span, number),
            }
        }
        match result {
            Ok(()) => {
                self.stored.start = start;
                self.scan.awaited_write.take_if(|awaited| *awaited <= number);
                if self.settings.is_ordered {
                    let from =
                        if R::unblocks_after_retention() { Offset::ZERO } else { passed_from };
                    self.keys.finish(from..start);
                    ended.iter().for_each(|batch| self.keys.finish(batch.span()));
                }
                self.start_backoff(now, &spans, number);
            }
            Err(_) => {
                // If the start was stored despite the error, the coordinator has dropped the
                // finished state before it.
                self.store(self.ranges.start()..start);
                self.stored.retry_at = Some(now.plus(RETRY_AFTER));
            }
        }
        while let Some((awaited, id)) = self.stored.waiting.front().copied()
            && awaited <= number
        {
            self.stored.waiting.pop_front();
            outputs.push(ShareOutput::Acknowledged(id, result.map_err(response_code_for)));
        }
        if let Err(code) = result
            && is_final(code)
        {
            outputs.push(ShareOutput::Retire(response_code_for(code)));
        }
    }

    fn finish(&mut self, span: Range<Offset>, number: u64) {
        let next = |delivery: &Delivery| match delivery.phase {
            DeliveryPhase::Finishing { outcome, write, .. } if R::is_written(write, number) => {
                Some(match outcome {
                    DeliveryState::Archiving => {
                        DeliveryPhase::Archiving(DeadLetterCause::Rejected, DeadLetterStep::Due)
                    }
                    outcome => DeliveryPhase::Finished(outcome),
                })
            }
            DeliveryPhase::Archiving(cause, DeadLetterStep::Storing(write))
                if R::may_write_dead_letter(write, number) =>
            {
                Some(DeliveryPhase::Archiving(cause, DeadLetterStep::Due))
            }
            _ => None,
        };
        let needs_letter =
            |delivery: &Delivery| matches!(next(delivery), Some(DeliveryPhase::Archiving(..)));
        // Only these records: others in the range may have a dead letter that is being written.
        let given_up = self.ranges.within(span.clone());
        let given_up: Vec<Range<Offset>> =
            given_up.filter(|(_, delivery)| needs_letter(delivery)).map(|(span, _)| span).collect();
        self.ranges.update(span, |delivery| {
            delivery.phase = next(delivery).unwrap_or_else(|| delivery.phase.clone());
        });
        given_up.into_iter().for_each(|span| self.queue_dead_letters(span));
    }

    fn take_back(&mut self, now: MonotonicTime, span: Range<Offset>, number: u64) {
        let next = self.next_write();
        self.ranges.update(span.clone(), |delivery| match &mut delivery.phase {
            DeliveryPhase::Finishing { outcome, write, lock } if *write == number => {
                delivery.phase = match R::is_kept_after_failed_write() {
                    true => DeliveryPhase::Acquired(lock.clone()),
                    false => DeliveryPhase::Finished(*outcome),
                };
            }
            DeliveryPhase::Archiving(_, DeadLetterStep::Storing(write))
            | DeliveryPhase::Failed(write)
                if *write == number =>
            {
                *write = next;
            }
            _ => {}
        });
        self.free_expired(now);
        self.store(span);
    }
}

/// Returns the state and delivery count to store for a range, or `None` if its records were never
/// delivered. A delivery counts once the record has been released.
fn state_to_store(delivery: &Delivery, available: DeliveryState) -> Option<(DeliveryState, i16)> {
    let (state, count) = match delivery.phase {
        DeliveryPhase::Available => (available, delivery.count),
        DeliveryPhase::Failed(_) => (DeliveryState::Available, delivery.count),
        DeliveryPhase::Acquired(_) => (available, delivery.count - 1),
        DeliveryPhase::Finishing { outcome, .. } => return Some((outcome, delivery.count)),
        DeliveryPhase::Archiving(..) => return Some((DeliveryState::Archiving, delivery.count)),
        DeliveryPhase::Finished(outcome) => return Some((outcome, delivery.count)),
    };
    (count > 0).then_some((state, count))
}

/// One batch for two neighbours, if their states are equal or both are finished.
fn joined(before: &StateBatch, next: &StateBatch) -> Option<StateBatch> {
    let (one, other) = (before.state, next.state);
    let are_finished = one.is_over() && other.is_over();
    let are_equal = one == other && before.delivery_count == next.delivery_count;
    let can_join = before.last.plus(1) == next.first && (are_finished || are_equal);
    can_join.then(|| StateBatch {
        first: before.first,
        last: next.last,
        state: one.max(other),
        delivery_count: before.delivery_count.max(next.delivery_count),
        failed_at: None,
    })
}

/// Returns whether an error means that this leader no longer owns the stored state.
fn is_final(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::FENCED_LEADER_EPOCH
            | ErrorCode::FENCED_STATE_EPOCH
            | ErrorCode::GROUP_ID_NOT_FOUND
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::INVALID_REQUEST
    )
}

/// The error that a client gets for an error of the share coordinator.
fn response_code_for(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::NOT_COORDINATOR => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => code,
        ErrorCode::FENCED_LEADER_EPOCH | ErrorCode::FENCED_STATE_EPOCH => {
            ErrorCode::NOT_LEADER_OR_FOLLOWER
        }
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    }
}
