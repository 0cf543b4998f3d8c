//! The dead letters that have to be written.

use std::ops::Range;
use std::time::Duration;

use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::Offset;

use super::offset_spans::OffsetSpans;
use super::ranges::count;

const MAX_DEAD_LETTERS: i64 = 500;
/// The initial backoff after a failed write. It doubles with each further failure.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// The dead letters that have to be written. Some of their records may have been deleted since.
#[derive(Clone, Debug, Default)]
pub(super) struct DeadLetterQueue {
    due: OffsetSpans,
    /// The dead letters that are being written.
    begun: Option<OffsetSpans>,
    /// No write starts before this time.
    retry_at: Option<MonotonicTime>,
    /// The backoff after the next failure.
    pause: Duration,
}

impl DeadLetterQueue {
    pub(super) fn add(&mut self, span: Range<Offset>) {
        self.due.add(span);
    }

    /// Takes the dead letters to write now, unless a write is in progress or the queue is backing
    /// off.
    pub(super) fn begin(&mut self, now: MonotonicTime) -> OffsetSpans {
        let mut begun = OffsetSpans::default();
        if self.begun.is_some() || self.retry_at.is_some_and(|at| now < at) {
            return begun;
        }
        let mut left = MAX_DEAD_LETTERS;
        for span in std::mem::take(&mut self.due).iter() {
            let end = span.end.min(span.start.plus(left));
            left -= count(&(span.start..end));
            begun.add(span.start..end);
            self.due.add(end..span.end);
        }
        self.retry_at = None;
        self.begun = Some(begun.clone()).filter(|begun| !begun.is_empty());
        begun
    }

    /// Completes the write in progress, which succeeded for the offsets before `end`. The rest are
    /// retried after a backoff. Returns the written and the failed offsets.
    pub(super) fn end(&mut self, now: MonotonicTime, end: Offset) -> (OffsetSpans, OffsetSpans) {
        let (mut written, mut failed) = (OffsetSpans::default(), OffsetSpans::default());
        for span in self.begun.take().unwrap_or_default().iter() {
            let split = end.clamp(span.start, span.end);
            written.add(span.start..split);
            failed.add(split..span.end);
            self.due.add(split..span.end);
        }
        if !written.is_empty() {
            self.pause = FIRST_PAUSE;
        }
        if !failed.is_empty() {
            let pause = self.pause.max(FIRST_PAUSE);
            self.retry_at = Some(now.plus(pause));
            self.pause = LONGEST_PAUSE.min(pause * 2);
        }
        (written, failed)
    }

    /// Resets the backoff, because the cause of the failure may have been fixed.
    pub(super) fn hurry(&mut self) {
        self.retry_at = None;
        self.pause = FIRST_PAUSE;
    }

    pub(super) fn retry_at(&self) -> Option<MonotonicTime> {
        self.retry_at
    }
}
