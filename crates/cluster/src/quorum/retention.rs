//! Retention of metadata snapshots and of the log after them.

use std::time::Duration;

use milena_protocol::ids::{Offset, Timestamp};

use super::message::SnapshotId;

/// The minimum number of snapshots, whatever the limits are. Replicas that lag a little fetch the
/// log after the older one, and a replica that is downloading the older one can finish.
const MIN_SNAPSHOTS: usize = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotRetention {
    /// The size of all snapshots and the log in bytes; none for no limit.
    pub max_bytes: Option<u64>,
    /// The age of a snapshot; none for no limit.
    pub max_age: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredSnapshot {
    pub id: SnapshotId,
    pub written_at: Timestamp,
    /// Its size in bytes, including the log from its end to that of the next snapshot.
    pub bytes: u64,
}

impl SnapshotRetention {
    /// The snapshots to keep, given all of them, oldest first. The log can start at the end of the
    /// first one kept. A snapshot that ends before `log_start` is useless, because the log after it
    /// has a gap.
    pub fn kept<'s>(
        &self,
        snapshots: &'s [StoredSnapshot],
        log_start: Offset,
        now: Timestamp,
    ) -> &'s [StoredSnapshot] {
        let usable = snapshots.partition_point(|snapshot| snapshot.id.end_offset < log_start);
        let mut kept = snapshots.get(usable..).unwrap_or_default();
        let mut bytes: u64 = kept.iter().map(|snapshot| snapshot.bytes).sum();
        while let [oldest, rest @ ..] = kept
            && rest.len() >= MIN_SNAPSHOTS
            && (self.max_bytes.is_some_and(|most| bytes > most) || self.is_old(oldest, now))
        {
            bytes -= oldest.bytes;
            kept = rest;
        }
        kept
    }

    fn is_old(&self, snapshot: &StoredSnapshot, now: Timestamp) -> bool {
        let age = u64::try_from(now.0.saturating_sub(snapshot.written_at.0)).unwrap_or(0);
        self.max_age.is_some_and(|most| Duration::from_millis(age) > most)
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::LeaderEpoch;

    use super::*;

    fn kept(retention: SnapshotRetention, log_start: i64) -> Vec<i64> {
        let snapshot = |end: i64| StoredSnapshot {
            id: SnapshotId { end_offset: Offset(end), epoch: LeaderEpoch(1) },
            written_at: Timestamp(end * 1000),
            bytes: 100,
        };
        let snapshots = [10, 20, 30, 40].map(snapshot);
        let kept = retention.kept(&snapshots, Offset(log_start), Timestamp(41_000));
        kept.iter().map(|snapshot| snapshot.id.end_offset.0).collect()
    }

    /// Retention bounds disk usage, but keeps two snapshots so that slightly lagging replicas need
    /// not download each new one.
    #[test]
    fn old_snapshots_go_and_two_stay() {
        let bytes = |most| SnapshotRetention { max_bytes: Some(most), max_age: None };
        let seconds =
            |most| SnapshotRetention { max_bytes: None, max_age: Some(Duration::from_secs(most)) };
        assert_eq!(kept(SnapshotRetention::default(), 0), [10, 20, 30, 40]);
        assert_eq!(kept(bytes(400), 0), [10, 20, 30, 40]);
        assert_eq!(kept(bytes(399), 0), [20, 30, 40]);
        assert_eq!(kept(bytes(0), 0), [30, 40]);
        assert_eq!(kept(seconds(25), 0), [20, 30, 40]);
        assert_eq!(kept(seconds(0), 0), [30, 40]);
    }

    /// After a node installs a snapshot, its log starts at that snapshot's end and must not appear
    /// to continue an older one.
    #[test]
    fn a_snapshot_that_the_log_does_not_go_on_from_is_dropped() {
        assert_eq!(kept(SnapshotRetention::default(), 20), [20, 30, 40]);
        assert_eq!(kept(SnapshotRetention::default(), 40), [40]);
    }
}
