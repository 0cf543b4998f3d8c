//! Appending to the metadata log when its disk is full, the emergency reserve included.
//!
//! The only voter of a quorum waits for space, and its broker keeps serving reads. Any other node
//! exits, so that the others take over instead of relying on a node with stale metadata.

use std::time::{Duration, Instant};

use milena_storage::{AppendError, StorageError};

/// How long the only voter waits for space before it exits.
pub(super) const SPACE_TIMEOUT: Duration = Duration::from_secs(3600);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Repeats `append` while the disk is full, for at most `timeout`. Blocks.
pub(super) fn append_when_there_is_space<T>(
    timeout: Duration,
    mut append: impl FnMut() -> Result<T, AppendError>,
) -> Result<T, AppendError> {
    let is_full =
        |result: &Result<T, _>| matches!(result, Err(AppendError::Storage(StorageError::Full)));
    let mut result = append();
    if !is_full(&result) || timeout.is_zero() {
        return result;
    }
    error!(
        "the disk of the metadata log is full: no metadata can change until space is freed there"
    );
    let deadline = Instant::now() + timeout;
    while is_full(&result) && Instant::now() < deadline {
        std::thread::sleep(RETRY_INTERVAL);
        result = append();
    }
    result.inspect(|_| warn!("the disk of the metadata log has free space again"))
}
