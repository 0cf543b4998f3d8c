//! Applies a member's acknowledgements of the records that it has acquired.

use std::time::Duration;

use milena_cluster::time::MonotonicTime;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::acknowledgement::{AcknowledgeType, Acknowledgement};
use super::drops::DropReason;
use super::input::{AcknowledgeId, ShareOutput};
use super::machine::SharePartition;
use super::ranges::{Delivery, DeliveryPhase, RecordLock};
use super::rules::ShareRules;
use crate::share::state::DeliveryState;

/// How long other members have priority for records that a member has released. Otherwise a fast
/// member could quickly use up all their delivery attempts by itself.
const RETURN_PAUSE: Duration = Duration::from_secs(1);

impl<R: ShareRules> SharePartition<R> {
    /// Applies all acknowledgements of a request, or none of them. The response is sent once they
    /// are stored.
    pub(super) fn acknowledge(
        &mut self,
        now: MonotonicTime,
        (id, member): (AcknowledgeId, &Text),
        acknowledgements: &[Acknowledgement],
        outputs: &mut Vec<ShareOutput>,
    ) {
        let mut rejected = None;
        for acknowledgement in acknowledgements {
            match self.check_acknowledgement(member, acknowledgement) {
                Err(code) if R::is_all_or_nothing() => {
                    outputs.push(ShareOutput::Acknowledged(id, Err(code)));
                    return;
                }
                checked => rejected = rejected.or(checked.err()),
            }
        }
        let mut has_changes = false;
        for acknowledgement in acknowledgements {
            if rejected.is_none() || self.check_acknowledgement(member, acknowledgement).is_ok() {
                has_changes |= self.apply_acknowledgement(now, member, acknowledgement);
            }
        }
        match rejected {
            None if has_changes => self.respond_when_written(id),
            None => outputs.push(ShareOutput::Acknowledged(id, Ok(()))),
            Some(code) => outputs.push(ShareOutput::Acknowledged(id, Err(code))),
        }
    }

    /// Checks that the member holds the records. Offsets before the start are finished or were
    /// deleted from the log, so acknowledgements for them are ignored.
    fn check_acknowledgement(
        &self,
        member: &Text,
        Acknowledgement { span, kind }: &Acknowledgement,
    ) -> Result<(), ErrorCode> {
        if self.is_stale_receipt(member, span) {
            return Err(ErrorCode::INVALID_RECORD_STATE);
        }
        if span.end > self.ranges.end() {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        if *kind == AcknowledgeType::Renew && !self.settings.may_renew {
            return Err(ErrorCode::INVALID_RECORD_STATE);
        }
        let is_held = |delivery: &Delivery| match &delivery.phase {
            DeliveryPhase::Acquired(lock) => R::is_holder(&lock.member, member),
            _ => false,
        };
        // A revoked record must not fail the other acknowledgements of its former holder.
        let mut all = self.ranges.within(span.clone());
        match all.all(|(span, delivery)| is_held(delivery) || self.revoked.covers(&span)) {
            true => Ok(()),
            false => Err(ErrorCode::INVALID_RECORD_STATE),
        }
    }

    /// Applies one acknowledgement and returns whether there is something to store.
    fn apply_acknowledgement(
        &mut self,
        now: MonotonicTime,
        member: &Text,
        Acknowledgement { span, kind }: &Acknowledgement,
    ) -> bool {
        if span.end <= self.ranges.start() {
            return false;
        }
        let is_acquired = |it: &Delivery| matches!(it.phase, DeliveryPhase::Acquired(_));
        let outcome = match kind {
            AcknowledgeType::Renew => {
                let until = now.plus(self.settings.lock_duration);
                self.ranges.update(span.clone(), |delivery| {
                    if let DeliveryPhase::Acquired(lock) = &mut delivery.phase {
                        lock.until = until;
                    }
                });
                return false;
            }
            AcknowledgeType::Release => {
                self.free(span.clone(), true);
                let releaser = RecordLock { member: member.clone(), until: now.plus(RETURN_PAUSE) };
                self.ranges.update(span.clone(), |delivery| {
                    if delivery.phase == DeliveryPhase::Available {
                        delivery.returned_by = Some(releaser.clone());
                    }
                });
                return true;
            }
            AcknowledgeType::Accept => DeliveryState::Acknowledged,
            AcknowledgeType::Reject if self.settings.has_dead_letters => DeliveryState::Archiving,
            AcknowledgeType::Reject => {
                self.note_drops_in(DropReason::Rejected, span.clone(), &is_acquired);
                DeliveryState::Archived
            }
            AcknowledgeType::Gap => {
                self.note_drops_in(DropReason::Compacted, span.clone(), &is_acquired);
                DeliveryState::Archived
            }
        };
        let write = self.next_write();
        self.ranges.update(span.clone(), |delivery| {
            if let DeliveryPhase::Acquired(lock) = &delivery.phase {
                let lock = lock.clone();
                delivery.phase = DeliveryPhase::Finishing { outcome, write, lock };
            }
        });
        self.store(span.clone());
        true
    }
}
