//! Transaction ids. As in ZooKeeper, the upper half is an epoch that every new leader raises.

/// The number of leader changes for which skipped zxids are remembered.
const MAX_GAPS: usize = 64;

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
    /// Starts a new epoch. It advances by one for each leader epoch since the last, so no zxid is
    /// used twice even if the log has lost the records of those leaders.
    pub fn begin_epoch(&mut self, leader_epoch: i32) {
        let steps = (i64::from(leader_epoch) - i64::from(self.leader_epoch)).max(1);
        let first = ((self.latest >> 32) + steps) << 32;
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
