//! Recognizes a stored state that was reset, deleted or extended while its group had no members.

use milena_coordinators::share::state::{ShareState, ShareStateChange, ShareStateSummary};
use milena_protocol::ids::Offset;

/// The epoch alone is not enough, because a group that is created again repeats its epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StateMark {
    epoch: i32,
    start: Option<Offset>,
    end: Option<Offset>,
    finished: Option<i32>,
}

impl StateMark {
    pub(super) fn of(state: &ShareState) -> Self {
        let ShareState { state_epoch: epoch, start, delivery_complete_count: finished, .. } =
            *state;
        Self {
            epoch,
            start,
            end: start.max(state.batches.last().map(|it| it.span().end)),
            finished,
        }
    }

    pub(super) fn matches(&self, stored: &ShareStateSummary) -> bool {
        (self.epoch, self.start, self.finished)
            == (stored.state_epoch, stored.start, stored.delivery_complete_count)
    }

    pub(super) fn apply(&mut self, change: &ShareStateChange) {
        self.start = change.start.or(self.start);
        self.end = self.end.max(self.start).max(change.batches.last().map(|it| it.span().end));
        self.finished = change.delivery_complete_count;
    }
}
