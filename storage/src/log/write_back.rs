//! Sends a log's unsynced bytes to the disk ahead of the periodic sync.
//!
//! A sync submits all dirty pages at once, and any other request then waits in the device's queue
//! behind them: half a second for 60 MB on a cloud volume. Steps of about two milliseconds keep
//! that queue short. Two are in flight, so that the device does not idle between them.

use std::fs::File;
use std::ops::Range;
use std::time::{Duration, Instant};

use crate::disk::{is_unsupported, map};
use crate::error::StorageError;
use crate::log::state::LogState;
use crate::segment::Segment;

const MIN_STEP_BYTES: u64 = 256 << 10;
const MAX_STEP_BYTES: u64 = 16 << 20;
/// How long the device should need for a step.
const STEP_TIME: Range<Duration> = Duration::from_micros(1500)..Duration::from_millis(4);

impl LogState {
    /// Has the kernel begin to write the active segment, unless that is more than one step.
    pub(crate) fn start_small_write_back(&self) {
        let active = self.active();
        if active.size().saturating_sub(self.durability.synced_bytes_of(&active)) <= MIN_STEP_BYTES
        {
            // The sync reports a failure.
            let _ = active.file(&self.environment).inspect(|file| map::start_write_back(file));
        }
    }

    /// Writes the unsynced bytes in steps, until few are left or `deadline` has passed. That does
    /// not make them durable. Blocks. A failure is that of a sync.
    pub(crate) fn write_back_in_steps(&self, deadline: Instant) -> Result<(), StorageError> {
        let segments = self.segments.load_full();
        let first = Self::segment_index(&segments, self.recovery_point());
        segments.iter().skip(first).try_for_each(|it| self.write_back_segment(it, deadline))
    }

    fn write_back_segment(&self, segment: &Segment, deadline: Instant) -> Result<(), StorageError> {
        let synced = self.durability.synced_bytes_of(segment);
        let (mut running, mut step_bytes) = (synced..synced, MIN_STEP_BYTES);
        while segment.size() > running.end + MIN_STEP_BYTES && Instant::now() < deadline {
            // The sync reports a failure.
            let Ok(file) = segment.file(&self.environment) else { break };
            let next = running.end..segment.size().clamp(running.end, running.end + step_bytes);
            let began_at = Instant::now();
            self.run_step(&file, running, next.clone())?;
            step_bytes = next_step_bytes(step_bytes, began_at.elapsed());
            running = next;
        }
        Ok(())
    }

    fn run_step(
        &self,
        file: &File,
        running: Range<u64>,
        next: Range<u64>,
    ) -> Result<(), StorageError> {
        // A truncation syncs the file too.
        let _no_truncation = self.durability.lock();
        self.ensure_available()?;
        self.environment.health.sync_segment("write a segment", file, || {
            let written = map::write_back_next(file, running, next);
            written.or_else(|error| if is_unsupported(&error) { Ok(()) } else { Err(error) })
        })
    }
}

fn next_step_bytes(bytes: u64, took: Duration) -> u64 {
    let next = match took {
        _ if took < STEP_TIME.start => bytes * 2,
        _ if took > STEP_TIME.end => bytes / 2,
        _ => bytes,
    };
    next.clamp(MIN_STEP_BYTES, MAX_STEP_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_settle_at_a_few_milliseconds_of_any_device() {
        for bytes_per_micro in [125, 1000, 3000] {
            let time_of = |bytes: u64| Duration::from_micros(bytes / bytes_per_micro);
            for first in [MIN_STEP_BYTES, MAX_STEP_BYTES] {
                let settled = (0..8).fold(first, |bytes, _| next_step_bytes(bytes, time_of(bytes)));
                assert!(STEP_TIME.contains(&time_of(settled)), "{bytes_per_micro} MB/s: {settled}");
            }
        }
    }
}
