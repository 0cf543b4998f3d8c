//! Up to which time a mirror has the source's records.

use std::collections::VecDeque;

use milena_protocol::ids::{Offset, Timestamp};

const MAX_SAMPLES: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Freshness {
    /// The source's high watermarks that are not committed here, with when they were seen.
    pending: VecDeque<(Offset, Timestamp)>,
    current_at: Option<Timestamp>,
}

impl Freshness {
    pub(super) fn observe(&mut self, source_end: Offset, now: Timestamp) {
        // A truncated source has a lower end.
        self.pending.retain(|(end, _)| *end < source_end);
        if self.pending.len() >= MAX_SAMPLES {
            let mut keeps = false;
            self.pending.retain(|_| {
                keeps = !keeps;
                keeps
            });
        }
        self.pending.push_back((source_end, now));
    }

    /// Returns the time. `contacted_at` is when the source last had no more to report.
    pub(super) fn settle(
        &mut self,
        committed: Offset,
        contacted_at: Option<Timestamp>,
    ) -> Option<Timestamp> {
        while let Some((_, at)) = self.pending.pop_front_if(|(end, _)| *end <= committed) {
            self.current_at = Some(at);
        }
        if self.pending.is_empty() && self.current_at.is_some() {
            self.current_at = self.current_at.max(contacted_at);
        }
        self.current_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contact_counts_only_once_everything_is_committed() {
        let mut freshness = Freshness::default();
        freshness.observe(Offset(5), Timestamp(100));
        freshness.observe(Offset(9), Timestamp(200));
        let times = [4, 5, 9].map(|end| freshness.settle(Offset(end), Some(Timestamp(300))));
        assert_eq!(times, [None, Some(Timestamp(100)), Some(Timestamp(300))]);
    }
}
