//! Switches a partition to its log copy in another directory.

use milena_protocol::ids::{Timestamp, Uuid};
use milena_runtime::system::thread_work::Work;
use milena_storage::{LogRelocation, MoveError};

use super::Partition;

impl Partition {
    /// Replaces the log with its copy in this directory. Returns false if too much was appended
    /// since the copy caught up, or this broker is no longer a replica.
    ///
    /// # Errors
    /// [`MoveError`]; the log stays where it is.
    pub(crate) fn move_log(
        &self,
        copy: &mut LogRelocation,
        directory: Uuid,
        now: Timestamp,
    ) -> Result<bool, MoveError> {
        let mut state = self.state.lock(Work::Move);
        if self.is_retired() || !copy.take_over(&mut state.log, now)? {
            return Ok(false);
        }
        self.location.move_to(&self.context, directory);
        state.gate = self.gate().clone();
        Ok(true)
    }
}
