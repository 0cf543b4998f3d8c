//! Merges the states of ranges of records.
//!
//! Where two batches have the same offset, the one with the higher delivery count wins, and among
//! equal counts the one with the higher state, as in Kafka, and then the one that failed earlier.
//! A change that arrives late or twice cannot undo a newer one.

use std::cmp::Reverse;
use std::ops::Range;

use milena_protocol::ids::Offset;

use super::state::StateBatch;

/// Merges two lists of batches, which may be unsorted and overlap. The result is sorted, does not
/// overlap, has no equal neighbours, and begins at `start` or later.
pub fn merge(old: &[StateBatch], new: &[StateBatch], start: Option<Offset>) -> Vec<StateBatch> {
    let mut merged = merge_ordered(&ordered(old), &ordered(new));
    if let Some(start) = start {
        merged.retain(|batch| batch.last >= start);
        if let Some(first) = merged.first_mut() {
            first.first = first.first.max(start);
        }
    }
    merged
}

/// Removes the times of failures, and joins the neighbours that differed only in them.
pub(super) fn without_times(
    batches: impl Iterator<Item = StateBatch>,
) -> impl Iterator<Item = StateBatch> {
    let mut batches = batches.map(|batch| StateBatch { failed_at: None, ..batch }).peekable();
    std::iter::from_fn(move || {
        let mut batch = batches.next()?;
        while let Some(next) = batches.next_if(|next| continues(&batch, next)) {
            batch.last = next.last;
        }
        Some(batch)
    })
}

/// Returns the parts of batches inside the spans, and those outside. All are in order.
pub(super) fn split(
    batches: Vec<StateBatch>,
    mut spans: &[Range<Offset>],
) -> (Vec<StateBatch>, Vec<StateBatch>) {
    if spans.is_empty() {
        return (Vec::new(), batches);
    }
    let (mut inside, mut outside) = (Vec::new(), Vec::with_capacity(batches.len()));
    for mut batch in batches {
        while batch.first <= batch.last {
            spans = &spans[spans.iter().take_while(|span| span.end <= batch.first).count()..];
            let (parts, end) = match spans.first() {
                Some(span) if span.start <= batch.first => (&mut inside, span.end),
                next => (&mut outside, next.map_or(batch.span().end, |span| span.start)),
            };
            parts.push(StateBatch { last: batch.last.min(end.plus(-1)), ..batch });
            batch.first = end;
        }
    }
    (inside, outside)
}

/// Joins ascending offsets into ranges.
pub(super) fn runs(offsets: impl Iterator<Item = Offset>) -> Vec<Range<Offset>> {
    let mut runs: Vec<Range<Offset>> = Vec::new();
    offsets.for_each(|offset| match runs.last_mut() {
        Some(run) if run.end == offset => run.end = offset.plus(1),
        _ => runs.push(offset..offset.plus(1)),
    });
    runs
}

/// The same batches in order and without overlap.
pub(super) fn ordered(batches: &[StateBatch]) -> Vec<StateBatch> {
    if batches.is_sorted_by(|left, right| left.last < right.first) {
        return batches.to_vec();
    }
    let (left, right) = batches.split_at(batches.len() / 2);
    merge_ordered(&ordered(left), &ordered(right))
}

/// Merges two lists that are in order and have no overlap of their own.
fn merge_ordered(left: &[StateBatch], right: &[StateBatch]) -> Vec<StateBatch> {
    let mut merged = Vec::with_capacity(left.len() + right.len());
    let (mut lefts, mut rights) = (left.iter().copied(), right.iter().copied());
    let (mut left, mut right) = (lefts.next(), rights.next());
    loop {
        // `left` is the batch that begins first.
        if begins_before(right, left) {
            std::mem::swap(&mut left, &mut right);
            std::mem::swap(&mut lefts, &mut rights);
        }
        let Some(batch) = left else { return merged };
        match right {
            Some(other) if other.first == batch.first => {
                let last = batch.last.min(other.last);
                push(&mut merged, StateBatch { last, ..newer(batch, other) });
                left = after(batch, last).or_else(|| lefts.next());
                right = after(other, last).or_else(|| rights.next());
            }
            Some(other) if other.first <= batch.last => {
                let last = other.first.plus(-1);
                push(&mut merged, StateBatch { last, ..batch });
                left = after(batch, last);
            }
            _ => {
                push(&mut merged, batch);
                left = lefts.next();
            }
        }
    }
}

fn begins_before(batch: Option<StateBatch>, other: Option<StateBatch>) -> bool {
    batch.is_some_and(|batch| other.is_none_or(|other| batch.first < other.first))
}

/// The batch that wins where both have an offset.
fn newer(left: StateBatch, right: StateBatch) -> StateBatch {
    let age =
        |batch: &StateBatch| (batch.delivery_count, batch.state, batch.failed_at.map(Reverse));
    if age(&left) >= age(&right) { left } else { right }
}

fn after(batch: StateBatch, last: Offset) -> Option<StateBatch> {
    (batch.last > last).then(|| StateBatch { first: last.plus(1), ..batch })
}

/// Appends a batch, or extends the last one if the new one continues it.
fn push(merged: &mut Vec<StateBatch>, batch: StateBatch) {
    match merged.last_mut() {
        Some(before) if continues(before, &batch) => before.last = batch.last,
        _ => merged.push(batch),
    }
}

fn continues(before: &StateBatch, batch: &StateBatch) -> bool {
    before.last == batch.first.plus(-1)
        && before.state == batch.state
        && before.delivery_count == batch.delivery_count
        && before.failed_at == batch.failed_at
}
