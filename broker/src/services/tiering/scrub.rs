//! Verifies every checksum of the led partitions in the bucket, slowly and one object at a time.
//!
//! A pass goes from newer to older objects, so that uploads do not prolong it. The first one starts
//! at a random object, so that frequent restarts leave none unread. The leader's audit confirms,
//! repairs and reports what the scrubber finds.

use std::sync::Arc;

use milena_base::sort::StableSort;
use milena_cluster::configs::broker_keys;
use milena_runtime::system::entropy;
use milena_tier::TierReader;

use super::audit::AUDIT_INTERVALS;
use super::remote_log::RemoteLog;
use super::state::Tiering;

/// The pause between two rounds, in upload intervals.
const ROUND_INTERVALS: u32 = 2 * AUDIT_INTERVALS;
/// The most rounds in a pass. Their pauses add up to 30 days by default.
const ROUNDS_PER_PASS: usize = 360;

/// Runs until the runtime shuts down.
pub(super) async fn scrub_partitions(tiering: Arc<Tiering>, reader: TierReader) {
    loop {
        for _ in 0..ROUND_INTERVALS {
            tokio::time::sleep(tiering.setting(broker_keys::MILENA_TIER_UPLOAD_INTERVAL_MS)).await;
        }
        let mut logs: Vec<_> = tiering.partitions.read().values().cloned().collect();
        logs.stable_sort_by_key(|log| log.id());
        // A round must not keep deleted partitions open.
        let logs: Vec<_> = logs.into_iter().map(|log| Arc::downgrade(&log)).collect();
        for log in logs {
            let Some(log) = log.upgrade() else { continue };
            if log.partition.is_leading() && log.partition.is_tiered() {
                scrub_next_objects(&reader, &log).await;
            }
        }
    }
}

async fn scrub_next_objects(reader: &TierReader, log: &RemoteLog) {
    let manifest = log.manifest().unwrap_or_default();
    let objects = &manifest.objects;
    if objects.is_empty() || log.state.lock().suspect.is_some() {
        return;
    }
    let unread_count = match log.state.lock().scrubbed_from {
        Some(offset) => objects.partition_point(|object| object.base_offset < offset),
        None => entropy::random_u64() as usize % objects.len(),
    };
    let unread = if unread_count == 0 { &objects[..] } else { &objects[..unread_count] };
    for object in unread.iter().rev().take(objects.len().div_ceil(ROUNDS_PER_PASS)) {
        let failure = reader.verify(log.id(), object).await.err();
        if failure.as_ref().is_some_and(|it| !it.is_damage() && !it.is_denied()) {
            // The next round tries again.
            return;
        }
        let mut state = log.state.lock();
        state.scrubbed_from = Some(object.base_offset);
        if failure.is_some() {
            state.suspect = Some(object.id);
            return;
        }
    }
}
