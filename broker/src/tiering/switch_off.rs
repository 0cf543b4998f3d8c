//! Reports the followers that lack records which switching tiering off has left on their leader.
//!
//! Each replica keeps what is on its own disk. A follower has less if it has freed its disk sooner,
//! or has skipped uploaded records, and a log starts where its leader's does. So if that follower
//! leads, the records are deleted everywhere.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::topic_keys;
use milena_protocol::ids::Offset;
use tokio::time::Instant;

use super::error::{TieringError, on_disk};
use super::remote_log::RemoteLog;
use super::state::Tiering;

const CHECK_PAUSE: Duration = Duration::from_secs(1);
/// Within this time, every in-sync follower has reported the start of its disk.
const REPORT_TIME: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct SwitchOff {
    pub(super) cleared_at: Instant,
    started_at: Instant,
    /// A follower that starts later has applied retention a little earlier than its leader.
    watched_end: Offset,
}

impl SwitchOff {
    /// `uploaded_end` is the end that the bucket had, which only its first clearing finds.
    pub(super) fn new(tiering: &Tiering, log: &RemoteLog, uploaded_end: Offset) -> Self {
        let has_retention = tiering.resolve(|resolver| {
            let topic = log.partition.topic();
            resolver.topic(topic, topic_keys::CLEANUP_POLICY).delete
                && (resolver.topic(topic, topic_keys::RETENTION_MS) >= 0
                    || resolver.topic(topic, topic_keys::RETENTION_BYTES) >= 0)
        });
        let watched_end = if has_retention { uploaded_end } else { Offset(i64::MAX) };
        Self { cleared_at: Instant::now(), started_at: Instant::now(), watched_end }
    }

    /// Returns the time until the next check, if one is needed.
    ///
    /// # Errors
    /// [`TieringError::ShortReplica`] if a failover would delete records.
    pub(super) async fn check_followers(
        &mut self,
        log: &RemoteLog,
    ) -> Result<Option<Duration>, TieringError> {
        let partition = Arc::clone(&log.partition);
        let shortest = on_disk(move || Ok(partition.shortest_follower())).await?;
        let start = log.partition.reader().offsets().log_start_offset;
        let is_settled = self.started_at.elapsed() >= REPORT_TIME;
        if is_settled {
            self.watched_end = self.watched_end.min(shortest.map_or(start, |(_, start)| start));
        }
        match shortest {
            Some((node, later)) if start < later.min(self.watched_end) => {
                Err(TieringError::ShortReplica { node, offsets: start..later })
            }
            _ => Ok((start < self.watched_end).then_some(CHECK_PAUSE)),
        }
    }
}
