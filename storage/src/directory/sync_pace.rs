//! How the sync thread syncs segments: at full speed, or paced for the syncs that clients await.
//!
//! `syncfs` is the cheapest way to sync many logs, but it fills the device's queue while it runs.
//! So while the journal serves awaited syncs, logs are synced in turn, with few requests in flight.

use std::sync::Arc;
use std::time::Instant;

use crate::environment::{DirectoryEnvironment, SYNC_INTERVAL};
use crate::error::StorageError;
use crate::log::state::LogState;

/// The number of unsynced logs from which one `syncfs` is cheaper than syncing each.
const SYNC_ALL_LOGS: usize = 32;
/// The most logs that are synced in turn, which takes about a second on a cloud volume. Up to it,
/// that spares awaited syncs the wait, and the write buffer from being written by `syncfs` too.
pub(super) const SYNC_EACH_LOGS: usize = 256;
/// The number of logs whose writes are in flight together, when paced and otherwise.
const PACED_WINDOW: usize = 8;
const FULL_WINDOW: usize = 256;

#[derive(Clone, Copy, Debug)]
pub(super) struct SyncPace {
    pub(super) is_paced: bool,
    has_buffer: bool,
}

impl SyncPace {
    pub(super) fn of(environment: &DirectoryEnvironment) -> Self {
        Self {
            is_paced: environment.sync_journal.serves_awaited(),
            has_buffer: environment.write_buffer.used_bytes() > 0,
        }
    }

    /// Whether one `syncfs` is better than syncing each of these logs.
    pub(super) fn prefers_file_system(self, logs: &[&Arc<LogState>]) -> bool {
        let most = if self.has_buffer { SYNC_EACH_LOGS } else { SYNC_ALL_LOGS };
        // A new log, segment or leader epoch takes several syncs of small files.
        let with_small_files = || logs.iter().filter(|log| log.has_unsynced_names()).count();
        logs.len() > most
            && (!self.is_paced || logs.len() > SYNC_EACH_LOGS || with_small_files() > most)
    }

    /// Syncs logs in turn while `may_continue` allows it, and returns how many it has passed. One
    /// that lacks space or descriptors does not keep the others from being synced. Blocks.
    pub(super) fn sync_each(
        self,
        logs: &[&Arc<LogState>],
        may_continue: impl Fn() -> bool,
    ) -> Result<usize, StorageError> {
        // After it, a disk that cannot keep up gets all that is left at once.
        let deadline = Instant::now() + SYNC_INTERVAL;
        let (mut passed, mut result) = (0, Ok(()));
        'windows: for window in logs.chunks(if self.is_paced { PACED_WINDOW } else { FULL_WINDOW })
        {
            if window.len() > 1 {
                // The first sync then commits the metadata of all.
                window.iter().for_each(|log| log.start_small_write_back());
            }
            for log in window {
                if !may_continue() {
                    break 'windows;
                }
                let written =
                    if self.is_paced { log.write_back_in_steps(deadline) } else { Ok(()) };
                match written.and_then(|()| log.flush(log.log_end())) {
                    Ok(()) | Err(StorageError::Deleted) => {}
                    Err(error) if error.is_transient() => result = Err(error),
                    Err(error) => return Err(error),
                }
                passed += 1;
            }
        }
        result.map(|()| passed)
    }
}
