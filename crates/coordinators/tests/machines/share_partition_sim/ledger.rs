//! Accounts for the end of each job, from what members and operators can see.

use std::collections::BTreeSet;

use milena_coordinators::share::partition::{AcknowledgeType, DropReason, DroppedRecords};
use milena_coordinators::share::state::DeliveryState;

use crate::share_partition_sim::letters::DeadLetterTracker;
use crate::share_partition_sim::log::SimulatedLog;
use crate::share_partition_sim::store::StateStore;

#[derive(Default)]
pub struct JobLedger {
    accepted: BTreeSet<i64>,
    /// Those whose acceptance was confirmed, unless an earlier rejection may have been stored.
    confirmed: BTreeSet<i64>,
    rejected: BTreeSet<i64>,
    dropped: BTreeSet<i64>,
}

impl JobLedger {
    /// Notes an acknowledgement by the member that holds the job.
    pub fn acknowledge(&mut self, offset: i64, kind: AcknowledgeType) {
        match kind {
            AcknowledgeType::Accept => _ = self.accepted.insert(offset),
            AcknowledgeType::Reject => _ = self.rejected.insert(offset),
            _ => {}
        }
    }

    /// Notes the successful response to an acknowledgement.
    pub fn confirm(&mut self, offset: i64, kind: AcknowledgeType) {
        if kind == AcknowledgeType::Accept && !self.rejected.contains(&offset) {
            self.confirmed.insert(offset);
        }
    }

    /// Checks that a report counts each job of its span that has no other end, and no job that is
    /// known to be accepted.
    pub fn report(
        &mut self,
        dropped: &DroppedRecords,
        log: &SimulatedLog,
        letters: &DeadLetterTracker,
    ) -> Result<(), String> {
        let offsets = dropped.span.start.0..dropped.span.end.0;
        let least = offsets.clone().filter(|at| self.is_open(*at, log, letters)).count() as i64;
        // A purge spans the jobs that wait for their dead letters, and leaves them.
        let least = if dropped.reason == DropReason::Purged { 0 } else { least };
        let most = offsets.clone().filter(|at| !self.confirmed.contains(at)).count() as i64;
        self.dropped.extend(offsets);
        match (least..=most).contains(&dropped.records) {
            true => Ok(()),
            false => Err(format!("Q7: {dropped:?} must count {least} to {most} records")),
        }
    }

    /// Checks the jobs that the leader has passed, and those that the next one would not serve.
    pub fn check(
        &self,
        start: i64,
        store: &StateStore,
        log: &SimulatedLog,
        letters: &DeadLetterTracker,
    ) -> Result<(), String> {
        let has_ended = |at: &i64| {
            *at < start.max(store.start) || store.state(*at).is_some_and(DeliveryState::is_over)
        };
        match (0..log.end).filter(has_ended).find(|at| self.is_open(*at, log, letters)) {
            Some(lost) => Err(format!("Q7: {lost} has ended, and nobody knows")),
            None => Ok(()),
        }
    }

    fn is_open(&self, offset: i64, log: &SimulatedLog, letters: &DeadLetterTracker) -> bool {
        log.is_job(offset)
            && !self.accepted.contains(&offset)
            && !self.dropped.contains(&offset)
            && !letters.is_written(offset)
    }
}
