//! Brings the bucket up to date on request: with the committed records, or the starts of the logs.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_cluster::backup::LogStarts;
use milena_cluster::tier::Manifest;
use milena_protocol::codec::Text;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};
use milena_replication::replicas::partition::Partition;
use milena_reports::tier::FlushedPartition;

use super::error::TieringError;
use super::remote_log::RemoteLog;
use super::state::Tiering;

impl Tiering {
    /// Makes the committed records of the led partitions due for upload, those of one topic or of
    /// all.
    pub fn begin_flush(&self, topic: Option<&str>) {
        for log in self.led_logs(topic) {
            let offsets = log.partition.reader().offsets();
            // A new leader's high watermark may still be below acknowledged records.
            let end = offsets.high_watermark.max(log.partition.leadership_start());
            if offsets.flushed_offset < end {
                log.partition.begin_sync(end);
            }
            log.state.lock().flush_end = end;
            if log.partition.reader().uploaded_end() < Some(end) {
                log.changed.notify_one();
            }
        }
    }

    /// How far those partitions have got with the last [`Self::begin_flush`].
    pub fn flush_progress(
        &self,
        topic: Option<&str>,
    ) -> Vec<(Text, PartitionIndex, FlushedPartition)> {
        let describe = |log: Arc<RemoteLog>| {
            let (partition, reader) = (&log.partition, log.partition.reader());
            let start = reader.offsets().log_start_offset;
            // Until it has claimed the manifest, another writer can still change that.
            let is_claimed = partition.tier().is_reconciled(partition.leader_epoch())
                && !log.state.lock().error.as_ref().is_some_and(TieringError::is_conflict);
            let is_doubted = log.state.lock().doubted_at.is_some();
            let confirmed_end = reader.uploaded_end()?.max(start);
            let uploaded_end = if is_claimed && !is_doubted { confirmed_end } else { start };
            let stable_end = partition.last_stable_offset();
            let is_disabled = self.topic_settings(partition)?.is_copy_disabled;
            let held_start = self.held_start(&log).map(|it| it.0);
            let leadership_start = partition.leadership_start();
            let state = log.state.lock();
            let obstacle = match state.error.as_ref().or(state.audit.as_ref()) {
                Some(error) => Some(error.to_string()),
                None if is_disabled => Some("remote.log.copy.disable is true".to_owned()),
                None if partition.is_catching_up() && uploaded_end >= stable_end => {
                    Some("its new leader is waiting for in-sync replicas".to_owned())
                }
                None if (stable_end..state.flush_end).contains(&uploaded_end) => {
                    Some(format!("a transaction is open from offset {stable_end} on"))
                }
                None => None,
            };
            let progress = FlushedPartition {
                // This broker may have become the leader since the flush began.
                committed_end: state.flush_end.max(leadership_start).0,
                uploaded_end: uploaded_end.0,
                log_start: start.0,
                held_start,
                obstacle,
                damage: state.audit.as_ref().filter(|it| it.is_damage()).map(ToString::to_string),
            };
            Some((partition.topic().clone(), partition.index(), progress))
        };
        self.led_logs(topic).into_iter().filter_map(describe).collect()
    }

    /// Keeps all replicas of a topic here from taking records until a time, also if they become
    /// leaders. Returns the ends of their logs, except where the bucket has yet to follow a trim.
    pub fn seal(&self, topic: &str, until: Timestamp) -> BTreeMap<PartitionIndex, Offset> {
        let mut logs: Vec<Arc<RemoteLog>> = self.partitions.read().values().cloned().collect();
        logs.retain(|log| log.partition.topic().as_str() == topic);
        let seal = |log: &Arc<RemoteLog>| {
            let (end, start) = (log.partition.seal(until)?, log.partition.low_watermark().ok());
            let followed = |it: Arc<Manifest>| it.expiry(self.followed_start(log, &it, start));
            if log.manifest().and_then(followed).is_some() {
                hasten_expiry(log);
                return None;
            }
            Some((log.partition.index(), end))
        };
        logs.iter().filter_map(seal).collect()
    }

    /// The starts of the led logs that their manifests may not follow yet.
    pub fn held_starts(&self) -> LogStarts {
        let held = |log: Arc<RemoteLog>| {
            let start = log.partition.reader().offsets().log_start_offset;
            let is_new = start > log.state.lock().released_start;
            (is_new && self.held_start(&log).is_some()).then(|| (log.id(), start))
        };
        self.led_logs(None).into_iter().filter_map(held).collect()
    }

    /// Lets manifests follow those of [`Self::held_starts`].
    pub fn release_starts(&self, starts: &LogStarts) {
        for log in self.led_logs(None) {
            starts.get(&log.id()).into_iter().for_each(|start| release(&log, *start));
        }
    }

    /// Whether this leader's manifest keeps records below `start` for the groups of a restore.
    pub fn holds_below(&self, partition: &Partition, start: Offset) -> bool {
        self.find(partition).filter(|_| partition.is_leading()).is_some_and(|log| {
            let is_released = log.state.lock().released_start >= start;
            !is_released && self.held_start(&log).is_some_and(|held| held < start)
        })
    }

    /// How far a manifest may follow the log start that all replicas have `confirmed`.
    pub(super) fn followed_start(
        &self,
        log: &RemoteLog,
        manifest: &Manifest,
        confirmed: Option<Offset>,
    ) -> Option<Offset> {
        confirmed.map(|start| match self.cleanup_rules(log).holds_start(manifest, start) {
            true => start.min(log.state.lock().released_start),
            false => start,
        })
    }

    /// The start of a manifest that waits before it follows its log.
    fn held_start(&self, log: &RemoteLog) -> Option<Offset> {
        let start = log.partition.reader().offsets().log_start_offset;
        let manifest = log.manifest().filter(|it| it.log_start < start)?;
        self.cleanup_rules(log).holds_start(&manifest, start).then_some(manifest.log_start)
    }

    fn led_logs(&self, topic: Option<&str>) -> Vec<Arc<RemoteLog>> {
        let is_wanted = |log: &&Arc<RemoteLog>| {
            log.partition.is_leading()
                && topic.is_none_or(|name| log.partition.topic().as_str() == name)
        };
        self.partitions.read().values().filter(is_wanted).cloned().collect()
    }
}

fn release(log: &RemoteLog, start: Offset) {
    let mut state = log.state.lock();
    state.released_start = start.max(state.released_start);
    drop(state);
    hasten_expiry(log);
}

fn hasten_expiry(log: &RemoteLog) {
    log.state.lock().is_expiry_urgent = true;
    log.changed.notify_one();
}
