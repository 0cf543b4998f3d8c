//! The node's cache of records that share partitions will soon deliver from thinned batches.
//!
//! Without it, a batch whose records become eligible one by one would be read and decompressed for
//! each of them. All batches with delivery times can be in use at once, so each gets an equal share
//! for the records that are due next.

use std::ops::Range;
use std::sync::Arc;

use milena_base::collections::OrdMap;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_coordinators::share::partition::LogBatch;
use milena_protocol::ids::Offset;
use milena_protocol::record::rebuild::excerpt::{Excerpt, ExcerptRecord};
use parking_lot::Mutex;

const MAX_BYTES: usize = 16 << 20;
/// The least and the most that is kept of a batch, in addition to the requested records.
const KEPT_BYTES: Range<usize> = 1 << 10..2 << 20;

#[derive(Default)]
pub struct ExcerptCache(Mutex<CachedExcerpts>);

#[derive(Default)]
struct CachedExcerpts {
    /// By share partition, and by the end of the batch.
    entries: OrdMap<(u64, Offset), (LogBatch, Arc<Excerpt>, MonotonicTime)>,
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
    pub(super) fn keep(
        &self,
        owner: u64,
        (batch, all): (LogBatch, &Excerpt),
        wanted: &[Range<Offset>],
        now: ClockReading,
    ) -> Arc<Excerpt> {
        let share = MAX_BYTES / 2 / (self.0.lock().entries.len() + 1);
        let kept = next_records(all.within(&(batch.first..batch.end)), wanted, now.wall.0, share);
        let excerpt = Arc::new(all.only(kept));
        let CachedExcerpts { entries, bytes } = &mut *self.0.lock();
        let old = entries.insert((owner, batch.end), (batch, Arc::clone(&excerpt), now.instant));
        *bytes = *bytes + excerpt.memory_bytes() - old.map_or(0, |old| old.1.memory_bytes());
        while *bytes > MAX_BYTES {
            // Large and unused entries go first.
            let weight = |(_, excerpt, used_at): &(LogBatch, Arc<Excerpt>, MonotonicTime)| {
                excerpt.memory_bytes() as u64 * (now.instant.0.saturating_sub(used_at.0) + 100)
            };
            let mean = entries.values().map(weight).sum::<u64>() / entries.len() as u64;
            entries.retain(|_, entry| weight(entry) < mean);
            *bytes = entries.values().map(|entry| entry.1.memory_bytes()).sum();
        }
        excerpt
    }
}

/// Selects the wanted records, and then others in the likely order of their delivery.
fn next_records(
    all: &[ExcerptRecord],
    wanted: &[Range<Offset>],
    now: i64,
    share: usize,
) -> Vec<ExcerptRecord> {
    let is_wanted = |record: &&ExcerptRecord| {
        let span = wanted.get(wanted.partition_point(|span| span.end <= record.offset));
        span.is_some_and(|span| span.contains(&record.offset))
    };
    let mut kept: Vec<ExcerptRecord> = all.iter().filter(is_wanted).copied().collect();
    let Some(first) = kept.iter().min_by_key(|it| it.deliver_at).copied() else { return kept };
    let share = if first.deliver_at == 0 { usize::MAX } else { share };
    let mut room = share.clamp(KEPT_BYTES.start, KEPT_BYTES.end);
    // A record that has been due twice as long as any wanted one is probably finished.
    let since = now - 2 * (now - first.deliver_at).max(50);
    let mut others: Vec<_> =
        all.iter().filter(|it| it.deliver_at >= since && !is_wanted(it)).collect();
    others.sort_unstable_by_key(|it| (it.deliver_at.max(now), it.offset < first.offset, it.offset));
    kept.extend(others.into_iter().take_while(|record| {
        room = room.saturating_sub(record.bytes as usize + size_of::<ExcerptRecord>());
        room > 0
    }));
    kept.sort_unstable_by_key(|record| record.offset);
    kept
}
