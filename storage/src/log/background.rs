//! Lets background work on a log yield to the appends of its directory.

use crate::environment::background::BackgroundPacer;
use crate::error::StorageError;
use crate::log::reader::LogReader;

impl LogReader {
    /// Returns a pacer for a background job in the log's current directory.
    pub fn pacer(&self) -> BackgroundPacer {
        self.state().environment.appends.pacer()
    }

    /// As [`BackgroundPacer::write_back`], for all that a copy has appended to the log. Blocks.
    ///
    /// # Errors
    /// As a sync of the log.
    pub fn write_back(&self) -> Result<(), StorageError> {
        let state = self.state();
        let (environment, mut pacer) = (&state.environment, self.pacer());
        if !pacer.is_yielding() {
            return Ok(());
        }
        // A truncation syncs the file too.
        let _no_truncation = state.durability.lock();
        state.ensure_available()?;
        let active = state.active();
        environment.write_buffer.write_segment(active.file_id)?;
        // The next sync reports a file that cannot be opened.
        let Ok(file) = active.file(environment) else { return Ok(()) };
        let write_back = || pacer.write_back(&file, usize::MAX);
        environment.health.sync_segment("write a copy", &file, write_back)
    }
}
