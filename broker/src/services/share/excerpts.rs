//! The node's cache of records that share partitions will soon deliver from thinned batches.
//!
//! Without it, a batch whose records become eligible one by one would be read and decompressed for
//! each of them. All batches with delivery times can be in use at once, so each keeps only the few
//! records that are due next.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_coordinators::share::partition::LogBatch;
use milena_protocol::ids::Offset;
use milena_protocol::record::Batch;
use milena_protocol::record::rebuild::excerpt::{Excerpt, ExcerptRecord};
use parking_lot::Mutex;

/// The cache may take half as much as the node's indexes, and at least this.
const LEAST_BYTES: usize = 10 << 20;
/// The most that is kept of a batch, in addition to the requested records.
const BATCH_BYTES: usize = 2 << 20;
/// A batch keeps records that are due later than this only within its share.
const SOON_MS: i64 = 250;
/// That share, for each record of the batch.
const SHARE_BYTES: usize = 6;
/// A batch is dropped this long after its last use and its last delivery time.
const IDLE_MS: u64 = 60_000;

#[derive(Default)]
pub struct ExcerptCache(Mutex<CachedExcerpts>);

#[derive(Default)]
struct CachedExcerpts {
    /// By share partition, and by the end of the batch.
    entries: BTreeMap<(u64, Offset), (LogBatch, Arc<Excerpt>, MonotonicTime)>,
    bytes: usize,
}

impl ExcerptCache {
    /// Returns what is kept of the batch at an offset.
    pub(super) fn find(
        &self,
        owner: u64,
        offset: Offset,
        now: MonotonicTime,
    ) -> Option<(LogBatch, Arc<Excerpt>)> {
        let entries = &mut self.0.lock().entries;
        let key = *entries.range((owner, offset.plus(1))..).next()?.0;
        let entry = entries.get_mut(&key).filter(|it| key.0 == owner && it.0.first <= offset)?;
        entry.2 = now;
        Some((entry.0, Arc::clone(&entry.1)))
    }

    /// Keeps and returns the wanted records of a batch, and those that are likely to follow.
    /// Returns `None` if the batch is too large or damaged.
    pub(super) fn keep(
        &self,
        owner: u64,
        (batch, view): (LogBatch, &[u8]),
        wanted: &[Range<Offset>],
        (now, index_bytes): (ClockReading, usize),
    ) -> Option<Arc<Excerpt>> {
        let all = Excerpt::of(&Batch::parse(view).ok()?.0)?;
        milena_storage::is_intact(view).then_some(())?;
        let kept = next_records(all.within(&(batch.first..batch.end)), wanted, now.wall.0);
        let excerpt = Arc::new(all.only(kept));
        let CachedExcerpts { entries, bytes } = &mut *self.0.lock();
        let old = entries.insert((owner, batch.end), (batch, Arc::clone(&excerpt), now.instant));
        *bytes = *bytes + excerpt.memory_bytes() - old.map_or(0, |old| old.1.memory_bytes());
        while *bytes > LEAST_BYTES.max(index_bytes / 2) {
            // Large and unused entries go first.
            let weight = |(_, excerpt, used_at): &(LogBatch, Arc<Excerpt>, MonotonicTime)| {
                excerpt.memory_bytes() as u64 * (now.instant.0.saturating_sub(used_at.0) + 100)
            };
            let mean = entries.values().map(weight).sum::<u64>() / entries.len() as u64;
            entries.retain(|_, entry| weight(entry) < mean);
            *bytes = entries.values().map(|entry| entry.1.memory_bytes()).sum();
        }
        Some(excerpt)
    }

    /// Drops the batches whose records have probably been delivered.
    pub(super) fn expire(&self, now: ClockReading) {
        let CachedExcerpts { entries, bytes } = &mut *self.0.lock();
        let recently = now.wall.0 - IDLE_MS as i64;
        entries.retain(|_, (batch, excerpt, used_at)| {
            let records = excerpt.within(&(batch.first..batch.end));
            let is_kept = now.instant.0.saturating_sub(used_at.0) < IDLE_MS
                || records.iter().any(|record| record.deliver_at > recently);
            *bytes -= if is_kept { 0 } else { excerpt.memory_bytes() };
            is_kept
        });
    }
}

/// Selects the wanted records, and then others in the likely order of their delivery.
fn next_records(all: &[ExcerptRecord], wanted: &[Range<Offset>], now: i64) -> Vec<ExcerptRecord> {
    let is_wanted = |record: &&ExcerptRecord| {
        let span = wanted.get(wanted.partition_point(|span| span.end <= record.offset));
        span.is_some_and(|span| span.contains(&record.offset))
    };
    let mut kept: Vec<ExcerptRecord> = all.iter().filter(is_wanted).copied().collect();
    let Some(first) = kept.iter().min_by_key(|it| it.deliver_at).copied() else { return kept };
    let (mut room, mut share) = (BATCH_BYTES, SHARE_BYTES * all.len());
    // A record that has been due twice as long as any wanted one is probably finished.
    let since = now - 2 * (now - first.deliver_at).max(50);
    let mut others: Vec<_> =
        all.iter().filter(|it| it.deliver_at >= since && !is_wanted(it)).collect();
    others.sort_unstable_by_key(|it| (it.deliver_at.max(now), it.offset < first.offset, it.offset));
    kept.extend(others.into_iter().take_while(|record| {
        let bytes = record.bytes as usize + size_of::<ExcerptRecord>();
        room = room.saturating_sub(bytes);
        share = share.saturating_sub(if record.deliver_at > now + SOON_MS { bytes } else { 0 });
        room > 0 && share > 0
    }));
    kept.sort_unstable_by_key(|record| record.offset);
    kept
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::Timestamp;
    use milena_protocol::record::deliver_at::DELIVER_AT_HEADER;
    use milena_protocol::record::{BatchBuilder, BatchOptions};

    use super::*;

    /// Builds a batch whose records are due a second apart, from the last to the first.
    fn batch(records: i64, value: &[u8]) -> (LogBatch, bytes::Bytes) {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        for time in (1..=records).rev().map(|second| format!("{second}000")) {
            let header = (DELIVER_AT_HEADER, Some(time.as_bytes()));
            builder.append(Timestamp(1), None, Some(value), &[header]);
        }
        let (first, end) = (Offset::ZERO, Offset(records));
        let batch = LogBatch { first, end, bytes: 0, appended_at: None, is_for_consumers: true };
        (batch, builder.build().unwrap())
    }

    #[test]
    fn a_batch_is_decompressed_once_for_many_of_its_delivery_times() {
        let ((batch, view), cache, mut misses) = (batch(1_000, b"v"), ExcerptCache::default(), 0);
        for second in 1..=1_000 {
            let now = ClockReading { wall: Timestamp(second * 1_000), ..Default::default() };
            let due = Offset(1_000 - second)..Offset(1_001 - second);
            if cache.find(1, due.start, now.instant).is_none_or(|it| it.1.within(&due).is_empty()) {
                let kept = cache.keep(1, (batch, &view), &[due], (now, 0)).unwrap();
                assert!(kept.memory_bytes() < view.len() / 4);
                misses += 1;
            }
        }
        assert!(misses <= 12, "{misses}");
        assert!(cache.find(0, Offset::ZERO, MonotonicTime(0)).is_none(), "of another partition");
    }

    #[test]
    fn a_batch_expires_once_it_is_unused_and_its_records_are_long_due() {
        let at =
            |wall, instant| ClockReading { wall: Timestamp(wall), instant: MonotonicTime(instant) };
        let kept_after = [at(70_000, 50_000), at(50_000, 70_000), at(70_000, 70_000)].map(|now| {
            let ((batch, view), cache) = (batch(1, b"v"), ExcerptCache::default());
            let all = batch.first..batch.end;
            cache.keep(1, (batch, &view), &[all], (at(0, 0), 0)).unwrap();
            cache.expire(now);
            let has_bytes = cache.0.lock().bytes > 0;
            (cache.find(1, Offset::ZERO, now.instant).is_some(), has_bytes)
        });
        assert_eq!(kept_after, [(true, true), (true, true), (false, false)]);
    }

    #[test]
    fn a_full_cache_drops_unused_batches() {
        let ((batch, view), cache) = (batch(1, &vec![0; 1 << 20]), ExcerptCache::default());
        for owner in 0..12 {
            let now = ClockReading { instant: MonotonicTime(owner), ..Default::default() };
            let all = batch.first..batch.end;
            cache.keep(owner, (batch, &view), &[all], (now, 0)).unwrap();
        }
        let is_kept = |owner| cache.find(owner, Offset::ZERO, MonotonicTime(12)).is_some();
        assert_eq!([0, 8, 11].map(is_kept), [false, true, true]);
    }
}
