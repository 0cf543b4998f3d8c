//! Millions of state batches in a few bytes each. A change costs as much as the batches that it
//! touches, whatever the length of the list.
//!
//! The batches are ordered, do not overlap, and have no equal neighbours. They are packed in
//! chunks, each batch as these varints:
//!
//! | Varint | Value |
//! | --- | --- |
//! | gap | its first offset, less the last offset of the batch before it |
//! | length | its last offset, less its first one |
//! | flags | delivery count × 16 + state × 2 + whether a time follows |
//! | time | when it failed, less the time before it in the chunk |

use std::collections::{BTreeMap, BTreeSet};
use std::iter::{from_fn, once};
use std::ops::Range;

use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::record::put_varint;

use super::backoff::RetryBackoff;
use super::batches;
use super::state::{DeliveryState, StateBatch};
use crate::heap::map_bytes;

/// The most batches in a chunk. It has at least half as many, unless it is the only one.
const CHUNK_BATCHES: usize = 64;
/// The usual size of a batch in a chunk.
const PACKED_BATCH_BYTES: usize = 5;
/// Bounds the time for which a report holds up deliveries.
const MAX_COUNTED_CHUNKS: usize = 16_384;

#[derive(Clone, Debug, Default)]
pub(super) struct BatchList {
    /// By their first offset.
    chunks: BTreeMap<Offset, Chunk>,
    len: usize,
    records: u64,
    holes: usize,
    /// Orders `due`, which is empty without it.
    backoff: Option<RetryBackoff>,
    /// The first offsets of the chunks, by when their first retry is due.
    due: BTreeSet<(Timestamp, Offset)>,
}

#[derive(Clone, Debug)]
struct Chunk {
    bytes: Box<[u8]>,
    due_at: Option<Timestamp>,
}

impl BatchList {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn heap_bytes(&self) -> usize {
        map_bytes::<Offset, Chunk>(self.chunks.len()) + self.len * PACKED_BATCH_BYTES
    }

    pub(super) fn records(&self) -> i64 {
        i64::try_from(self.records).unwrap_or(i64::MAX)
    }

    /// The number of gaps between batches, except those between two chunks.
    pub(super) fn holes(&self) -> usize {
        self.holes
    }

    pub(super) fn first(&self) -> Option<Offset> {
        self.chunks.first_key_value().map(|(first, _)| *first)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = StateBatch> + '_ {
        self.chunks.iter().flat_map(|(first, chunk)| unpack(*first, &chunk.bytes))
    }

    /// Returns the batches from the chunk of this offset on.
    fn near(&self, offset: Offset) -> impl Iterator<Item = StateBatch> + '_ {
        self.chunks.range(self.chunk_at(offset)..).flat_map(|(first, it)| unpack(*first, &it.bytes))
    }

    /// Returns the batches that overlap `span`, clipped to it.
    pub(super) fn within(&self, span: Range<Offset>) -> impl Iterator<Item = StateBatch> + '_ {
        let (first, last) = (span.start, span.end.plus(-1));
        self.near(first)
            .take_while(move |it| it.first <= last)
            .map(move |it| StateBatch { first: it.first.max(first), last: it.last.min(last), ..it })
            .filter(|it| it.first <= it.last)
    }

    /// Returns the ranges between the batches that overlap `span`, in their full length.
    pub(super) fn gaps(&self, span: Range<Offset>) -> impl Iterator<Item = Range<Offset>> + '_ {
        let Range { start, end } = span;
        let near = self.near(start);
        let taken = near.map(|batch| batch.span()).chain(once(Offset(i64::MAX)..Offset(i64::MAX)));
        let mut gap_start = Offset::ZERO;
        taken
            .map(move |taken| std::mem::replace(&mut gap_start, taken.end)..taken.start)
            .take_while(move |gap| gap.start < end)
            .filter(move |gap| gap.end > start && !gap.is_empty())
    }

    /// Adds batches by the rules of [`batches::merge`].
    pub(super) fn merge(&mut self, new: &[StateBatch]) {
        let new = batches::ordered(new);
        let mut rest = &new[..];
        while let [head, tail @ ..] = rest {
            // The chunks that it overlaps, and those whose batches it may extend.
            let before = self.chunks.range(..head.first).next_back();
            let from = before.map_or(head.first, |(first, _)| *first);
            let mut old = Vec::new();
            while let Some(first) = self.chunk_from(from).filter(|it| it.plus(-1) <= head.last) {
                old.extend(self.take(first));
            }
            let next = self.chunk_from(from);
            let count = tail.partition_point(|it| next.is_none_or(|next| it.last < next.plus(-1)));
            let (now, later) = rest.split_at(count + 1);
            self.put(batches::merge(&old, now, None));
            rest = later;
        }
    }

    /// Removes and returns the records in these ordered spans.
    pub(super) fn remove(&mut self, mut spans: &[Range<Offset>]) -> Vec<StateBatch> {
        let mut found = Vec::new();
        while let [head, tail @ ..] = spans {
            let (from, mut old) = (self.chunk_at(head.start), Vec::new());
            while let Some(first) = self.chunk_from(from).filter(|first| *first < head.end) {
                old.extend(self.take(first));
            }
            let next = self.chunk_from(from);
            let count = tail.partition_point(|it| next.is_none_or(|next| it.end <= next));
            let (inside, outside) = batches::split(old, &spans[..=count]);
            found.extend(inside);
            self.put(outside);
            spans = &tail[count..];
        }
        found
    }

    /// Removes and returns all records.
    pub(super) fn take_all(&mut self) -> Self {
        std::mem::replace(self, Self { backoff: self.backoff, ..Self::default() })
    }

    pub(super) fn forget_before(&mut self, start: Offset) {
        while let Some(first) = self.first().filter(|first| *first < start) {
            let old = self.take(first);
            self.put(batches::merge(&old, &[], Some(start)));
        }
    }

    /// Sets the backoff by which batches become due.
    pub(super) fn schedule(&mut self, backoff: RetryBackoff) {
        if self.backoff.replace(backoff) == Some(backoff) {
            return;
        }
        self.due.clear();
        for (first, chunk) in &mut self.chunks {
            chunk.due_at = unpack(*first, &chunk.bytes).filter_map(|it| due(backoff, &it)).min();
            self.due.extend(chunk.due_at.map(|due_at| (due_at, *first)));
        }
    }

    pub(super) fn next_due_at(&self) -> Option<Timestamp> {
        self.due.first().map(|(due_at, _)| *due_at)
    }

    /// Counts the records that are not due, and returns when the first of them is. Both are
    /// estimated if more than [`MAX_COUNTED_CHUNKS`] have due records.
    pub(super) fn not_due(&self, now: Timestamp) -> (i64, Option<Timestamp>) {
        let split = (now, Offset(i64::MAX));
        let step = self.due.range(..split).count() / MAX_COUNTED_CHUNKS + 1;
        let mut records = self.records();
        let mut next = self.due.range(split..).next().map(|(due_at, _)| *due_at);
        for (_, first) in self.due.range(..split).step_by(step) {
            for batch in self.chunks.get(first).into_iter().flat_map(|it| unpack(*first, &it.bytes))
            {
                match self.backoff.and_then(|backoff| due(backoff, &batch)) {
                    Some(at) if at > now => next = Some(next.map_or(at, |next| next.min(at))),
                    _ => records -= records_in(&batch) as i64 * step as i64,
                }
            }
        }
        (next.map_or(0, |_| records.max(1)), next)
    }

    /// Removes and returns up to `records` records that are due.
    pub(super) fn take_due(&mut self, now: Timestamp, mut records: i64) -> Vec<StateBatch> {
        let mut found = Vec::new();
        while let (Some(&(due_at, first)), Some(backoff)) = (self.due.first(), self.backoff)
            && due_at <= now
            && records > 0
        {
            let mut kept = self.take(first);
            kept.retain_mut(|batch| {
                if records == 0 || due(backoff, batch).is_none_or(|due_at| now < due_at) {
                    return true;
                }
                let last = batch.last.min(batch.first.plus(records - 1));
                records -= last.0 - batch.first.0 + 1;
                found.push(StateBatch { last, ..*batch });
                batch.first = last.plus(1);
                batch.first <= batch.last
            });
            self.put(kept);
        }
        found
    }

    fn chunk_at(&self, offset: Offset) -> Offset {
        self.chunks.range(..=offset).next_back().map_or(offset, |(first, _)| *first)
    }

    fn chunk_from(&self, offset: Offset) -> Option<Offset> {
        self.chunks.range(offset..).next().map(|(first, _)| *first)
    }

    fn take(&mut self, first: Offset) -> Vec<StateBatch> {
        let chunk = self.chunks.remove(&first).expect("the offset is the key of a chunk");
        if let Some(due_at) = chunk.due_at {
            self.due.remove(&(due_at, first));
        }
        let mut batches = Vec::with_capacity(CHUNK_BATCHES.min(self.len));
        batches.extend(unpack(first, &chunk.bytes));
        self.holes -= holes_in(&batches);
        self.len -= batches.len();
        self.records -= batches.iter().map(records_in).sum::<u64>();
        batches
    }

    /// Inserts batches that lie between two chunks.
    fn put(&mut self, mut batches: Vec<StateBatch>) {
        let Some(first) = batches.first().map(|batch| batch.first) else { return };
        if batches.len() < CHUNK_BATCHES / 2 {
            if let Some((&before, _)) = self.chunks.range(..first).next_back() {
                batches = [self.take(before), batches].concat();
            } else if let Some(after) = self.chunk_from(first) {
                batches.extend(self.take(after));
            }
        }
        self.len += batches.len();
        self.records += batches.iter().map(records_in).sum::<u64>();
        let mut rest = &batches[..];
        while let Some(first) = rest.first().map(|batch| batch.first) {
            let chunks = rest.len().div_ceil(CHUNK_BATCHES);
            let (part, later) = rest.split_at(rest.len() / chunks);
            self.holes += holes_in(part);
            let earliest = |backoff| part.iter().filter_map(|batch| due(backoff, batch)).min();
            let due_at = self.backoff.and_then(earliest);
            self.due.extend(due_at.map(|due_at| (due_at, first)));
            let replaced = self.chunks.insert(first, Chunk { bytes: pack(first, part), due_at });
            assert!(replaced.is_none(), "records are in two chunks");
            rest = later;
        }
    }

    pub(super) fn check_invariants(&self) {
        let all: Vec<StateBatch> = self.iter().collect();
        assert_eq!(batches::merge(&all, &[], None), all, "batches overlap or are not joined");
        assert_eq!((self.len, self.records), (all.len(), all.iter().map(records_in).sum()));
        assert!(self.chunks.len() <= (self.len / (CHUNK_BATCHES / 2)).max(1), "small chunks");
        let earliest = |backoff| all.iter().filter_map(|batch| due(backoff, batch)).min();
        assert_eq!(self.next_due_at(), self.backoff.and_then(earliest));
    }
}

fn due(backoff: RetryBackoff, batch: &StateBatch) -> Option<Timestamp> {
    Some(backoff.due_at(batch.failed_at?, batch.delivery_count))
}

fn holes_in(batches: &[StateBatch]) -> usize {
    batches.windows(2).filter(|pair| pair[0].last.plus(1) < pair[1].first).count()
}

fn records_in(batch: &StateBatch) -> u64 {
    batch.last.0.abs_diff(batch.first.0) + 1
}

fn pack(first: Offset, batches: &[StateBatch]) -> Box<[u8]> {
    let mut bytes = Vec::with_capacity(batches.len() * 8);
    let (mut offset, mut time) = (first.0, 0_i64);
    for batch in batches {
        put_varint(&mut bytes, batch.first.0 - offset);
        put_varint(&mut bytes, batch.last.0 - batch.first.0);
        let flags = i64::from(batch.delivery_count) * 16 + i64::from(batch.state.number()) * 2;
        put_varint(&mut bytes, flags + i64::from(batch.failed_at.is_some()));
        if let Some(failed_at) = batch.failed_at {
            put_varint(&mut bytes, failed_at.0.wrapping_sub(time));
            time = failed_at.0;
        }
        offset = batch.last.0;
    }
    bytes.as_slice().into()
}

fn unpack(first: Offset, mut bytes: &[u8]) -> impl Iterator<Item = StateBatch> + '_ {
    let (mut last, mut time) = (first, 0_i64);
    from_fn(move || {
        let first = last.plus(take_varint(&mut bytes)?);
        last = first.plus(take_varint(&mut bytes)?);
        let flags = take_varint(&mut bytes)?;
        let has_time = flags & 1 == 1;
        if has_time {
            time = time.wrapping_add(take_varint(&mut bytes)?);
        }
        Some(StateBatch {
            first,
            last,
            state: DeliveryState::from_number(((flags >> 1) & 7) as i8)?,
            delivery_count: (flags >> 4) as i16,
            failed_at: has_time.then_some(Timestamp(time)),
        })
    })
}

fn take_varint(bytes: &mut &[u8]) -> Option<i64> {
    let (mut bits, mut shift) = (0_u64, 0);
    while let [byte, rest @ ..] = *bytes {
        *bytes = rest;
        bits |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Some((bits >> 1) as i64 ^ -((bits & 1) as i64));
        }
        shift += 7;
    }
    None
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use milena_seeds::Rng;

    use super::*;

    fn random_batch(rng: &mut Rng) -> StateBatch {
        let first = Offset(rng.below(2_000) as i64);
        let length = if rng.one_in(200) { rng.below(600) } else { rng.below(3) };
        let states = [DeliveryState::Available, DeliveryState::Archived];
        StateBatch {
            first,
            last: first.plus(length as i64),
            state: *rng.pick(&states).unwrap(),
            delivery_count: rng.within(1, 2) as i16,
            failed_at: rng.chance(700).then(|| Timestamp(rng.below(3) as i64 * 1_000)),
        }
    }

    fn offsets(batches: &[StateBatch]) -> BTreeSet<i64> {
        batches.iter().flat_map(|batch| batch.first.0..=batch.last.0).collect()
    }

    #[test]
    fn the_list_equals_a_plain_vector() {
        let (initial, multiplier_permille) = (Duration::from_secs(1), 1_000);
        let backoff = RetryBackoff { initial, multiplier_permille, ..Default::default() };
        for seed in 0..20 {
            let (mut rng, mut list, mut plain) = (Rng::new(seed), BatchList::default(), Vec::new());
            for round in 0..30 {
                let new: Vec<_> = (0..rng.below(60)).map(|_| random_batch(&mut rng)).collect();
                let start = Offset(round * rng.below(20) as i64);
                list.merge(&new);
                list.forget_before(start);
                list.check_invariants();
                plain = batches::merge(&plain, &new, Some(start));
                assert_eq!(list.iter().collect::<Vec<_>>(), plain, "seed {seed}");
            }
            let (span, all) = (random_batch(&mut rng).span(), offsets(&plain));
            for offset in span.start.0..span.end.0 {
                let is_in_gap = list.gaps(span.clone()).any(|gap| gap.contains(&Offset(offset)));
                assert_ne!(is_in_gap, all.contains(&offset), "seed {seed}: {offset}");
            }
            list.schedule(backoff);
            let (now, mut taken) = (Timestamp(1_500), Vec::new());
            let later: Vec<_> =
                plain.iter().copied().filter(|it| it.failed_at > Some(Timestamp(0))).collect();
            let mut timed = BatchList::default();
            timed.schedule(backoff);
            timed.merge(&list.iter().filter(|it| it.failed_at.is_some()).collect::<Vec<_>>());
            assert_eq!(timed.not_due(now).0, offsets(&later).len() as i64, "seed {seed}");
            while list.next_due_at().is_some_and(|due_at| due_at <= now) {
                let some = list.take_due(now, 50);
                assert!((1..=50).contains(&offsets(&some).len()), "seed {seed}");
                list.check_invariants();
                taken.extend(some);
            }
            let (due, rest): (Vec<_>, Vec<_>) =
                plain.into_iter().partition(|it| it.failed_at == Some(Timestamp(0)));
            assert_eq!(batches::merge(&taken, &[], None), due, "seed {seed}");
            assert_eq!(list.iter().collect::<Vec<_>>(), rest, "seed {seed}");
        }
    }
}
