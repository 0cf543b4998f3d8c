//! Dead-lettering of undeliverable records: they are first stored as archiving, then their dead
//! letters are written, and only then are they archived.
//!
//! Writing a dead letter first would be wrong if the state then could not be stored, because the
//! record would be redelivered. As a consequence, a leader failure can produce duplicate dead
//! letters.

use std::ops::Range;

use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::Offset;

use super::drops::DropReason;
use super::input::ShareOutput;
use super::letters::{DeadLetterCause, DeadLetters};
use super::machine::SharePartition;
use super::ranges::{DeadLetterStep, DeliveryPhase, count};
use super::rules::ShareRules;
use crate::share::state::DeliveryState;

impl<R: ShareRules> SharePartition<R> {
    /// Returns the phase for records that have reached the delivery limit.
    pub(super) fn given_up(&self) -> DeliveryPhase {
        if !self.settings.has_dead_letters {
            return DeliveryPhase::Finished(DeliveryState::Archived);
        }
        let step = DeadLetterStep::Storing(self.next_write());
        DeliveryPhase::Archiving(DeadLetterCause::DeliveredTooOften, step)
    }

    /// Queues the dead letters of these records, once it is stored that they will not be delivered
    /// again.
    pub(super) fn queue_dead_letters(&mut self, span: Range<Offset>) {
        match self.settings.has_dead_letters {
            true => self.letters.add(span),
            false => self.archive(span),
        }
    }

    pub(super) fn write_letters(&mut self, now: MonotonicTime, outputs: &mut Vec<ShareOutput>) {
        loop {
            let begun = self.letters.begin(now);
            if begun.is_empty() {
                return;
            }
            let mut letters: Vec<DeadLetters> = Vec::new();
            for span in begun.iter() {
                let open = self.ranges.within(span).filter_map(|(span, delivery)| {
                    let DeliveryPhase::Archiving(cause, DeadLetterStep::Due) = delivery.phase
                    else {
                        return None;
                    };
                    Some(DeadLetters { span, delivery_count: delivery.count, cause })
                });
                letters.extend(open);
            }
            if !letters.is_empty() {
                outputs.push(ShareOutput::WriteLetters(letters));
                return;
            }
            // Their records were deleted meanwhile.
            self.letters.end(now, Offset(i64::MAX));
        }
    }

    pub(super) fn dead_letters_written(&mut self, now: MonotonicTime, end: Offset) {
        let end = if R::is_kept_without_dead_letter() { end } else { Offset(i64::MAX) };
        let (written, failed) = self.letters.end(now, end);
        written.iter().for_each(|span| self.archive(span));
        // Dead letters may wait for a long time, and the state may be deleted or reset meanwhile.
        // In that case the coordinator rejects this write.
        failed.iter().for_each(|span| self.store(span));
    }

    /// Follows new settings. If dead letters are now disabled, records that await one are archived.
    pub(super) fn configure_dead_letters(&mut self) {
        self.letters.hurry();
        if !self.settings.has_dead_letters && self.ranges.totals().archiving > 0 {
            self.archive(self.ranges.start()..self.ranges.end());
        }
    }

    fn archive(&mut self, span: Range<Offset>) {
        let is_archiving = |phase: &DeliveryPhase| matches!(phase, DeliveryPhase::Archiving(..));
        let found = self.ranges.within(span).filter(|(_, delivery)| is_archiving(&delivery.phase));
        let found: Vec<Range<Offset>> = found.map(|(span, _)| span).collect();
        for span in found {
            if !self.settings.has_dead_letters {
                self.note_drop(DropReason::DeadLetterFailed, span.clone(), count(&span));
            }
            self.ranges.update(span.clone(), |delivery| {
                delivery.phase = DeliveryPhase::Finished(DeliveryState::Archived);
            });
            self.store(span);
        }
    }
}
