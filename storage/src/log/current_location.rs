//! The current location of a log. Readers and handles hold it so that they follow the log to
//! another directory.

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};

use crate::disk::map::retry_on_fault;
use crate::error::StorageError;
use crate::log::state::LogState;

/// A swappable pointer to a log's state. Only the holder of the partition's lock swaps it.
#[derive(Debug)]
pub(crate) struct LogPlace(ArcSwap<LogState>);

impl LogPlace {
    pub(crate) fn new(state: Arc<LogState>) -> Arc<Self> {
        Arc::new(Self(ArcSwap::new(state)))
    }

    pub(crate) fn load(&self) -> Guard<Arc<LogState>> {
        self.0.load()
    }

    /// Publishes the log's new state.
    pub(crate) fn move_to(&self, state: Arc<LogState>) {
        self.0.store(state);
    }

    /// As [`Self::with`], for work that reads mapped segments and can be repeated.
    pub(crate) fn read<T, E: From<StorageError> + PartialEq>(
        &self,
        mut read: impl FnMut(&Arc<LogState>) -> Result<T, E>,
    ) -> Result<T, E> {
        retry_on_fault(|| self.with(&mut read))
    }

    /// Runs `work` on the log, and retries if it failed because the log moved in the meantime.
    pub(crate) fn with<T, E: From<StorageError> + PartialEq>(
        &self,
        mut work: impl FnMut(&Arc<LogState>) -> Result<T, E>,
    ) -> Result<T, E> {
        loop {
            let state = self.0.load_full();
            match work(&state) {
                Err(error)
                    if error == E::from(StorageError::Deleted)
                        && !Arc::ptr_eq(&state, &self.0.load()) => {}
                done => return done,
            }
        }
    }
}
