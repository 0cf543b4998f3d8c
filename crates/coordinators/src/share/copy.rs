//! Turns the state of a share partition into finished ranges, and those into changes of its copy.

use std::iter::from_fn;

use milena_cluster::finished_ranges::{FinishedRange, FinishedRanges};
use milena_protocol::ids::{LeaderEpoch, Offset};

use super::batches::split;
use super::state::{DeliveryState, RemovalWindow, ShareState, ShareStateChange, StateBatch};

const BATCHES_PER_CHANGE: usize = 10_000;

/// A record that awaits its dead letter is included, because its key has moved on.
pub(super) fn finished_range(batch: StateBatch) -> Option<FinishedRange> {
    let dead_letter_count = match batch.state {
        DeliveryState::Archiving => batch.delivery_count.max(1),
        state if state.is_over() => 0,
        _ => return None,
    };
    Some(FinishedRange { first: batch.first, end: batch.span().end, dead_letter_count })
}

fn state_batch(range: FinishedRange) -> StateBatch {
    let (state, delivery_count) = match range.dead_letter_count {
        // This count wins over any failed delivery that the copy has stored.
        0 => (DeliveryState::Archived, i16::MAX),
        count => (DeliveryState::Archiving, count),
    };
    let last = range.end.plus(-1);
    StateBatch { first: range.first, last, state, delivery_count, failed_at: None }
}

impl ShareState {
    /// Whether it has finished nothing but these records, and so reaches them without a reset.
    pub fn precedes(&self, start: Offset, ranges: &FinishedRanges) -> bool {
        self.start.is_some_and(|own| own <= start)
            && self.finished.as_ref().is_some_and(|own| own.missing_in(start, ranges).digest == 0)
    }

    /// The changes that store its batches below `end` again, after a reset.
    pub fn changes_below(&self, end: Offset) -> Vec<ShareStateChange> {
        let (kept, _) = split(self.batches.clone(), std::slice::from_ref(&(Offset::ZERO..end)));
        let finished = kept.iter().filter(|it| it.state.is_over());
        let count: i64 = finished.map(|it| it.span().end.0 - it.first.0).sum();
        let change = |batches: &[StateBatch]| ShareStateChange {
            delivery_complete_count: i32::try_from(count).ok(),
            ..self.change_of(batches.to_vec())
        };
        kept.chunks(BATCHES_PER_CHANGE).map(change).collect()
    }

    /// The change that passes the jobs which the source has deleted, on the way to its `start`.
    /// Those that the copy has not seen finished count as dropped.
    pub fn change_past_removal(
        &self,
        leader_epoch: LeaderEpoch,
        start: Offset,
        window: RemovalWindow,
    ) -> Option<ShareStateChange> {
        let (end, none) = (start.min(window.log_start), FinishedRanges::default());
        let finished = self.start.and(self.finished.as_ref())?;
        let change = self.changes_to_add(leader_epoch, end, (&none, finished)).next()?;
        Some(ShareStateChange { removals: Some(window), ..change })
    }

    /// The changes that move the start and add the `missing` part of `all` ranges. Key order holds
    /// after each of them, if they are stored in this order.
    pub fn changes_to_add<'a>(
        &'a self,
        leader_epoch: LeaderEpoch,
        start: Offset,
        (missing, all): (&'a FinishedRanges, &FinishedRanges),
    ) -> impl Iterator<Item = ShareStateChange> + use<'a> {
        let complete = all.iter().filter(|it| it.dead_letter_count == 0);
        let count: i64 = complete.map(|it| (it.end.0 - it.first.max(start).0).max(0)).sum();
        let mut start = Some(start).filter(|it| self.start < Some(*it));
        let mut missing = missing.iter().map(state_batch);
        from_fn(move || {
            let batches: Vec<_> = missing.by_ref().take(BATCHES_PER_CHANGE).collect();
            (start.is_some() || !batches.is_empty()).then(|| ShareStateChange {
                state_epoch: self.state_epoch,
                leader_epoch,
                start: start.take(),
                delivery_complete_count: i32::try_from(count).ok(),
                batches,
                losses: Vec::new(),
                removals: None,
            })
        })
    }
}
