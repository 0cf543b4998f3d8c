//! Transaction ids. Every new leader skips ahead. As in ZooKeeper, the upper half is the epoch.
//!
//! A log that is restored from a backup has no trace of later zxids, so a leader starts at a zxid
//! that stands for the time. Zxids grow far more slowly than that, and so stay below the clock.

/// The number of leader changes for which skipped zxids are remembered.
const MAX_GAPS: usize = 64;
/// Leaves enough epochs for the future.
pub(crate) const MAX_FIRST_EPOCH: i64 = 1 << 30;
/// The time that zxid 0 stands for: the start of 2025.
const CLOCK_ORIGIN_MS: i64 = 1_735_689_600_000;
/// An epoch stands for about a second.
const ZXIDS_PER_MS: i64 = 1 << 22;

/// The latest zxid, and the ranges that leader changes have skipped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Zxids {
    pub latest: i64,
    /// The partition's leader epoch in which the current epoch began.
    pub leader_epoch: i32,
    /// Pairs of an epoch's last zxid and the next epoch's first one.
    pub gaps: Vec<(i64, i64)>,
}

impl Zxids {
    /// Starts at the zxid of the time. If the log is ahead of that, the epoch advances by one for
    /// each leader epoch since the last, in case the log has lost the records of those leaders.
    pub fn begin_epoch(&mut self, leader_epoch: i32, wall_ms: i64) {
        let steps = (i64::from(leader_epoch) - i64::from(self.leader_epoch)).max(1);
        let by_clock = wall_ms.saturating_sub(CLOCK_ORIGIN_MS).saturating_mul(ZXIDS_PER_MS);
        let by_clock = by_clock.min(MAX_FIRST_EPOCH << 32);
        let first =
            if by_clock > self.latest { by_clock } else { ((self.latest >> 32) + steps) << 32 };
        if self.gaps.len() >= MAX_GAPS {
            self.gaps.remove(0);
        }
        self.gaps.push((self.latest, first));
        (self.latest, self.leader_epoch) = (first, leader_epoch);
    }

    /// Moves to a later epoch than that of `zxid`, which another cluster has assigned.
    pub fn raise_above(&mut self, zxid: i64) {
        self.latest = self.latest.max(((zxid >> 32) + 1) << 32);
    }

    /// Returns whether a client that saw this zxid has seen changes that the log has since lost.
    pub fn is_lost(&self, zxid: i64) -> bool {
        self.gaps.iter().any(|(last, next)| *last < zxid && zxid < *next)
    }
}
