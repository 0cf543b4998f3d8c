//! Where a log lies now: what readers and handles hold, so that they follow it to another
//! directory.

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};

use crate::disk::map::retry_on_fault;
use crate::error::StorageError;
use crate::log::state::LogState;

/// The state of a log, wherever it lies. The holder of the partition's lock moves it.
#[derive(Debug)]
pub(crate) struct LogPlace(ArcSwap<LogState>);

impl LogPlace {
    pub(crate) fn new(state: Arc<LogState>) -> Arc<Self> {
        Arc::new(Self(ArcSwap::new(state)))
    }

    /// The log of this moment.
    pub(crate) fn load(&self) -> Guard<Arc<LogState>> {
        self.0.load()
    }

    /// Shows everyone the log's new state.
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

    /// Runs `work` on the log; again where the log has moved meanwhile, and the work met the old
    /// one's end.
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
