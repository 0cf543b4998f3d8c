//! Decides where a log starts after its tiering has been switched off.

use milena_protocol::ids::{Offset, Timestamp};

use super::manifest::Manifest;
use crate::configs::TopicTiering;

#[derive(Clone, Copy, Debug)]
pub struct ReplicaDisk {
    pub local_start: Offset,
    /// At most the size of the log from there on.
    pub later_bytes: u64,
}

/// Returns the offset below which records are deleted: those that are on no disk, and those that
/// local retention has passed and one disk lacks. `disks` must have every replica.
pub fn start_without_tiering(
    manifest: &Manifest,
    disks: &[ReplicaDisk],
    settings: TopicTiering,
    now: Timestamp,
) -> Offset {
    let kept_ms = settings.local_retention_ms;
    let mut objects = manifest.objects.iter();
    let recent = objects.find(|it| now.0.saturating_sub(it.max_timestamp.0) <= kept_ms);
    let old_end = recent.map_or(manifest.end_offset, |object| object.base_offset);
    let is_passed = |disk: &&ReplicaDisk| {
        (kept_ms >= 0 && disk.local_start <= old_end)
            || u64::try_from(settings.local_retention_bytes).is_ok_and(|it| disk.later_bytes >= it)
    };
    let lowest = disks.iter().map(|disk| disk.local_start).min().unwrap_or(Offset::ZERO);
    disks.iter().filter(is_passed).map(|disk| disk.local_start).fold(lowest, Offset::max)
}
