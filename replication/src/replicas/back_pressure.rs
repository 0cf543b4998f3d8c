//! Slows the producers of a log whose disk has fallen behind.

use std::time::Duration;

use milena_storage::LogReader;
use tokio::time::{Instant, sleep};

/// The longest delay of a request. If the disk is slower still, the page cache takes the rest.
const MAX_DELAY: Duration = Duration::from_millis(50);
/// About the time in which a fast disk writes a chunk of the write buffer.
const RECHECK_INTERVAL: Duration = Duration::from_millis(2);

/// Waits until the log's disk has caught up, at most `MAX_DELAY`.
pub async fn wait_for_disk(log: &LogReader) {
    let deadline = Instant::now() + MAX_DELAY;
    while log.is_congested() && Instant::now() < deadline {
        sleep(RECHECK_INTERVAL).await;
    }
}
