//! What an operator's actions allow a topic to lose. [`check_partition`] checks the other records.
//!
//! - An offset is used again only after a restore has ended the log below it.
//! - Retention, compaction, a trim and switching tiering off may remove committed records.
//! - A restore brings back everything that a flush has confirmed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::history::operation::OperationOutcome;
use crate::history::partition::{Write, check_partition};

/// `local.retention.ms`, while it is short.
pub(super) const SHORT_RETENTION_MS: i64 = 400;

/// Every value is written once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Record {
    pub(super) key: String,
    /// `None` in a tombstone.
    pub(super) value: Option<String>,
    pub(super) timestamp: i64,
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.key, self.value.as_deref().unwrap_or("null"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// With the offset that has decided it, if that is known: its own, or that of its marker.
    Committed(Option<i64>),
    /// In the open transaction of this producer.
    Open(usize),
    Aborted,
    InDoubt,
}

/// The committed records of a topic, as a consumer has read them.
#[derive(Debug, Default)]
pub(super) struct Reading {
    pub(super) records: BTreeMap<i64, Record>,
    /// The last stable offset.
    pub(super) end: i64,
}

#[derive(Debug, Default)]
pub(super) struct TopicModel {
    is_compacted: bool,
    retention_ms: Option<i64>,
    pub(super) is_tiered: bool,
    pub(super) has_short_retention: bool,
    /// The records that were acknowledged or read.
    known: BTreeMap<i64, (Record, Outcome)>,
    /// Records that may appear at any other offset.
    unconfirmed: BTreeSet<Record>,
    /// A command may have deleted the records below this offset.
    start: i64,
    /// The log reaches at least this far.
    end: i64,
    flushed_end: i64,
    /// The end that the log had when tiering was last switched off.
    tiered_end: i64,
    /// The records up to this timestamp may be in the bucket only.
    released_until: i64,
    /// The bucket may hold another log's records, until a flush has passed this offset.
    contested_end: Option<i64>,
}

impl TopicModel {
    pub(super) fn new(is_compacted: bool, retention_ms: Option<i64>) -> Self {
        Self { is_compacted, retention_ms, is_tiered: true, ..Self::default() }
    }

    pub(super) fn offsets(&self) -> std::ops::Range<i64> {
        self.start..self.end
    }

    pub(super) fn is_contested(&self) -> bool {
        self.is_tiered && self.contested_end.is_some()
    }

    /// The offsets that must be readable. The retention of a copy deletes records in the bucket,
    /// and the original resets no consumer over them until the conflict is resolved.
    pub(super) fn readable(&self, now: i64) -> std::ops::Range<i64> {
        if self.contested_end.is_none() || self.retention_ms.is_none() {
            return 0..self.end;
        }
        let unexpired = self.known.iter().find(|(_, it)| !self.has_expired(&it.0, now));
        unexpired.map_or(self.end, |(offset, _)| *offset)..self.end
    }

    pub(super) fn acknowledge(
        &mut self,
        offset: i64,
        record: Record,
        outcome: Outcome,
    ) -> Result<(), String> {
        if offset < self.end {
            return Err(format!("offset {offset} is used again, for {record}"));
        }
        self.known.insert(offset, (record, outcome));
        self.end = offset + 1;
        Ok(())
    }

    pub(super) fn allow(&mut self, records: impl IntoIterator<Item = Record>) {
        self.unconfirmed.extend(records);
    }

    pub(super) fn has_transaction(&self, producer: usize) -> bool {
        self.known.values().any(|it| it.1 == Outcome::Open(producer))
    }

    pub(super) fn end_transaction(&mut self, producer: usize, outcome: Outcome) {
        let open = self.known.values_mut().filter(|it| it.1 == Outcome::Open(producer));
        open.for_each(|it| it.1 = outcome);
        if let Outcome::Committed(Some(marker)) = outcome {
            self.end = self.end.max(marker + 1);
        }
    }

    pub(super) fn trim(&mut self, before: i64) {
        self.start = self.start.max(before);
    }

    /// Notes what local retention may have removed, before its settings change in the model.
    pub(super) fn release(&mut self, now: i64) {
        if self.is_tiered && self.has_short_retention {
            self.released_until = self.released_until.max(now - SHORT_RETENTION_MS);
        }
    }

    /// Gives up the records that may be in the bucket only.
    pub(super) fn switch_off(&mut self) {
        let released = self.known.iter().rfind(|(_, it)| it.0.timestamp <= self.released_until);
        self.trim(released.map_or(0, |(offset, _)| offset + 1));
        (self.is_tiered, self.flushed_end) = (false, 0);
        self.tiered_end = self.end;
    }

    /// Without tiering, a short local retention deletes the records that a replica has skipped.
    pub(super) fn give_up_skipped(&mut self) {
        if !self.is_tiered && self.has_short_retention {
            self.trim(self.tiered_end);
        }
    }

    pub(super) fn confirm_flush(&mut self) {
        if self.is_tiered {
            self.flushed_end = self.end;
            self.contested_end.take_if(|end| *end < self.flushed_end);
        }
    }

    /// Notes that a copy has used the bucket. A leader that continues at its end empties its disk.
    pub(super) fn contest(&mut self, now: i64) {
        (self.contested_end, self.released_until) = (Some(self.end), now);
    }

    /// Continues with a restored log. `end` is that of its manifest; `None` if it is not tiered.
    pub(super) fn restore(&mut self, end: Option<i64>, now: i64) -> Result<(), String> {
        self.is_tiered = end.is_some();
        let end = end.unwrap_or(0);
        for (offset, (record, outcome)) in self.known.range(self.start..) {
            if let Outcome::Committed(Some(decided_at)) = outcome
                && (end..self.flushed_end).contains(decided_at)
                && !self.has_expired(record, now)
            {
                return Err(format!(
                    "{record} at offset {offset} was flushed, but the restore ends at {end}"
                ));
            }
        }
        // The bucket of a topic that returns empty may still have its old records.
        let is_uncertain = self.contested_end.is_some() || !self.is_tiered;
        let certain_end = if is_uncertain { end.min(self.flushed_end) } else { end };
        let later = self.known.split_off(&certain_end).into_values();
        self.allow(later.filter(|it| is_uncertain && it.1 != Outcome::Aborted).map(|it| it.0));
        for (_, outcome) in self.known.values_mut() {
            *outcome = match *outcome {
                Outcome::Committed(Some(at)) if at < certain_end => continue,
                Outcome::Committed(Some(at)) if at < end => Outcome::InDoubt,
                Outcome::Committed(None) | Outcome::InDoubt => Outcome::InDoubt,
                Outcome::Committed(_) | Outcome::Open(_) | Outcome::Aborted => Outcome::Aborted,
            };
        }
        (self.start, self.end, self.flushed_end) = (self.start.min(end), end, end);
        self.tiered_end = 0;
        (self.contested_end, self.released_until) = ((!self.is_tiered).then_some(0), now);
        Ok(())
    }

    /// Restates the known records as a history with one read. One that may be gone is in doubt.
    pub(super) fn check(&mut self, reading: &Reading, now: i64) -> Result<(), String> {
        reading.records.iter().for_each(|(offset, record)| self.resolve_doubt(*offset, record));
        let (mut values, mut writes) = (BTreeMap::new(), Vec::new());
        let mut value_of = |offset: i64, record: &Record| {
            let next = values.len() as u64;
            // Two tombstones can be equal.
            *values
                .entry((record.clone(), record.value.is_none().then_some(offset)))
                .or_insert(next)
        };
        for (&offset, (record, outcome)) in &self.known {
            let is_due = (self.start..reading.end).contains(&offset)
                && !self.has_expired(record, now)
                && !self.may_be_compacted(offset, record, reading);
            let outcome = match outcome {
                Outcome::Committed(_) if is_due => OperationOutcome::Ok,
                Outcome::Committed(_) | Outcome::InDoubt => OperationOutcome::Info,
                Outcome::Aborted | Outcome::Open(_) => OperationOutcome::Fail,
            };
            let (writer, value) = (writes.len() as u32, value_of(offset, record));
            writes.push(Write { writer, value, offset: Some(offset), outcome });
        }
        let read = reading.records.iter().map(|(&at, record)| (at, value_of(at, record)));
        check_partition("a read", writes, read)
    }

    /// A record of unknown outcome must stay once it has been read.
    fn resolve_doubt(&mut self, offset: i64, record: &Record) {
        match self.known.get_mut(&offset) {
            Some((_, outcome @ Outcome::InDoubt)) => *outcome = Outcome::Committed(None),
            None if self.unconfirmed.contains(record) => {
                self.known.insert(offset, (record.clone(), Outcome::Committed(None)));
                self.end = self.end.max(offset + 1);
            }
            _ => {}
        }
    }

    fn has_expired(&self, record: &Record, now: i64) -> bool {
        self.retention_ms.is_some_and(|retention_ms| record.timestamp + retention_ms < now)
    }

    /// Whether a later value of the key was read, or a tombstone may have removed it and expired.
    fn may_be_compacted(&self, offset: i64, record: &Record, reading: &Reading) -> bool {
        let deletes = |other: &Record| other.key == record.key && other.value.is_none();
        let may_count = |outcome| matches!(outcome, Outcome::Committed(_) | Outcome::InDoubt);
        self.is_compacted
            && (reading.records.range(offset..).any(|(_, later)| later.key == record.key)
                || self.known.range(offset..).any(|(_, it)| deletes(&it.0) && may_count(it.1))
                || self
                    .unconfirmed
                    .iter()
                    .any(|it| deletes(it) && it.timestamp >= record.timestamp))
    }
}
