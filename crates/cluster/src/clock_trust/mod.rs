//! Decides which time a node may trust when it deletes or expires something.
//!
//! Each wall clock is reduced to its origin: what it would have shown at instant 0 of this node's
//! monotonic clock. An origin is constant until its clock jumps, so one comparison with the other
//! nodes stays valid, and the first reading after a jump already reveals the jump.
//!
//! Clocks that agree can all be wrong, so a large step of their time also needs a proof.

mod proven;

use std::time::Duration;

use milena_protocol::ids::Timestamp;

pub use self::proven::StoredTime;
use self::proven::{MAX_FREE_STEP_MS, ProvenTime};
use crate::time::{ClockReading, MonotonicTime};

/// Clocks that differ by no more than this agree, and a smaller correction is no jump.
const TOLERANCE_MS: u64 = 30_000;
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
    proven: ProvenTime,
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
    /// The time after a step that awaits its proof. It measures only what was written since.
    pub unproven: Option<Timestamp>,
    /// If that step is the only doubt: from when to when the clock has run steadily. The step that
    /// awaits its proof may be an earlier one, but this time has certainly passed.
    pub steady: Option<[Timestamp; 2]>,
    /// Why the wall clock is not trusted.
    pub doubt: Option<ClockDoubt>,
}

/// Why a node does not trust its wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockDoubt {
    /// Too few nodes have reported their time since the start.
    Unconfirmed,
    /// It is this far ahead of the time that the node has seen pass, as after a long downtime.
    Unproven(Duration),
    /// It is this far ahead of the other nodes, or of its own time before a jump.
    Ahead(Duration),
    /// It is this far behind them.
    Behind(Duration),
}

impl TrustedTime {
    /// Whether logs may be compacted, with deadlines tested by `expiry` and set by `stamp`.
    /// A node that only ever runs briefly always has an unproven time, and must still compact.
    pub fn allows_compaction(self) -> bool {
        matches!(self.doubt, None | Some(ClockDoubt::Unproven(_)))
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
            proven: ProvenTime::default(),
        }
    }

    /// Continues from the state of the previous process.
    pub fn resume(&mut self, now: ClockReading, stored: StoredTime) {
        self.proven.resume(now.instant, stored);
    }

    /// Returns the state for the next process; `None` if no time is known yet.
    pub fn stored(&self, now: ClockReading) -> Option<StoredTime> {
        self.proven.stored(now.instant)
    }

    /// Returns the expiry time for state that cannot wait for the first comparison. Until then,
    /// that is the wall clock, as far as its step from the previous process needs no proof.
    pub fn presumed_time(&self, now: ClockReading) -> Timestamp {
        match self.stored(now).filter(|_| self.comparison.is_none() && !self.has_jumped) {
            Some(it) => Timestamp(now.wall.0.min(it.proven.0.saturating_add(MAX_FREE_STEP_MS))),
            None => self.judge(now).expiry,
        }
    }

    /// Takes an operator's word that the time of the last comparison is right.
    pub fn confirm(&mut self, now: ClockReading) {
        if self.comparison.is_some() {
            self.proven.accept(self.compared_origin(now));
        }
    }

    /// Takes the times by which the other nodes expire data, for the next [`Self::compare`].
    pub fn note_trusted_times(&mut self, others: &[ClockReading]) {
        self.proven.set_vouched(others.iter().copied().map(origin).collect());
    }

    /// Notes a reading of this node's clocks, and returns whether the wall clock has jumped.
    pub fn observe(&mut self, now: ClockReading) -> bool {
        let is_jump = origin(now).abs_diff(self.own_origin) > TOLERANCE_MS;
        if is_jump {
            // A time that was never trusted must not outlast its correction in the stamps.
            self.comparison.take_if(|it| self.proven.limit(it.accepted).is_some());
            (self.own_origin, self.steady_since, self.has_jumped) =
                (origin(now), now.instant, true);
        }
        is_jump
    }

    /// Takes one entry for each other node: its wall clock with this node's instant of the
    /// response, or `None` if it has not responded.
    pub fn compare(&mut self, now: ClockReading, others: &[Option<ClockReading>]) {
        self.observe(now);
        let clocks: Vec<i64> = others.iter().flatten().copied().map(origin).collect();
        self.update_comparison(now, clocks.clone(), others.len());
        let Some(Comparison { medians: [_, high], .. }) = self.comparison else { return };
        if origin(now).saturating_sub_unsigned(TOLERANCE_MS) > high {
            self.proven.outvote(high);
        }
        self.proven.follow(now.instant, self.compared_origin(now), &clocks);
    }

    fn compared_origin(&self, now: ClockReading) -> i64 {
        origin(ClockReading { wall: self.judge_by_comparison(now).expiry, ..now })
    }

    fn update_comparison(&mut self, now: ClockReading, mut origins: Vec<i64>, others: usize) {
        let is_settled = now.instant.since(self.steady_since) >= SETTLING_PERIOD;
        // Without a majority, the wrong clocks may be the only ones that respond.
        let is_cut_off = 2 * origins.len() < others;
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
        let compared = origin(ClockReading { wall: time.expiry, ..now });
        if let Some(proven) = self.proven.limit(compared) {
            let time_of = |origin: i64| Timestamp(origin.saturating_add_unsigned(now.instant.0));
            let step = Duration::from_millis(compared.abs_diff(proven));
            time.expiry = time_of(proven);
            time.unproven = self.proven.pending().map(|it| time_of(it.min(compared)));
            let since = Timestamp(compared.saturating_add_unsigned(self.steady_since.0));
            time.steady = time.doubt.is_none().then_some([since, now.wall]);
            time.doubt = time.doubt.or(Some(ClockDoubt::Unproven(step)));
        }
        time
    }

    fn judge_by_comparison(&self, now: ClockReading) -> TrustedTime {
        let Some(Comparison { medians: [low, high], accepted, .. }) = self.comparison else {
            let doubt = Some(ClockDoubt::Unconfirmed);
            let (expiry, stamp) = (Timestamp(0), now.wall);
            return TrustedTime { expiry, stamp, unproven: None, steady: None, doubt };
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
            unproven: None,
            steady: None,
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

    const DAY: i64 = 86_400;
    const WEEK: i64 = 7 * DAY;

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
    fn the_presumed_time_stays_near_that_of_the_previous_process() {
        for (error, presumed) in [(0, 0), (-WEEK, -WEEK), (WEEK, 3600 - 60)] {
            let mut trust = ClockTrust::new(at(0, error));
            assert_eq!(trust.presumed_time(at(0, error)), Timestamp(0));
            trust.resume(at(0, error), StoredTime::at(at(0, -60).wall));
            assert_eq!(trust.presumed_time(at(0, error)), at(0, presumed).wall);
        }
        assert_eq!(started(WEEK, &[0, 0]).presumed_time(at(1, WEEK)), at(1, 0).wall);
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

    /// Starts a process whose clock is `error` seconds ahead of the time at which `stored` began.
    fn resumed(stored: StoredTime, error: i64, others: &[i64]) -> ClockTrust {
        let mut trust = ClockTrust::new(at(0, error));
        trust.resume(at(0, error), StoredTime::parse(&stored.to_text()).unwrap());
        compare(&mut trust, 0, error, others);
        trust
    }

    fn after_a_week(others: &[i64]) -> ClockTrust {
        resumed(StoredTime::at(at(0, 0).wall), WEEK, others)
    }

    #[test]
    fn a_jump_of_all_clocks_is_accepted_after_a_wait_that_grows_with_it() {
        for (jump, wait) in [(600, 0), (WEEK, WEEK / 8), (100 * WEEK, DAY)] {
            for peers in [0, 2] {
                let mut trust = started(0, &vec![0; peers]);
                let waiting = [1000, 1299, 1300.min(1299 + wait), 1299 + wait].map(|it| (it, 0));
                for (second, expiry) in waiting.into_iter().chain([(1300 + wait, jump)]) {
                    compare(&mut trust, second, jump, &vec![jump; peers]);
                    assert_eq!(errors(&trust, second, jump).0, expiry, "{jump} at {second}");
                }
            }
        }
    }

    #[test]
    fn restarts_neither_end_a_doubt_nor_prolong_it() {
        let (mut trust, hours) = (after_a_week(&[]), WEEK / 8 / 3600);
        for hour in 1..=hours {
            assert!(trust.judge(at(0, WEEK)).expiry <= at(hour * 3600, 0).wall, "{hour}");
            trust = resumed(trust.stored(at(3600, 0)).unwrap(), WEEK + hour * 3600, &[]);
        }
        assert!(errors(&trust, 0, WEEK + hours * 3600).2);
    }

    #[test]
    fn a_further_step_does_not_use_the_wait_of_an_earlier_one() {
        let stored = after_a_week(&[]).stored(at(WEEK / 8 - 1, WEEK)).unwrap();
        let mut trust = resumed(stored, 9 * WEEK, &[]);
        compare(&mut trust, 1, 9 * WEEK, &[]);
        assert_eq!(trust.judge(at(1, 9 * WEEK)).expiry, at(WEEK / 8, WEEK).wall);
    }

    #[test]
    fn the_running_time_counts_also_during_the_wait_of_an_earlier_step() {
        let stored = after_a_week(&[]).stored(at(600, WEEK)).unwrap();
        let time = resumed(stored, WEEK + DAY, &[]).judge(at(60, WEEK + DAY));
        assert!(time.unproven < Some(at(0, WEEK + DAY).wall));
        assert_eq!(time.steady, Some([0, 60].map(|second| at(second, WEEK + DAY).wall)));
    }

    #[test]
    fn a_correction_or_a_confirmation_ends_the_doubt_at_once() {
        let (mut corrected, mut confirmed) = (after_a_week(&[]), after_a_week(&[]));
        assert_eq!(errors(&corrected, 1000, WEEK), (0, WEEK, false));
        compare(&mut corrected, 1000, 0, &[]);
        assert_eq!(errors(&corrected, 1000, 0), (0, 0, true));
        confirmed.confirm(at(1, WEEK));
        assert_eq!(errors(&confirmed, 1, WEEK), (WEEK, WEEK, true));
    }

    #[test]
    fn a_clock_that_is_set_soon_after_the_start_needs_no_proof() {
        let mut trust = resumed(StoredTime::at(at(0, 0).wall), -WEEK, &[]);
        for second in [10, 310] {
            compare(&mut trust, second, 0, &[]);
        }
        assert_eq!(errors(&trust, 310, 0), (0, 0, true));
    }

    #[test]
    fn a_node_that_returns_or_is_new_trusts_what_the_others_trust() {
        for (trusted, is_trusted) in [(WEEK, true), (0, false)] {
            for mut trust in [after_a_week(&[WEEK, WEEK]), ClockTrust::new(at(0, WEEK))] {
                trust.note_trusted_times(&[at(1, trusted); 2]);
                compare(&mut trust, 1, WEEK, &[WEEK, WEEK]);
                assert_eq!(errors(&trust, 1, WEEK), (trusted, WEEK, is_trusted));
            }
        }
    }

    #[test]
    fn one_clock_that_keeps_the_former_time_disputes_a_step() {
        let mut trust = after_a_week(&[WEEK, 0]);
        compare(&mut trust, WEEK, WEEK, &[WEEK, 0]);
        assert_eq!(errors(&trust, WEEK, WEEK).0, 0);
    }

    #[test]
    fn two_of_five_clocks_decide_nothing_while_the_others_are_away() {
        let mut trust = ClockTrust::new(at(0, WEEK));
        trust.compare(at(0, WEEK), &[Some(at(0, WEEK)), None, None, None]);
        assert_eq!(trust.judge(at(0, WEEK)).expiry, Timestamp(0));
        let mut trust = started(WEEK, &[WEEK, 0]);
        compare(&mut trust, 1, WEEK, &[WEEK, 0, 0, 0]);
        trust.compare(at(1000, WEEK), &[Some(at(1000, WEEK)), None]);
        assert_eq!(errors(&trust, 1000, WEEK).0, 0);
    }

    #[test]
    fn a_downtime_alone_does_not_hold_back_compaction() {
        for (others, is_allowed) in [([WEEK, WEEK], true), ([0, 0], false)] {
            assert_eq!(after_a_week(&others).judge(at(1, WEEK)).allows_compaction(), is_allowed);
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
