//! Reads the time of the previous process's last write, by which `clock_trust` judges a start.

use std::path::Path;
use std::time::UNIX_EPOCH;

use milena_cluster::clock_trust::SETTLING_PERIOD;
use milena_protocol::ids::Timestamp;
use milena_reports::format::duration::format_seconds;
use milena_runtime::system::trusted_clock::TrustedClock;
use milena_storage::state_files::{DURABLE_MARKS, LOSS_WITNESS, TAIL_CHECKPOINT};

/// Returns when a directory was last written; `None` if it is new. Call it before it is opened.
pub(super) fn last_write(directory: &Path) -> Option<Timestamp> {
    // The times of files are not simulated.
    if milena_client::simulation::is_active() {
        return None;
    }
    let files = [LOSS_WITNESS, DURABLE_MARKS, TAIL_CHECKPOINT];
    let times = files.iter().filter_map(|it| it.path(directory).metadata().ok()?.modified().ok());
    let since_epoch = times.max()?.duration_since(UNIX_EPOCH).ok()?;
    i64::try_from(since_epoch.as_millis()).ok().map(Timestamp)
}

/// Delays expiry if the last write was long ago, and logs that.
pub(super) fn resume_clock(clock: &TrustedClock, written_at: Option<Timestamp>) {
    let Some(written_at) = written_at.filter(|at| clock.resume(*at)) else { return };
    let downtime = format_seconds(clock.stamp().0.abs_diff(written_at.0) / 1000);
    let period = format_seconds(SETTLING_PERIOD.as_secs());
    info!(
        "the clock is {downtime} ahead of this node's last write, so data expires only by the \
         time of that write for {period}; if the time is wrong, correct it now"
    );
}
