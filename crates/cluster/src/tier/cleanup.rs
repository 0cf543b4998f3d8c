//! What retention and compaction may remove from the bucket now, by a topic's settings.

use std::ops::Range;

use milena_protocol::ids::{Offset, Timestamp};

use super::change::Change;
use super::kept::{Discard, Keep};
use super::manifest::Manifest;
use super::schedule::{RemoteCompaction, RemoteRetention};
use super::topic_restore::TopicRestore;
use crate::configs::{CleanupHold, ConfigResolver, RemovalUndo, broker_keys, queues, topic_keys};

#[derive(Clone, Copy, Debug)]
pub struct CleanupRules {
    /// `None` unless `cleanup.policy` has `delete`.
    pub retention: Option<RemoteRetention>,
    /// `None` unless `cleanup.policy` has `compact`, and the log cleaner is enabled.
    pub compaction: Option<RemoteCompaction>,
    pub hold: CleanupHold,
    pub undo: RemovalUndo,
    /// Whether removed records stay until no restored group would need them, also in a purge.
    pub awaits_groups: bool,
    /// Whether no object is deleted, because a restore reads the topic's history.
    pub keeps_history: bool,
}

/// The records that retention removes when a hold ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldRecords {
    pub until: Timestamp,
    pub offsets: Range<Offset>,
}

impl CleanupRules {
    pub fn of(resolver: &ConfigResolver<'_>, topic: &str) -> Self {
        let policy = resolver.topic(topic, topic_keys::CLEANUP_POLICY);
        let retention = policy.delete.then(|| RemoteRetention {
            bytes: resolver.topic(topic, topic_keys::RETENTION_BYTES),
            ms: queues::log_retention_ms(resolver, topic),
        });
        let (hold, undo) = (CleanupHold::of(resolver, topic), RemovalUndo::of(resolver, topic));
        let compacts = policy.compact && resolver.broker(broker_keys::LOG_CLEANER_ENABLE);
        let compaction = compacts.then(|| RemoteCompaction {
            min_dirty_ratio: resolver.topic(topic, topic_keys::MIN_CLEANABLE_DIRTY_RATIO),
            min_lag_ms: resolver.topic(topic, topic_keys::MIN_COMPACTION_LAG_MS),
            max_lag_ms: match undo {
                // Every object is overdue, whatever its timestamps.
                RemovalUndo::Purging => i64::MIN,
                _ => resolver.topic(topic, topic_keys::MAX_COMPACTION_LAG_MS),
            },
            delete_retention_ms: resolver.topic(topic, topic_keys::DELETE_RETENTION_MS),
        });
        let topic_id = resolver.image.topic(topic).map(|topic| topic.id());
        let keeps_history = topic_id.is_some_and(|id| TopicRestore::is_reading(resolver.image, id));
        let awaits_groups = RemovalUndo::awaits_groups(resolver, topic);
        Self { retention, compaction, hold, undo, awaits_groups, keeps_history }
    }

    /// Returns the offset to which retention raises the log start, if it applies now.
    /// `pending_bytes` is the size of the records that are only on the disk.
    pub fn expired_end(
        &self,
        manifest: &Manifest,
        pending_bytes: u64,
        now: Timestamp,
    ) -> Option<Offset> {
        let retention = self.retention.filter(|_| !self.hold.pauses_retention(now))?;
        Some(retention.expired_end(manifest, pending_bytes, now))
    }

    /// Whether a log start waits for [`crate::backup::RemovalBarrier`] before the manifest follows
    /// it. One beyond the manifest's end cannot wait, because uploads continue only from there.
    pub fn holds_start(&self, manifest: &Manifest, log_start: Offset) -> bool {
        self.awaits_groups
            && (manifest.log_start.plus(1)..=manifest.end_offset).contains(&log_start)
    }

    /// Returns the policy of compaction, if it applies now.
    pub fn compaction_at(&self, now: Timestamp) -> Option<RemoteCompaction> {
        self.compaction.filter(|_| !self.hold.pauses_compaction(now))
    }

    /// For how long the bucket keeps what is removed now.
    pub fn keep(&self, now: Timestamp) -> Keep {
        Keep { now, ms: if let RemovalUndo::Kept(ms) = self.undo { ms } else { 0 } }
    }

    /// Which copies a sweep deletes. Those that have expired while no cluster ran outlast a hold.
    pub fn discard(&self, now: Timestamp) -> Discard {
        match self.undo {
            RemovalUndo::Purging => Discard::All,
            RemovalUndo::Erased => Discard::Undo,
            _ if self.hold.pauses_retention(now) => Discard::Nothing,
            _ => Discard::Expired,
        }
    }

    /// Returns the records that have expired already, and that only the hold keeps. Those that
    /// expire later in the usual way are no news. `log_start` is that of the leader's log.
    pub fn held_records(
        &self,
        manifest: &Manifest,
        (log_start, pending_bytes): (Offset, u64),
        now: Timestamp,
    ) -> Option<HeldRecords> {
        let until = self.hold.retention_until.filter(|_| self.hold.pauses_retention(now))?;
        let start = log_start.max(manifest.log_start);
        let end_at = |time| Some(self.retention?.expired_end(manifest, pending_bytes, time));
        (end_at(now)? > start).then_some(HeldRecords { until, offsets: start..end_at(until)? })
    }
}

impl Manifest {
    /// Returns the change that follows the log start which all replicas have `confirmed`.
    pub fn expiry(&self, confirmed: Option<Offset>) -> Option<Change> {
        confirmed.filter(|it| *it > self.log_start).map(|log_start| Change::Expire { log_start })
    }
}
