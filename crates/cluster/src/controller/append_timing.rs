//! Timers for the active controller: when to sync appended records, and when to append a no-op
//! record to an idle log (KIP-835) so that monitoring sees it advance.

use std::time::Duration;

use milena_protocol::ids::Offset;

use crate::time::MonotonicTime;

/// Delays a sync so that several appends can share it.
#[derive(Clone, Copy, Debug, Default)]
pub struct SyncLinger {
    span: Duration,
    since: Option<MonotonicTime>,
}

impl SyncLinger {
    /// `span` is the longest time that the first record waits.
    pub fn new(span: Duration) -> Self {
        Self { span, since: None }
    }

    /// When the next sync is due; none if no record waits.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        self.since.map(|since| since.plus(self.span))
    }

    /// Whether the unsynced records must be synced now.
    pub fn is_over(&mut self, now: MonotonicTime) -> bool {
        let since = *self.since.get_or_insert(now);
        let is_over = since.plus(self.span) <= now;
        if is_over {
            self.end();
        }
        is_over
    }

    /// Records that a sync has covered everything, so no record waits.
    pub fn end(&mut self) {
        self.since = None;
    }
}

/// Detects that the metadata log has not grown for an interval.
#[derive(Clone, Copy, Debug)]
pub struct IdleLogWatch {
    interval: Duration,
    end_offset: Offset,
    due_at: MonotonicTime,
}

impl IdleLogWatch {
    pub fn begin(interval: Duration, end_offset: Offset, now: MonotonicTime) -> Self {
        Self { interval, end_offset, due_at: now.plus(interval) }
    }

    pub fn deadline(&self) -> MonotonicTime {
        self.due_at
    }

    /// Whether an empty record is due, given the current end offset.
    pub fn is_due(&mut self, end_offset: Offset, now: MonotonicTime) -> bool {
        if end_offset != self.end_offset {
            *self = Self::begin(self.interval, end_offset, now);
        }
        self.due_at <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_share_a_sync_for_a_while() {
        let at = |ms| MonotonicTime::default().plus(Duration::from_millis(ms));
        let mut linger = SyncLinger::new(Duration::from_millis(25));
        assert!(!linger.is_over(at(10)));
        assert_eq!(linger.deadline(), Some(at(35)));
        assert!(!linger.is_over(at(34)));
        assert!(linger.is_over(at(35)));
        assert_eq!(linger.deadline(), None);
        assert!(SyncLinger::default().is_over(at(50)), "without a span nothing waits");
    }

    #[test]
    fn only_an_idle_log_gets_empty_records() {
        let at = |ms| MonotonicTime::default().plus(Duration::from_millis(ms));
        let mut watch = IdleLogWatch::begin(Duration::from_millis(500), Offset(7), at(0));
        assert!(!watch.is_due(Offset(7), at(499)));
        assert!(!watch.is_due(Offset(8), at(500)), "it has grown");
        assert_eq!(watch.deadline(), at(1000));
        assert!(!watch.is_due(Offset(8), at(999)));
        assert!(watch.is_due(Offset(8), at(1000)));
        assert!(!watch.is_due(Offset(9), at(1000)), "the empty record counts");
    }
}
