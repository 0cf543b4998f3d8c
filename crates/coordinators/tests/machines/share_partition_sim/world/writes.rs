//! Writes of the state and of dead letters end, and no record may be lost by them.

use milena_coordinators::share::partition::{DropReason, DroppedRecords, ShareInput, ShareRules};
use milena_coordinators::share::state::{DeliveryState, ShareStateChange};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;

use super::SharePartitionSimulation;
use crate::share_partition_sim::model::Phase;

impl<R: ShareRules> SharePartitionSimulation<R> {
    /// Checks that a write neither ends a backoff nor hides lag.
    pub(super) fn check_change(&self, change: &ShareStateChange) -> Result<(), String> {
        let due = change.batches.iter().filter(|batch| batch.state == DeliveryState::Due);
        for offset in due.flat_map(|batch| batch.first.0..=batch.last.0) {
            let (entry, backoff) = (self.model.entry(offset), self.model.settings.backoff);
            let must_wait = match entry.phase {
                Phase::Waiting(wait) => !wait.may_be_due(self.now, backoff, entry.count),
                phase => matches!(phase, Phase::Failed { .. }),
            };
            if must_wait {
                return Err(format!("{offset} is stored as due, but {entry:?}"));
            }
        }
        let offsets = change.start.unwrap_or_default().0..self.machine.end().0;
        let over = offsets.filter(|at| !self.log.is_record(*at) || self.ended.contains(at)).count();
        match change.delivery_complete_count {
            Some(count) if count as usize <= over => Ok(()),
            count => Err(format!("{count:?} records count as finished, of at most {over}")),
        }
    }

    pub(super) fn end_write(&mut self) -> Result<(), String> {
        if self.write.is_none() {
            return Ok(());
        }
        match self.rng.below(10) {
            0 => self.finish_write(false, false),
            1 => self.finish_write(true, false),
            _ => self.finish_write(true, true),
        }
    }

    pub(super) fn finish_write(
        &mut self,
        is_stored: bool,
        is_notified: bool,
    ) -> Result<(), String> {
        let Some(change) = self.write.take() else { return Ok(()) };
        if is_stored {
            self.store.write(&change, self.now);
        }
        self.meet(match (is_stored, is_notified) {
            (_, true) => "stored",
            (true, false) => "write lost",
            (false, false) => "write failed",
        });
        self.leader.has_failed_write = !is_notified;
        let result = if is_notified { Ok(()) } else { Err(ErrorCode::COORDINATOR_NOT_AVAILABLE) };
        self.step(ShareInput::Written(result), |world| {
            world.model.written(world.now, is_notified);
            world.note_spent();
        })?;
        self.check_start()
    }

    pub(super) fn end_letters(&mut self) -> Result<(), String> {
        let is_ok = self.rng.chance(700);
        self.write_letters(is_ok)
    }

    /// Completes a dead-letter write, in which only some may be written and fewer confirmed.
    pub(super) fn write_letters(&mut self, is_ok: bool) -> Result<(), String> {
        let Some(letters) = self.letters.begun.take() else { return Ok(()) };
        let [first, .., end] = [letters.first(), letters.last()]
            .map(|letters| letters.map_or(Offset::ZERO, |letters| letters.span.end));
        let (mut written, mut known) = (end.0, end.0);
        if !is_ok {
            written = self.rng.within(first.0 as u64 - 1, end.0 as u64) as i64;
            known = self.rng.within(0, written as u64) as i64;
        }
        self.letters.write(&letters, written);
        self.meet(if is_ok { "letters written" } else { "letters failed" });
        self.step(ShareInput::LettersWritten(Offset(known)), |world| {
            let offsets = letters.iter().flat_map(|it| it.span.start.0..it.span.end.0);
            world.model.archive(offsets.filter(|offset| *offset < known));
        })?;
        self.check_start()
    }

    /// Checks that no record is skipped, in memory or in the stored state.
    pub(super) fn check_start(&self) -> Result<(), String> {
        for start in [self.machine.start().0, self.store.start] {
            let is_lost = |at: &i64| self.log.is_record(*at) && !self.ended.contains(at);
            if let Some(lost) = (0..start).find(is_lost) {
                return Err(format!("Q4: {lost} is lost: the start is {start}"));
            }
        }
        let is_dropped = |at: &i64| {
            self.log.is_record(*at) && self.store.is_finished(*at) && !self.ended.contains(at)
        };
        if let Some(lost) = (self.store.start..self.machine.end().0).find(is_dropped) {
            return Err(format!("Q4: {lost} is lost: it is stored as finished"));
        }
        self.letters.check(self.machine.start().0, &self.log, &self.model)?;
        self.ledger.check(self.machine.start().0, &self.store, &self.log, &self.letters)
    }

    /// Checks the reason and the number of dropped records.
    pub(super) fn check_drop(&mut self, dropped: &DroppedRecords) -> Result<(), String> {
        let settings = self.model.settings;
        let is_spent = |at: i64| self.model.entry(at).count >= settings.delivery_limit;
        // Members also acknowledge records as gaps.
        let is_gap = |at: i64| !self.log.is_record(at) || self.ended.contains(&at);
        let mut offsets = dropped.span.start.0..dropped.span.end.0;
        let (is_right, event) = match dropped.reason {
            DropReason::DeliveryLimit => (
                !settings.has_dead_letters && offsets.all(is_spent),
                "dropped at the delivery limit",
            ),
            DropReason::Rejected => (!settings.has_dead_letters, "dropped by a rejection"),
            DropReason::Deleted => (offsets.end <= self.log.start, "dropped by a deletion"),
            DropReason::Compacted => (offsets.all(is_gap), "dropped by compaction"),
            DropReason::DeadLetterFailed => {
                (!settings.has_dead_letters, "dropped without its letter")
            }
            DropReason::Skipped | DropReason::Purged | DropReason::Seek => {
                (true, "dropped on request")
            }
        };
        if !is_right {
            return Err(format!("Q7: {dropped:?} has the wrong reason"));
        }
        self.meet(event);
        self.ledger.report(dropped, &self.log, &self.letters)
    }

    pub(super) fn check_all_ended(&self) -> Result<(), String> {
        self.ledger.check(self.log.end, &self.store, &self.log, &self.letters)?;
        let is_lost = |at: &i64| self.log.is_record(*at) && !self.ended.contains(at);
        match (0..self.log.end).find(is_lost) {
            Some(lost) => Err(format!("{lost} was never finished")),
            None => Ok(()),
        }
    }
}
