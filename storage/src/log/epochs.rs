//! A log's leader epochs behind a lock. Every change publishes the latest, which needs none.

use parking_lot::{RwLock, RwLockReadGuard};

use crate::index::leader_epochs::LeaderEpochHistory;
use crate::log::published::PublishedLog;

#[derive(Debug)]
pub(crate) struct SharedEpochs(RwLock<LeaderEpochHistory>);

impl SharedEpochs {
    pub(super) fn new(log: &PublishedLog, epochs: LeaderEpochHistory) -> Self {
        log.set_latest_epoch(epochs.latest());
        Self(RwLock::new(epochs))
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, LeaderEpochHistory> {
        self.0.read()
    }

    #[cold]
    pub(super) fn change<T>(
        &self,
        log: &PublishedLog,
        change: impl FnOnce(&mut LeaderEpochHistory) -> T,
    ) -> T {
        let mut epochs = self.0.write();
        let result = change(&mut epochs);
        log.set_latest_epoch(epochs.latest());
        result
    }
}
