//! What a partition must return after the restart, and one pass of a consumer over it.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::consumer::Isolation;
use milena_nemesis::operator::batches_of;
use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::error_code::ErrorCode;

use super::records::SentBatch;
use super::requests::{Partition, Source};
use crate::fetched::{Record, committed, records_of, visible_records};

/// The result of one attempt at a step of the verification.
pub(super) enum Verdict {
    Passed,
    /// There was progress, so the next attempt needs no pause.
    Advanced,
    /// A failure unless it ends soon.
    Waiting(String),
    Failed(String),
}

#[derive(Debug)]
pub(super) struct Expectation {
    pub(super) partition: Partition,
    /// The acknowledged records by offset.
    pub(super) records: BTreeMap<i64, Record>,
    /// Records that compaction may have removed, and that an older version of their segment has.
    pub(super) superseded: Vec<Record>,
    /// The offsets of the records whose only copy is damaged.
    pub(super) destroyed: BTreeSet<i64>,
    /// Whether the node cannot tell that it has lost nothing, so that health may warn of a loss.
    pub(super) is_in_doubt: bool,
    /// The last batches of the idempotent producer.
    pub(super) retries: Vec<SentBatch>,
    /// The record that was produced after the restart.
    pub(super) appended: Option<(i64, Vec<u8>)>,
    /// Whether the open transaction was aborted after the restart.
    pub(super) is_decided: bool,
}

impl Expectation {
    /// Returns whether every record has an intact copy.
    pub(super) fn is_whole(&self) -> bool {
        self.destroyed.is_empty()
    }

    /// Returns whether the node may skip offsets, because it has lost records or may have.
    pub(super) fn may_skip(&self) -> bool {
        self.is_in_doubt || !self.is_whole()
    }

    /// Returns the log end offset at the stop.
    pub(super) fn end(&self) -> i64 {
        self.records.last_key_value().map_or(0, |(last, _)| last + 1)
    }

    /// Returns the offsets that are returned to a consumer. A loss may take an open transaction
    /// with it, or abort it.
    fn visible(&self, isolation: Isolation, is_after_loss: bool) -> BTreeSet<i64> {
        let appended = self.appended.as_ref().map(|(offset, _)| *offset);
        if isolation == Isolation::ReadUncommitted {
            return self.records.keys().copied().chain(appended).collect();
        }
        let (records, undecided) = committed(self.records.values());
        let mut visible = BTreeSet::from_iter(records.iter().map(|it| it.offset).chain(appended));
        let is_open = !self.is_decided && !is_after_loss;
        if let Some(first) = undecided.filter(|_| is_open) {
            visible.retain(|offset| *offset < first);
        }
        visible
    }

    fn is_unchanged(&self, found: &Record) -> bool {
        match (self.records.get(&found.offset), &self.appended) {
            (Some(record), _) => record == found,
            (None, Some((offset, value))) => (*offset, value) == (found.offset, &found.value),
            (None, None) => false,
        }
    }
}

/// One pass over a partition.
pub(super) struct Reading {
    isolation: Isolation,
    visible: BTreeSet<i64>,
    /// Also the offsets behind an open transaction, if a node in doubt may have aborted it.
    allowed: BTreeSet<i64>,
    /// The visible offsets that must be returned.
    required: BTreeSet<i64>,
    /// The next offset to fetch.
    pub(super) next: i64,
    /// The leader epoch of each record that was returned.
    pub(super) found: BTreeMap<i64, i32>,
}

impl Reading {
    pub(super) fn new(expected: &Expectation, source: Source) -> Self {
        let isolation = match source {
            Source::Leader(isolation) => isolation,
            Source::Replica(_) => Isolation::ReadUncommitted,
        };
        let visible = expected.visible(isolation, !expected.is_whole());
        let allowed = expected.visible(isolation, expected.may_skip());
        let required = match isolation {
            Isolation::ReadUncommitted => &visible - &expected.destroyed,
            // Whether a transaction was aborted may be in the damaged range.
            _ if !expected.is_whole() => BTreeSet::new(),
            _ => visible.clone(),
        };
        Self { isolation, visible, allowed, required, next: 0, found: BTreeMap::new() }
    }

    /// Checks the response to a fetch at [`Self::next`], and moves on.
    pub(super) fn advance(
        &mut self,
        expected: &Expectation,
        response: Option<&FetchPartitionResponse>,
    ) -> Verdict {
        let (from, Some(response)) = (self.next, response) else {
            return Verdict::Waiting("has no leader that responds".to_owned());
        };
        if let Err(failure) = self.accept(expected, response) {
            return Verdict::Failed(failure);
        }
        if self.next == from {
            let code = response.error_code;
            let stall = format!("stalls at {from} with {code}, up to {}", response.high_watermark);
            if expected.is_whole() && code == ErrorCode::OFFSET_OUT_OF_RANGE {
                // A consumer would reset its position.
                return Verdict::Failed(stall);
            }
            if expected.is_whole() || self.required.contains(&from) {
                return Verdict::Waiting(stall);
            }
            // As an operator would, who looks for the records after the damage.
            self.next = self.visible.range(from + 1..).next().copied().unwrap_or(i64::MAX);
        }
        let is_at_end = self.visible.last().is_none_or(|last| *last < self.next);
        if is_at_end { Verdict::Passed } else { Verdict::Advanced }
    }

    fn accept(
        &mut self,
        expected: &Expectation,
        response: &FetchPartitionResponse,
    ) -> Result<(), String> {
        let from = self.next;
        let visible = visible_records(response)?;
        for record in records_of(response)? {
            let is_hidden = !visible.contains(&record);
            let Record { offset, .. } = record;
            if offset < from {
                continue;
            }
            if offset < self.next {
                return Err(format!("returns {offset} after {}", self.next - 1));
            }
            self.next = offset + 1;
            let is_in_gap = expected.destroyed.contains(&offset) && !expected.is_unchanged(&record);
            let is_added = expected.is_decided && offset > expected.end()
                || expected.may_skip() && offset >= expected.end();
            let is_new_marker = record.is_marker() && (is_in_gap || is_added);
            if is_hidden && self.isolation == Isolation::ReadCommitted || is_new_marker {
                continue;
            }
            let is_removed = !expected.records.contains_key(&offset);
            if is_removed && !expected.is_whole() && expected.superseded.contains(&record) {
                continue;
            }
            if !expected.is_unchanged(&record) {
                let [found, expected] =
                    [Some(&record), expected.records.get(&offset)].map(describe);
                return Err(format!("returns {found} at {offset} instead of {expected}"));
            }
            if !self.allowed.contains(&offset) {
                return Err(format!("returns {offset}, which is not committed"));
            }
            self.found.insert(offset, record.leader_epoch);
        }
        // Compaction leaves batches without records.
        let last = batches_of(response).last();
        self.next = self.next.max(last.map_or(0, |batch| batch.next_offset().0));
        let skipped = self.required.range(from..self.next).find(|it| !self.found.contains_key(it));
        skipped.map_or(Ok(()), |offset| Err(format!("skips {offset}")))
    }
}

fn describe(record: Option<&Record>) -> String {
    record.map_or("nothing".to_owned(), |Record { leader_epoch, kind, value, .. }| {
        let value = value.escape_ascii().to_string();
        format!("{kind:?} {} of epoch {leader_epoch}", value.trim_end_matches('.'))
    })
}
