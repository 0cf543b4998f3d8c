//! The log of the topic partition: batches of records, control batches, aborted batches, and holes
//! that compaction has left.

use std::ops::Range;

use milena_coordinators::share::partition::LogBatch;
use milena_protocol::ids::{Offset, Timestamp};
use milena_seeds::Rng;

const MAX_RECORDS: u64 = 12;

#[derive(Default)]
pub struct SimulatedLog {
    pub start: i64,
    pub end: i64,
    batches: Vec<LogBatch>,
    is_record: Vec<bool>,
    /// When each offset was appended.
    pub appended_at: Vec<u64>,
}

impl SimulatedLog {
    pub fn append(&mut self, rng: &mut Rng, now: u64) {
        let hole = if rng.chance(100) { rng.within(1, 5) as i64 } else { 0 };
        let first = self.end + hole;
        let is_for_consumers = !rng.chance(150);
        let records = if is_for_consumers { rng.within(1, MAX_RECORDS) as i64 } else { 1 };
        self.end = first + records;
        self.batches.push(LogBatch {
            first: Offset(first),
            end: Offset(self.end),
            bytes: records as usize * 10,
            appended_at: rng.chance(500).then_some(Timestamp(now as i64)),
            is_for_consumers,
        });
        self.appended_at.resize(self.end as usize, now);
        self.is_record.resize(first as usize, false);
        self.is_record.resize(self.end as usize, is_for_consumers);
    }

    pub fn is_record(&self, offset: i64) -> bool {
        offset >= self.start && self.is_record.get(offset as usize).copied().unwrap_or(false)
    }

    /// Returns the batches that overlap a range, or the next batch if there is none.
    pub fn read(&self, range: Range<Offset>, most: usize) -> Vec<LogBatch> {
        let found = self.batches.iter().skip_while(|batch| batch.end <= range.start);
        let mut found = found.copied().take(most);
        let first = found.next();
        first.into_iter().chain(found.take_while(|batch| batch.first < range.end)).collect()
    }

    pub fn batch_of(&self, offset: i64) -> Option<&LogBatch> {
        self.batches.iter().find(|batch| (batch.first.0..batch.end.0).contains(&offset))
    }

    /// Deletes whole batches.
    pub fn delete_before(&mut self, offset: i64) {
        let kept = self.batches.iter().find(|batch| batch.end.0 > offset);
        self.start = kept.map_or(self.end, |batch| batch.first.0).max(self.start);
        let start = self.start;
        self.batches.retain(|batch| batch.end.0 > start);
    }
}
