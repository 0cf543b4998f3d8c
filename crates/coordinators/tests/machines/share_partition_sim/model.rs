//! The reference model, with one entry for each offset.

use std::collections::BTreeMap;

use milena_coordinators::share::partition::{AcknowledgeType, ShareSettings};
use milena_coordinators::share::state::DeliveryState;

use crate::share_partition_sim::log::SimulatedLog;
use crate::share_partition_sim::store::StateStore;
use crate::share_partition_sim::waits::Wait;

/// The member that holds a record while it pauses.
pub const PAUSED: usize = usize::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Available,
    Acquired {
        member: usize,
        until: u64,
    },
    /// Finished by a member. It is being written, or waits for the next write.
    Finishing {
        member: usize,
        until: u64,
        is_written: bool,
        /// Whether it gets a dead letter.
        is_rejected: bool,
    },
    /// Released with a backoff. That is being written, or waits for the next write.
    Failed {
        is_written: bool,
    },
    /// In its backoff, or due.
    Waiting(Wait),
    /// Over the delivery limit. That is being written, or waits for the next write.
    GivenUp {
        is_written: bool,
    },
    /// The same without a dead letter. It holds its key, but no lock.
    Dropped {
        is_written: bool,
    },
    Archiving,
    Finished,
}

#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub count: i16,
    pub phase: Phase,
    /// The member that released it, and until when other members have priority.
    pub returned_by: Option<(usize, u64)>,
    /// Whether this leader has delivered it.
    pub was_delivered: bool,
    /// The most records of its next response, after a member has closed with it.
    pub max_records: Option<i64>,
}

const NEW: Entry = Entry {
    count: 0,
    phase: Phase::Available,
    returned_by: None,
    was_delivered: false,
    max_records: None,
};

pub struct Model {
    pub entries: Vec<Entry>,
    pub settings: ShareSettings,
    /// When each offset last failed with each delivery count, under any leader.
    failures: BTreeMap<(i64, i16), u64>,
    /// How often members have closed with each offset, under any leader.
    pub closes: BTreeMap<i64, u32>,
}

impl Model {
    pub fn new(settings: ShareSettings) -> Self {
        Self { entries: Vec::new(), settings, failures: BTreeMap::new(), closes: BTreeMap::new() }
    }

    pub fn grow(&mut self, end: i64) {
        self.entries.resize(self.entries.len().max(end as usize), NEW);
    }

    pub fn entry(&self, offset: i64) -> Entry {
        self.entries.get(offset as usize).copied().unwrap_or(NEW)
    }

    /// Resets the model to the state that a new leader should have. It counts backoffs from
    /// `counted_from` if the store does not give it times.
    pub fn restore(&mut self, store: &StateStore, log: &SimulatedLog, counted_from: Option<u64>) {
        for (offset, entry) in self.entries.iter_mut().enumerate() {
            let offset = offset as i64;
            let is_finished = store.is_finished(offset) || offset < log.start;
            let is_archiving = store.state(offset) == Some(DeliveryState::Archiving)
                && self.settings.has_dead_letters
                && offset >= log.start;
            *entry = Entry { count: store.count(offset), ..NEW };
            let has_failed = store.state(offset) == Some(DeliveryState::Available)
                && self.failures.contains_key(&(offset, entry.count));
            entry.phase = match is_finished {
                _ if is_archiving => Phase::Archiving,
                true => Phase::Finished,
                false if has_failed && self.settings.backoff.is_enabled() => Phase::Waiting(Wait {
                    failed_at: self.failures[&(offset, entry.count)],
                    counted_from: counted_from.unwrap_or_else(|| store.failed_by(offset)),
                    was_due: false,
                }),
                false => Phase::Available,
            };
        }
    }

    /// Counts the unfinished records, and those that only wait for their dead letter.
    pub fn unfinished(&self, log: &SimulatedLog, end: i64) -> (i64, i64) {
        let (mut open, mut archiving) = (0, 0);
        for offset in (0..end).filter(|offset| log.is_record(*offset)) {
            match self.entry(offset).phase {
                Phase::Finished | Phase::Dropped { .. } | Phase::Waiting(_) => {}
                Phase::Finishing { is_rejected: true, .. }
                | Phase::GivenUp { .. }
                | Phase::Archiving => archiving += 1,
                _ => open += 1,
            }
        }
        (open, archiving)
    }

    /// Counts the delivered records that take up the lock limit, including removed ones.
    pub fn locks(&self) -> i64 {
        let (mut open, mut archiving) = (0, 0);
        for entry in &self.entries {
            match entry.phase {
                Phase::Finishing { is_rejected: true, .. }
                | Phase::GivenUp { .. }
                | Phase::Archiving => archiving += 1,
                Phase::Acquired { .. } | Phase::Finishing { .. } | Phase::Failed { .. } => {
                    open += 1
                }
                _ => {}
            }
        }
        open.max(archiving)
    }

    /// Returns whether a record will not be delivered any more.
    pub fn is_given_up(&self, offset: i64) -> bool {
        let phase = self.entry(offset).phase;
        matches!(
            phase,
            Phase::GivenUp { .. } | Phase::Dropped { .. } | Phase::Archiving | Phase::Finished
        )
    }

    fn free(&mut self, now: u64, offset: i64, has_failed: bool) {
        let (settings, entry) = (self.settings, &mut self.entries[offset as usize]);
        if !has_failed {
            (entry.count, entry.phase) = (entry.count - 1, Phase::Available);
            return;
        }
        self.failures.insert((offset, entry.count), now);
        entry.max_records = None;
        entry.phase = match entry.count >= settings.delivery_limit {
            true if settings.has_dead_letters => Phase::GivenUp { is_written: false },
            true => Phase::Dropped { is_written: false },
            false if settings.backoff.is_enabled() => Phase::Failed { is_written: false },
            false => Phase::Available,
        };
    }

    /// A record that was never delivered looks to the next leader as if it had failed once.
    pub fn retry(&mut self, now: u64, offset: i64) {
        let entry = &mut self.entries[offset as usize];
        if entry.count == 0 {
            self.failures.insert((offset, 1), now);
        }
        (entry.count, entry.phase) = (entry.count.max(1), Phase::Available);
        entry.returned_by = None;
    }

    pub fn is_returned_by(&self, now: u64, member: usize, offset: i64) -> bool {
        self.entry(offset).returned_by.is_some_and(|(by, until)| by == member && now < until)
    }

    pub fn holds(&self, member: usize, offset: i64) -> bool {
        let phase = self.entry(offset).phase;
        matches!(phase, Phase::Acquired { member: holder, .. } if holder == member)
    }

    pub fn acknowledge(&mut self, now: u64, member: usize, offset: i64, kind: AcknowledgeType) {
        let lock_ms = self.settings.lock_duration.as_millis() as u64;
        if !self.holds(member, offset) {
            return;
        }
        if kind == AcknowledgeType::Release {
            self.free(now, offset, true);
            if let Some(entry) = self.entries.get_mut(offset as usize) {
                entry.returned_by = Some((member, now + 1_000));
            }
            return;
        }
        let Some(entry) = self.entries.get_mut(offset as usize) else { return };
        let Phase::Acquired { until, .. } = entry.phase else { return };
        entry.phase = match kind {
            AcknowledgeType::Renew => Phase::Acquired { member, until: now + lock_ms },
            _ => {
                let is_rejected = kind == AcknowledgeType::Reject && self.settings.has_dead_letters;
                Phase::Finishing { member, until, is_written: false, is_rejected }
            }
        };
    }

    pub fn tick(&mut self, now: u64) {
        for offset in 0..self.entries.len() as i64 {
            if let Phase::Acquired { member, until } = self.entry(offset).phase
                && until <= now
            {
                self.free(now, offset, member != PAUSED);
            }
        }
    }

    pub fn leave(&mut self, now: u64, former: usize, is_orderly: bool) {
        let held: Vec<i64> =
            (0..self.entries.len() as i64).filter(|at| self.holds(former, *at)).collect();
        for offset in held.iter().copied() {
            if is_orderly {
                let (most, half) =
                    (&mut self.entries[offset as usize].max_records, held.len() as i64 / 2);
                *most = Some(if most.is_some() { half.max(1) } else { i64::MAX });
                *self.closes.entry(offset).or_default() += 1;
            }
            self.free(now, offset, !is_orderly);
        }
        for entry in &mut self.entries {
            if let Phase::Finishing { member, until, .. } = &mut entry.phase
                && *member == former
            {
                *until = now;
            }
        }
    }

    pub fn write(&mut self) {
        for entry in &mut self.entries {
            if let Phase::Finishing { is_written, .. }
            | Phase::GivenUp { is_written }
            | Phase::Dropped { is_written }
            | Phase::Failed { is_written } = &mut entry.phase
            {
                *is_written = true;
            }
        }
    }

    pub fn written(&mut self, now: u64, is_ok: bool) {
        let has_dead_letters = self.settings.has_dead_letters;
        for (offset, entry) in (0..).zip(&mut self.entries) {
            entry.phase = match entry.phase {
                Phase::Failed { is_written: true } if is_ok => {
                    let failed_at = self.failures[&(offset, entry.count)];
                    Phase::Waiting(Wait { failed_at, counted_from: now, was_due: false })
                }
                Phase::Failed { .. } => Phase::Failed { is_written: false },
                Phase::Finishing { is_written: true, is_rejected: true, .. }
                    if is_ok && has_dead_letters =>
                {
                    Phase::Archiving
                }
                Phase::Finishing { is_written: true, .. } if is_ok => Phase::Finished,
                Phase::Finishing { member, until, is_written: true, .. } => {
                    Phase::Acquired { member, until }
                }
                Phase::GivenUp { is_written: true } if is_ok => Phase::Archiving,
                Phase::GivenUp { .. } => Phase::GivenUp { is_written: false },
                Phase::Dropped { is_written: true } if is_ok => Phase::Finished,
                Phase::Dropped { .. } => Phase::Dropped { is_written: false },
                other => other,
            };
        }
        if !is_ok {
            self.tick(now);
        }
    }

    /// Marks the dead letters of these records as written.
    pub fn archive(&mut self, offsets: impl Iterator<Item = i64>) {
        for offset in offsets {
            if let Some(entry) = self.entries.get_mut(offset as usize)
                && entry.phase == Phase::Archiving
            {
                entry.phase = Phase::Finished;
            }
        }
    }

    pub fn configure(&mut self, now: u64, settings: ShareSettings) {
        for entry in &mut self.entries {
            if let Phase::Waiting(wait) = &mut entry.phase {
                wait.was_due = wait.may_be_due(now, self.settings.backoff, entry.count);
            }
        }
        self.settings = settings;
        for entry in self.entries.iter_mut().filter(|_| !settings.has_dead_letters) {
            entry.phase = match entry.phase {
                Phase::GivenUp { is_written } => Phase::Dropped { is_written },
                Phase::Archiving => Phase::Finished,
                other => other,
            };
        }
    }

    pub fn delete_before(&mut self, start: i64) {
        self.entries.iter_mut().take(start as usize).for_each(|it| it.phase = Phase::Finished);
    }
}
