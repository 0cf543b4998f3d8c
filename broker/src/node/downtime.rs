//! Compares the clock at the start with the time of the previous process's last write.
//!
//! A process that stops while it doubts its clock has written with that clock. So `milena-downtime`
//! has the last trusted write and the start of that process, in milliseconds since 1970. Earlier
//! releases ignore the file, and their later writes outdate it.

use std::path::Path;
use std::time::UNIX_EPOCH;

use milena_cluster::clock_trust::SETTLING_PERIOD;
use milena_protocol::ids::Timestamp;
use milena_reports::format::duration::format_seconds;
use milena_runtime::system::clock::WallClock;
use milena_runtime::system::trusted_clock::TrustedClock;
use milena_storage::RealDisk;
use milena_storage::state_files::{DOWNTIME, DURABLE_MARKS, LOSS_WITNESS, TAIL_CHECKPOINT};

/// Returns when a directory was last written; `None` if it is new. Call it before it is opened.
pub(super) fn last_write(directory: &Path) -> Option<Timestamp> {
    // The times of files are not simulated.
    if milena_client::simulation::is_active() {
        return None;
    }
    let files = [LOSS_WITNESS, DURABLE_MARKS, TAIL_CHECKPOINT];
    let times = files.iter().filter_map(|it| it.path(directory).metadata().ok()?.modified().ok());
    let since_epoch = times.max()?.duration_since(UNIX_EPOCH).ok()?;
    let written_ms = i64::try_from(since_epoch.as_millis()).ok()?;
    let downtime = DOWNTIME.read(&RealDisk, directory, parse_downtime).ok().flatten();
    let unsettled = downtime
        .filter(|(_, end_ms)| written_ms.abs_diff(*end_ms) / 1000 < SETTLING_PERIOD.as_secs());
    Some(Timestamp(unsettled.map_or(written_ms, |(start_ms, _)| start_ms)))
}

fn parse_downtime(text: &str) -> Option<(i64, i64)> {
    let (start_ms, end_ms) = text.split_once(' ')?;
    Some((start_ms.parse().ok()?, end_ms.parse().ok()?))
}

/// Delays expiry if the last write was long ago, and logs that.
pub(super) fn resume_clock(clock: &TrustedClock, directory: &Path, written_at: Option<Timestamp>) {
    let Some(written_at) = written_at.filter(|at| clock.resume(*at)) else { return };
    let text = format!("{} {}", written_at.0, WallClock.now().0);
    if let Err(error) = DOWNTIME.replace(&RealDisk, directory, &text) {
        warn!(%error, "cannot record the downtime; check the clock before the next start");
    }
    let downtime = format_seconds(clock.stamp().0.abs_diff(written_at.0) / 1000);
    let period = format_seconds(SETTLING_PERIOD.as_secs());
    info!(
        "the clock is {downtime} ahead of this node's last write, so data expires only by the \
         time of that write for {period}; if the time is wrong, correct it now"
    );
}
