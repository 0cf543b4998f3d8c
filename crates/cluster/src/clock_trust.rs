//! Decides which time a node may trust when it deletes or expires something.
//!
//! Each wall clock is reduced to its origin: what it would have shown at instant 0 of this node's
//! monotonic clock. An origin is constant until its clock jumps, so one comparison with the other
//! nodes stays valid, and the first reading after a jump already reveals the jump.

use std::time::Duration;

use milena_protocol::ids::Timestamp;

use crate::time::{ClockReading, MonotonicTime};

/// Clocks that differ by no more than this agree, and a smaller correction is no jump.
const TOLERANCE_MS: u64 = 30_000;
/// A start this long after the last write may as well be one with a wrong clock.
const MAX_DOWNTIME_MS: i64 = 3_600_000;
/// How long a clock must run without a jump before its new time can be accepted.
pub const SETTLING_PERIOD: Duration = Duration::from_secs(300);

/// What a node knows about its own wall clock and those of the other nodes.
#[derive(Debug)]
pub struct ClockTrust {
    own_origin: i64,
    /// The start of the node, or the last jump.
    steady_since: MonotonicTime,
    has_jumped: bool,
    comparison: Option<Comparison>,
    /// The time of the last write before a long downtime, with the instant of the start.
    resumed: Option<ClockReading>,
}

/// The origins that the comparisons have found.
#[derive(Clone, Copy, Debug)]
struct Comparison {
    /// The lower and the upper median, which differ much only if the clocks have no majority.
    medians: [i64; 2],
    accepted: i64,
    made_at: MonotonicTime,
}

/// The times that a node may act on. Both are those of its wall clock unless there is a doubt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrustedTime {
    /// The time that has certainly been reached; 0 if none is known.
    pub expiry: Timestamp,
    /// The time to record on something whose age counts from now.
    pub stamp: Timestamp,
    /// Why the wall clock is not trusted.
    pub doubt: Option<ClockDoubt>,
}

/// Why a node does not trust its wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockDoubt {
    /// No other node has reported its time since the start.
    Unconfirmed,
    /// The node has just started, long after its last write.
    Resumed,
    /// It is this far ahead of the other nodes, or of its own time before a jump.
    Ahead(Duration),
    /// It is this far behind them.
    Behind(Duration),
}

impl TrustedTime {
    /// Whether logs may be compacted, with deadlines tested by `expiry` and set by `stamp`.
    /// A node that only ever runs briefly is always resuming, and must still compact.
    pub fn allows_compaction(self) -> bool {
        matches!(self.doubt, None | Some(ClockDoubt::Resumed))
    }

    /// A lower bound for later stamps, below which only a jump takes a trusted clock.
    pub fn stamp_floor(self) -> Timestamp {
        match self.doubt {
            Some(ClockDoubt::Behind(_)) => self.stamp,
            _ => Timestamp(self.expiry.0.saturating_sub_unsigned(TOLERANCE_MS)),
        }
    }
}

impl ClockTrust {
    /// Starts without any trust, until [`Self::compare`] is called.
    pub fn new(now: ClockReading) -> Self {
        let own_origin = origin(now);
        Self {
            own_origin,
            steady_since: now.instant,
            has_jumped: false,
            comparison: None,
            resumed: None,
        }
    }

    /// Takes the time of the previous process's last write. Returns whether that is so long ago
    /// that data expires by that time for the [`SETTLING_PERIOD`].
    pub fn resume(&mut self, now: ClockReading, written_at: Timestamp) -> bool {
        let is_long = now.wall.0.saturating_sub(written_at.0) > MAX_DOWNTIME_MS;
        self.resumed = is_long.then_some(ClockReading { wall: written_at, ..now });
        is_long
    }

    /// Notes a reading of this node's clocks, and returns whether the wall clock has jumped.
    pub fn observe(&mut self, now: ClockReading) -> bool {
        let is_jump = origin(now).abs_diff(self.own_origin) > TOLERANCE_MS;
        if is_jump {
            // A time that was never trusted must not outlast its correction in the stamps.
            if self.is_resuming(now) {
                self.comparison = None;
                self.resumed = self.resumed.map(|it| ClockReading { instant: now.instant, ..it });
            }
            (self.own_origin, self.steady_since, self.has_jumped) =
                (origin(now), now.instant, true);
        }
        is_jump
    }

    /// Takes one entry for each other node: its wall clock with this node's instant of the
    /// response, or `None` if it has not responded.
    pub fn compare(&mut self, now: ClockReading, others: &[Option<ClockReading>]) {
        self.observe(now);
        let is_settled = now.instant.since(self.steady_since) >= SETTLING_PERIOD;
        let mut origins: Vec<i64> = others.iter().flatten().copied().map(origin).collect();
        let is_cut_off = origins.is_empty() && !others.is_empty();
        // A node that never gets a response must not keep its data forever.
        if is_cut_off && (self.comparison.is_some() || !is_settled) {
            // Stopped nodes do not dispute the accepted time.
            if let Some(last) = &mut self.comparison
                && now.instant.since(last.made_at) >= SETTLING_PERIOD
            {
                last.medians = [last.accepted; 2];
            }
            return;
        }
        origins.push(origin(now));
        origins.sort();
        let middle = [(origins.len() - 1) / 2, origins.len() / 2];
        let [Some(&low), Some(&high)] = middle.map(|index| origins.get(index)) else { return };
        let accepted = match self.comparison {
            None => low,
            // A faulty time server makes all clocks jump together.
            Some(last) if self.has_jumped && !is_settled => last.accepted,
            Some(last) => last.accepted.clamp(low, high),
        };
        self.comparison = Some(Comparison { medians: [low, high], accepted, made_at: now.instant });
    }

    /// Returns the times that this node may act on.
    pub fn judge(&self, now: ClockReading) -> TrustedTime {
        let mut time = self.judge_by_comparison(now);
        if let Some(resumed) = self.resumed
            && self.is_resuming(now)
        {
            time.expiry = time.expiry.min(resumed.wall);
            time.doubt = time.doubt.or(Some(ClockDoubt::Resumed));
        }
        time
    }

    fn is_resuming(&self, now: ClockReading) -> bool {
        self.resumed.is_some_and(|it| now.instant.since(it.instant) < SETTLING_PERIOD)
    }

    fn judge_by_comparison(&self, now: ClockReading) -> TrustedTime {
        let Some(Comparison { medians: [low, high], accepted, .. }) = self.comparison else {
            let doubt = Some(ClockDoubt::Unconfirmed);
            return TrustedTime { expiry: Timestamp(0), stamp: now.wall, doubt };
        };
        let own = origin(now);
        let beyond_tolerance = |earlier: i64, later: i64| {
            u64::try_from(later.saturating_sub(earlier)).ok().filter(|ms| *ms > TOLERANCE_MS)
        };
        let ahead_ms = beyond_tolerance(low.min(accepted), own);
        let behind_ms = beyond_tolerance(own, high.max(accepted));
        // Not by the upper median, or one of two nodes could move the other's stamps.
        let correction_ms = beyond_tolerance(own, accepted).unwrap_or(0);
        let ahead = ahead_ms.map(Duration::from_millis).map(ClockDoubt::Ahead);
        TrustedTime {
            expiry: Timestamp(now.wall.0.saturating_sub_unsigned(ahead_ms.unwrap_or(0))),
            stamp: Timestamp(now.wall.0.saturating_add_unsigned(correction_ms)),
            doubt: ahead.or(behind_ms.map(Duration::from_millis).map(ClockDoubt::Behind)),
        }
    }
}

fn origin(reading: ClockReading) -> i64 {
    reading.wall.0.saturating_sub_unsigned(reading.instant.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEEK: i64 = 7 * 86_400;

    /// A reading some seconds after the start, of a clock that is wrong by `error` seconds.
    fn at(second: i64, error: i64) -> ClockReading {
        let wall = Timestamp((1_800_000_000 + second + error) * 1000);
        ClockReading { instant: MonotonicTime(second.unsigned_abs() * 1000), wall }
    }

    fn compare(trust: &mut ClockTrust, second: i64, own: i64, others: &[i64]) {
        let others: Vec<_> = others.iter().map(|error| Some(at(second, *error))).collect();
        trust.compare(at(second, own), &others);
    }

    fn started(own: i64, others: &[i64]) -> ClockTrust {
        let mut trust = ClockTrust::new(at(0, own));
        compare(&mut trust, 0, own, others);
        trust
    }

    /// The errors of the expiry time and of the stamp, and whether the clock is trusted.
    fn errors(trust: &ClockTrust, second: i64, own: i64) -> (i64, i64, bool) {
        let time = trust.judge(at(second, own));
        let error = |it: Timestamp| (it.0 - at(second, 0).wall.0) / 1000;
        (error(time.expiry), error(time.stamp), time.doubt.is_none())
    }

    #[test]
    fn a_jump_is_ignored_from_the_first_reading_until_it_is_corrected() {
        let mut trust = started(0, &[0, 0]);
        for second in [1, 2, 1000, 2000] {
            assert_eq!(errors(&trust, second, WEEK), (0, WEEK, false));
            compare(&mut trust, second, WEEK, &[0, 0]);
        }
        assert_eq!(errors(&trust, 2001, 0), (0, 0, true));
    }

    #[test]
    fn a_node_that_starts_with_a_wrong_clock_is_outvoted() {
        assert_eq!(errors(&started(WEEK, &[0, 0]), 1, WEEK), (0, WEEK, false));
        assert_eq!(errors(&started(-WEEK, &[0, 0]), 1, -WEEK), (-WEEK, 0, false));
    }

    #[test]
    fn small_differences_and_one_wrong_peer_change_nothing() {
        for others in [[20, 20], [-20, -20], [0, WEEK], [-WEEK, 0]] {
            assert_eq!(errors(&started(0, &others), 1, 0), (0, 0, true), "{others:?}");
        }
    }

    #[test]
    fn a_clock_that_was_ahead_does_not_raise_later_stamps() {
        assert!(started(0, &[0, 0]).judge(at(1, WEEK)).stamp_floor() <= at(1, 0).wall);
    }

    #[test]
    fn two_nodes_expire_by_the_earlier_clock() {
        assert_eq!(errors(&started(WEEK, &[0]), 1, WEEK), (0, WEEK, false));
        assert_eq!(errors(&started(0, &[WEEK]), 1, 0), (0, 0, false));
    }

    #[test]
    fn one_of_two_nodes_that_falls_behind_keeps_its_stamps() {
        let mut trust = started(0, &[0]);
        for second in [1, 1000] {
            compare(&mut trust, second, -WEEK, &[0]);
            assert_eq!(errors(&trust, second, -WEEK), (-WEEK, 0, false));
        }
    }

    #[test]
    fn a_laptop_that_wakes_up_expires_its_data_after_the_period() {
        for peers in [0, 2] {
            let mut trust = started(0, &vec![0; peers]);
            for (second, expiry) in [(1000, 0), (1299, 0), (1300, WEEK)] {
                compare(&mut trust, second, WEEK, &vec![WEEK; peers]);
                assert_eq!(errors(&trust, second, WEEK).0, expiry, "{peers} peers at {second}");
            }
        }
    }

    #[test]
    fn a_start_long_after_the_last_write_expires_by_that_write_for_the_period() {
        let mut trust = started(WEEK, &[]);
        assert!(!trust.resume(at(0, WEEK), at(0, WEEK - 60).wall));
        assert!(trust.resume(at(0, WEEK), at(0, 0).wall));
        assert_eq!(errors(&trust, 299, WEEK), (-299, WEEK, false));
        assert_eq!(errors(&trust, 300, WEEK), (WEEK, WEEK, true));
        compare(&mut trust, 10, 0, &[]);
        assert_eq!(errors(&trust, 10, 0).1, 0, "a correction applies to stamps at once");
    }

    #[test]
    fn a_downtime_alone_does_not_hold_back_compaction() {
        for (others, is_allowed) in [([WEEK, WEEK], true), ([0, 0], false)] {
            let mut trust = started(WEEK, &others);
            assert!(trust.resume(at(0, WEEK), at(0, 0).wall));
            assert_eq!(trust.judge(at(1, WEEK)).allows_compaction(), is_allowed);
        }
    }

    #[test]
    fn a_node_that_is_cut_off_accepts_no_jump() {
        let mut trust = started(0, &[0, 0]);
        for second in [1, 1000] {
            trust.compare(at(second, WEEK), &[None, None]);
        }
        assert_eq!(errors(&trust, 1000, WEEK).0, 0);
    }

    #[test]
    fn a_start_without_responses_expires_nothing_for_the_period() {
        let mut trust = ClockTrust::new(at(0, 0));
        trust.compare(at(299, 0), &[None]);
        assert_eq!(trust.judge(at(299, 0)).expiry, Timestamp(0));
        trust.compare(at(300, 0), &[None]);
        assert_eq!(errors(&trust, 300, 0), (0, 0, true));
    }

    #[test]
    fn the_survivor_of_two_nodes_trusts_its_clock_unless_that_has_jumped() {
        for (own, other) in [(0, WEEK), (0, -WEEK), (WEEK, 0), (-WEEK, 0)] {
            let mut trust = started(0, &[0]);
            compare(&mut trust, 1000, own, &[other]);
            for (second, is_trusted) in [(1299, false), (1300, own == 0)] {
                trust.compare(at(second, own), &[None]);
                assert_eq!(errors(&trust, second, own).2, is_trusted, "{own} and {other}");
            }
        }
    }
}
