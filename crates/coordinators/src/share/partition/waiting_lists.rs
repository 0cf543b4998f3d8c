//! The unfinished records that cannot be delivered yet, in one packed list for each reason.
//!
//! In the ranges they look finished, so they do not count towards the lock limit, and cost a fetch
//! or an acknowledgement nothing. Only the start and the writes must tell them from finished
//! records. A record is in at most one list.

use std::ops::Range;

use milena_protocol::ids::Offset;

use super::ranges::overlap;
use crate::share::batch_list::BatchList;
use crate::share::state::StateBatch;

#[derive(Clone, Debug, Default)]
pub(super) struct WaitingLists {
    /// In their retry backoff.
    pub(super) retries: BatchList,
    /// Before their delivery time, which takes the place of the time of a failure.
    pub(super) scheduled: BatchList,
    /// Behind an unfinished record of their key.
    pub(super) blocked: BatchList,
    /// With unknown keys and delivery times. If neither matters, they wait only for the lock limit.
    pub(super) unscanned: BatchList,
}

impl WaitingLists {
    pub(super) fn all(&self) -> [&BatchList; 4] {
        [&self.retries, &self.scheduled, &self.blocked, &self.unscanned]
    }

    pub(super) fn first(&self) -> Option<Offset> {
        self.all().into_iter().filter_map(BatchList::first).min()
    }

    pub(super) fn records(&self) -> i64 {
        self.all().into_iter().map(BatchList::records).fold(0, i64::saturating_add)
    }

    /// Removes the record of a span of one, from whichever list has it.
    pub(super) fn remove(&mut self, span: &Range<Offset>) -> Option<StateBatch> {
        let Self { retries, scheduled, blocked, unscanned } = self;
        let mut lists = [retries, scheduled, blocked, unscanned].into_iter();
        lists.find_map(|list| list.remove(std::slice::from_ref(span)).pop())
    }

    pub(super) fn forget_before(&mut self, start: Offset) {
        let Self { retries, scheduled, blocked, unscanned } = self;
        for list in [retries, scheduled, blocked, unscanned] {
            list.forget_before(start);
        }
    }
}

/// Visits the parts of `wide` that are in none of the lists, and overlap `span`.
pub(super) fn visit_gaps(
    lists: &[&BatchList],
    span: &Range<Offset>,
    wide: Range<Offset>,
    visit: &mut dyn FnMut(Range<Offset>),
) {
    let Some(index) = lists.iter().position(|list| list.len() > 0) else { return visit(wide) };
    for gap in lists[index].gaps(overlap(span, &wide)) {
        visit_gaps(&lists[index + 1..], span, overlap(&gap, &wide), visit);
    }
}
