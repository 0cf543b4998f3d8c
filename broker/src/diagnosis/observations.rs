//! The problems of a node that only the node itself can notice, as nodes tell them to others.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_protocol::ids::NodeId;
use serde::{Deserialize, Serialize};

use super::damage::DamageReport;
use super::offline_storage::OfflineStorage;
use super::replica_losses::ReplicaLosses;
use crate::system::clock::WallClock;
use crate::text::counts::counted;
use crate::text::duration::shown_duration;

/// The problems of a node that only the node itself can notice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeObservations {
    /// Groups that share out their partitions again and again, with how often in the last minutes.
    pub restless_groups: BTreeMap<String, i32>,
    /// Partitions whose readers of committed records wait for an open transaction, with for how
    /// many seconds.
    pub held_readers: BTreeMap<String, u64>,
    /// Certificates that others refuse or soon will, with the time of their validity.
    pub certificates: BTreeMap<String, String>,
    /// What an operator has to do about the CA of a secure cluster, in sentences.
    pub ca_warnings: Vec<String>,
    /// Share groups whose dead letters cannot be written, with how many and why.
    pub held_letters: BTreeMap<String, HeldLetters>,
    /// Ranges of its logs that cannot be read.
    pub damaged_ranges: Vec<DamageReport>,
    /// What stands still now, in sentences with marked [names](crate::text::names).
    pub stalls: Vec<String>,
    /// For how many seconds the oldest of them has lasted.
    pub stalled_seconds: u64,
    /// Followers that have lacked records of partitions that the node leads for seconds.
    pub slow_followers: BTreeMap<i32, SlowFollower>,
    /// Data directories and logs that are offline.
    pub offline_storage: OfflineStorage,
    /// Records that its replicas have lost.
    pub replica_losses: ReplicaLosses,
    /// The time at the node when it answered, in milliseconds since 1970; 0 if it does not tell.
    pub wall_clock_ms: i64,
    /// By how much that was ahead of the clock of who asked.
    #[serde(skip)]
    pub clock_ahead_ms: Option<i64>,
}

impl NodeObservations {
    /// Compares the node's clock with the one here. For an answer that has just come.
    #[must_use]
    pub fn received(mut self) -> Self {
        let is_told = self.wall_clock_ms > 0;
        self.clock_ahead_ms = is_told.then(|| self.wall_clock_ms - WallClock.now().0);
        self
    }
}

/// What a follower lacks that copies more slowly than producers write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowFollower {
    /// Of how many partitions it lacks records.
    pub partitions: usize,
    /// The most records that it lacks of one partition.
    pub records: i64,
    /// For how many seconds it has lacked some.
    pub seconds: u64,
}

impl SlowFollower {
    /// Adds what it lacks of other partitions.
    pub fn add(&mut self, other: &Self) {
        self.partitions += other.partitions;
        self.records = self.records.max(other.records);
        self.seconds = self.seconds.max(other.seconds);
    }

    /// Describes what a follower lacks of a leader.
    #[must_use]
    pub fn told(&self, follower: NodeId, leader: NodeId) -> String {
        let records = counted(usize::try_from(self.records).unwrap_or(0), "record");
        let partitions = counted(self.partitions, "partition");
        let time = shown_duration(Duration::from_secs(self.seconds));
        format!(
            "node {follower} lacks up to {records} of {partitions} that node {leader} leads, for \
             {time}"
        )
    }
}

/// Dead letters of a share group that cannot be written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldLetters {
    /// How many records wait for theirs.
    pub records: i64,
    /// Why.
    pub why: String,
}
