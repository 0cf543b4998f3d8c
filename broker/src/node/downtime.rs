//! Reads the time of the previous process's last write, for a node that has stored no trusted time.

use std::path::Path;
use std::time::UNIX_EPOCH;

use milena_protocol::ids::Timestamp;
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
