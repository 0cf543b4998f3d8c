//! What the producers, workers and readers of a queue have seen.

use std::collections::BTreeMap;
use std::ops::Range;

use super::drops::DropCounts;
use super::job::{Action, Job};
use super::violation::{QueueAnomaly, QueueViolations};

/// Microseconds since the Unix epoch.
pub type Micros = u64;
/// A partition and an offset.
pub type Position = (i32, i64);

#[derive(Clone, Debug, Default)]
pub struct QueueHistory {
    /// The jobs that producers know to be committed.
    pub acknowledged: Vec<(Position, Job)>,
    /// The committed records of the topic.
    pub log: BTreeMap<Position, StoredJob>,
    /// The records of the target topic.
    pub copies: BTreeMap<Position, StoredJob>,
    /// The copy in each dead letter, by the position of the original.
    pub dead_letters: BTreeMap<(GroupKind, Position), Job>,
    /// The deliveries of every group, in any order.
    pub deliveries: BTreeMap<GroupKind, Vec<Delivery>>,
    /// When the deletion of the records before each position was requested.
    pub deletions: Vec<(Position, Micros)>,
    /// What the brokers have counted as dropped.
    pub drops: BTreeMap<GroupKind, DropCounts>,
    /// The periods whose counts may have ended with a process before they were read.
    pub unobserved: Vec<Range<Micros>>,
    /// What was wrong without regard to the rest of the history.
    pub violations: QueueViolations,
}

/// The settings of a share group. A queue has at most one group of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupKind {
    Plain,
    /// The brokers' delivery limit and no dead letters, so that any job may be dropped.
    Defaults,
    DeadLetters,
    /// Dead letters, and a backoff that outlasts a restart.
    Retries,
    /// Key order.
    Ordered,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredJob {
    pub job: Job,
    pub timestamp: Micros,
    /// A hash of the timestamp, the leader epoch and the headers.
    pub digest: u64,
}

/// A delivery is recorded before its acknowledgement is sent, so that a kill hides none.
#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    pub worker: &'static str,
    pub position: Position,
    pub job: Job,
    /// See [`StoredJob::digest`]. Only Rust workers report it.
    pub digest: Option<u64>,
    pub count: i16,
    pub action: Action,
    /// The broker acquired the record between this and `received_at`.
    pub requested_at: Micros,
    pub received_at: Micros,
    /// The acknowledgement was sent no earlier.
    pub decided_at: Micros,
    /// When the broker had reported the acknowledgement as stored.
    pub confirmed_at: Option<Micros>,
}

impl QueueHistory {
    /// Adds a record of the topic, which must not differ from an earlier read.
    pub fn note_record(&mut self, position: Position, stored: StoredJob) {
        let first = *self.log.entry(position).or_insert(stored);
        if first.job != stored.job {
            self.violations.note(QueueAnomaly::Misread, (position, first, stored));
        }
    }

    /// Returns the earliest time at which a record may have been deleted, if any.
    pub fn deleted_at(&self, (partition, offset): Position) -> Option<Micros> {
        let covering = self.deletions.iter().filter(|it| it.0.0 == partition && offset < it.0.1);
        covering.map(|it| it.1).min()
    }

    /// Returns the records, copies and dead letters that a later read of all topics lacks.
    pub fn vanished_in(&self, later: &Self) -> Vec<Job> {
        let mut kept = self.log.clone();
        kept.retain(|position, _| self.deleted_at(*position).is_none());
        let topics = [(&kept, &later.log), (&self.copies, &later.copies)];
        let records = topics.into_iter().flat_map(|(before, after)| {
            let jobs = before.iter().map(|(position, it)| (it.job, after.get(position)));
            jobs.filter(|(job, now)| now.is_none_or(|now| now.job != *job)).map(|it| it.0)
        });
        let letters = self.dead_letters.iter().filter(|(origin, _)| {
            !later.dead_letters.contains_key(origin) && self.deleted_at(origin.1).is_none()
        });
        records.chain(letters.map(|(_, job)| *job)).collect()
    }
}

impl GroupKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Defaults => "defaults",
            Self::DeadLetters => "dead-letters",
            Self::Retries => "retries",
            Self::Ordered => "ordered",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        let all = [Self::Plain, Self::Defaults, Self::DeadLetters, Self::Retries, Self::Ordered];
        all.into_iter().find(|kind| kind.name() == name)
    }

    pub fn has_dead_letters(self) -> bool {
        matches!(self, Self::DeadLetters | Self::Retries)
    }
}
