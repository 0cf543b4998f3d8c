//! A follower's part in tiering: it reads the manifest, and never writes to the bucket.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::{TopicTiering, broker_keys};
use tokio::time::Instant;

use super::error::{TieringError, on_disk};
use super::remote_log::RemoteLog;
use super::state::Tiering;
use super::{compare, cut};
use crate::system::clock::WallClock;

/// A long local retention needs this many reads of the manifest within its time.
const RELOADS_PER_RETENTION: u32 = 4;
/// The pause between reads without a local retention by time.
const LONGEST_PAUSE: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Default)]
pub(super) struct TierFollower {
    reloaded_at: Option<Instant>,
}

impl TierFollower {
    /// Does what is due, and returns the time until the next step.
    pub(super) async fn step(
        &mut self,
        tiering: &Tiering,
        log: &Arc<RemoteLog>,
        settings: TopicTiering,
    ) -> Result<Duration, TieringError> {
        let interval = tiering.setting(broker_keys::REMOTE_LOG_MANAGER_TASK_INTERVAL_MS);
        let cut = log.partition.tier().take_cut_request();
        if cut.is_some() || self.is_reload_due(tiering, log, settings, interval) {
            let _turn = tiering.admit(0).await;
            let manifest = log.reload(&*tiering.bucket()?.store).await?;
            if let Some(leader_start) = cut {
                cut::start_follower(tiering, log, &manifest, leader_start).await?;
            }
            compare::confirm_uploaded(tiering, log, &manifest).await?;
            self.reloaded_at = Some(Instant::now());
            let partition = Arc::clone(&log.partition);
            on_disk(move || Ok(partition.retain(WallClock.now())?)).await?;
        }
        Ok(interval)
    }

    /// Whether the manifest may let local retention remove more. An idle partition needs no read.
    fn is_reload_due(
        &self,
        tiering: &Tiering,
        log: &RemoteLog,
        settings: TopicTiering,
        interval: Duration,
    ) -> bool {
        let reader = log.partition.reader();
        if reader.uploaded_end() >= Some(reader.offsets().high_watermark) {
            return false;
        }
        let is_over_size =
            u64::try_from(settings.local_retention_bytes).is_ok_and(|it| reader.size_bytes() > it);
        let uploads = tiering.setting(broker_keys::MILENA_TIER_UPLOAD_INTERVAL_MS);
        let pause = match u64::try_from(settings.local_retention_ms).map(Duration::from_millis) {
            _ if is_over_size => interval,
            Ok(kept) => kept.min(uploads).max(kept / RELOADS_PER_RETENTION).max(interval),
            Err(_) => LONGEST_PAUSE,
        };
        self.reloaded_at.is_none_or(|at| at.elapsed() >= pause)
    }
}
