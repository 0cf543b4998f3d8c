//! Timers, commits and snapshots.
//!
//! A snapshot writes the sessions and all nodes to the log again, a part with each round. Once its
//! last round is committed, the log before its first round is not needed.

use std::borrow::Cow;

use bytes::Bytes;

use super::state::{Now, Server, SnapshotProgress, is_planted};
use crate::log::{Entry, LEASE_MS};

/// How often a driver calls [`Server::tick`].
pub const TICK_MS: u64 = 100;
/// The least that a round adds to a snapshot.
const SNAPSHOT_STEP_BYTES: usize = 256 << 10;
/// The most container and TTL nodes that one tick deletes.
const MAX_DELETIONS_PER_TICK: usize = 1000;

pub struct Round {
    /// The values of the records, at least one. Each is smaller than [`Round::MAX_RECORD_BYTES`].
    pub records: Vec<Bytes>,
    pub starts_snapshot: bool,
    /// Whether the snapshot ends in this round. After the commit, the driver may delete the records
    /// before the round in which it started.
    pub ends_snapshot: bool,
}

impl Round {
    /// An upper bound on the size of a record.
    pub const MAX_RECORD_BYTES: usize = 16 << 20;
}

impl Server {
    /// Expires sessions, deletes container and TTL nodes, and renews the lease.
    pub fn tick(&mut self, now: Now) {
        self.set_time(now);
        for session in self.sessions.expired() {
            if let Some(connection) = self.sessions.get(session).and_then(|it| it.connection) {
                self.hang_up(connection);
            }
            self.end_session(session);
            assert!(self.sessions.get(session).is_none(), "an expired session stays");
            self.expired_session_count += 1;
        }
        if now.monotonic_ms >= self.container_check_at_ms {
            let expired = self.tree.expired(now.wall_ms).take(MAX_DELETIONS_PER_TICK);
            let expired: Vec<_> = expired.cloned().collect();
            expired.iter().for_each(|path| self.delete_expired(path));
            if expired.len() < MAX_DELETIONS_PER_TICK {
                let interval_ms = self.settings.container_check_interval_ms;
                self.container_check_at_ms = now.monotonic_ms + interval_ms;
            }
        }
        let is_lease_ending = self.journal.lease_left_ms(now.monotonic_ms) <= LEASE_MS / 2;
        if is_lease_ending && self.sessions.count() > 0 && !self.journal.is_in_flight() {
            self.journal.demand_round();
        }
    }

    pub fn has_round(&self) -> bool {
        let is_in_snapshot = matches!(self.snapshot, SnapshotProgress::After(_));
        !self.journal.is_in_flight() && (self.journal.is_wanted() || is_in_snapshot)
    }

    /// Returns the next records to append, unless there are none or the previous round is not
    /// committed. `now` must be read before they are appended.
    pub fn take_round(&mut self, now: Now) -> Option<Round> {
        if !self.has_round() {
            return None;
        }
        self.set_time(now);
        let threshold = 2 * self.tree.snapshot_bytes() + self.settings.snapshot_threshold_bytes;
        let starts_snapshot =
            matches!(self.snapshot, SnapshotProgress::Idle) && self.journal.log_bytes > threshold;
        let ends_snapshot = match std::mem::replace(&mut self.snapshot, SnapshotProgress::Idle) {
            SnapshotProgress::After(path) => self.write_nodes(Some(&path)),
            SnapshotProgress::Idle if starts_snapshot => {
                self.start_snapshot();
                self.write_nodes(None)
            }
            SnapshotProgress::Idle => false,
        };
        let records = self.journal.take_round(self.zxids.latest, now.monotonic_ms);
        Some(Round { records, starts_snapshot, ends_snapshot })
    }

    /// Reports that the round is on stable storage of all in-sync replicas.
    ///
    /// # Panics
    /// If no round was taken.
    pub fn commit_round(&mut self, now: Now) {
        self.set_time(now);
        self.journal.commit();
        self.outboxes.release(self.journal.committed_round());
        let never_stops = is_planted!(self, SessionClockNeverStops);
        let until_ms = if never_stops { u64::MAX } else { self.now.monotonic_ms + LEASE_MS };
        self.sessions.run_clock_until(until_ms);
        self.resume_yielded();
    }

    fn start_snapshot(&mut self) {
        self.journal.log_bytes = 0;
        let entries = self.journal.begin_operation(self.zxids.latest);
        Entry::SnapshotStart.write(entries);
        let (leader_epoch, gaps) = (self.zxids.leader_epoch, self.zxids.gaps.clone());
        Entry::Epoch { leader_epoch, gaps }.write(entries);
        self.sessions.iter().for_each(|(id, it)| Entry::Session(id, it.terms).write(entries));
    }

    /// Writes the next nodes of the snapshot, and returns whether it is complete.
    fn write_nodes(&mut self, after: Option<&str>) -> bool {
        // At least as much as the clients wrote, so that the snapshot outpaces the tree's growth.
        let mut left_bytes = self.journal.open_bytes().max(SNAPSHOT_STEP_BYTES);
        for (path, node) in self.tree.nodes_after(after) {
            let entries = self.journal.begin_operation(self.zxids.latest);
            let before = entries.len();
            Entry::Node(path, Cow::Borrowed(node)).write(entries);
            left_bytes = left_bytes.saturating_sub(entries.len() - before);
            if left_bytes == 0 {
                self.snapshot = SnapshotProgress::After(path.clone());
                return false;
            }
        }
        Entry::SnapshotEnd.write(self.journal.begin_operation(self.zxids.latest));
        true
    }
}
