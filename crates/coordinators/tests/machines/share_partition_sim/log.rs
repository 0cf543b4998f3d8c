//! The log of the topic partition: batches of records with keys and delivery times, control
//! batches, aborted batches, and holes that compaction has left.

use std::ops::Range;

use milena_coordinators::share::partition::{LogBatch, Scan, ScanRange, ScannedRecord};
use milena_protocol::ids::{Offset, Timestamp};
use milena_seeds::Rng;

pub const LARGEST_BATCH: i64 = 12;

/// What is at one offset.
#[derive(Clone, Copy, Default)]
pub struct LogEntry {
    pub appended_at: u64,
    pub key: Option<u64>,
    pub deliver_at: Option<Timestamp>,
    /// Whether the group could read it when it was appended.
    pub was_record: bool,
    is_record: bool,
    is_aborted: bool,
}

#[derive(Default)]
pub struct SimulatedLog {
    pub start: i64,
    pub end: i64,
    /// Added to the times of appends, so that they agree with the leader's first wall clock.
    pub clock_offset: i64,
    batches: Vec<LogBatch>,
    entries: Vec<LogEntry>,
    /// The group reads no aborted record before this offset.
    hidden_end: i64,
    keys: u64,
    scheduled_per_mille: u64,
}

impl SimulatedLog {
    pub fn new(rng: &mut Rng) -> Self {
        let keys = [1, 3, 10, 10, 40, 200][rng.index(6)];
        Self { keys, scheduled_per_mille: [30, 200, 900][rng.index(3)], ..Self::default() }
    }

    pub fn append(&mut self, rng: &mut Rng, now: u64, wall: Timestamp, is_committed_only: bool) {
        let hole = if rng.chance(100) { rng.within(1, 5) as i64 } else { 0 };
        let first = self.end + hole;
        let (is_marker, is_aborted) = (rng.chance(100), rng.chance(100));
        let is_record = !(is_marker || is_aborted && is_committed_only);
        let records = if is_marker { 1 } else { rng.within(1, LARGEST_BATCH as u64) as i64 };
        self.end = first + records;
        self.batches.push(LogBatch {
            first: Offset(first),
            end: Offset(self.end),
            bytes: records as usize * 10,
            appended_at: rng.chance(500).then_some(Timestamp(now as i64)),
            is_for_consumers: is_record,
        });
        self.entries.resize(first as usize, LogEntry::default());
        let mut deliver_at = wall;
        for _ in 0..records {
            // Neighbours often have the same time, and some times are in the past.
            if rng.chance(600) {
                deliver_at = Timestamp(wall.0 - 5_000 + rng.below(40_000) as i64);
            }
            self.entries.push(LogEntry {
                appended_at: now,
                key: rng.chance(900).then(|| Rng::new(rng.below(self.keys)).draw()),
                deliver_at: rng.chance(self.scheduled_per_mille).then_some(deliver_at),
                was_record: is_record,
                is_record,
                is_aborted,
            });
        }
    }

    pub fn entry(&self, offset: i64) -> LogEntry {
        self.entries.get(offset as usize).copied().unwrap_or_default()
    }

    pub fn is_record(&self, offset: i64) -> bool {
        offset >= self.start && self.entry(offset).is_record
    }

    /// Whether the group has to account for an offset, even if it was removed since.
    pub fn is_job(&self, offset: i64) -> bool {
        let entry = self.entry(offset);
        entry.was_record && !(entry.is_aborted && offset < self.hidden_end)
    }

    /// Returns the records before an offset that have its key.
    pub fn predecessors(&self, offset: i64) -> Vec<i64> {
        let key = self.entry(offset).key;
        let has_key = |at: &i64| key.is_some() && self.entry(*at).key == key && self.is_record(*at);
        (self.start..offset).filter(has_key).collect()
    }

    /// Returns the batches that overlap a range, or the next batch if there is none.
    pub fn read(&self, range: Range<Offset>, most: usize) -> Vec<LogBatch> {
        let found = self.batches.iter().skip_while(|batch| batch.end <= range.start);
        let mut found = found.take(most).map(|batch| {
            let appended_at = batch.appended_at.map(|at| Timestamp(at.0 + self.clock_offset));
            LogBatch { appended_at, ..*batch }
        });
        let first = found.next();
        first.into_iter().chain(found.take_while(|batch| batch.first < range.end)).collect()
    }

    /// Returns the batches at scattered offsets, whole or thinned, and the offsets that have none.
    pub fn read_scattered(&self, spans: &[Range<Offset>], is_thinned: bool) -> Vec<LogBatch> {
        let mut found: Vec<LogBatch> = Vec::new();
        for span in spans {
            while let first = found.last().map_or(span.start, |last| last.end.max(span.start))
                && first < span.end
            {
                found.push(
                    match self.batches.iter().find(|it| it.first <= first && first < it.end) {
                        Some(it) if is_thinned => {
                            LogBatch { first, end: it.end.min(span.end), ..*it }
                        }
                        Some(whole) => *whole,
                        None => {
                            let end = first.plus(1);
                            LogBatch {
                                first,
                                end,
                                bytes: 0,
                                appended_at: None,
                                is_for_consumers: false,
                            }
                        }
                    },
                );
            }
        }
        found
    }

    /// Scans the first part of a range. It lists the keys of markers and aborted records too.
    pub fn scan(&self, rng: &mut Rng, range: ScanRange) -> Scan {
        let mut batches = self.read(range.offsets.clone(), rng.within(1, 8) as usize);
        if let Some(last) = batches.last_mut().filter(|_| rng.chance(200)) {
            let first = last.first.max(range.offsets.start);
            last.end = Offset(rng.within(first.0 as u64 + 1, last.end.0 as u64) as i64);
        }
        let records = batches.iter().flat_map(|batch| batch.first.0..batch.end.0).map(|offset| {
            let LogEntry { key, deliver_at, .. } = self.entry(offset);
            ScannedRecord { offset: Offset(offset), key, deliver_at }
        });
        let records = records.collect();
        Scan { range, batches, records }
    }

    /// Deletes whole batches.
    pub fn delete_before(&mut self, offset: i64) {
        let kept = self.batches.iter().find(|batch| batch.end.0 > offset);
        self.start = kept.map_or(self.end, |batch| batch.first.0).max(self.start);
        let start = self.start;
        self.batches.retain(|batch| batch.end.0 > start);
    }

    /// Removes an offset, unless it is the last one.
    pub fn compact(&mut self, offset: Offset) {
        let index = self.batches.iter().position(|it| it.first <= offset && offset < it.end);
        let Some(index) = index.filter(|_| offset.0 + 1 < self.end) else { return };
        let batch = self.batches[index];
        let parts =
            [LogBatch { end: offset, ..batch }, LogBatch { first: offset.plus(1), ..batch }];
        self.batches.splice(index..=index, parts.into_iter().filter(|it| it.first < it.end));
        self.entries[offset.0 as usize].is_record = false;
    }

    /// Hides the aborted records so far, for the rest of the run.
    pub fn hide_aborted(&mut self) {
        self.hidden_end = self.end;
        self.entries.iter_mut().for_each(|entry| entry.is_record &= !entry.is_aborted);
        for batch in &mut self.batches {
            batch.is_for_consumers = self.entries[batch.first.0 as usize].is_record;
        }
    }
}
