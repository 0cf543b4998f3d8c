//! A log's leader epochs behind a lock. Every change publishes the latest, which needs none.

use parking_lot::{Mutex, RwLock, RwLockReadGuard};

use crate::index::leader_epochs::LeaderEpochHistory;
use crate::log::published::PublishedLog;

#[derive(Debug)]
pub(crate) struct SharedEpochs {
    history: RwLock<LeaderEpochHistory>,
    /// Held while they are written to their file.
    file: Mutex<()>,
}

impl SharedEpochs {
    pub(super) fn new(log: &PublishedLog, epochs: LeaderEpochHistory) -> Self {
        log.set_latest_epoch(epochs.latest());
        Self { history: RwLock::new(epochs), file: Mutex::default() }
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, LeaderEpochHistory> {
        self.history.read()
    }

    /// Passes a copy of the epochs to `write`. Calls take turns, so an older copy never replaces a
    /// newer one, and changes do not wait for the disk.
    pub(crate) fn store_with<T>(&self, write: impl FnOnce(&LeaderEpochHistory) -> T) -> T {
        let _turn = self.file.lock();
        let epochs = self.read().clone();
        write(&epochs)
    }

    #[cold]
    pub(super) fn change<T>(
        &self,
        log: &PublishedLog,
        change: impl FnOnce(&mut LeaderEpochHistory) -> T,
    ) -> T {
        let mut epochs = self.history.write();
        let result = change(&mut epochs);
        log.set_latest_epoch(epochs.latest());
        result
    }
}
