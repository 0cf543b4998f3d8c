//! Keeps track of failed data directories that the controller does not know of.

use std::time::Duration;

use milena_protocol::ids::Uuid;
use tokio::time::Instant;

/// Failed data directories, and whether a heartbeat has reported them.
#[derive(Debug, Default)]
pub(super) struct UnreportedFailures {
    reported: Vec<Uuid>,
    /// Since when a failure has been unreported.
    since: Option<Instant>,
}

impl UnreportedFailures {
    /// Records whether a heartbeat reported these failures. Returns how long a failure has been
    /// unreported.
    pub(super) fn note(&mut self, failed: Vec<Uuid>, is_reported: bool) -> Duration {
        if is_reported {
            *self = Self { reported: failed, since: None };
        } else if failed.iter().any(|id| !self.reported.contains(id)) {
            self.since.get_or_insert_with(Instant::now);
        }
        self.since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A broker exits only while the controller is unaware of its failed directory.
    #[tokio::test(start_paused = true)]
    async fn a_failure_counts_until_it_is_reported() {
        let (first, second) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let a_second = || tokio::time::advance(Duration::from_secs(1));
        let mut failures = UnreportedFailures::default();
        assert_eq!(failures.note(vec![], false), Duration::ZERO);
        a_second().await;
        assert_eq!(failures.note(vec![first], false), Duration::ZERO);
        a_second().await;
        assert_eq!(failures.note(vec![first], false), Duration::from_secs(1));
        assert_eq!(failures.note(vec![first], true), Duration::ZERO);
        a_second().await;
        assert_eq!(failures.note(vec![first], false), Duration::ZERO, "it is known");
        assert_eq!(failures.note(vec![first, second], false), Duration::ZERO);
        a_second().await;
        assert_eq!(failures.note(vec![first, second], false), Duration::from_secs(1));
    }
}
