//! How often a group gets a new assignment, and the heartbeat interval of its members.
//!
//! Kafka computes at most one assignment per interval, by default one second, and members send
//! heartbeats every five seconds even while partitions move, so a group of fifty takes five seconds
//! to converge. Here the interval is a long-term rate limit: an idle group can get a burst of
//! assignments, spaced more closely the smaller it is, and then one per interval. Members that do
//! not have all their partitions yet also get a shorter heartbeat interval, which grows again if a
//! member is slow to revoke partitions.

use std::time::Duration;

use crate::time::MonotonicTime;

/// The number of assignments that can follow each other before the interval applies.
const BURST: u32 = 20;
/// The minimum time between two assignments of the smallest group.
const MIN_SPACING: Duration = Duration::from_millis(20);
/// Additional time for each member and partition: several times the cost of assigning it.
const SPACING_PER_ITEM: Duration = Duration::from_micros(20);

/// While a group converges, its members together send at most one heartbeat in this time.
const UNSETTLED_INTERVAL_PER_MEMBER: Duration = Duration::from_millis(1);
/// Lower bound on the heartbeat interval of a member in such a group.
const MIN_UNSETTLED_INTERVAL: Duration = Duration::from_millis(20);
/// The interval grows to the time since the last change divided by this.
const PATIENCE: u32 = 8;

/// In a stable group without a configured interval, all members together send at most one heartbeat
/// in this time, which costs less than half a percent of a core.
const SETTLED_INTERVAL_PER_MEMBER: Duration = Duration::from_millis(5);
/// Lower bound on the heartbeat interval of a member in such a group. A joining member waits this
/// long for partitions of others.
const MIN_SETTLED_INTERVAL: Duration = Duration::from_millis(300);

/// The settings of a group that determine its pace.
#[derive(Clone, Copy, Debug)]
pub struct PaceSettings {
    /// On average at most one assignment in this time.
    pub assignment_interval: Duration,
    /// The longest heartbeat interval sent to members.
    pub heartbeat_interval: Duration,
    /// Whether that interval was set explicitly. If so, members of a stable group get exactly this
    /// interval; otherwise they get a shorter one while the group is small.
    pub is_heartbeat_interval_set: bool,
}

/// Limits the rate of assignments, and sets the heartbeat interval.
#[derive(Clone, Copy, Debug, Default)]
pub struct AssignmentPacer {
    /// The earliest time of the next assignment.
    next_at: MonotonicTime,
    /// When the assignments so far would have been made at one per interval.
    credit_at: MonotonicTime,
    /// When the group epoch last increased.
    changed_at: Option<MonotonicTime>,
}

impl AssignmentPacer {
    /// The earliest time of the next assignment.
    pub fn next_at(&self) -> MonotonicTime {
        self.next_at
    }

    /// Allows the next assignment at once.
    pub fn hurry(&mut self) {
        self.next_at = MonotonicTime(0);
    }

    /// Records an assignment with this many members and partitions.
    pub fn assigned(&mut self, now: MonotonicTime, items: usize, settings: &PaceSettings) {
        let interval = settings.assignment_interval;
        let items = u32::try_from(items).unwrap_or(u32::MAX);
        let spacing = MIN_SPACING.saturating_add(SPACING_PER_ITEM.saturating_mul(items));
        self.credit_at = self.credit_at.max(now).plus(interval);
        let burst_ms = interval.saturating_mul(BURST).as_millis();
        let earned_at = self.credit_at.0.saturating_sub(u64::try_from(burst_ms).unwrap_or(0));
        self.next_at = now.plus(spacing.min(interval)).max(MonotonicTime(earned_at));
    }

    /// Records a change of the group.
    pub fn changed(&mut self, now: MonotonicTime) {
        self.changed_at = Some(now);
    }

    /// The heartbeat interval for a member.
    pub fn heartbeat_interval(
        &self,
        now: MonotonicTime,
        members: usize,
        is_settled: bool,
        settings: &PaceSettings,
    ) -> Duration {
        let configured = settings.heartbeat_interval;
        let members = u32::try_from(members).unwrap_or(u32::MAX);
        if is_settled {
            let few = SETTLED_INTERVAL_PER_MEMBER.saturating_mul(members).max(MIN_SETTLED_INTERVAL);
            return if settings.is_heartbeat_interval_set {
                configured
            } else {
                few.min(configured)
            };
        }
        let soon =
            UNSETTLED_INTERVAL_PER_MEMBER.saturating_mul(members).max(MIN_UNSETTLED_INTERVAL);
        let waited = self.changed_at.map_or(Duration::ZERO, |at| now.since(at));
        soon.max(waited / PATIENCE).min(configured)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT: PaceSettings = PaceSettings {
        assignment_interval: Duration::from_secs(1),
        heartbeat_interval: Duration::from_secs(5),
        is_heartbeat_interval_set: false,
    };

    #[test]
    fn assignments_are_quick_at_first_and_limited_later() {
        let settings = DEFAULT;
        let mut pace = AssignmentPacer::default();
        let mut at = MonotonicTime(1_000_000);
        let mut times = Vec::new();
        for _ in 0..40 {
            at = at.max(pace.next_at());
            times.push(at);
            pace.assigned(at, 150, &settings);
        }
        let gap = |n: usize| times[n + 1].since(times[n]).as_millis();
        assert!((0..18).all(|n| gap(n) == 23), "{times:?}");
        assert!((21..39).all(|n| gap(n) == 1000), "{times:?}");
    }

    #[test]
    fn an_interval_of_zero_does_not_delay() {
        let settings = PaceSettings { assignment_interval: Duration::ZERO, ..DEFAULT };
        let mut pace = AssignmentPacer::default();
        pace.assigned(MonotonicTime(5), 1_000_000, &settings);
        assert_eq!(pace.next_at(), MonotonicTime(5));
    }

    /// Otherwise a group would take at least one full heartbeat interval to converge.
    #[test]
    fn heartbeats_are_frequent_while_the_group_converges() {
        let mut settings = DEFAULT;
        let mut pace = AssignmentPacer::default();
        pace.changed(MonotonicTime(1000));
        let interval =
            |pace: &AssignmentPacer, at, members, is_settled, settings: &PaceSettings| {
                pace.heartbeat_interval(MonotonicTime(at), members, is_settled, settings)
                    .as_millis()
            };
        assert_eq!(interval(&pace, 1000, 50, false, &settings), 50);
        assert_eq!(interval(&pace, 1000, 2, false, &settings), 20);
        assert_eq!(interval(&pace, 9000, 50, false, &settings), 1000);
        assert_eq!(interval(&pace, 900_000, 50, false, &settings), 5000);
        assert_eq!(interval(&pace, 1000, 50, true, &settings), 300);
        assert_eq!(interval(&pace, 1000, 2000, true, &settings), 5000);
        settings.is_heartbeat_interval_set = true;
        assert_eq!(interval(&pace, 1000, 50, true, &settings), 5000);
        assert_eq!(interval(&pace, 1000, 50, false, &settings), 50);
    }
}
